//! Backup destinations: folders of files outside the cluster, named by a URL. A `Folder` is on the
//! node's file system, `Objects` are in a bucket.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

mod azure;
pub mod files;
pub mod folder;
mod google;
mod objects;
mod s3;
pub mod sealed;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use chrono::DateTime;
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlState};
use url::Url;

use crate::folder::Folder;
use crate::objects::Objects;
use crate::sealed::Sealed;

/// The format of a backup's folder name. Names sort in timestamp order.
const NAME_FORMAT: &str = "%Y%m%dT%H%M%S.%9fZ";

/// A backup destination.
#[async_trait]
pub trait Store: Send + Sync {
    /// Creates the folder of a new backup.
    ///
    /// # Errors
    /// `58P02` if the folder exists, or an I/O error.
    async fn create(&self, folder: &str) -> Result<(), SqlError>;

    /// Writes a whole file, which is durable when this returns.
    ///
    /// # Errors
    /// The file cannot be written.
    async fn put(&self, folder: &str, file: &str, bytes: Bytes) -> Result<(), SqlError>;

    /// Reads a whole file.
    ///
    /// # Errors
    /// `58P01` if the file does not exist, or an I/O error.
    async fn get(&self, folder: &str, file: &str) -> Result<Bytes, SqlError>;

    /// Reads a whole file, and reports whether it was unencrypted although the node has a key.
    ///
    /// # Errors
    /// As [`Store::get`].
    async fn get_marked(&self, folder: &str, file: &str) -> Result<(Bytes, bool), SqlError> {
        Ok((self.get(folder, file).await?, false))
    }

    /// Whether a backup that is not encrypted may be restored.
    fn accepts_unencrypted(&self) -> bool {
        true
    }

    /// The files of a folder, each with the number of bytes that [`Store::put`] was given.
    ///
    /// # Errors
    /// The folder cannot be read.
    async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, SqlError>;

    /// Deletes a file durably, and its folder with the last one. The file may be gone already.
    ///
    /// # Errors
    /// The file cannot be deleted.
    async fn delete(&self, folder: &str, file: &str) -> Result<(), SqlError>;

    /// The names of all folders.
    ///
    /// # Errors
    /// `58P01` if the destination does not exist, or an I/O error.
    async fn folders(&self) -> Result<Vec<String>, SqlError>;
}

/// The destination that a simulation has put in the place of all others.
static SIMULATED: OnceLock<Arc<dyn Store>> = OnceLock::new();

/// Makes every URL name this destination, for the rest of the process.
pub fn simulate(store: Arc<dyn Store>) {
    SIMULATED.get_or_init(|| store);
}

/// Opens the destination that a URL names.
///
/// # Errors
/// `22023` for an invalid URL, `0A000` for an unsupported scheme.
pub fn open(url: &str) -> Result<Arc<dyn Store>, SqlError> {
    if let Some(store) = SIMULATED.get() {
        return Ok(store.clone());
    }
    let invalid = |why: String| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid url \"{url}\": {why}"))
            .with_hint("A folder of the node is named like this: 'file:///backups'.")
    };
    let parsed = Url::parse(url).map_err(|error| invalid(error.to_string()))?;
    let place: Arc<dyn Store> = match parsed.scheme() {
        "file" => match parsed.to_file_path() {
            Ok(path) if parsed.query().is_none() && parsed.fragment().is_none() => {
                Arc::new(Folder::new(path))
            }
            _ => return Err(invalid(String::from("it names no folder of this node"))),
        },
        "s3" | "gs" | "azure" => Arc::new(Objects::open(&parsed)?),
        scheme => {
            return Err(SqlError::unsupported(format_args!("a backup at a url of {scheme}:")));
        }
    };
    Ok(Arc::new(Sealed::of_node(place)?))
}

/// Whether a URL names a directory of the node that opens it.
pub fn is_local(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.scheme() == "file")
}

/// The folders of all backups, the oldest first, including interrupted ones.
///
/// # Errors
/// The destination cannot be read.
pub async fn backups(store: &dyn Store) -> Result<Vec<String>, SqlError> {
    let mut names = store.folders().await?;
    names.retain(|name| is_name(name));
    names.sort();
    Ok(names)
}

/// The folder name of a backup with this timestamp.
pub fn name(timestamp: Timestamp) -> String {
    formatted(timestamp, NAME_FORMAT)
}

/// Formats a timestamp in UTC, in a form that `AS OF SYSTEM TIME` accepts.
pub fn shown(timestamp: Timestamp) -> String {
    formatted(timestamp, "%Y-%m-%d %H:%M:%S%.6f+00")
}

fn formatted(timestamp: Timestamp, format: &str) -> String {
    let since_1970 = timestamp.to_duration();
    let seconds = i64::try_from(since_1970.as_secs()).unwrap_or(i64::MAX);
    let time = DateTime::from_timestamp(seconds, since_1970.subsec_nanos()).unwrap_or_default();
    time.format(format).to_string()
}

fn is_name(name: &str) -> bool {
    let pattern = name.bytes().map(|b| if b.is_ascii_digit() { b'0' } else { b });
    pattern.eq(*b"00000000T000000.000000000Z")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn folders_sort_as_their_moments() {
        let at = |ns| name(Timestamp::from_duration(Duration::from_nanos(ns)));
        let second = 1_000_000_000;
        let moments =
            [0, 1_800_000_000 * second, 1_800_000_000 * second + 5, 4_000_000_000 * second];
        let names = moments.map(at);
        assert_eq!(names[1], "20270115T080000.000000000Z");
        assert!(names.is_sorted() && names.iter().all(|name| is_name(name)), "{names:?}");
        for other in ["", "lost+found", "20270115T080000Z", "20270115T080000.000000000Z.tmp"] {
            assert!(!is_name(other));
        }
    }

    #[test]
    fn urls_that_name_no_place_are_refused() {
        let refused = |url| open(url).err().map(|error| error.sqlstate);
        assert_eq!(refused("file:///backups/a%20b"), None);
        for url in ["", "/backups", "file://other/backups", "file:///b?x=1"] {
            assert_eq!(refused(url), Some(SqlState::INVALID_PARAMETER_VALUE), "{url}");
        }
        assert_eq!(refused("ftp://h/b"), Some(SqlState::FEATURE_NOT_SUPPORTED));
    }
}
