//! Operators as PostgreSQL cuts them from a text, from text to result.

use futures::executor::block_on;
use quorate_commands::parse;
use quorate_types::error::SqlState;

use crate::testing::MemDb;

#[test]
fn an_operator_that_ends_in_a_sign_is_unknown() {
    let error = block_on(MemDb::new().run("select 'a'||-1")).expect_err("no such operator");
    assert_eq!(error.sqlstate, SqlState::UNDEFINED_FUNCTION);
    assert_eq!(error.message, "operator does not exist: unknown ||- integer");
    assert!(error.hint.is_some());
}

#[test]
fn a_negative_number_may_follow_without_a_blank() {
    for (text, same) in [
        ("select 1 where v>-1", "SELECT 1 WHERE v > -1"),
        ("select 1 where v>=-2 or v>+1", "SELECT 1 WHERE v >= -2 OR v > +1"),
        ("select 1 where v<>-2 and v < -1", "SELECT 1 WHERE v <> -2 AND v < -1"),
        ("select 3*-2, 1-+1, j->-1", "SELECT 3 * -2, 1 - +1, j -> -1"),
    ] {
        let parsed = parse(text).expect(text).remove(0).tree_with_literals().expect(text);
        assert_eq!(parsed.to_string(), same);
    }
    let error = parse("select 1 where v>-)").expect("tokens")[0].tree();
    let error = error.expect_err("no operand");
    assert_eq!((error.sqlstate, error.position), (SqlState::SYNTAX_ERROR, Some(19)));
}
