//! The row files of a backup. Each row is the key length and the value length (4 bytes each,
//! big-endian), the key and the value; the whole file is compressed with Zstandard. Keys omit the
//! prefix that all keys of the file share.

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlState};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The uncompressed size at which a file ends; it may be exceeded by one page.
pub const FILE_BYTES: usize = 16 << 20;
/// Higher levels cost a backup more time than they save.
const COMPRESSION_LEVEL: i32 = 1;

/// The manifest entry of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    /// The file name within the backup's folder.
    pub name: String,
    /// The number of rows.
    pub rows: u64,
    /// The file size.
    pub bytes: u64,
    /// The SHA-256 of the file, in hexadecimal.
    pub sha256: String,
    /// The covered keys in hexadecimal, start inclusive and end exclusive; the last file has no
    /// end. A manifest may omit this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<(String, String)>,
    /// Each value begins with [`PRESENT`] or is [`GONE`]. Keys that the file omits are unchanged
    /// since the previous backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changes: bool,
    /// The file has several versions of a key, ordered by timestamp. Each value is that timestamp
    /// (8 bytes, big-endian; zero if unknown), followed by a value as in a file of changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history: bool,
}

/// First byte of a value in a file of changes or with history.
pub const PRESENT: u8 = 1;
/// The value of a key that was deleted, in such a file.
pub const GONE: &[u8] = &[0];
/// A key, and its value if it had one.
pub type State = (Bytes, Option<Bytes>);

impl FileInfo {
    /// The span that the file covers, if the manifest records it.
    ///
    /// # Errors
    /// `XX001` if the span cannot be decoded.
    pub fn keys(&self) -> Result<Option<(Bytes, Bytes)>, SqlError> {
        let Some((start, end)) = &self.span else { return Ok(None) };
        let key = |text| hex::decode(text).map(Bytes::from).map_err(|_| damaged(&self.name));
        Ok(Some((key(start)?, key(end)?)))
    }
}

/// Rows that become a file.
#[derive(Debug, Default)]
pub struct Rows {
    raw: Vec<u8>,
    count: u64,
}

fn put_length(out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), SqlError> {
    let len = u32::try_from(bytes.len());
    let len = len.map_err(|_| SqlError::internal("a row of more than 4 GiB"))?;
    out.extend_from_slice(&len.to_be_bytes());
    Ok(())
}

impl Rows {
    /// Appends a row.
    ///
    /// # Errors
    /// The key or value is larger than any valid row.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), SqlError> {
        put_length(&mut self.raw, key)?;
        put_length(&mut self.raw, value)?;
        self.raw.extend_from_slice(key);
        self.raw.extend_from_slice(value);
        self.count += 1;
        Ok(())
    }

    /// The uncompressed size so far.
    pub fn bytes(&self) -> usize {
        self.raw.len()
    }

    /// Returns the file's manifest entry and its content.
    ///
    /// # Errors
    /// Compression fails.
    pub fn into_file(self, name: String) -> Result<(FileInfo, Bytes), SqlError> {
        let bytes = zstd::bulk::compress(&self.raw, COMPRESSION_LEVEL)
            .map_err(|error| SqlError::internal(format!("compression failed: {error}")))?;
        let sha256 = checksum(&bytes);
        let (rows, size) = (self.count, bytes.len() as u64);
        let info = FileInfo { name, rows, bytes: size, sha256, ..FileInfo::default() };
        Ok((info, bytes.into()))
    }
}

/// Decodes the rows of a file.
///
/// # Errors
/// `XX001` if the file does not match its manifest entry.
pub fn rows(info: &FileInfo, bytes: &[u8]) -> Result<Vec<(Bytes, Bytes)>, SqlError> {
    let broken = || damaged(&info.name);
    if checksum(bytes) != info.sha256 {
        return Err(broken().with_detail("Its checksum is not the one the backup names."));
    }
    let mut raw = Bytes::from(zstd::stream::decode_all(bytes).map_err(|_| broken())?);
    let mut rows = Vec::new();
    while !raw.is_empty() {
        let (key, value) = lengths(&raw).ok_or_else(broken)?;
        let _ = raw.split_to(2 * size_of::<u32>());
        if key.checked_add(value).is_none_or(|both| both > raw.len()) {
            return Err(broken());
        }
        rows.push((raw.split_to(key), raw.split_to(value)));
    }
    match rows.len() as u64 == info.rows {
        true => Ok(rows),
        false => Err(broken()),
    }
}

