//! The client of a bucket in Google Cloud Storage.

use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use quorate_types::error::SqlError;

use crate::objects::{Location, invalid_variable};

const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

/// # Errors
/// `42501` if there are no credentials, `22023` for an invalid variable.
pub fn open(location: &Location<'_>) -> Result<GoogleCloudStorage, SqlError> {
    let (endpoint, options) = location.endpoint(&["GOOGLE_STORAGE_ENDPOINT"])?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(location.bucket)
        .with_retry(location.retry.clone())
        .with_client_options(options);
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    match (location.setting)(KEY_FILE) {
        Some(path) => builder = builder.with_service_account_path(path),
        // With nothing else, the library queries the cloud's instance metadata address.
        None if location.url.query().is_none() => return Err(location.no_key(KEY_FILE)),
        None => {}
    }
    // The library's error may quote the file.
    let why = "it must name a readable file with the key of a service account";
    builder.build().map_err(|_| invalid_variable(KEY_FILE, why))
}
