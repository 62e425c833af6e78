//! The lift respells stored texts so that they keep their meaning.

use std::sync::Arc;

use futures::executor::block_on;
use quorate_catalog::roles::DatabaseSetting;
use quorate_catalog::routines::{BodyForm, RoutineDef};
use quorate_catalog::store::codec;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogSnapshot, Referrer, TableDef, TypeDef};
use quorate_types::error::SqlState;
use quorate_types::names::QualifiedName;

use crate::infoschema::System;
use crate::testing::MemDb;
use crate::upgrade::lift;

fn db(statements: &[&str]) -> MemDb {
    let db = MemDb::new();
    for sql in statements {
        block_on(db.run(sql)).expect(sql);
    }
    db
}

/// The lifted catalog, which a second lift leaves as it is.
fn lifted(db: &MemDb, origin: u32) -> Arc<CatalogSnapshot> {
    let catalog = lift(&db.catalog().unwrap(), origin, &System).catalog;
    assert!(lift(&catalog, origin, &System).writes.is_empty());
    catalog
}

const ROUTINE: &str = "CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'";

/// What the lift makes of a body of `f` that is stored as a text.
fn lifted_body(db: &MemDb, origin: u32, body: &str) -> String {
    let def = Arc::clone(db.catalog().unwrap().routines().next().unwrap());
    let def = RoutineDef { body: body.to_owned(), ..RoutineDef::clone(&def) };
    db.store.load(vec![codec::put_routine(&def).unwrap()]);
    lifted(db, origin).routine_by_id(def.id).unwrap().body.clone()
}

/// Replaces the texts of table `t`, in their order.
fn store_texts(db: &MemDb, texts: &[&str], resolved: bool) {
    let catalog = db.catalog().unwrap();
    let table = catalog.table(&QualifiedName::public("t")).unwrap();
    let mut table = TableDef { resolved, ..TableDef::clone(table) };
    let mut texts = texts.iter();
    table.rewrite_texts(|_, _| Ok(texts.next().map(|sql| (*sql).to_owned()))).unwrap();
    db.store.load(vec![codec::put_table(&table).unwrap()]);
}

#[test]
fn bodies_are_folded_where_their_database_folded_all_letters() {
    let db = db(&[ROUTINE]);
    let body = r#"SELECT Имя, "Öl", 'Ä', nextval('"Ö".Äs') FROM Ärzte AS T -- Ü"#;
    let folded = r#"SELECT имя, "Öl", 'Ä', nextval('"Ö".äs') FROM ärzte AS T -- Ü"#;
    assert_eq!(lifted_body(&db, 43, body), folded);
    assert_eq!(lifted_body(&db, 45, body), body);

    let catalog = db.catalog().unwrap();
    let mut row = catalog.access().row_of(catalog.database());
    let name = String::from("quorate_names.fold_all_letters");
    row.settings.push(DatabaseSetting { role: None, name, value: String::from("on") });
    db.store.load(vec![codec::put_access(&row).unwrap()]);
    assert_eq!(lifted_body(&db, 45, body), folded);
}

#[test]
fn a_prefix_operator_gets_its_blank() {
    let db = db(&[ROUTINE]);
    let body = lifted_body(&db, 45, "SELECT 1=~2, 2*@3, '=~', 'a'!~'b', 'a'||'b'");
    assert_eq!(body, "SELECT 1= ~2, 2* @3, '=~', 'a'!~'b', 'a'||'b'");
}

#[test]
fn a_type_that_hid_a_built_in_one_gets_its_schema() {
    let db = db(&[ROUTINE, "CREATE TYPE point AS (x int, y int)"]);
    let body = "DECLARE p point; BEGIN SELECT q::point, CAST(f(q) AS point), point(1, 2), \
        t.point AS point FROM t; RETURN point; END";
    assert_eq!(lifted_body(&db, 45, body), body);

    let catalog = db.catalog().unwrap();
    let def = catalog.user_type(&QualifiedName::public("point")).unwrap();
    let older = TypeDef { yields_name: false, ..TypeDef::clone(def) };
    db.store.load(vec![codec::put_type(&older).unwrap()]);
    let qualified = "DECLARE p public.point; BEGIN SELECT q::public.point, \
        CAST(f(q) AS public.point), point(1, 2), t.point AS point FROM t; RETURN point; END";
    assert_eq!(lifted_body(&db, 45, body), qualified);

    // The owner of the type could later give it a cast, which would run with the routine's rights.
    block_on(db.run("CREATE ROLE other")).unwrap();
    block_on(db.run("ALTER TYPE public.point OWNER TO other")).unwrap();
    assert_eq!(lifted_body(&db, 45, body), body);
}

