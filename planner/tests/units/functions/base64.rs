//! Base64 as PostgreSQL writes and reads it.

use quorate_functions::text::base64::{decode, encode};

#[test]
fn bytes_survive() {
    for length in 0..9u8 {
        let bytes: Vec<u8> = (0..length).map(|i| i.wrapping_mul(97)).collect();
        assert_eq!(decode(&encode(&bytes)), Some(bytes));
    }
    assert_eq!(encode(b"abcd"), "YWJjZA==");
    assert_eq!(decode("YWJj!A=="), None);
    assert_eq!(decode("YWJ"), None);
    assert_eq!(decode("YW\nJ="), Some(b"ab".to_vec()));
    assert_eq!(encode(&[0; 58]), format!("{}\nAA==", "A".repeat(76)));
}
