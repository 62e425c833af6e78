//! Strings in which a backslash begins an escape.

use proptest::prelude::*;
use quorate_syntax::legacy_strings::as_standard;

#[test]
fn only_plain_strings_change() {
    let kept = r#"E'\'' "a'\" $x$'\$x$ /* '\ /* */ '\ */ 'b' -- '\"#;
    assert_eq!(as_standard(kept), kept);
    assert_eq!(as_standard(r"date'\1', 'a\'--', $1||'\\'"), r"date E'\1', E'a\'--', $1||E'\\'");
}

proptest! {
    #[test]
    fn a_converted_text_stays_as_it_is(text in r#"['"\\$eé1 \n*/-]{0,12}"#) {
        let once = as_standard(&text);
        prop_assert_eq!(as_standard(&once), &*once);
    }
}
