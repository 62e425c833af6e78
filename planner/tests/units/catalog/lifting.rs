//! The migration's function, on catalogs with the rows of earlier releases.

use std::sync::Arc;

use futures::executor::block_on;
use quorate_catalog::roles::{AccessDef, Attributes, RoleDef};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogSnapshot, ObjectId, Referrer, TableDef};
use quorate_planner::infoschema::System;
use quorate_planner::kv::WriteOp;
use quorate_planner::testing::MemDb;
use quorate_planner::upgrade::{LEVEL, complete, lift, moves_objects};
use quorate_types::names::QualifiedName;
use serde_json::json;

const TABLE: &str = "CREATE TABLE t (a int CHECK (a > 0), b int CHECK (b > 0))";

fn catalog_of(statements: &[&str]) -> Arc<CatalogSnapshot> {
    let db = MemDb::new();
    for sql in statements {
        block_on(db.run(sql)).expect(sql);
    }
    db.catalog().unwrap()
}

fn with(catalog: &CatalogSnapshot, writes: &[WriteOp]) -> Arc<CatalogSnapshot> {
    let rows = writes.iter().map(|write| (&write.key[..], write.value.as_deref()));
    Arc::new(catalog.with_rows(rows).unwrap())
}

fn table(catalog: &CatalogSnapshot) -> TableDef {
    TableDef::clone(catalog.table(&QualifiedName::public("t")).unwrap())
}

/// The table with its texts as they were written.
fn written(catalog: &CatalogSnapshot, texts: &[&str]) -> TableDef {
    let mut table = TableDef { resolved: false, ..table(catalog) };
    let mut texts = texts.iter();
    table.rewrite_texts(|_, _| Ok(texts.next().map(|sql| (*sql).to_owned()))).unwrap();
    table
}

#[test]
fn a_catalog_of_this_release_stays_the_same_pointer() {
    let catalog = catalog_of(&[TABLE, "CREATE INDEX ON t ((a + b))", "CREATE VIEW v AS TABLE t"]);
    assert!(Arc::ptr_eq(&lift(&catalog, 45, &System).catalog, &catalog));
    let completed = complete(&catalog, 45, &System);
    assert_eq!(completed.writes.len(), 1);
    assert_eq!(completed.catalog.level(), Some(LEVEL));
}

#[test]
fn lifting_keeps_the_versions_and_has_nothing_to_do_a_second_time() {
    let new = catalog_of(&[TABLE]);
    let old = with(&new, &[codec::put_table(&written(&new, &["a>0", "b>0"])).unwrap()]);
    let lifted = lift(&old, 12, &System);
    assert_eq!(table(&lifted.catalog), table(&new));
    assert_eq!(lifted.catalog.version(), old.version());
    assert!(lift(&with(&old, &lifted.writes), 12, &System).writes.is_empty());

    let completed = with(&old, &complete(&old, 12, &System).writes);
    assert_eq!(table(&completed).version, table(&old).version + 1);
    assert!(complete(&completed, 12, &System).writes.is_empty());
    assert!(lift(&with(&old, &[codec::put_level(LEVEL)]), 12, &System).writes.is_empty());
}

#[test]
fn a_definition_that_cannot_be_lifted_is_kept_marked_and_reported() {
    let new = catalog_of(&[TABLE]);
    let old = with(&new, &[codec::put_table(&written(&new, &["gone(a)", "b>0"])).unwrap()]);
    let completed = complete(&old, 12, &System);
    let kept = table(&completed.catalog);
    assert_eq!(kept.texts(), [String::from("gone(a)"), table(&new).texts()[1].clone()]);
    assert!(!kept.resolved);
    assert_eq!(completed.catalog.level(), Some(LEVEL));
    let [warning] = &completed.warnings[..] else { panic!("{:?}", completed.warnings) };
    assert!(warning.message.contains("t cannot be converted"), "{warning:?}");
    assert!(lift(&lift(&old, 12, &System).catalog, 12, &System).writes.is_empty());
}

#[test]
fn both_definitions_of_a_table_that_is_being_altered_are_lifted() {
    let new = catalog_of(&[TABLE]);
    let altered = |before: TableDef| TableDef {
        version: before.version + 1,
        before: Some(Box::new(before.clone())),
        ..before
    };
    let old = with(&new, &[codec::put_table(&altered(written(&new, &["a>0", "b>0"]))).unwrap()]);
    let lifted = lift(&old, 12, &System).catalog;
    assert_eq!(table(&lifted), altered(table(&new)));
    // Such a table does not delay the level if nothing in it changes.
    assert_eq!(complete(&lifted, 12, &System).writes.len(), 1);
}

#[test]
fn entries_and_the_defaults_of_roles_move_with_their_owners() {
    let new = catalog_of(&[]);
    let keeper = RoleDef::new(ObjectId(7), "keeper", Attributes::default());
    let entry = |name: &str, owner: u64| json!({"name": name, "home": "Public", "owner": owner});
    let extensions = vec![entry("hstore", keeper.id.0), entry("ltree", keeper.id.0 + 1)];
    let row = AccessDef { extensions, ..new.access().row_of(new.database()) };
    let role = RoleDef { hides_routines: true, ..keeper.clone() };
    let old = with(&new, &[codec::put_access(&row).unwrap(), codec::put_role(&role).unwrap()]);
    assert!(moves_objects(&old));

    let lifted = lift(&old, 23, &System).catalog;
    let owners = lifted.all_listed().map(|def| (def.name.local(), lifted.owner_of_listed(def)));
    assert_eq!(Vec::from_iter(owners), [("hstore", keeper.id), ("ltree", row.owner)]);
    let [default] = &lifted.default_privileges()[..] else { panic!("the default is lost") };
    assert!(default.maker == keeper.id && default.grants.iter().all(|grant| grant.to.is_some()));
    assert!(!moves_objects(&lifted));
    assert!(lift(&old, 23, &System).catalog.all_listed().eq(lifted.all_listed()));
}
