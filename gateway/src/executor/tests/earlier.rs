//! Definitions as other releases have stored them.

use quorate_kvclient::internal::write_all;
use quorate_planner::catalog::store::codec::{put_table, put_version, put_view};
use quorate_planner::catalog::views::ViewDef;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::error::SqlState;
use quorate_planner::kv::WriteOp;
use quorate_planner::names::QualifiedName;
use quorate_planner::types::PgType;
use quorate_planner::types::collation::{Collated, Collation};

use super::implicit::{cluster, rows, together};
use crate::Gateway;

const WORDS: &str = "CREATE TABLE w (t text COLLATE \"de-x-icu\" PRIMARY KEY, plain text); \
    INSERT INTO w SELECT t, t FROM unnest(ARRAY['Zebra', 'äpfel', 'Birne']) t";

async fn overwrite(gateway: &Gateway, write: impl FnOnce(&CatalogSnapshot) -> WriteOp) {
    let catalog = gateway.catalog().refresh().await.unwrap();
    write_all(gateway.kv(), vec![write(&catalog), put_version(catalog.version() + 1)])
        .await
        .unwrap();
    gateway.catalog().refresh().await.unwrap();
}

#[tokio::test]
async fn a_view_without_a_stored_collation_has_that_of_its_query() {
    let (_, _, mut session) = cluster();
    let view = "CREATE OR REPLACE VIEW de AS SELECT plain COLLATE \"de-x-icu\" AS t FROM w";
    rows(&mut session, &format!("{WORDS}; {view}")).await;
    overwrite(&session.gateway.clone(), |catalog| {
        let mut view = ViewDef::clone(catalog.view(&QualifiedName::public("de")).unwrap());
        view.columns[0].ty = PgType::Text;
        put_view(&view).unwrap()
    })
    .await;
    assert_eq!(rows(&mut session, "SELECT t FROM de WHERE t < 'c' AND t <> 'Zebra'").await, 2);
    rows(&mut session, view).await;
}

#[tokio::test]
async fn a_column_with_other_sort_keys_is_read_and_can_get_new_ones() {
    let (_, _, mut session) = cluster();
    rows(&mut session, WORDS).await;
    overwrite(&session.gateway.clone(), |catalog| {
        let mut table = TableDef::clone(catalog.table(&QualifiedName::public("w")).unwrap());
        let current = Collated::in_type(table.columns[0].ty).unwrap().collation();
        let earlier = Collation { version: String::from("icu4x 0.1"), ..current.clone() };
        table.columns[0].ty = Collated::of(PgType::Text, &earlier).ty();
        put_table(&table).unwrap()
    })
    .await;
    assert_eq!(rows(&mut session, "TABLE w").await, 3);
    for sql in ["SELECT FROM w WHERE t = 'Birne'", "INSERT INTO w VALUES ('Birne')"] {
        let error = together(&mut session, false, sql).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{sql}: {error:?}");
    }
    rows(&mut session, "ALTER TABLE w ALTER t TYPE text COLLATE \"de-x-icu\"").await;
    assert_eq!(rows(&mut session, "SELECT t FROM w WHERE t < 'c'").await, 2);
}

#[tokio::test]
async fn a_copy_keeps_the_vector_type_of_a_column() {
    let (_, _, mut session) = cluster();
    let sql =
        "CREATE VIEW v AS SELECT '1 2 3'::int2vector AS n; CREATE DATABASE d TEMPLATE quorate";
    for statement in sql.split("; ") {
        rows(&mut session, statement).await;
    }
    let catalog = session.gateway.catalog().refresh().await.unwrap();
    let type_in = |home| catalog.of(&home).view(&QualifiedName::public("v")).unwrap().columns[0].ty;
    assert_eq!(type_in(Some("d".into())), type_in(None));
}
