//! Names with capitals beyond ASCII.

use proptest::prelude::*;
use quorate_syntax::capitals::with_quotes;

#[test]
fn only_names_with_such_capitals_get_quotes() {
    let kept = r#"Größe "Ä" 'Ä\' E'\'Ä' $Ä$ Ä $Ä$ /* Ä */ -- Ä"#;
    assert_eq!(with_quotes(kept), kept);
    assert_eq!(with_quotes(r"'\', t.ÄRZTE, Имя"), r#"'\', t."Ärzte", "Имя""#);
    assert_eq!(with_quotes(r#"u&Ä, "a"Ä"b""#), r#"u& "Ä", "a" "Ä" "b""#);
}

proptest! {
    #[test]
    fn any_text_is_read_to_its_end(text in r#"['"\\$eÉ1 &\n*/-]{0,12}"#) {
        prop_assert!(with_quotes(&text).len() >= text.len());
    }
}