#[test]
fn a_literal_that_is_read_at_each_use_becomes_a_cast_from_text() {
    let db = db(&["CREATE TABLE t (d date DEFAULT '2020-01-01' CHECK (d > '2019-01-01'))"]);
    store_texts(&db, &["'today'", "(d <= 'today'::date)"], true);
    let catalog = lifted(&db, 45);
    let texts = catalog.table(&QualifiedName::public("t")).unwrap().texts();
    assert_eq!(texts, ["('today'::text)::date", "(d <= ('today'::text)::date)"]);
}

#[test]
fn a_refused_literal_is_respelled_and_a_former_text_is_cast() {
    let db = db(&["CREATE VIEW v AS SELECT 'x'::text AS a, 'x'::text AS b, true AS c"]);
    let sql = "SELECT (interval '1 day 1 day')::text || ', 1 day 1 day' AS a, \
        upper('now'::regproc) AS b, date '1999-01-08' = '1999-08-Jan' AND 'now'::regproc <> 0 AS c";
    assert!(block_on(db.run(sql)).is_err());
    let view = Arc::clone(db.catalog().unwrap().views().next().unwrap());
    let view = ViewDef { sql: sql.to_owned(), ..ViewDef::clone(&view) };
    db.store.load(vec![codec::put_view(&view).unwrap()]);
    let sql = lifted(&db, 45).view_by_id(view.id).unwrap().sql.clone();
    let wanted = ["2 days, 1 day 1 day", "NOW", "t"].map(|text| Some(text.to_owned()));
    assert_eq!(block_on(db.run(&sql)).unwrap().rows, [wanted]);
}

#[test]
fn a_converted_body_gets_its_text_back_and_a_path_unless_it_may_follow_another() {
    let db = db(&[ROUTINE, "CREATE TABLE invoice (id int)"]);
    let written = "SELECT max(id) FROM invoice";
    let def = RoutineDef {
        body: String::from("SELECT max(invoice.id) FROM public.invoice"),
        form: Some(BodyForm::Atomic),
        written: Some(written.to_owned()),
        ..RoutineDef::clone(db.catalog().unwrap().routines().next().unwrap())
    };
    db.store.load(vec![codec::put_routine(&def).unwrap()]);
    let new = Arc::clone(lifted(&db, 45).routine_by_id(def.id).unwrap());
    assert_eq!((new.body.as_str(), new.form), (written, Some(BodyForm::Text)));
    assert_eq!(new.properties.settings, [("search_path".into(), "public, pg_temp".into())]);

    block_on(db.run("CREATE SCHEMA tenant")).unwrap();
    block_on(db.run("CREATE TABLE tenant.invoice (id int)")).unwrap();
    assert!(lifted(&db, 45).routine_by_id(def.id).unwrap().properties.settings.is_empty());

    let mut definer = def.clone();
    definer.properties.is_security_definer = true;
    db.store.load(vec![codec::put_routine(&definer).unwrap()]);
    assert!(lifted(&db, 45).routine_by_id(def.id).unwrap().written.is_some());
}

#[test]
fn a_check_that_cannot_be_lifted_stops_writes_but_no_reads() {
    let db = db(&["CREATE TABLE t (a int CHECK (a > 0))", "INSERT INTO t VALUES (1)"]);
    store_texts(&db, &["missing(a)"], false);
    let error = block_on(db.run("UPDATE t SET a = 2")).unwrap_err();
    assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    assert_eq!(block_on(db.run("SELECT a FROM t")).unwrap().rows.len(), 1);
}
