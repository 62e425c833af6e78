//! Backups in a bucket of S3, Google Cloud Storage or Azure.
//!
//! A statement names only the bucket; the credentials and the endpoint come from the node's
//! environment. So no secret passes through SQL, where it would be logged, and SQL users cannot
//! direct a node to an address of their choice.

use std::collections::BTreeMap;
use std::env;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{ClientOptions, Error, ObjectStore, ObjectStoreExt as _, RetryConfig};
use quorate_types::error::{SqlError, SqlState};
use url::Url;

use crate::s3::SingleDeletes;
use crate::{Store, azure, google, s3};

/// The query of a URL that asks for the platform's credentials.
const IMPLICIT: &str = "auth=implicit";
/// How long one request to an object store may take, including its file.
const OBJECT_REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a failing request to an object store is retried.
const OBJECT_RETRY_TIMEOUT: Duration = Duration::from_secs(180);
/// How often a request is repeated after a transient failure, with pauses that double from 0.1 s.
const RETRIES: usize = 6;

/// A bucket, or a prefix within one.
#[derive(Debug)]
pub struct Objects {
    bucket: Arc<dyn ObjectStore>,
    single_deletes: Option<SingleDeletes>,
    prefix: Path,
}

/// What the client of any store is made of.
pub(crate) struct Location<'a> {
    pub url: &'a Url,
    pub bucket: &'a str,
    /// Reads a variable of the environment.
    pub setting: &'a dyn Fn(&str) -> Option<String>,
    pub retry: RetryConfig,
}

impl Location<'_> {
    /// The first of some variables that is set, with its name.
    pub fn first<'n>(&self, names: &[&'n str]) -> Option<(&'n str, String)> {
        names.iter().find_map(|name| Some((*name, (self.setting)(name)?)))
    }

    /// The endpoint that a variable names, and the options of a client for it.
    pub fn endpoint(&self, names: &[&str]) -> Result<(Option<String>, ClientOptions), SqlError> {
        let named = self.first(names).map(|(name, text)| endpoint(name, &text)).transpose()?;
        let is_plain = named.as_ref().is_some_and(|url| url.starts_with("http://"));
        let options = ClientOptions::new().with_timeout(OBJECT_REQUEST_TIMEOUT);
        Ok((named, options.with_allow_http(is_plain)))
    }

    /// `42501`, with the variables that would help.
    pub fn no_key(&self, variables: &str) -> SqlError {
        let message = format!("this node has no key for \"{}\"", self.url);
        SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(format!(
            "Start it with {variables} in its environment, or end the url with ?{IMPLICIT} for \
             the role of its pod or machine."
        ))
    }
}

impl Objects {
    /// Opens the destination of an `s3:`, `gs:` or `azure:` URL.
    ///
    /// # Errors
    /// `22023` if the URL names no bucket or an environment variable is invalid; `42501` if the
    /// node has no credentials.
    pub fn open(url: &Url) -> Result<Self, SqlError> {
        Self::with_settings(url, |name| env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn with_settings(
        url: &Url,
        setting: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, SqlError> {
        let invalid = |why: &str| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid url \"{url}\": {why}"),
            )
            .with_hint("A bucket is named like this: 's3://bucket/backups'.")
        };
        let is_plain = url.username().is_empty()
            && url.password().is_none()
            && url.port().is_none()
            && url.query().is_none_or(|query| query == IMPLICIT)
            && url.fragment().is_none();
        let bucket = url.host_str().filter(|_| is_plain);
        let bucket = bucket.ok_or_else(|| {
            invalid("it needs a bucket, and takes only a path and ?auth=implicit")
        })?;
        if !is_name(bucket) {
            return Err(invalid("a bucket's name has only letters, digits, '.', '_' and '-'"));
        }
        let prefix =
            Path::from_url_path(url.path()).map_err(|error| invalid(&error.to_string()))?;
        let retry = RetryConfig {
            max_retries: RETRIES,
            retry_timeout: OBJECT_RETRY_TIMEOUT,
            ..RetryConfig::default()
        };
        let location = Location { url, bucket, setting: &setting, retry };
        let (bucket, single_deletes): (Arc<dyn ObjectStore>, _) = match url.scheme() {
            "gs" => (Arc::new(google::open(&location)?), None),
            "azure" => (Arc::new(azure::open(&location)?), None),
            _ => s3::open(&location)
                .map(|(bucket, deletes)| (Arc::new(bucket) as _, Some(deletes)))?,
        };
        Ok(Self { bucket, single_deletes, prefix })
    }

