//! Long chains of operators, from text to result.

use quorate_bind::parse;
use quorate_syntax::chains::SUBQUERIES_DEEP_MAX;
use quorate_types::error::SqlState;
use sqlparser::ast::{self, BinaryOperator as Op, Expr};

use crate::parse::Trees as _;

#[test]
fn subqueries_nest_up_to_a_limit() {
    let nested = |depth: usize| {
        let sql = format!("SELECT {}1{}", "(SELECT ".repeat(depth), ")".repeat(depth));
        let parsed = parse(&sql).expect("tokens").remove(0).parse_literal();
        parsed.err().map(|error| error.sqlstate)
    };
    assert_eq!(nested(SUBQUERIES_DEEP_MAX), None);
    assert_eq!(nested(SUBQUERIES_DEEP_MAX + 1), Some(SqlState::STATEMENT_TOO_COMPLEX));
}

fn depth(expr: &Expr) -> usize {
    match expr {
        Expr::BinaryOp { left, right, op: Op::And | Op::Or } => 1 + depth(left).max(depth(right)),
        _ => 0,
    }
}

#[test]
fn long_chains_become_balanced_trees_with_the_same_text() {
    for op in [" AND ", " OR "] {
        let links: Vec<String> = (0..1_000).map(|n| format!("a = {n}")).collect();
        let condition = links.join(op);
        let sql = format!("DELETE FROM t WHERE {condition}");
        let statement = parse(&sql).expect("parses").remove(0);
        let parsed = statement.parse_literal().expect("parses");
        let ast::Statement::Delete(delete) = parsed.statement else {
            panic!("a DELETE");
        };
        let selection = delete.selection.expect("it has a condition");
        assert_eq!(depth(&selection), 10);
        assert_eq!(selection.to_string(), condition);
    }
}

#[test]
fn a_chain_that_was_regrouped_is_balanced_too() {
    let conditions = "a IS DISTINCT FROM 1 AND ".repeat(60) + "a = 2";
    let sql = format!("SELECT 1 FROM t WHERE {conditions}");
    let parsed = parse(&sql).expect("parses").remove(0).parse_literal().expect("parses");
    let ast::Statement::Query(query) = parsed.statement else {
        panic!("a query");
    };
    let select = query.body.as_select().expect("a SELECT");
    assert!(depth(select.selection.as_ref().expect("it has a condition")) < 10);
}
