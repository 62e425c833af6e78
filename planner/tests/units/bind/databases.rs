//! `CREATE DATABASE` and `DROP DATABASE`.

use quorate_bind::{StatementKind, parse};
use quorate_catalog::DdlOp;
use quorate_catalog::databases::DatabaseOp;

#[test]
fn options_of_other_systems_are_read() {
    let op = |text: &str| match parse(text).expect(text).remove(0).kind {
        StatementKind::Ddl(DdlOp::Database(op)) => op,
        other => panic!("{text}: {other:?}"),
    };
    let create = |template: Option<&str>, owner: Option<&str>| DatabaseOp::Create {
        name: String::from("shop"),
        template: template.map(str::to_owned),
        owner: owner.map(str::to_owned),
    };
    assert_eq!(op("CREATE DATABASE shop"), create(None, None));
    let text = "create database shop with owner = me encoding 'UTF8' lc_collate='C' \
         connection limit -1";
    assert_eq!(op(text), create(None, Some("me")));
    let text = "CREATE DATABASE \"shop\" TEMPLATE template0 OWNER DEFAULT";
    assert_eq!(op(text), create(None, None));
    let text = "CREATE DATABASE shop WITH TEMPLATE \"Old\"";
    assert_eq!(op(text), create(Some("Old"), None));
    let drop = DatabaseOp::Drop { name: String::from("shop"), if_exists: true };
    assert_eq!(op("DROP DATABASE IF EXISTS shop WITH (FORCE)"), drop);
    assert!(parse("CREATE DATABASE shop ENCODING 'LATIN1'").is_err());
}
