//! Syntax that sqlparser lacks, from text to result.

use quorate_commands::parse;

fn spelled(text: &str) -> String {
    let parsed = parse(text).and_then(|all| all[0].tree_with_literals());
    parsed.map_or_else(|error| error.to_string(), |parsed| parsed.to_string())
}

#[test]
fn other_spellings_mean_the_same() {
    for (text, same) in [
        ("SELECT a FROM ONLY t", "SELECT a FROM t WITH (quorate_only)"),
        ("SELECT a FROM t, ONLY u", "SELECT a FROM t, u WITH (quorate_only)"),
        ("SELECT a FROM t ORDER BY a USING >", "SELECT a FROM t ORDER BY a DESC"),
        ("SELECT a FROM t JOIN u USING (a)", "SELECT a FROM t JOIN u USING(a)"),
        ("SELECT 5 BETWEEN SYMMETRIC 6 AND 1", "SELECT 5 BETWEEN pg_symmetric(6) AND 1"),
        ("SELECT UNION SELECT", "SELECT quorate_no_columns UNION SELECT quorate_no_columns"),
        ("SELECT 1 IN ((SELECT 2), 3)", "SELECT 1 IN (coalesce((SELECT 2)), 3)"),
        ("SELECT trim(leading from ' a')", "SELECT TRIM(LEADING ' a')"),
        ("SELECT trim(both 'x' from ' a')", "SELECT TRIM(BOTH 'x' FROM ' a')"),
        ("SELECT a FROM t FETCH FIRST 2 ROWS ONLY", "SELECT a FROM t LIMIT 2"),
        (
            "SELECT substring(a similar 'b' escape '#') FROM t",
            "SELECT SUBSTRING(a, 'b', '#') FROM t",
        ),
    ] {
        assert_eq!(spelled(text), same, "{text}");
    }
}
