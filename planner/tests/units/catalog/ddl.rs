//! DDL against snapshots, from syntax to the next snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_catalog::names::{Names, public_alone};
use quorate_catalog::roles::FIRST;
use quorate_catalog::tables::empty::HIDDEN_KEY;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnId, IndexId, IndexState, TableDef, Work, describe_key,
    row,
};
use quorate_ddl::tables::TableOp;
use quorate_ddl::tables::options::TableOptions;
use quorate_ddl::types::{DropMode, TypeOp};
use quorate_ddl::{BoundDdl, DdlOp, Step, syntax};
use quorate_proto::Timestamp;
use quorate_txn::keys::prefix_end;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

const NOW: Timestamp = Timestamp(7);

/// A catalog as it is stored.
#[derive(Default)]
struct Store {
    rows: BTreeMap<Bytes, Bytes>,
    next_id: u64,
}

impl Store {
    fn catalog(&self) -> CatalogSnapshot {
        quorate_catalog::decode_catalog(self.rows.iter().map(|(k, v)| (k.as_ref(), v.as_ref())))
            .expect("own rows")
    }

    fn run(&mut self, sql: &str) -> Result<CatalogChange, String> {
        let statement =
            Parser::parse_sql(&PostgreSqlDialect {}, sql).expect("valid syntax").remove(0);
        let code = |e: SqlError| e.sqlstate.to_string();
        let catalog = Arc::new(self.catalog());
        let mut op = syntax::ddl_op(&statement).map_err(code)?.expect("DDL");
        op.resolve_names(Names::new(&catalog, &public_alone())).map_err(code)?;
        self.apply(&op)
    }

    fn apply(&mut self, op: &DdlOp) -> Result<CatalogChange, String> {
        let catalog = self.catalog();
        let now = Timestamp(self.next_id);
        let next_id = &mut self.next_id;
        let mut ids = || {
            *next_id += 1;
            100 + *next_id
        };
        let change =
            op.direct_change(&catalog, &mut ids, now).map_err(|e| e.sqlstate.to_string())?;
        for write in &change.writes {
            match &write.value {
                Some(value) => self.rows.insert(write.key.clone(), value.clone()),
                None => self.rows.remove(&write.key),
            };
        }
        Ok(change)
    }

    fn state(&mut self, sql: &str) -> String {
        self.run(sql).err().unwrap_or_else(|| "00000".into())
    }
}

#[test]
fn a_table_comes_back_as_it_was_made() {
    let mut store = Store::default();
    let sql = "create table t (a int, b varchar(9) not null default 'x', c numeric(12,2) unique, \
               primary key (b, a))";
    assert_eq!(store.state(sql), "00000");
    let catalog = store.catalog();
    assert_eq!(catalog.version(), 1);
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    assert!(table.columns[..2].iter().all(|c| !c.nullable));
    assert_eq!(table.columns[1].ty, PgType::Varchar(Some(9)));
    assert_eq!(table.columns[1].default.as_ref().map(|d| d.sql.as_str()), Some("'x'"));
    let names: Vec<&str> = table.indexes.iter().map(|i| i.name.local()).collect();
    assert_eq!(names, ["t_pkey", "t_c_key"]);
    assert_eq!(table.primary().columns[0].column, ColumnId(2));
}

#[test]
fn errors_have_the_sqlstate_of_postgres() {
    let mut store = Store::default();
    assert_eq!(store.state("create table t (a int)"), "00000");
    let cases = [
        ("create table t (a int)", "42P07"),
        ("create table if not exists t (a int)", "00000"),
        ("create table u (a int, a text)", "42701"),
        ("create table u (a int primary key, b int primary key)", "42P16"),
        ("create table u (a int, primary key (b))", "42703"),
        ("create table u (a int, unique (a, a))", "42701"),
        ("create table u (a nosuchtype)", "42704"),
        ("create table u (a sparsevec)", "0A000"),
        ("create table u (a int references t)", "42704"),
        ("create table other.u (a int)", "3F000"),
        ("drop table u", "42P01"),
        ("drop table if exists u", "00000"),
        ("create index on u (a)", "42P01"),
        ("create index on t (b)", "42703"),
        ("create index i on t (a)", "00000"),
        ("create index i on t (a)", "42P07"),
        ("drop table i", "42809"),
        ("drop index t", "42809"),
        ("drop index i", "00000"),
        ("drop index i", "42704"),
        ("truncate nothing", "42P01"),
    ];
    for (sql, state) in cases {
        assert_eq!(store.state(sql), state, "{sql}");
    }
}

