//! The limits on chains of operators.

use quorate_syntax::chains::*;
use quorate_syntax::tokens;
use quorate_types::error::SqlState;

fn state_of(sql: &str) -> Option<SqlState> {
    let tokens = tokens::tokenize(sql).expect("tokens");
    check(&tokens).err().map(|error| error.sqlstate)
}

#[test]
fn chains_beyond_the_limits_are_54001_and_lists_are_not() {
    let too_complex = Some(SqlState::STATEMENT_TOO_COMPLEX);
    let chain = |link: &str, count: usize| format!("SELECT 1{}", link.repeat(count));
    for link in [" + 1", " || 'a'", "::int", " IS NULL", "[1]", " + CASE WHEN a THEN 1 END"] {
        assert_eq!(state_of(&chain(link, OPERATORS_MAX + 1)), too_complex, "{link}");
        assert_eq!(state_of(&chain(link, OPERATORS_MAX / 2)), None, "{link}");
    }
    assert_eq!(state_of(&chain(" OR a = 1", CONDITIONS_MAX + 1)), too_complex);
    assert_eq!(state_of(&chain(" OR a = 1", CONDITIONS_MAX)), None);
    assert_eq!(state_of(&chain(" UNION SELECT 1", QUERIES_MAX + 1)), too_complex);
    for list in [", 1 + 1", ", (1 + 1)", ", CASE WHEN a + 1 > 2 THEN 1 + 1 ELSE 2 + 2 END"] {
        assert_eq!(state_of(&chain(list, 3 * OPERATORS_MAX)), None, "{list}");
    }
}

#[test]
fn nested_chains_count_together() {
    for (link, count) in [(" + 1", 290), (" OR a", 2_900), (" UNION SELECT 1", 100)] {
        let close = format!("{})", link.repeat(count));
        let nested = |depth| format!("SELECT {}1{}", "(".repeat(depth), close.repeat(depth));
        assert_eq!(state_of(&nested(6)), None, "{link}");
        assert_eq!(state_of(&nested(7)), Some(SqlState::STATEMENT_TOO_COMPLEX), "{link}");
    }
}

#[test]
fn words_that_stand_for_names_hide_no_chain() {
    let words = ["end", "on", "when", "from", "select", "and", "or", "case", "where", "then"];
    for word in words {
        for link in [format!(" + t.{word}"), format!(" + {word}"), format!(" * {word}")] {
            if link == " + case" || link == " * case" {
                // Nests, which sqlparser limits.
                continue;
            }
            let sql = format!("SELECT 1{}", link.repeat(OPERATORS_MAX + 1));
            assert_eq!(state_of(&sql), Some(SqlState::STATEMENT_TOO_COMPLEX), "{link}");
        }
    }
    let joins = " JOIN u ON t.a = u.a".repeat(OPERATORS_MAX + 1);
    assert_eq!(state_of(&format!("SELECT * FROM t{joins}")), None);
}
