//! The expressions and queries that a statement adds to the catalog.

use quorate_catalog::codec::{Definition, definition_in};
use quorate_catalog::operations::Alteration;
use quorate_catalog::{CatalogChange, CatalogSnapshot, DdlOp, ObjectId};

fn texts_of(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<&str> {
    let of_table = catalog.table_by_id(id).into_iter().flat_map(|table| table.texts());
    let of_type = catalog.type_by_id(id).into_iter().flat_map(|def| def.texts());
    of_table.chain(of_type).chain(catalog.view_by_id(id).map(|view| &*view.sql)).collect()
}

/// Whether the statement itself has texts to store. A rename only prints stored ones again.
fn writes_texts(op: &DdlOp) -> bool {
    match op {
        DdlOp::AlterTable { alterations, .. } => alterations.iter().any(|alteration| {
            use Alteration::{AddCheck, AddColumn, SetDefault};
            matches!(alteration, AddColumn { .. } | AddCheck(..) | SetDefault(..))
        }),
        DdlOp::AlterType { domain, .. } => *domain,
        DdlOp::CreateTable { .. } | DdlOp::CreateIndex(_) => true,
        DdlOp::CreateOf(_) | DdlOp::CreateType { .. } => true,
        _ => false,
    }
}

/// The texts that the change of a statement adds to the definitions of a catalog.
pub(super) fn new_texts(
    op: &DdlOp,
    change: &CatalogChange,
    before: &CatalogSnapshot,
) -> Vec<String> {
    let mut all = Vec::new();
    if !writes_texts(op) {
        return all;
    }
    for definition in change.writes.iter().filter_map(|write| definition_in(write).ok()?) {
        let (id, texts) = match &definition {
            Definition::Table(table) => (table.id, table.texts().collect()),
            Definition::Type(def) => (def.id, def.texts()),
            Definition::View(view) => (view.id, vec![&*view.sql]),
            Definition::Routine(def) => (def.id, def.texts().collect()),
            Definition::Sequence(_) | Definition::Schema(_) => continue,
        };
        let known = texts_of(before, id);
        all.extend(texts.into_iter().filter(|sql| !known.contains(sql)).map(String::from));
    }
    all
}
