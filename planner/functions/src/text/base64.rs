//! Base64 as PostgreSQL's `encode` writes it: lines of 76 characters.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

/// The bytes that fill a line.
const LINE_BYTES: usize = 57;

/// PostgreSQL ignores the unused bits of the last character.
const ENGINE: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// Bytes as base64.
pub fn encode(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() * 4 / 3 + 4);
    for line in bytes.chunks(LINE_BYTES) {
        if !out.is_empty() {
            out.push('\n');
        }
        ENGINE.encode_string(line, &mut out);
    }
    out
}

/// Base64 as bytes; white space is skipped.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    ENGINE.decode(digits).ok()
}