    fn path(&self, folder: &str, file: &str) -> Path {
        self.prefix.clone().join(folder).join(file)
    }
}

// The library panics when it signs a request whose url or headers are invalid, so everything that
// goes into them is checked first.

/// The value is left out of the message: it may be a secret.
pub(crate) fn invalid_variable(name: &str, why: &str) -> SqlError {
    let message = format!("{name} in the environment of this node is invalid: {why}");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

pub(crate) fn header_value(name: &str, value: String) -> Result<String, SqlError> {
    match value.bytes().all(|b| b.is_ascii_graphic() || b == b' ') {
        true => Ok(value),
        false => {
            Err(invalid_variable(name, "it has a line break or another unprintable character"))
        }
    }
}

/// The endpoint in its normal form.
pub(crate) fn endpoint(name: &str, text: &str) -> Result<String, SqlError> {
    let is_usable = |url: &Url| {
        let is_host = match url.host() {
            Some(url::Host::Domain(domain)) => is_name(domain),
            other => other.is_some(),
        };
        let is_path = |b: u8| b.is_ascii_alphanumeric() || b"/._-~%:@+=,".contains(&b);
        matches!(url.scheme(), "http" | "https")
            && is_host
            && url.path().bytes().all(is_path)
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let url = Url::parse(text).ok().filter(is_usable);
    let why = "it must be a url such as https://host:9000, without user, query or fragment";
    url.map(String::from).ok_or_else(|| invalid_variable(name, why))
}

#[async_trait]
impl Store for Objects {
    /// A bucket has no folders to create, only common prefixes.
    async fn create(&self, folder: &str) -> Result<(), SqlError> {
        let path = self.prefix.clone().join(folder);
        let found = self.bucket.list(Some(&path)).try_next().await;
        match found.map_err(|error| failed("read", &path, &error))? {
            None => Ok(()),
            Some(_) => {
                let message = format!("\"/{path}\" exists in the bucket");
                Err(SqlError::new(SqlState::DUPLICATE_FILE, message))
            }
        }
    }

    async fn put(&self, folder: &str, file: &str, bytes: Bytes) -> Result<(), SqlError> {
        let path = self.path(folder, file);
        let put = self.bucket.put(&path, bytes.into()).await;
        put.map(drop).map_err(|error| failed("write", &path, &error))
    }

    async fn get(&self, folder: &str, file: &str) -> Result<Bytes, SqlError> {
        let path = self.path(folder, file);
        let get = async { self.bucket.get(&path).await?.bytes().await };
        get.await.map_err(|error| failed("read", &path, &error))
    }

    async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, SqlError> {
        let path = self.prefix.clone().join(folder);
        let list = self.bucket.list_with_delimiter(Some(&path)).await;
        let files = list.map_err(|error| failed("read", &path, &error))?.objects;
        let sized = files.iter().filter_map(|f| Some((f.location.filename()?.to_owned(), f.size)));
        Ok(sized.collect())
    }

    async fn delete(&self, folder: &str, file: &str) -> Result<(), SqlError> {
        let path = self.path(folder, file);
        let single = match &self.single_deletes {
            Some(deletes) => match deletes.delete(&path).await {
                Ok(()) => return Ok(()),
                Err(why) => format!(" ({why})"),
            },
            None => String::new(),
        };
        match self.bucket.delete(&path).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failed(&format!("delete{single}"), &path, &error)),
        }
    }

    async fn folders(&self) -> Result<Vec<String>, SqlError> {
        let prefix = Some(&self.prefix).filter(|prefix| !prefix.as_ref().is_empty());
        let list = self.bucket.list_with_delimiter(prefix).await;
        let list = list.map_err(|error| failed("read", &self.prefix, &error))?;
        let names = list.common_prefixes.iter().filter_map(Path::filename);
        Ok(names.map(str::to_owned).collect())
    }
}