#[test]
fn a_constraint_index_is_not_dropped_alone() {
    let mut store = Store::default();
    assert_eq!(store.state("create table t (a int primary key, b int unique)"), "00000");
    assert_eq!(store.state("drop index t_b_key"), "2BP01");
    assert_eq!(store.state("drop index t_pkey"), "2BP01");
}

#[test]
fn a_table_without_primary_key_gets_a_hidden_one() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    assert!(table.has_hidden_key());
    assert_eq!(table.visible_columns().count(), 1);
    assert_eq!(table.column_named(HIDDEN_KEY), None);
}

#[test]
fn truncate_gives_new_storage_and_drops_the_old() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    let (before, since) = (table.storage_id, table.storage_since);
    let change = store.run("truncate t").expect("truncated");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    assert_ne!(table.storage_id, before);
    assert!(table.storage_since > since);
    assert_eq!(change.garbage[0].start, quorate_txn::keys::table_prefix(before.0));
    assert!(catalog.table_of_storage(before).is_none());
}

#[test]
fn an_index_is_building_until_it_is_finished() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    let change = store.run("create index on t (a)").expect("created");
    let work = change.work.expect("to fill in");
    let catalog = store.catalog();
    let (_, def) = catalog.index(&QualifiedName::public("t_a_idx")).expect("the index");
    assert_eq!(def.state, IndexState::Building);
    let change = Step::Finish(work).direct_change(&catalog, NOW).expect("finished");
    let def = quorate_catalog::decode_table(change.writes[0].value.as_ref().expect("a table"));
    assert_eq!(def.expect("own row").indexes[1].state, IndexState::Public);
}

#[test]
fn only_an_index_that_is_building_is_taken_back() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    let work = store.run("create index on t (a)").expect("created").work.expect("new");
    let take_back = Step::TakeBack(work);
    let change = take_back.direct_change(&store.catalog(), NOW).expect("taken back");
    let def = quorate_catalog::decode_table(change.writes[0].value.as_ref().expect("a table"));
    assert_eq!(def.expect("own row").indexes.len(), 1);
    assert_eq!(change.garbage.len(), 1);
    let finish = Step::Finish(work).direct_change(&store.catalog(), NOW);
    for write in finish.expect("finished").writes {
        store.rows.insert(write.key, write.value.expect("a put"));
    }
    let change = take_back.direct_change(&store.catalog(), NOW).expect("nothing to do");
    assert!(change.writes.is_empty(), "it is complete");
    let gone = Step::TakeBack(Work::Index(work.table(), IndexId(99)));
    assert!(gone.direct_change(&store.catalog(), NOW).expect("nothing").writes.is_empty());
}

/// The table as it stands after an operation.
fn applied(store: &mut Store, op: &Step) -> TableDef {
    let change = op.direct_change(&store.catalog(), NOW).expect("applied");
    for write in change.writes {
        store.rows.insert(write.key, write.value.expect("a put"));
    }
    TableDef::clone(store.catalog().table(&QualifiedName::public("t")).expect("the table"))
}

#[test]
fn an_alteration_that_fails_leaves_the_table_as_it_was() {
    let mut store = Store::default();
    store.run("create table t (a int, b int, constraint u unique (b))").expect("created");
    let before =
        TableDef::clone(store.catalog().table(&QualifiedName::public("t")).expect("the table"));
    let sql = "alter table t add c int, alter a set not null, drop constraint u, add unique (a), \
               rename b to d, add check (d > 0)";
    let change = store.run(sql).expect("begun");
    let work = change.work.expect("rows must be looked at");
    assert!(change.garbage.is_empty(), "the index may be needed again");
    for other in ["alter table t add d int", "create index on t (a)", "truncate t", "drop table t"]
    {
        assert_eq!(store.state(other), "55006", "{other}");
    }
    let mut after = applied(&mut store, &Step::TakeBack(work));
    assert!(after.next_column_id > before.next_column_id, "its entries may still be there");
    after.version = before.version;
    after.next_column_id = before.next_column_id;
    after.next_index_id = before.next_index_id;
    assert_eq!(after, before);
    let none = Step::TakeBack(work).direct_change(&store.catalog(), NOW).expect("nothing");
    assert!(none.writes.is_empty());
}

#[test]
fn an_alteration_holds_when_its_rows_were_looked_at() {
    let mut store = Store::default();
    store.run("create table t (a int, b int, constraint u unique (b))").expect("created");
    let sql = "alter table t alter a set not null, drop constraint u";
    let work = store.run(sql).expect("begun").work.expect("rows must be looked at");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    assert!(table.column_named("a").expect("it is there").nullable, "rows may still have NULL");
    let change = Step::Finish(work).direct_change(&catalog, NOW).expect("finished");
    assert_eq!(change.garbage.len(), 1, "the index that was dropped");
    let table = applied(&mut store, &Step::Finish(work));
    assert!(!table.column_named("a").expect("it is there").nullable);
    assert!(table.before.is_none());
}

