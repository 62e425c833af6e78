//! Encryption of backups. The key comes from the node's environment, like bucket credentials.
//!
//! A sealed file is `MAGIC`, a random nonce, and the file encrypted by AES-256 in GCM. Its folder
//! and name are authenticated with it, so that no file can stand for another.

use std::collections::BTreeMap;
use std::env;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_types::error::{SqlError, SqlState};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};

use crate::Store;
use crate::files::damaged;

/// The first bytes of a sealed file, and of no other backup file.
const MAGIC: &[u8] = b"quorate sealed 1\n";
/// The variable with the key: 32 bytes in hexadecimal.
const VARIABLE: &str = "QUORATE_BACKUP_KEY";
/// A node with a key restores only backups that the key authenticates, unless this is `false`.
pub const ENCRYPTED_ONLY: &str = "QUORATE_BACKUP_ENCRYPTED_ONLY";

/// A store that encrypts its files if there is a key.
pub struct Sealed {
    place: Arc<dyn Store>,
    key: Option<LessSafeKey>,
    encrypted_only: bool,
}

fn key(text: &str) -> Result<LessSafeKey, SqlError> {
    let bytes = hex::decode(text.trim()).ok();
    let key = bytes.and_then(|bytes| UnboundKey::new(&AES_256_GCM, &bytes).ok());
    key.map(LessSafeKey::new).ok_or_else(|| {
        let message = format!("{VARIABLE} of this node is no key");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_hint("It is 64 hexadecimal digits, for instance from: openssl rand -hex 32")
    })
}

impl Sealed {
    /// Wraps a store, with the key from the node's environment.
    ///
    /// # Errors
    /// `22023` if a variable has an invalid value.
    pub fn of_node(place: Arc<dyn Store>) -> Result<Self, SqlError> {
        let variable = |name| env::var_os(name).unwrap_or_default().to_string_lossy().into_owned();
        Self::new(place, &variable(VARIABLE), &variable(ENCRYPTED_ONLY))
    }

    /// Wraps a store, with these values of the two variables; an empty value means unset.
    ///
    /// # Errors
    /// `22023` if a value is invalid.
    pub fn new(place: Arc<dyn Store>, text: &str, encrypted_only: &str) -> Result<Self, SqlError> {
        let key = (!text.is_empty()).then(|| key(text)).transpose()?;
        let invalid = |why: &str| {
            let message = format!("{ENCRYPTED_ONLY} of this node {why}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        };
        let encrypted_only = match encrypted_only {
            "" => key.is_some(),
            "false" => false,
            "true" if key.is_some() => true,
            "true" => return invalid(&format!("needs {VARIABLE}")),
            _ => return invalid("must be true or false"),
        };
        Ok(Self { place, key, encrypted_only })
    }
}

fn about(folder: &str, file: &str) -> Aad<String> {
    Aad::from(format!("{folder}/{file}"))
}

#[async_trait]
impl Store for Sealed {
    async fn create(&self, folder: &str) -> Result<(), SqlError> {
        self.place.create(folder).await
    }

    async fn put(&self, folder: &str, file: &str, bytes: Bytes) -> Result<(), SqlError> {
        let Some(key) = &self.key else { return self.place.put(folder, file, bytes).await };
        let failed = |_| SqlError::internal("a file of a backup cannot be encrypted");
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(failed)?;
        let mut sealed = Vec::from(bytes);
        let unique = Nonce::assume_unique_for_key(nonce);
        key.seal_in_place_append_tag(unique, about(folder, file), &mut sealed).map_err(failed)?;
        self.place.put(folder, file, [MAGIC, &nonce[..], &sealed[..]].concat().into()).await
    }

    async fn get(&self, folder: &str, file: &str) -> Result<Bytes, SqlError> {
        Ok(self.get_marked(folder, file).await?.0)
    }

    async fn get_marked(&self, folder: &str, file: &str) -> Result<(Bytes, bool), SqlError> {
        let bytes = self.place.get(folder, file).await?;
        let Some(sealed) = bytes.strip_prefix(MAGIC) else {
            return Ok((bytes, self.key.is_some()));
        };
        let Some(key) = &self.key else {
            let message = format!("backup \"{folder}\" is encrypted");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_hint(format!("Start the node with {VARIABLE} in its environment.")));
        };
        let (nonce, sealed) =
            sealed.split_first_chunk::<NONCE_LEN>().ok_or_else(|| damaged(file))?;
        let (nonce, mut sealed) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
        let length = key.open_in_place(nonce, about(folder, file), &mut sealed).map_err(|_| {
            damaged(file)
                .with_detail("It is encrypted by another key than this node has, or was changed.")
        })?;
        let length = length.len();
        sealed.truncate(length);
        Ok((sealed.into(), false))
    }

    fn accepts_unencrypted(&self) -> bool {
        !self.encrypted_only
    }

    async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, SqlError> {
        let mut sizes = self.place.sizes(folder).await?;
        if self.key.is_some() {
            let added = (MAGIC.len() + NONCE_LEN + AES_256_GCM.tag_len()) as u64;
            sizes.values_mut().for_each(|size| *size = size.saturating_sub(added));
        }
        Ok(sizes)
    }

    async fn delete(&self, folder: &str, file: &str) -> Result<(), SqlError> {
        self.place.delete(folder, file).await
    }

    async fn folders(&self) -> Result<Vec<String>, SqlError> {
        self.place.folders().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Folder;

    #[tokio::test]
    async fn files_are_read_with_their_key_under_their_name_alone() {
        let dir = tempfile::tempdir().unwrap();
        let place = |digit: &str| {
            let folder = Arc::new(Folder::new(dir.path().to_path_buf()));
            Sealed::new(folder, &digit.repeat(64), "").unwrap()
        };
        place("a").create("f").await.unwrap();
        place("a").put("f", "secret", Bytes::from("text")).await.unwrap();
        place("").put("f", "open", Bytes::from("text")).await.unwrap();
        let stored = std::fs::read(dir.path().join("f/secret")).unwrap();
        assert!(!stored.windows(4).any(|part| part == b"text"));
        std::fs::write(dir.path().join("f/other"), &stored).unwrap();
        assert_eq!(place("a").get("f", "secret").await.unwrap(), "text");
        assert_eq!(place("a").get("f", "open").await.unwrap(), "text");
        let refused = [("b", "secret", "XX001"), ("a", "other", "XX001"), ("", "secret", "42501")];
        for (digit, file, state) in refused {
            let error = place(digit).get("f", file).await.unwrap_err();
            assert_eq!(error.sqlstate.code(), state, "{file} with {digit}");
        }
        assert_eq!(place("a").sizes("f").await.unwrap()["secret"], 4);
        for (key, only) in [("", "true"), (&*"a".repeat(64), "yes")] {
            assert!(Sealed::new(Arc::new(place("")), key, only).is_err(), "{only}");
        }
        assert!(key("abc").is_err() && key(&"x".repeat(64)).is_err());
    }
}