fn failed(what: &str, path: &Path, error: &Error) -> SqlError {
    // The library wraps every error of a listing in one variant, whose status is private.
    let text = error.to_string();
    let has_status = |status: u16| text.contains(&format!("status code: {status}"));
    let state = match error {
        Error::NotFound { .. } => SqlState::UNDEFINED_FILE,
        Error::AlreadyExists { .. } => SqlState::DUPLICATE_FILE,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            SqlState::INSUFFICIENT_PRIVILEGE
        }
        _ if has_status(401) || has_status(403) => SqlState::INSUFFICIENT_PRIVILEGE,
        _ if has_status(404) || text.contains("NoSuchBucket") => SqlState::UNDEFINED_FILE,
        _ if has_status(507) => SqlState::DISK_FULL,
        _ => SqlState::IO_ERROR,
    };
    // The query of a request may have a signature.
    let words = text.split(' ').map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    let text = Vec::from_iter(words).join(" ");
    SqlError::new(state, format!("could not {what} \"/{path}\" in the bucket: {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::{KEY_ID, SECRET_KEY, TOKEN};

    fn open(url: &str, settings: &[(&str, &str)]) -> Result<Objects, SqlError> {
        let url = Url::parse(url).expect("a url");
        let setting = |name: &str| settings.iter().find(|(key, _)| *key == name);
        Objects::with_settings(&url, |name| setting(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn a_bucket_is_named_by_the_statement_and_its_key_by_the_environment() {
        let key = [(KEY_ID, "id"), (SECRET_KEY, "secret")];
        let place = open("s3://bucket/daily/a%20b/", &key).expect("a place");
        assert_eq!(place.path("x", "MANIFEST").as_ref(), "daily/a b/x/MANIFEST");
        assert_eq!(open("s3://bucket", &key).expect("a place").path("x", "1").as_ref(), "x/1");

        let refused = |url, key: &[_]| open(url, key).expect_err("it is refused").sqlstate;
        for url in ["s3:///b", "s3://id:secret@b/c", "s3://b:9000/c", "s3://b/c?endpoint=x"] {
            assert_eq!(refused(url, &key), SqlState::INVALID_PARAMETER_VALUE, "{url}");
        }
        assert_eq!(refused("s3://b", &key[..1]), SqlState::INSUFFICIENT_PRIVILEGE);
    }

    #[test]
    fn values_that_make_no_request_are_refused() {
        let endpoints = [
            "127.0.0.1:9000",
            "localhost:9000",
            "minio",
            "ftp://h",
            "http://",
            "http://a b",
            "http://h:99999",
            "http://h/?x=1",
            "http://user:hidden@h",
            "http://h{x}",
        ];
        let others = [
            ("AWS_ENDPOINT_URL_S3", "h:1"),
            ("AWS_REGION", "us east"),
            ("AWS_DEFAULT_REGION", "us-east-1\n"),
            (KEY_ID, "hidden\r"),
            (TOKEN, "hidden\n"),
        ];
        for wrong in endpoints.map(|value| ("AWS_ENDPOINT_URL", value)).into_iter().chain(others) {
            let settings = [wrong, (KEY_ID, "id"), (SECRET_KEY, "secret")];
            let error = open("s3://b", &settings).expect_err(wrong.1);
            assert_eq!(error.sqlstate, SqlState::INVALID_PARAMETER_VALUE, "{wrong:?}");
            assert!(
                error.message.contains(wrong.0) && !error.message.contains("hidden"),
                "{error}"
            );
        }
        assert!(open("s3://a\"b", &[(KEY_ID, "id"), (SECRET_KEY, "secret")]).is_err());
        assert_eq!(endpoint("", " HTTP://[::1]:9000/s3 "), Ok("http://[::1]:9000/s3".into()));
    }

    /// The mock is both the platform's service and the bucket. Its credentials expire at once.
    #[tokio::test]
    async fn the_platform_is_asked_for_credentials_only_on_request_and_again_when_they_expire() {
        use std::sync::{Arc, Mutex};

        use axum::extract::Request;

        let seen = Arc::new(Mutex::new((0, Vec::new())));
        let state = seen.clone();
        let mock = axum::Router::new().fallback(async move |request: Request| {
            let (issued, used) = &mut *state.lock().unwrap();
            if let Some(token) = request.headers().get("x-amz-security-token") {
                used.push(token.to_str().unwrap().to_owned());
                return String::from("<ListBucketResult></ListBucketResult>");
            }
            if !request.uri().path().ends_with("/role") {
                return String::from("role");
            }
            *issued += 1;
            format!(
                r#"{{"AccessKeyId":"id","SecretAccessKey":"secret","Token":"token {issued}",
                    "Expiration":"2001-01-01T00:00:00Z"}}"#
            )
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(axum::serve(listener, mock).into_future());
        let token_file = tempfile::NamedTempFile::new().unwrap();
        let role = format!("{address}/role");
        let settings = [
            ("AWS_ENDPOINT_URL", &*address),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*address),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*role),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file.path().to_str().unwrap()),
        ];
        let refused = |url, settings: &[_]| open(url, settings).expect_err(url).sqlstate;
        assert_eq!(refused("s3://b/c", &settings), SqlState::INSUFFICIENT_PRIVILEGE);
        let url = "s3://b/c?auth=implicit";
        assert_eq!(refused(url, &settings[..3]), SqlState::INVALID_PARAMETER_VALUE);
        assert_eq!(seen.lock().unwrap().0, 0);
        for settings in [&settings[..2], &settings[..]] {
            let place = open(url, settings).unwrap();
            place.folders().await.unwrap();
            let first = seen.lock().unwrap().1.pop();
            // The library asks at most ten times a second.
            while seen.lock().unwrap().1.pop().is_none_or(|token| Some(token) == first) {
                place.folders().await.unwrap();
            }
        }
        server.abort();
    }

    #[test]
    fn google_and_azure_need_a_key_or_the_request_for_the_platform() {
        let account = ("AZURE_STORAGE_ACCOUNT", "shop");
        for (url, settings) in [("gs://b", &[][..]), ("azure://b", &[account])] {
            let error = open(url, settings).expect_err(url);
            assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{url}");
        }
        let key = ("AZURE_STORAGE_KEY", "a2V5");
        for (url, wrong) in [
            ("gs://b", ("GOOGLE_APPLICATION_CREDENTIALS", "/dev/null")),
            ("gs://b", ("GOOGLE_STORAGE_ENDPOINT", "hidden:1")),
            ("azure://b", ("AZURE_STORAGE_ACCOUNT", "hidden.example/")),
            ("azure://b", ("AZURE_STORAGE_KEY", "hidden?")),
            ("azure://b", ("AZURE_STORAGE_ENDPOINT", "http://hidden@h")),
        ] {
            let error = open(url, &[wrong, account, key]).expect_err(wrong.0);
            assert_eq!(error.sqlstate, SqlState::INVALID_PARAMETER_VALUE, "{wrong:?}");
            assert!(
                error.message.contains(wrong.0) && !error.message.contains("hidden"),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn no_error_has_a_signature() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let refusing = axum::Router::new().fallback(async || axum::http::StatusCode::FORBIDDEN);
        let server = tokio::spawn(axum::serve(listener, refusing).into_future());
        let settings = [
            (KEY_ID, "hidden"),
            (SECRET_KEY, "secret"),
            ("AWS_ENDPOINT_URL", &*address),
            ("AZURE_STORAGE_ACCOUNT", "shop"),
            ("AZURE_STORAGE_SAS_TOKEN", "sv=1&sig=hidden"),
            ("AZURE_STORAGE_ENDPOINT", &*address),
        ];
        for url in ["s3://b/c", "azure://b/c"] {
            let place = open(url, &settings).unwrap();
            for error in [
                place.folders().await.unwrap_err(),
                place.put("f", "a", Bytes::new()).await.unwrap_err(),
                place.get("f", "a").await.unwrap_err(),
                place.delete("f", "a").await.unwrap_err(),
            ] {
                assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{error}");
                assert!(!error.message.contains("hidden"), "{error}");
            }
        }
        server.abort();
    }

    #[tokio::test]
    async fn a_refused_listing_is_a_missing_privilege() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let refusing = axum::Router::new().fallback(async || axum::http::StatusCode::FORBIDDEN);
        let server = tokio::spawn(axum::serve(listener, refusing).into_future());
        let settings = [(KEY_ID, "id"), (SECRET_KEY, "secret"), ("AWS_ENDPOINT_URL", &*address)];
        let place = open("s3://b/c", &settings).unwrap();
        for error in [place.folders().await.unwrap_err(), place.create("f").await.unwrap_err()] {
            assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{error}");
        }
        server.abort();
    }
}
