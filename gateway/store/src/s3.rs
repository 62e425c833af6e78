//! The client of an S3 bucket. It has a key from the node's environment or, if the URL asks for it,
//! what the platform gives to the node's pod, container or machine. The library renews those.

use std::time::Duration;

use http::{Method, Request, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{HttpClient, HttpConnector as _, HttpRequestBody, ReqwestConnector};
use object_store::path::Path;
use object_store::signer::Signer as _;
use quorate_types::error::{SqlError, SqlState};
use url::Url;

use crate::objects::{Location, endpoint, header_value, invalid_variable, is_name};

/// How long the signature of a request to delete holds.
const SIGNED_FOR: Duration = Duration::from_secs(900);

pub const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
pub const TOKEN: &str = "AWS_SESSION_TOKEN";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The variables that hold a text, and those that hold a URL.
const TEXTS: [(&str, Key); 4] = [
    (IDENTITY_FILE, Key::WebIdentityTokenFile),
    (ROLE, Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    (CONTAINER_FILE, Key::ContainerAuthorizationTokenFile),
];
const URLS: [(&str, Key); 3] = [
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    (CONTAINER_URL, Key::ContainerCredentialsFullUri),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

/// Sends `DeleteObject`. The library has only `DeleteObjects`, which some stores lack.
#[derive(Debug)]
pub struct SingleDeletes {
    signer: AmazonS3,
    client: HttpClient,
}

impl SingleDeletes {
    /// Makes one attempt. The reason of a failure leaves out the URL, which has a signature.
    pub async fn delete(&self, path: &Path) -> Result<(), String> {
        let send = async {
            let url = self.signer.signed_url(Method::DELETE, path, SIGNED_FOR).await.ok()?;
            let request = Request::delete(url.as_str()).body(HttpRequestBody::empty()).ok()?;
            Some(self.client.execute(request).await.ok()?.status())
        };
        match send.await {
            Some(status) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            Some(status) => Err(format!("DELETE got {status}")),
            None => Err(String::from("DELETE got no answer")),
        }
    }
}

/// # Errors
/// `42501` if there are no credentials, `22023` for an invalid variable.
pub fn open(location: &Location<'_>) -> Result<(AmazonS3, SingleDeletes), SqlError> {
    let builder = AmazonS3Builder::new().with_bucket_name(location.bucket);
    let mut builder = with_credentials(builder.with_retry(location.retry.clone()), location)?;
    if let Some((name, region)) = location.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        let is_host = Url::parse(&format!("https://s3.{region}.amazonaws.com")).is_ok();
        if !is_name(&region) || !is_host {
            return Err(invalid_variable(name, "it must be a region such as us-east-1"));
        }
        builder = builder.with_region(region);
    }
    let (endpoint, options) = location.endpoint(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
    let builder = endpoint.into_iter().fold(builder, AmazonS3Builder::with_endpoint);
    let invalid = |error: object_store::Error| {
        let message = format!("invalid url \"{}\": {error}", location.url);
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    };
    let client = ReqwestConnector::default().connect(&options).map_err(invalid)?;
    let bucket = builder.with_client_options(options).build().map_err(invalid)?;
    Ok((bucket.clone(), SingleDeletes { signer: bucket, client }))
}

/// Tells the builder where its credentials come from.
fn with_credentials(
    mut builder: AmazonS3Builder,
    location: &Location<'_>,
) -> Result<AmazonS3Builder, SqlError> {
    let Location { url, setting, .. } = location;
    if let (Some(id), Some(secret)) = (setting(KEY_ID), setting(SECRET_KEY)) {
        if let Some(token) = setting(TOKEN) {
            builder = builder.with_token(header_value(TOKEN, token)?);
        }
        return Ok(builder
            .with_access_key_id(header_value(KEY_ID, id)?)
            .with_secret_access_key(secret));
    }
    // With nothing else, the library queries the cloud's instance metadata address.
    let has_other =
        [IDENTITY_FILE, CONTAINER_PATH, CONTAINER_URL].iter().any(|name| setting(name).is_some());
    let is_disabled =
        setting("AWS_EC2_METADATA_DISABLED").is_some_and(|v| v.eq_ignore_ascii_case("true"));
    if url.query().is_none() || is_disabled && !has_other {
        return Err(location.no_key(&format!("{KEY_ID} and {SECRET_KEY}")));
    }
    for (name, needed) in [(IDENTITY_FILE, ROLE), (CONTAINER_URL, CONTAINER_FILE)] {
        if setting(name).is_some() && setting(needed).is_none() {
            return Err(invalid_variable(name, &format!("it needs {needed}")));
        }
    }
    for (name, key) in TEXTS {
        builder = setting(name).into_iter().fold(builder, |with, text| with.with_config(key, text));
    }
    for (name, key) in URLS {
        if let Some(text) = setting(name) {
            builder = builder.with_config(key, endpoint(name, &text)?.trim_end_matches('/'));
        }
    }
    if let Some(path) = setting(CONTAINER_PATH) {
        if !path.starts_with('/')
            || endpoint(CONTAINER_PATH, &format!("http://host{path}")).is_err()
        {
            return Err(invalid_variable(CONTAINER_PATH, "it must be an absolute path"));
        }
        builder = builder.with_config(Key::ContainerCredentialsRelativeUri, path);
    }
    Ok(builder)
}
