//! Definitions as other releases have stored them.

use quorate_kvclient::internal::write_all;
use quorate_planner::catalog::routines::RoutineDef;
use quorate_planner::catalog::store::codec::{
    level_key, put_routine, put_table, put_version, put_view,
};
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

/// Writes a row as a release without a level would.
pub(super) async fn overwrite(gateway: &Gateway, write: impl FnOnce(&CatalogSnapshot) -> WriteOp) {
    let catalog = gateway.catalog().refresh().await.unwrap();
    let marks = [put_version(catalog.version() + 1), WriteOp::delete(level_key())];
    write_all(gateway.kv(), marks.into_iter().chain([write(&catalog)]).collect()).await.unwrap();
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

pub(super) fn table_named(catalog: &CatalogSnapshot, name: &str) -> TableDef {
    TableDef::clone(catalog.table(&QualifiedName::public(name)).unwrap())
}

#[tokio::test]
async fn the_upgrade_qualifies_the_names_before_subscripts() {
    let (_, _, mut session) = cluster();
    let gateway = session.gateway.clone();
    let sql = "CREATE TABLE a (ar int[]); CREATE TABLE b (n int); INSERT INTO b VALUES (1); \
        CREATE FUNCTION head(ar int[]) RETURNS int RETURN (SELECT ar[1] FROM b); \
        CREATE POLICY p ON a USING (ar[1] = (SELECT ar[2] FROM b)); \
        CREATE VIEW v AS SELECT (SELECT ar[1] FROM b) AS n FROM a";
    rows(&mut session, sql).await;
    overwrite(&gateway, |catalog| {
        let mut def = RoutineDef::clone(catalog.routines().next().unwrap());
        def.body = def.body.replace("($1)[", "ar[");
        put_routine(&def).unwrap()
    })
    .await;
    overwrite(&gateway, |catalog| {
        let mut table = table_named(catalog, "a");
        let policy = &mut table.rules.policies[0];
        policy.using = policy.using.as_ref().map(|sql| sql.replace("a.ar[", "ar["));
        put_table(&table).unwrap()
    })
    .await;
    overwrite(&gateway, |catalog| {
        let mut view = ViewDef::clone(catalog.view(&QualifiedName::public("v")).unwrap());
        view.sql = view.sql.replace("a.ar[", "ar[");
        put_view(&view).unwrap()
    })
    .await;
    gateway.schema.upgrade().await.unwrap();
    for sql in [
        "SELECT FROM pg_policies WHERE strpos(qual, 'a.ar[2]') > 0",
        "SELECT WHERE strpos(pg_get_viewdef('v'), 'a.ar[1]') > 0",
    ] {
        assert_eq!(rows(&mut session, sql).await, 1, "{sql}");
    }
    rows(&mut session, "ALTER TABLE b ADD ar int[] DEFAULT '{9}'").await;
    assert_eq!(rows(&mut session, "SELECT WHERE head('{3}') = 3").await, 1);
}

#[tokio::test]
async fn the_upgrade_rebuilds_an_index_whose_routine_is_parsed_differently() {
    let (_, _, mut session) = cluster();
    let gateway = session.gateway.clone();
    let sql = "CREATE TABLE t (a int); \
        CREATE FUNCTION gap(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT @ $1 - 10'; \
        CREATE INDEX gaps ON t (gap(a))";
    for statement in sql.split("; ") {
        rows(&mut session, statement).await;
    }
    overwrite(&gateway, |catalog| {
        let mut table = table_named(catalog, "t");
        table.recorded_formats().for_each(|format| *format = 43);
        put_table(&table).unwrap()
    })
    .await;
    let warnings = gateway.schema.upgrade().await.unwrap();
    assert!(warnings.iter().any(|warning| warning.message.contains("gaps is rebuilt")));
}

#[tokio::test]
async fn the_upgrade_rebuilds_the_indexes_that_reach_a_change_indirectly() {
    let (_, _, mut session) = cluster();
    let gateway = session.gateway.clone();
    let sql = "CREATE TABLE t (lang regconfig, body text); \
        CREATE TEXT SEARCH CONFIGURATION mine (COPY = greek); \
        CREATE FUNCTION parts(text, int) RETURNS text IMMUTABLE RETURN (parse_ident($1))[$2]; \
        CREATE OPERATOR === (LEFTARG = text, RIGHTARG = int, FUNCTION = parts); \
        CREATE FUNCTION shown(text) RETURNS text IMMUTABLE SET bytea_output = escape \
            RETURN decode($1, 'hex')::text; \
        CREATE INDEX by_clause ON t (shown(body)); \
        CREATE INDEX by_column ON t USING gin (to_tsvector(lang, body)); \
        CREATE INDEX by_copy ON t USING gin (to_tsvector('mine', body)); \
        CREATE INDEX by_stem ON t USING gin (ts_lexize('greek_stem', body)); \
        CREATE INDEX by_operator ON t ((body === 1)); \
        CREATE INDEX kept ON t USING gin (array_to_tsvector(ARRAY[body]))";
    for statement in sql.split("; ") {
        rows(&mut session, statement).await;
    }
    overwrite(&gateway, |catalog| {
        let mut table = table_named(catalog, "t");
        table.recorded_formats().for_each(|format| *format = 43);
        put_table(&table).unwrap()
    })
    .await;
    let warnings = gateway.schema.upgrade().await.unwrap();
    for name in ["by_clause", "by_column", "by_copy", "by_stem", "by_operator", "kept"] {
        let words = format!("{name} is rebuilt");
        let is_rebuilt = warnings.iter().any(|warning| warning.message.contains(&words));
        assert_eq!(is_rebuilt, name != "kept", "{name}");
    }
}

#[tokio::test]
async fn the_upgrade_rebuilds_the_indexes_whose_routines_meet_a_collation() {
    let (_, _, mut session) = cluster();
    let gateway = session.gateway.clone();
    let sql = "CREATE TABLE t (bytes text COLLATE \"C\", plain text); \
        CREATE FUNCTION is_first(text) RETURNS bool IMMUTABLE RETURN $1 < 'b'; \
        CREATE INDEX by_bytes ON t (is_first(bytes)); \
        CREATE INDEX kept ON t (is_first(plain))";
    for statement in sql.split("; ") {
        rows(&mut session, statement).await;
    }
    overwrite(&gateway, |catalog| {
        let mut table = table_named(catalog, "t");
        table.recorded_formats().for_each(|format| *format = 44);
        put_table(&table).unwrap()
    })
    .await;
    let warnings = gateway.schema.upgrade().await.unwrap();
    let has = |words: &str| warnings.iter().any(|warning| warning.message.contains(words));
    assert!(has("by_bytes is rebuilt") && !has("kept is rebuilt"), "{warnings:?}");
}

#[tokio::test]
async fn a_table_that_has_rows_of_a_temporary_one_can_be_altered() {
    let (_, _, mut session) = cluster();
    let sql = "CREATE TEMP TABLE short (a int); CREATE TYPE pg_temp.pair AS (x int); \
        CREATE TABLE lasting (p pg_temp.pair, r int)";
    for statement in sql.split("; ") {
        rows(&mut session, statement).await;
    }
    let sql = "ALTER TYPE pg_temp.pair ADD ATTRIBUTE r short";
    let error = together(&mut session, false, sql).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
    overwrite(&session.gateway.clone(), |catalog| {
        let short = catalog.tables().find(|table| table.name.local() == "short").unwrap();
        let mut table = table_named(catalog, "lasting");
        let column = table.columns.iter_mut().find(|column| column.name == "r").unwrap();
        column.ty = short.row_type().ty();
        put_table(&table).unwrap()
    })
    .await;
    rows(&mut session, "ALTER TABLE lasting ADD n int").await;
    rows(&mut session, "ALTER TABLE lasting DROP r").await;
}
