//! SASLprep (RFC 4013) as PostgreSQL and libpq apply it to passwords, for the gateway and for
//! Quorate's own clients.
//!
//! The RFC looks for prohibited and unassigned characters after normalization, PostgreSQL before
//! it. Both use a password unchanged if they find one, so they disagree on passwords like `pwᵃ`.

use sha2::{Digest as _, Sha256};
use stringprep::tables;
use unicode_normalization::UnicodeNormalization as _;

/// The block size of SHA-256: HMAC pads a shorter key with zeros, and hashes a longer one.
const HMAC_BLOCK_BYTES: usize = 64;

/// The text from which PostgreSQL derives the SCRAM keys of a password.
pub fn prepare(password: &str) -> String {
    let mapped: String = password
        .chars()
        .map(|c| if tables::non_ascii_space_character(c) { ' ' } else { c })
        .filter(|c| !tables::commonly_mapped_to_nothing(*c))
        .collect();
    if mapped.is_empty() || mapped.contains(is_prohibited) || mixes_directions(&mapped) {
        return password.to_owned();
    }
    mapped.nfkc().collect()
}

fn is_prohibited(c: char) -> bool {
    tables::ascii_control_character(c)
        || tables::non_ascii_control_character(c)
        || tables::private_use(c)
        || tables::non_character_code_point(c)
        || tables::inappropriate_for_plain_text(c)
        || tables::inappropriate_for_canonical_representation(c)
        || tables::change_display_properties_or_deprecated(c)
        || tables::tagging_character(c)
        || tables::unassigned_code_point(c)
}

/// RFC 3454, section 6.
fn mixes_directions(text: &str) -> bool {
    let is_enclosed =
        text.starts_with(tables::bidi_r_or_al) && text.ends_with(tables::bidi_r_or_al);
    text.contains(tables::bidi_r_or_al) && (text.contains(tables::bidi_l) || !is_enclosed)
}

/// What to give the SCRAM client of the `postgres-protocol` crate so that it derives the keys that
/// libpq derives; `None` if the password itself does that.
///
/// The crate follows the RFC, and uses a password with a zero byte unchanged. A password is only
/// used as an HMAC key, and a trailing zero does not change a key shorter than a block. A key of
/// exactly one block has no such equivalent.
pub fn equivalent_for_rfc_client(password: &[u8]) -> Option<Vec<u8>> {
    let password = std::str::from_utf8(password).ok()?;
    let prepared = prepare(password);
    if stringprep::saslprep(password).as_deref().unwrap_or(password) == prepared {
        return None;
    }
    let mut key = match prepared.len().cmp(&HMAC_BLOCK_BYTES) {
        std::cmp::Ordering::Less => prepared.into_bytes(),
        std::cmp::Ordering::Equal => return None,
        std::cmp::Ordering::Greater => Sha256::digest(&prepared).to_vec(),
    };
    key.push(0);
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_prepared_as_libpq_does() {
        for (password, prepared) in [("I\u{ad}X", "IX"), ("\u{2168}", "IX"), ("a\u{a0}ª", "a a")] {
            assert_eq!(prepare(password), prepared);
            assert_eq!(equivalent_for_rfc_client(password.as_bytes()), None);
        }
        for unchanged in ["pwᵃ", "pw⅐", "pw🈁", "\u{ad}", "a\u{340}"] {
            assert_eq!(prepare(unchanged), unchanged);
            assert!(equivalent_for_rfc_client(unchanged.as_bytes()).is_some(), "{unchanged}");
        }
        for unchanged in ["", "plain", "ª\u{7}", "\u{627}ª", "\u{627}\u{a0}1"] {
            assert_eq!(prepare(unchanged), unchanged);
        }
    }
}
