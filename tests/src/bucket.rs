//! A server of the S3 protocol for tests, with one bucket that lies in a temporary folder.

use std::path::PathBuf;

use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use s3s_fs::FileSystem;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const KEY_ID: &str = "tests";
const SECRET_KEY: &str = "a secret of the tests";

/// Stops when dropped.
pub struct Bucket {
    root: tempfile::TempDir,
    endpoint: String,
    server: JoinHandle<()>,
}

impl Bucket {
    /// The name of the bucket.
    pub const NAME: &str = "backups";

    /// Serves the bucket on a port of the system's choice.
    pub async fn serve() -> Bucket {
        let root = tempfile::tempdir().expect("a temporary folder can be made");
        std::fs::create_dir(root.path().join(Self::NAME)).expect("a bucket is a folder");
        let files = FileSystem::new(root.path()).expect("the folder is there");
        let mut service = S3ServiceBuilder::new(files);
        service.set_auth(SimpleAuth::from_single(KEY_ID, SECRET_KEY));
        let service = service.build();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let endpoint = format!("http://{}", listener.local_addr().expect("it has an address"));
        let server = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let http = hyper::server::conn::http1::Builder::new();
                tokio::spawn(http.serve_connection(TokioIo::new(socket), service.clone()));
            }
        });
        Bucket { root, endpoint, server }
    }

    /// The environment that gives a node access to the bucket.
    pub fn env(&self) -> Vec<(String, String)> {
        let env = [
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
            ("AWS_ENDPOINT_URL", &self.endpoint),
        ];
        env.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
    }

    /// The folder that has a file for each object.
    pub fn folder(&self) -> PathBuf {
        self.root.path().join(Self::NAME)
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        self.server.abort();
    }
}
