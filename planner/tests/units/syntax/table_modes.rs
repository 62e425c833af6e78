//! The conflicts between modes of table locks.

use quorate_syntax::table_modes::{TableMode, TableModes};

#[test]
fn conflicts_are_mutual_and_weak_modes_have_none_among_them() {
    let mut conflicts = 0;
    for (a, b) in TableMode::ALL.into_iter().flat_map(|a| TableMode::ALL.map(|b| (a, b))) {
        let conflict = TableModes::of(a).conflict_with(b);
        assert_eq!(conflict, TableModes::of(b).conflict_with(a), "{a:?} {b:?}");
        assert!(!(conflict && a.is_weak() && b.is_weak()), "{a:?} {b:?}");
        conflicts += usize::from(conflict);
    }
    assert_eq!(conflicts, 38, "as many as in the table of PostgreSQL's manual");
}
