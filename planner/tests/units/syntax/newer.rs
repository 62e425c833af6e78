//! The clauses of PostgreSQL 16 to 18, which are rewritten as tokens.

use proptest::prelude::*;
use quorate_syntax::{ddl_spelling, tokens, tree};

const JSON_WORDS: &str = concat!(
    r"((x|'a'|,|:|\(|\)|columns \(|nested|path|passing|as|returning|int|default|error on error",
    "|null|with|order by|is json|exists) ){0,12}"
);
const TABLE_WORDS: &str = concat!(
    r"((a|int|,|\(|\)|not null|constraint|add|no|not valid|generated always as \(|virtual",
    r"|references|on delete set null \() ){0,10}"
);

proptest! {
    #[test]
    fn a_call_of_sql_json_is_parsed_or_refused(
        name in "json_(value|query|exists|array|object|arrayagg|objectagg|table)",
        words in JSON_WORDS,
    ) {
        for text in [format!("SELECT {name}({words})"), format!("SELECT FROM {name}({words}")] {
            if let Err(error) = tree::query(&text) {
                prop_assert!(matches!(error.sqlstate.code(), "42601" | "0A000"), "{text}: {error}");
            }
        }
    }

    #[test]
    fn a_table_is_spelled_or_refused(
        start in r"create table t \(|alter table t",
        words in TABLE_WORDS,
    ) {
        let text = format!("{start} {words}");
        if let Err(error) = ddl_spelling::known(&tokens::tokenize(&text).unwrap(), &text) {
            prop_assert_eq!(error.sqlstate.code(), "42601", "{}", text);
        }
    }
}
