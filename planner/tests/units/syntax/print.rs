//! Printed SQL parses to the tree that it was printed from.

use proptest::prelude::*;
use quorate_syntax::print::*;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Tokenizer;

const TEXT: &str = r#"['"\\$a ;é\n-]{1,8}"#;

fn statements(value: &str, name: &str) -> Vec<String> {
    let (escaped, name) = (literal(&value.replace('\\', r"\\")), quoted(name));
    let value = literal(value);
    vec![
        format!("SELECT {value}, N{value}, E{escaped}, U&{escaped}, $q${value}$q$, {value}"),
        format!("SELECT {name}({name} => {value}) {name} FROM {name}.{name} {name} ({name})"),
        format!("WITH {name} AS (SELECT DATE {value}) SELECT ({name}).{name}::{name}"),
        format!("SELECT 1 FROM a JOIN b USING ({name}) WHERE c LIKE {value} ESCAPE {value}"),
        format!("SELECT extract({value} FROM a), f() OVER {name} FROM t WINDOW {name} AS ()"),
        format!("UPDATE {name} SET {name} = {value} COLLATE {name} RETURNING {name}.*"),
        format!("INSERT INTO a ({name}) VALUES ({value}) ON CONFLICT ({name}) DO NOTHING"),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn printed_trees_and_tokens_are_read_back_unchanged(value in TEXT, name in TEXT) {
        let dialect = PostgreSqlDialect {};
        let tree = |text: &str| Parser::parse_sql(&dialect, text).expect(text).remove(0);
        let tokens = |text: &str| Tokenizer::new(&dialect, text).tokenize().expect(text);
        for text in statements(&value, &name) {
            prop_assert_eq!(tree(&tree(&text).to_sql()), tree(&text));
            let printed: String = tokens(&text).iter().map(token).collect();
            prop_assert_eq!(tokens(&printed), tokens(&text));
        }
    }
}
