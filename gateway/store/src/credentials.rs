//! The credentials for a bucket: a key from the node's environment or, if the URL asks for it, what
//! the platform gives to the node's pod, container or machine. The library renews those.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use quorate_types::error::{SqlError, SqlState};
use url::Url;

use crate::objects::{endpoint, header_value, invalid_variable};

/// The query of a URL that asks for the platform's credentials.
pub const IMPLICIT: &str = "auth=implicit";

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

/// Tells the builder where its credentials come from.
///
/// # Errors
/// `42501` if there are none, `22023` for an invalid variable.
pub fn with_credentials(
    mut builder: AmazonS3Builder,
    url: &Url,
    setting: &impl Fn(&str) -> Option<String>,
) -> Result<AmazonS3Builder, SqlError> {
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
        let message = format!("this node has no key for \"{url}\"");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(format!(
            "Start it with {KEY_ID} and {SECRET_KEY} in its environment, or end the url with \
             ?{IMPLICIT} for the role of its pod or machine."
        )));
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
