//! Names for indexes and constraints that a statement does not name.

use quorate_types::names::QualifiedName;
use quorate_types::text::NAME_BYTES_MAX;

use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

/// Whether a new index of a table cannot have this name.
pub fn taken(catalog: &CatalogSnapshot, table: &TableDef, name: &QualifiedName) -> bool {
    // An index of the table may have been dropped by the same statement.
    let was_own = catalog.index(name).is_some_and(|(of, _)| of.id == table.id);
    (catalog.is_taken(name) && !was_own)
        || table.name == *name
        || table.index_named(name.local()).is_some()
}

/// Generates a name for an unnamed index: `t_a_b_idx`, `t_a_b_idx1`, ….
pub fn free_name(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    columns: &str,
    label: &str,
) -> QualifiedName {
    let made = |label: &str| table.name.with_local(&made_name(table.name.local(), columns, label));
    let mut name = made(label);
    let mut n = 0;
    while taken(catalog, table, &name) {
        n += 1;
        name = made(&format!("{label}{n}"));
    }
    name
}

/// The first name of a constraint that is not taken: `t_a_check`, `t_a_check1`, ….
pub fn constraint_name(
    of: &str,
    columns: &str,
    label: &str,
    taken: impl Fn(&str) -> bool,
) -> String {
    let labels = std::iter::once(label.to_owned()).chain((1..).map(|n| format!("{label}{n}")));
    labels.map(|label| made_name(of, columns, &label)).find(|name| !taken(name)).unwrap_or_default()
}

/// Names and a label in one name. If there is no room for all, the longer name is cut, as in
/// PostgreSQL (`makeObjectName`).
fn made_name(table: &str, columns: &str, label: &str) -> String {
    let signs = label.len() + 1 + usize::from(!columns.is_empty());
    let room = NAME_BYTES_MAX.saturating_sub(signs);
    let mut first = table.len();
    let mut second = columns.len();
    while first + second > room {
        match first > second {
            true => first -= 1,
            false => second -= 1,
        }
    }
    let first = &table[..table.floor_char_boundary(first)];
    match &columns[..columns.floor_char_boundary(second)] {
        "" => format!("{first}_{label}"),
        second => format!("{first}_{second}_{label}"),
    }
}