#[test]
fn readers_go_by_the_definition_before_until_the_rows_are_copied() {
    let mut store = Store::default();
    store.run("create table t (a int, b int)").expect("created");
    let before = store.catalog().table(&QualifiedName::public("t")).expect("the table").clone();
    let sql = "alter table t add primary key (a), alter b type text using b::text";
    let work = store.run(sql).expect("begun").work.expect("rows must be copied");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    assert!(table.is_copied() && table.storage_id != before.storage_id);
    assert_eq!(TableDef::readable(table), before);
    let change = Step::Finish(work).direct_change(&catalog, NOW).expect("finished");
    assert_eq!(change.garbage, [Span::new(before.prefix(), prefix_end(&before.prefix()))]);
    let table = applied(&mut store, &Step::Finish(work));
    assert!(table.before.is_none() && !table.has_hidden_key() && table.fills.is_empty());
    assert_eq!(table.storage_since, NOW, "earlier moments are not found there");
    assert_eq!(table.primary().name.local(), "t_pkey");
    assert_eq!(store.state("alter table t alter a drop not null"), "42P16");
    // The other way round, and back.
    let work = store.run("alter table t drop constraint t_pkey").expect("begun").work;
    let back = applied(&mut store, &Step::TakeBack(work.expect("rows must be copied")));
    assert_eq!((back.storage_id, back.primary().name.local()), (table.storage_id, "t_pkey"));
}

#[test]
fn a_table_that_is_held_is_altered_by_nobody_else() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    let id = store.catalog().table(&QualifiedName::public("t")).expect("the table").id;
    let held = applied(&mut store, &Step::Hold(id));
    assert!(held.held);
    for other in ["alter table t add b int", "create index on t (a)", "drop table t"] {
        assert_eq!(store.state(other), "55006", "{other}");
    }
    let again = Step::Hold(id).direct_change(&store.catalog(), NOW).expect_err("held");
    assert_eq!(again.sqlstate.code(), "55006");
    let free = Step::TakeBack(Work::Held(id));
    assert!(!applied(&mut store, &free).held);
    let none = free.direct_change(&store.catalog(), NOW).expect("nothing");
    assert!(none.writes.is_empty(), "after a commit there is nothing to take back");
}

#[test]
fn conditions_follow_their_columns() {
    let mut store = Store::default();
    store
        .run("create table t (a int check (a > 0), \"B\" int, check (a < \"B\"))")
        .expect("created");
    store.run("alter table t rename a to \"x y\"").expect("renamed");
    let checks = |store: &Store| {
        let catalog = store.catalog();
        let checks = &catalog.table(&QualifiedName::public("t")).expect("the table").checks;
        checks.iter().map(|c| (c.name.clone(), c.sql.clone())).collect::<Vec<_>>()
    };
    let (one, two) = (("t_a_check", "(\"x y\" > 0)"), ("t_check", "(\"x y\" < \"B\")"));
    let owned = |(name, sql): (&str, &str)| (name.to_owned(), sql.to_owned());
    assert_eq!(checks(&store), [owned(one), owned(two)]);
    store.run("alter table t drop column \"B\"").expect("dropped");
    assert_eq!(checks(&store), [owned(one)]);
}

#[test]
fn types_of_users_are_part_of_the_tables_that_have_them() {
    let mut store = Store::default();
    assert_eq!(store.state("create table t (m mood)"), "42704");
    store.run("create type mood as enum ('sad', 'happy')").expect("created");
    assert_eq!(store.state("create type mood as enum ()"), "42710");
    assert_eq!(store.state("create table mood (a int)"), "42710");
    store.run("create table t (m mood, l mood[])").expect("created");
    store.run("alter type mood add value 'ok' before 'happy'").expect("altered");
    let catalog = store.catalog();
    for column in catalog.table(&QualifiedName::public("t")).expect("the table").visible_columns() {
        let PgType::Enum(enum_type) =
            quorate_types::array::element_of(column.ty).unwrap_or(column.ty)
        else {
            panic!("{column:?}")
        };
        let labels: Vec<&str> = enum_type.def().labels.iter().map(|(_, label)| &**label).collect();
        assert_eq!(labels, ["sad", "ok", "happy"]);
    }
    let drop = |cascade| {
        DdlOp::Type(TypeOp::Drop {
            names: vec![QualifiedName::public("mood")],
            mode: DropMode { if_exists: false, domain: false, cascade },
        })
    };
    assert_eq!(store.apply(&drop(false)).err().as_deref(), Some("2BP01"));
    store.apply(&drop(true)).expect("dropped");
    assert_eq!(
        store
            .catalog()
            .table(&QualifiedName::public("t"))
            .expect("it stays")
            .visible_columns()
            .count(),
        0
    );
}

