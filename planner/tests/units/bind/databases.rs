//! `CREATE DATABASE` and `DROP DATABASE`.

use quorate_commands::{StatementKind, parse};
use quorate_ddl::DdlOp;
use quorate_ddl::databases::DatabaseOp;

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
        sessions_max: None,
        locale: None,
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

#[test]
fn options_that_would_not_be_obeyed_are_refused() {
    for (options, is_accepted) in [
        ("LOCALE_PROVIDER libc LOCALE 'C.UTF-8' IS_TEMPLATE false ALLOW_CONNECTIONS true", true),
        ("LOCALE 'en_US.UTF-8' LC_COLLATE 'POSIX'", true),
        ("LOCALE 'en_US.UTF-8'", true),
        ("LOCALE_PROVIDER icu ICU_LOCALE 'de'", true),
        ("LOCALE 'English_United States.1252'", false),
        ("CONNECTION LIMIT 5 IS_TEMPLATE true", false),
    ] {
        let parsed = parse(&format!("CREATE DATABASE shop {options}"));
        assert_eq!(parsed.is_ok(), is_accepted, "{options}");
    }
}
