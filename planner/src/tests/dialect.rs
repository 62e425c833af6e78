//! Calls in the dialect that Quorate gives sqlparser.

use quorate_commands::parse;

/// If each level doubled the time, this would take days.
#[test]
fn calls_nest_deeply() {
    let sql = format!("SELECT {}1{}", "abs(".repeat(60), ")".repeat(60));
    let statement = parse(&sql).expect("tokens").remove(0);
    let parsed = statement.tree_with_literals().expect("parses");
    assert_eq!(parsed.to_string(), sql);
}

#[test]
fn arguments_may_still_be_named() {
    for operator in ["=>", ":="] {
        let sql = format!("SELECT f(a {operator} 1 + 1)");
        let parsed = parse(&sql).expect("tokens").remove(0).tree_with_literals().expect("parses");
        assert_eq!(parsed.to_string(), sql);
    }
}
