//! Long chains of operators, from text to result.

use quorate_commands::parse;
use quorate_types::error::SqlState;
use sqlparser::ast::{self, BinaryOperator as Op, Expr};

#[test]
fn queries_nest_as_deeply_as_the_parser_allows() {
    // Like the binary: unoptimized, one level of the parser outgrows the default reserve.
    recursive::set_minimum_stack_size(512 << 10);
    let db = crate::testing::MemDb::new();
    let run = |sql: &str| futures::executor::block_on(db.run(sql));
    run("CREATE TABLE t (a int PRIMARY KEY, b int)").expect("a table");
    run("INSERT INTO t VALUES (1, 1)").expect("a row");
    for (before, after) in [
        ("(SELECT ", ")"),
        ("(SELECT a FROM t WHERE b IN ", ")"),
        ("(SELECT t.a FROM t JOIN ", " u(a) ON u.a = t.b)"),
        ("(SELECT a FROM t WHERE EXISTS ", ")"),
    ] {
        let nested = |depth: usize| {
            format!("SELECT {}(SELECT 1){}", before.repeat(depth), after.repeat(depth))
        };
        assert_eq!(run(&nested(30)).expect(before).rows, [[Some(String::from("1"))]]);
        assert_eq!(
            run(&nested(1_000)).expect_err(before).sqlstate,
            SqlState::STATEMENT_TOO_COMPLEX
        );
    }
    // If each query were copied for each of its readers, there would be 2^40 of them.
    let doubled: String =
        (1..=40).map(|n| format!(", w{n} AS (SELECT x.a FROM w{0} x, w{0} y)", n - 1)).collect();
    assert_eq!(
        run(&format!("WITH w0 AS (TABLE t){doubled} TABLE w40")).expect("it runs").rows.len(),
        1
    );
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
        let parsed = statement.tree_with_literals().expect("parses");
        let ast::Statement::Delete(delete) = parsed else {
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
    let parsed = parse(&sql).expect("parses").remove(0).tree_with_literals().expect("parses");
    let ast::Statement::Query(query) = parsed else {
        panic!("a query");
    };
    let select = query.body.as_select().expect("a SELECT");
    assert!(depth(select.selection.as_ref().expect("it has a condition")) < 10);
}