#[test]
fn a_key_is_described_in_words() {
    let mut store = Store::default();
    store.run("create table t (a int, b text, primary key (a, b))").expect("created");
    let catalog = store.catalog();
    let table = catalog.table(&QualifiedName::public("t")).expect("the table");
    let key = row::primary_key(table, &|id| {
        Ok(match id.0 {
            1 => Datum::Int(7),
            _ => Datum::Bytes(b"x".as_slice().into()),
        })
    })
    .expect("a key");
    let description = describe_key(&catalog, &key).expect("a known table");
    let error = description.unique_violation();
    assert_eq!(error.detail.as_deref(), Some("Key (a, b)=(7, x) already exists."));
    assert_eq!(error.constraint.as_deref(), Some("t_pkey"));
    assert_eq!(describe_key(&catalog, &key[..3]), None);
}

#[test]
fn notices_have_the_states_that_postgres_gives_them() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("created");
    for (sql, state) in [
        ("create table if not exists t (a int)", "42P07"),
        ("create index if not exists t on t (a)", "42P07"),
        ("drop table if exists u", "00000"),
        ("drop index if exists u", "00000"),
    ] {
        let notices = store.run(sql).expect(sql).notices;
        let states: Vec<_> = notices.iter().map(|notice| notice.sqlstate.code()).collect();
        assert_eq!(states, [state], "{sql}");
    }
    let options = TableOptions::default();
    let alter = DdlOp::Table(TableOp::SetOptions {
        table: QualifiedName::public("u"),
        if_exists: true,
        options,
    });
    let change = alter.direct_change(&store.catalog(), &mut || 0, NOW).expect("skipped");
    assert_eq!(change.notices[0].sqlstate, SqlState::SUCCESSFUL_COMPLETION);
}

#[test]
fn a_bound_statement_refuses_another_object_of_its_name() {
    let mut store = Store::default();
    store.run("create table t (a int)").expect("made");
    let name = QualifiedName::public("t");
    let op = DdlOp::Table(TableOp::Drop { names: vec![name], if_exists: true, cascade: false });
    let bound = BoundDdl::new(op, &store.catalog(), FIRST);
    store.run("alter table t add b int").expect("altered");
    bound.check(&store.catalog()).expect("it is the same table");
    store.run("drop table t").expect("dropped");
    bound.check(&store.catalog()).expect("the statement reports that it is gone");
    store.run("create table t (a int)").expect("made again");
    assert_eq!(bound.check(&store.catalog()).expect_err("replaced").sqlstate.code(), "40001");
}

/// Rule I9, also for a table whose group lives on without a placement.
#[test]
fn dropped_storage_keeps_its_placement_unless_a_table_is_bound_elsewhere() {
    let mut store = Store::default();
    let grouped = "(k int primary key) with (shard_key = 'k', shard_group = 'g', shard_buckets = 2";
    let bound = "constraints = 'country=ch', binding_constraints = true";
    for sql in [
        String::from("create table plain (k int primary key)"),
        format!("create table alone (k int primary key) with ({bound})"),
        format!("create table placer {grouped}, {bound})"),
        format!("create table fellow {grouped})"),
    ] {
        store.run(&sql).expect(&sql);
    }
    let before = store.catalog();
    let places = |store: &Store, name: &str| {
        let placements = store.catalog().placements();
        let spans = before.table(&QualifiedName::public(name)).expect(name).spans();
        let place = |span: &Span| placements.of(&span.start, &span.end).within.to_string();
        Vec::from_iter(spans.iter().map(place)).join(" ")
    };
    for sql in ["drop table plain", "truncate alone", "drop table placer"] {
        let catalog = store.catalog();
        let mut change = store.run(sql).expect(sql);
        change.keep_placements(&catalog).expect(sql);
        store.rows.extend(change.writes.into_iter().filter_map(|put| Some((put.key, put.value?))));
    }
    assert_eq!(store.catalog().kept_placements().count(), 2);
    assert_eq!([places(&store, "plain"), places(&store, "alone")], ["", "country=ch"]);
    assert_eq!(places(&store, "placer"), "country=ch country=ch country=ch");
    let abroad = format!("create table abroad {grouped}, constraints = 'country=us'");
    store.run(&format!("{abroad})")).expect("it is preferred");
    assert_eq!(places(&store, "placer"), "country=ch country=ch country=ch");
    store.run("drop table abroad").expect("it is dropped");
    store.run(&format!("{abroad}, binding_constraints = true)")).expect("it moves the group");
    assert_eq!(places(&store, "placer"), "country=ch country=us country=us");
}
