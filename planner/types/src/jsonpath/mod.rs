//! The SQL/JSON path language, as section 9.16.2 of PostgreSQL's manual describes it.
//!
//! [`Path::parse`] reads a path, its `Display` writes the normal form that a `jsonpath` is kept as,
//! and [`Path::query`] finds items in a document.

mod eval;
mod offsets;
mod parse;
mod required;
mod tree;

pub use tree::Path;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Path;
    use crate::json::{self, Json};

    const PARTS: &str = concat!(
        r"(strict )?\$(\.a|\.\*|\[\*\]|\[last\]|\.\*\*| \? \(@ > 1\)",
        r#"|\.size\(\)| [-+*/%] [0-2$]|[()"\\é]| == 1){0,5}"#
    );

    proptest! {
        #[test]
        fn the_normal_form_finds_the_same(text in PARTS) {
            if let Ok(path) = Path::parse(&text) {
                let again = Path::parse(&path.to_string()).unwrap();
                let document = json::parse(r#"{"a": [1, 2, {"a": 3}]}"#).unwrap().value;
                let found = |path: &Path| path.query(&document, &Json::Null, false);
                prop_assert_eq!(found(&again), found(&path));
            }
        }
    }

    #[test]
    fn paths_that_nest_without_end_are_refused() {
        for text in ["(".repeat(100_000), "-".repeat(100_000), "1+".repeat(100_000) + "1"] {
            assert_eq!(Path::parse(&text).unwrap_err().sqlstate.code(), "54001");
        }
    }
}
