//! The client of a container in Azure Blob Storage.

use object_store::azure::{AzureConfigKey as Key, MicrosoftAzure, MicrosoftAzureBuilder};
use quorate_types::error::SqlError;

use crate::objects::{Location, endpoint, header_value, invalid_variable};

const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT";
const KEY: &str = "AZURE_STORAGE_KEY";
const SIGNATURE: &str = "AZURE_STORAGE_SAS_TOKEN";
const CLIENT: &str = "AZURE_CLIENT_ID";
const TENANT: &str = "AZURE_TENANT_ID";
const IDENTITY_FILE: &str = "AZURE_FEDERATED_TOKEN_FILE";

/// The variables of the platform that hold a text, and those that hold a URL.
const TEXTS: [(&str, Key); 3] =
    [(CLIENT, Key::ClientId), (TENANT, Key::AuthorityId), (IDENTITY_FILE, Key::FederatedTokenFile)];
const URLS: [(&str, Key); 2] =
    [("AZURE_AUTHORITY_HOST", Key::AuthorityHost), ("IDENTITY_ENDPOINT", Key::MsiEndpoint)];

/// # Errors
/// `42501` if there are no credentials, `22023` for an invalid variable.
pub fn open(location: &Location<'_>) -> Result<MicrosoftAzure, SqlError> {
    let account = (location.setting)(ACCOUNT);
    let account = account.filter(|name| name.bytes().all(|b| b.is_ascii_alphanumeric()));
    let account = account.ok_or_else(|| invalid_variable(ACCOUNT, "it must name an account"))?;
    let (endpoint, options) = location.endpoint(&["AZURE_STORAGE_ENDPOINT"])?;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(location.bucket)
        .with_retry(location.retry.clone())
        .with_client_options(options);
    builder = endpoint.into_iter().fold(builder, MicrosoftAzureBuilder::with_endpoint);
    let (name, builder) = match location.first(&[KEY, SIGNATURE]) {
        Some((KEY, key)) => (KEY, builder.with_access_key(key)),
        Some((name, token)) => (name, builder.with_config(Key::SasKey, header_value(name, token)?)),
        // With nothing else, the library queries the cloud's instance metadata address.
        None if location.url.query().is_none() => {
            return Err(location.no_key(&format!("{KEY} or {SIGNATURE}")));
        }
        None => (ACCOUNT, with_identity(builder, location)?),
    };
    // The library's error may quote the key.
    builder
        .build()
        .map_err(|_| invalid_variable(name, "it does not have the form that Azure gives"))
}

fn with_identity(
    mut builder: MicrosoftAzureBuilder,
    Location { setting, .. }: &Location<'_>,
) -> Result<MicrosoftAzureBuilder, SqlError> {
    if setting(IDENTITY_FILE).is_some() && setting(CLIENT).and(setting(TENANT)).is_none() {
        return Err(invalid_variable(IDENTITY_FILE, &format!("it needs {CLIENT} and {TENANT}")));
    }
    for (name, key) in TEXTS {
        builder = setting(name).into_iter().fold(builder, |with, text| with.with_config(key, text));
    }
    for (name, key) in URLS {
        if let Some(text) = setting(name) {
            builder = builder.with_config(key, endpoint(name, &text)?.trim_end_matches('/'));
        }
    }
    Ok(builder)
}
