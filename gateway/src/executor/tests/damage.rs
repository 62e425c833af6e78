//! Definitions that cannot be used (rule D8).

use quorate_kvclient::internal::write_all;
use quorate_planner::catalog::store::codec::{put_table, put_version};
use quorate_planner::catalog::{ObjectId, TableDef, table_key};
use quorate_planner::error::SqlState;
use quorate_planner::kv::WriteOp;
use quorate_planner::names::QualifiedName;
use quorate_services::schema::reading::check_writes;

use super::implicit::{cluster, rows, together};

#[tokio::test]
async fn a_damaged_definition_makes_only_its_table_unusable() {
    let (_, _, mut session) = cluster();
    rows(&mut session, "CREATE TABLE sound AS SELECT 1; CREATE TABLE broken AS SELECT 1").await;
    let gateway = session.gateway.clone();
    let catalog = gateway.catalog().refresh().await.unwrap();
    let id = catalog.table(&QualifiedName::public("broken")).unwrap().id;
    let damage = vec![WriteOp::put(table_key(id), "junk"), put_version(catalog.version() + 1)];
    assert!(check_writes(&catalog, &damage).is_err());
    write_all(gateway.kv(), damage).await.unwrap();
    gateway.catalog().refresh().await.unwrap();

    let name = format!("damaged_{}", id.0);
    for sql in [format!("TABLE {name}"), String::from("CREATE DATABASE d TEMPLATE quorate")] {
        let error = together(&mut session, false, &sql).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::DATA_CORRUPTED, "{sql}: {error:?}");
    }
    assert_eq!(rows(&mut session, "CREATE TABLE more AS TABLE sound; TABLE more").await, 1);
    assert!(!gateway.collect_garbage(true).await.unwrap(), "its rows stay");
    rows(&mut session, &format!("DROP TABLE {name}; CREATE DATABASE d TEMPLATE quorate")).await;
    assert!(gateway.collect_garbage(true).await.unwrap());
}

#[tokio::test]
async fn a_change_that_would_damage_the_catalog_is_refused() {
    let (_, _, mut session) = cluster();
    let tables =
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent)";
    rows(&mut session, tables).await;
    let catalog = session.gateway.catalog().refresh().await.unwrap();
    let parent = TableDef::clone(catalog.table(&QualifiedName::public("parent")).unwrap());
    let twin =
        TableDef { id: ObjectId(900), name: QualifiedName::public("twin"), ..parent.clone() };
    for (write, reason) in [
        (put_table(&twin).unwrap(), "another table has its storage"),
        (WriteOp::delete(table_key(parent.id)), "another object still refers to it"),
    ] {
        let refusal = check_writes(&catalog, &[write]).unwrap_err();
        assert!(
            refusal.detail.as_ref().is_some_and(|detail| detail.contains(reason)),
            "{refusal:?}"
        );
    }
    assert!(check_writes(&catalog, &[put_table(&parent).unwrap()]).is_ok());
}
