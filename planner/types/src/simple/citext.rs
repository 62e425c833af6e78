//! `citext`: a text that is compared as if it were in small letters.

use crate::error::SqlResult;
use crate::text::no_zero;

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    Ok(no_zero(text)?.as_bytes().to_vec())
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(bytes);
    Ok(())
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    parse(std::str::from_utf8(bytes).ok()?).ok()
}

pub(super) fn key(bytes: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(bytes).to_lowercase().into_bytes()
}
