//! The bounds of partitions.

use quorate_catalog::partitions::{Bound, Edge};

#[test]
fn bounds_are_conditions() {
    let value = |text: &str| Edge::Value(text.to_owned());
    let keys = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let one = Bound::Range(vec![value("1")], vec![value("5")]);
    assert_eq!(one.condition(&keys(&["a"])).unwrap(), "a IS NOT NULL AND a >= 1 AND a < 5");
    assert_eq!(one.sql(), "FOR VALUES FROM (1) TO (5)");
    let open = Bound::Range(vec![Edge::Min], vec![value("5")]);
    assert_eq!(open.condition(&keys(&["a"])).unwrap(), "a IS NOT NULL AND a < 5");
    let two = Bound::Range(vec![value("1"), Edge::Min], vec![value("1"), value("7")]);
    assert_eq!(
        two.condition(&keys(&["a", "b"])).unwrap(),
        "a IS NOT NULL AND b IS NOT NULL AND (a > 1 OR (a = 1 AND true)) AND \
         (a < 1 OR (a = 1 AND b < 7))"
    );
    let list = Bound::List(keys(&["'x'", "NULL"]));
    assert_eq!(
        list.condition(&keys(&["a"])).unwrap(),
        "(a IS NULL OR (a IS NOT NULL AND a IN ('x')))"
    );
    assert_eq!(Bound::List(keys(&["null"])).condition(&keys(&["a"])).unwrap(), "a IS NULL");
}
