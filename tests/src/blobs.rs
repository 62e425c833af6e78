//! A mock of Google Cloud Storage, of Azure Blob Storage and of S3 without `DeleteObjects`. It is
//! also the service that gives a machine its token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

const MODIFIED: &str = "Fri, 01 Jan 2027 00:00:00 GMT";

/// The objects of all buckets, by `bucket/key`.
#[derive(Default)]
pub struct Objects {
    /// Their contents.
    pub all: BTreeMap<String, Bytes>,
    /// The objects with this prefix cannot be deleted.
    pub locked: Option<String>,
}

/// Stops when dropped.
pub struct Blobs {
    /// What is stored.
    pub objects: Arc<Mutex<Objects>>,
    host: String,
    _server: AbortOnDropHandle<()>,
}

impl Blobs {
    /// Serves on a port of the system's choice.
    pub async fn serve() -> Blobs {
        let objects = Arc::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let host = listener.local_addr().expect("it has an address").to_string();
        let routes = Router::new().fallback(answer).layer(DefaultBodyLimit::disable());
        let serve = axum::serve(listener, routes.with_state(Arc::clone(&objects)));
        let server = tokio::spawn(async { serve.await.expect("it serves") });
        Blobs { objects, host, _server: AbortOnDropHandle::new(server) }
    }

    /// The environment that sends all requests of a node here, also those for tokens.
    pub fn env(&self) -> Vec<(String, String)> {
        let url = format!("http://{}", self.host);
        let env = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_ENDPOINT_URL", &url),
            ("AZURE_STORAGE_ACCOUNT", "shop"),
            ("AZURE_STORAGE_KEY", "a2V5"),
            ("AZURE_STORAGE_ENDPOINT", &url),
            ("GOOGLE_STORAGE_ENDPOINT", &url),
            ("GOOGLE_APPLICATION_CREDENTIALS", ""),
            ("HOME", "/nonexistent"),
            ("GCE_METADATA_HOST", &self.host),
            ("GCE_METADATA_IP", &self.host),
        ];
        env.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
    }
}

/// Decodes the escapes that the tests' names have.
fn decoded(text: &str) -> String {
    let pairs = [("%2F", "/"), ("%2E", "."), ("%2D", "-"), ("%5F", "_")];
    pairs.iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain))
}

impl Objects {
    fn delete(&mut self, path: &str) -> StatusCode {
        match self.locked.as_ref().is_some_and(|locked| path.starts_with(locked)) {
            true => StatusCode::FORBIDDEN,
            false => self.all.remove(path).map_or(StatusCode::NOT_FOUND, |_| StatusCode::ACCEPTED),
        }
    }

    /// Azure deletes by a batch of requests.
    fn batch(&mut self, body: &str) -> Response {
        let path = body.split("DELETE /").nth(1).and_then(|rest| rest.split(' ').next());
        let status = self.delete(&decoded(path.unwrap_or_default()));
        let part = format!("--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\n\r\n--b--\r\n");
        ([("content-type", "multipart/mixed; boundary=b")], part).into_response()
    }

    fn list(&self, bucket: &str, query: &BTreeMap<&str, String>) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let is_azure = query.contains_key("restype");
        let mut entries = BTreeSet::new();
        for (path, bytes) in &self.all {
            let Some(rest) = path.strip_prefix(&format!("{bucket}/{prefix}")) else { continue };
            let size = bytes.len();
            let folder = rest.split_once('/').filter(|_| query.contains_key("delimiter"));
            entries.insert(match (folder, is_azure) {
                (Some((name, _)), true) => {
                    format!("<BlobPrefix><Name>{prefix}{name}/</Name></BlobPrefix>")
                }
                (Some((name, _)), false) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                }
                (None, true) => format!(
                    "<Blob><Name>{prefix}{rest}</Name><Properties><Content-Type>a/b</Content-Type>\
                     <Last-Modified>{MODIFIED}</Last-Modified>\
                     <Content-Length>{size}</Content-Length></Properties></Blob>"
                ),
                (None, false) => format!(
                    "<Contents><Key>{prefix}{rest}</Key><Size>{size}</Size>\
                     <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
                ),
            });
        }
        let entries = String::from_iter(entries);
        match is_azure {
            true => format!("<EnumerationResults><Blobs>{entries}</Blobs></EnumerationResults>"),
            false => format!("<ListBucketResult>{entries}</ListBucketResult>"),
        }
    }
}

async fn answer(
    State(objects): State<Arc<Mutex<Objects>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let path = decoded(uri.path().trim_matches('/'));
    let pairs = uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    let query = BTreeMap::from_iter(pairs.map(|(name, value)| (name, decoded(value))));
    if path.starts_with("computeMetadata/") {
        return r#"{"access_token": "of-the-machine", "expires_in": 3600}"#.into_response();
    }
    let proof = headers.get("authorization").and_then(|value| value.to_str().ok());
    let is_known = |proof: &str| {
        ["Bearer of-the-machine", "SharedKey shop:", "AWS4-"].iter().any(|of| proof.starts_with(of))
    };
    if !proof.is_some_and(is_known) && !query.contains_key("X-Amz-Signature") {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let described = [("etag", "\"1\""), ("last-modified", MODIFIED)];
    let mut objects = objects.lock();
    match method {
        Method::GET if !path.contains('/') => objects.list(&path, &query).into_response(),
        Method::GET => match objects.all.get(&path) {
            Some(bytes) => (described, bytes.clone()).into_response(),
            None => StatusCode::NOT_FOUND.into_response(),
        },
        Method::PUT => {
            objects.all.insert(path, body);
            described.into_response()
        }
        Method::DELETE => objects.delete(&path).into_response(),
        Method::POST if query.contains_key("comp") => {
            objects.batch(&String::from_utf8_lossy(&body))
        }
        _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
    }
}