/// The state of each key in a file at a timestamp. In a file of changes, omitted keys are unchanged
/// since the previous backup.
///
/// # Errors
/// `XX001` if the rows do not match the manifest.
pub fn states(
    info: &FileInfo,
    rows: Vec<(Bytes, Bytes)>,
    timestamp: Timestamp,
) -> Result<Vec<State>, SqlError> {
    let broken = || damaged(&info.name);
    let mut states: Vec<State> = Vec::with_capacity(rows.len());
    for (key, mut value) in rows {
        if !info.changes && !info.history {
            states.push((key, Some(value)));
            continue;
        }
        if info.history {
            let (ts, rest) = value.split_first_chunk::<8>().ok_or_else(broken)?;
            let since = Timestamp(u64::from_be_bytes(*ts));
            value = value.slice_ref(rest);
            if since > timestamp {
                continue;
            }
        }
        let value = match value.first() {
            Some(&PRESENT) => Some(value.split_off(1)),
            Some(0) => None,
            _ => return Err(broken()),
        };
        match states.last_mut() {
            Some((last, before)) if *last == key => *before = value,
            _ => states.push((key, value)),
        }
    }
    Ok(states)
}

fn lengths(raw: &[u8]) -> Option<(usize, usize)> {
    let (key, rest) = raw.split_first_chunk::<4>()?;
    let (value, _) = rest.split_first_chunk::<4>()?;
    Some((u32::from_be_bytes(*key) as usize, u32::from_be_bytes(*value) as usize))
}

/// SHA-256 in hexadecimal.
pub fn checksum(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// The `XX001` error for a damaged file.
pub fn damaged(name: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("file \"{name}\" of the backup is damaged"))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn file(rows: &[(Vec<u8>, Vec<u8>)]) -> (FileInfo, Bytes) {
        let mut out = Rows::default();
        rows.iter().for_each(|(key, value)| out.push(key, value).expect("it is small"));
        out.into_file(String::from("f")).expect("it is compressed")
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn rows_come_back_and_any_other_byte_is_found(
            written in vec((vec(any::<u8>(), 0..9), vec(any::<u8>(), 0..99)), 0..9),
            at: prop::sample::Index,
            bits in 1_u8..,
        ) {
            let (info, bytes) = file(&written);
            let read = rows(&info, &bytes).expect("it is whole");
            let read: Vec<_> = read.iter().map(|(k, v)| (k.to_vec(), v.to_vec())).collect();
            prop_assert_eq!(read, written);
            let mut other = bytes.to_vec();
            let at = at.index(other.len());
            other[at] ^= bits;
            let error = rows(&info, &other).expect_err("it is damaged");
            prop_assert_eq!(error.sqlstate, SqlState::DATA_CORRUPTED);
            prop_assert!(error.message.contains("\"f\""));
        }

        #[test]
        fn bytes_that_are_no_rows_are_refused_without_a_panic(raw in vec(0_u8..3, 0..40)) {
            let bytes = zstd::bulk::compress(&raw, 1).expect("it is compressed");
            let sha256 = checksum(&bytes);
            let info = FileInfo { name: String::from("f"), rows: 1, sha256, ..FileInfo::default() };
            if let Ok(read) = rows(&info, &bytes) {
                prop_assert_eq!(read[0].0.len() + read[0].1.len() + 8, raw.len());
            }
        }
    }

    /// This is a stored format: later releases must read these bytes.
    #[test]
    fn golden_rows_of_format_1() {
        let mut out = Rows::default();
        out.push(b"k", b"val").expect("it is small");
        assert_eq!(out.raw, b"\0\0\0\x01\0\0\0\x03kval");
    }
}
