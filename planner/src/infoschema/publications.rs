//! Publications in `pg_catalog`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use quorate_catalog::ColumnDef;
use quorate_catalog::listed::ListedDef;
use quorate_catalog::listed::publications::{Operation, Published};
use quorate_catalog::roles::role_oid;

use super::about::About;
use super::indexes::numbers;
use super::relation::{Relation, row};

/// The oid of the row that puts a table or a schema into a publication.
fn entry_oid(publication: &ListedDef, object: u32) -> u32 {
    let mut hasher = DefaultHasher::new();
    (publication.oid, object).hash(&mut hasher);
    1 << 30 | (hasher.finish() >> 34) as u32
}

/// The columns that a consumer gets.
pub fn sent_columns<'a>(published: &Published<'a>) -> impl Iterator<Item = &'a ColumnDef> {
    let Published { shown_as, columns, .. } = *published;
    let stored = shown_as.visible_columns().filter(|column| column.generated.is_none());
    stored.filter(move |column| columns.is_none_or(|listed| listed.contains(&column.id)))
}

pub(super) fn pg_publication(about: &About<'_>, out: &mut Relation) {
    for (def, publication) in about.catalog.publications() {
        let has = |operation| publication.operations.contains(&operation);
        out.add(row! {
            oid: def.oid,
            pubname: def.name.local(),
            pubowner: role_oid(about.catalog.owner_of_listed(def)),
            puballtables: publication.has_all_tables,
            pubinsert: has(Operation::Insert),
            pubupdate: has(Operation::Update),
            pubdelete: has(Operation::Delete),
            pubtruncate: has(Operation::Truncate),
            pubviaroot: publication.is_via_root,
        });
    }
}

pub(super) fn pg_publication_rel(about: &About<'_>, out: &mut Relation) {
    for (def, publication) in about.catalog.publications() {
        for member in &publication.members {
            let Some(table) = about.catalog.table_by_id(member.table) else { continue };
            out.add(row! {
                oid: entry_oid(def, table.id.oid()),
                prpubid: def.oid,
                prrelid: table.id.oid(),
                prqual: member.filter.as_ref(),
                prattrs: member.columns.as_ref().map(|ids| numbers(table, ids.iter().copied())),
            });
        }
    }
}

pub(super) fn pg_publication_namespace(about: &About<'_>, out: &mut Relation) {
    for (def, publication) in about.catalog.publications() {
        let names = publication.schemas.iter().filter_map(|home| about.catalog.name_of_home(*home));
        for schema in names.filter_map(|name| about.catalog.schema_oid(name)) {
            out.add(row! { oid: entry_oid(def, schema), pnpubid: def.oid, pnnspid: schema });
        }
    }
}

pub(super) fn pg_publication_tables(about: &About<'_>, out: &mut Relation) {
    for (def, publication) in about.catalog.publications() {
        for published in publication.tables(about.catalog) {
            let table = published.shown_as;
            let shown = about.shown().of_table(table);
            out.add(row! {
                pubname: def.name.local(),
                schemaname: table.name.schema(),
                tablename: table.name.local(),
                attnames: Vec::from_iter(sent_columns(&published).map(|column| &column.name)),
                rowfilter: published.filter.map(|sql| shown.expression(sql)),
            });
        }
    }
}
