//! Statements that change the catalog in several databases.

use std::sync::Arc;

use quorate_catalog::databases::scopes::kept_in;
use quorate_catalog::databases::*;
use quorate_catalog::names::Names;
use quorate_catalog::store::change::after;
use quorate_catalog::{CatalogSnapshot, Link};
use quorate_commands::{StatementKind, parse};
use quorate_ddl::DdlOp;
use quorate_ddl::databases::DatabaseOp;
use quorate_types::names::QualifiedName;

fn change(whole: &Arc<CatalogSnapshot>, home: &DatabaseName, op: &DdlOp) -> Arc<CatalogSnapshot> {
    let mut ids = 100 * (whole.version() + 1)..;
    let now = quorate_proto::Timestamp::ZERO;
    let seen = if matches!(op, DdlOp::Database(_)) { Arc::clone(whole) } else { whole.of(home) };
    let mut done = op.direct_change(&seen, &mut || ids.next().unwrap_or(0), now).expect("applies");
    done.writes = kept_in(&if seen.home().is_some() { home.clone() } else { None }, done.writes)
        .expect("definitions");
    Arc::new(after(whole, &done).expect("its own rows"))
}

fn ddl(text: &str) -> DdlOp {
    let StatementKind::Ddl(mut op) = parse(text).expect(text).remove(0).kind else {
        panic!("{text} is no schema change")
    };
    op.resolve_names(Names::UNKNOWN).expect(text);
    op
}

#[test]
fn databases_have_tables_of_one_name() {
    let shop: DatabaseName = Some(Arc::from("shop"));
    let create = "CREATE TABLE t (id int PRIMARY KEY)";
    let mut whole = Arc::new(CatalogSnapshot::default());
    whole = change(&whole, &None, &ddl(create));
    let name = String::from("shop");
    let op = DatabaseOp::Create {
        name: name.clone(),
        template: None,
        owner: None,
        sessions_max: None,
        locale: None,
    };
    whole = change(&whole, &None, &DdlOp::Database(op));
    assert_eq!(whole.databases().collect::<Vec<_>>(), ["shop"]);
    assert!(whole.of(&shop).table(&QualifiedName::public("t")).is_none());
    whole = change(&whole, &shop, &ddl(create));
    whole = change(&whole, &shop, &ddl("CREATE SCHEMA app"));
    let (first, second) = (whole.of(&None), whole.of(&shop));
    assert_ne!(
        first.table(&QualifiedName::public("t")).expect("there").id,
        second.table(&QualifiedName::public("t")).expect("there").id
    );
    assert_eq!(
        second.index(&QualifiedName::public("t_pkey")).expect("there").1.name,
        QualifiedName::public("t_pkey")
    );
    assert!(second.has_schema("app") && !first.has_schema("app"));
    assert_ne!(first.stamp(), second.stamp());
    whole = change(&whole, &None, &DdlOp::Database(DatabaseOp::Drop { name, if_exists: false }));
    assert_eq!((whole.tables().count(), whole.schemas().count()), (1, 0));
}

/// The catalog of a database follows each change, and equals one that is extracted anew.
#[test]
fn a_change_is_applied_to_the_databases_and_shares_the_other_definitions() {
    let shop: DatabaseName = Some(Arc::from("shop"));
    let op = DatabaseOp::Create {
        name: "shop".into(),
        template: None,
        owner: None,
        sessions_max: None,
        locale: None,
    };
    let mut whole = change(&Arc::default(), &None, &DdlOp::Database(op));
    whole = change(&whole, &shop, &ddl("CREATE TABLE kept (id int PRIMARY KEY)"));
    let kept = whole.of(&shop).table(&QualifiedName::public("kept")).expect("there").clone();
    let shown = |catalog: &CatalogSnapshot| {
        let (tables, sequences) =
            (Vec::from_iter(catalog.tables()), Vec::from_iter(catalog.sequences()));
        let names = ["a", "b", "a_pkey", "a_id_seq"]
            .map(|name| catalog.is_taken(&QualifiedName::public(name)));
        let children = Vec::from_iter(catalog.linked(Link::RefersTo(kept.id)));
        format!("{tables:?} {sequences:?} {names:?} {children:?} {:?}", catalog.stamp())
    };
    for (sql, children) in [
        ("CREATE TABLE a (id serial PRIMARY KEY, k int REFERENCES kept)", 1),
        ("ALTER TABLE a RENAME TO b", 1),
        ("CREATE SCHEMA app", 1),
        ("DROP TABLE b", 0),
    ] {
        whole = change(&whole, &shop, &ddl(sql));
        let anew = Arc::new(whole.as_version(whole.version())).of(&shop);
        assert_eq!(shown(&whole.of(&shop)), shown(&anew), "{sql}");
        assert_eq!(anew.linked(Link::RefersTo(kept.id)).count(), children, "{sql}");
        assert!(
            Arc::ptr_eq(
                whole.of(&shop).table(&QualifiedName::public("kept")).expect("there"),
                &kept
            ),
            "{sql}"
        );
    }
}
