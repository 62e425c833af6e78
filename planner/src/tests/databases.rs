//! Statements that change the catalog in several databases.

use std::sync::Arc;

use quorate_bind::parse;
use quorate_catalog::after::after;
use quorate_catalog::databases::*;
use quorate_catalog::named::Names;
use quorate_catalog::{CatalogSnapshot, DdlOp, ddl_op};

fn change(whole: &Arc<CatalogSnapshot>, home: &DatabaseName, op: &DdlOp) -> Arc<CatalogSnapshot> {
    let mut ids = 100 * (whole.version() + 1)..;
    let now = quorate_proto::Timestamp::ZERO;
    let seen = if matches!(op, DdlOp::Database(_)) { Arc::clone(whole) } else { whole.of(home) };
    let mut done = op.apply(&seen, &mut || ids.next().unwrap_or(0), now).expect("applies");
    done.writes = kept_in(&if seen.home().is_some() { home.clone() } else { None }, done.writes)
        .expect("definitions");
    Arc::new(after(whole, &done).expect("its own rows"))
}

fn ddl(text: &str) -> DdlOp {
    let statement = parse(text).expect(text).remove(0);
    match statement.kind {
        quorate_bind::StatementKind::Ddl(op) => op,
        _ => ddl_op(&statement.tree_with_literals().expect(text), Names::UNKNOWN)
            .expect(text)
            .expect(text),
    }
}

#[test]
fn databases_have_tables_of_one_name() {
    let shop: DatabaseName = Some(Arc::from("shop"));
    let create = "CREATE TABLE t (id int PRIMARY KEY)";
    let mut whole = Arc::new(CatalogSnapshot::default());
    whole = change(&whole, &None, &ddl(create));
    let name = String::from("shop");
    let op = DatabaseOp::Create { name: name.clone(), template: None, owner: None };
    whole = change(&whole, &None, &DdlOp::Database(op));
    assert_eq!(whole.databases().collect::<Vec<_>>(), ["shop"]);
    assert!(whole.of(&shop).table("t").is_none());
    whole = change(&whole, &shop, &ddl(create));
    whole = change(&whole, &shop, &ddl("CREATE SCHEMA app"));
    let (first, second) = (whole.of(&None), whole.of(&shop));
    assert_ne!(first.table("t").expect("there").id, second.table("t").expect("there").id);
    assert_eq!(second.index("t_pkey").expect("there").1.name, "t_pkey");
    assert!(second.has_schema("app") && !first.has_schema("app"));
    assert_ne!(first.stamp(), second.stamp());
    whole = change(&whole, &None, &DdlOp::Database(DatabaseOp::Drop { name, if_exists: false }));
    assert_eq!((whole.tables().count(), whole.schemas().count()), (1, 0));
}
