//! Statements about roles and privileges.

use quorate_catalog::roles::Sort;
use quorate_commands::{StatementKind, parse};
use quorate_ddl::DdlOp;
use quorate_ddl::grants::{AccessOp, Objects};
use quorate_ddl::roles::{NewPassword, RoleOp};

fn op(text: &str) -> DdlOp {
    match parse(text).expect(text).remove(0).kind {
        StatementKind::Ddl(op) => op,
        other => panic!("{text}: {other:?}"),
    }
}

#[test]
fn options_of_roles_are_read_in_any_order() {
    let DdlOp::Role(RoleOp::Create { name, options, member_of, .. }) =
        op("CREATE USER app WITH NOCREATEDB ENCRYPTED PASSWORD 'x' \
         CONNECTION LIMIT -1 IN ROLE a, b")
    else {
        panic!("no role")
    };
    assert_eq!((name.as_str(), member_of.len()), ("app", 2));
    assert_eq!((options.login, options.create_db), (Some(true), Some(false)));
    assert_eq!(options.password, Some(NewPassword::Plain("x".into())));
    assert!(!format!("{options:?}").contains("\"x\""));
    assert!(parse("CREATE ROLE app FLYING").is_err());
}

#[test]
fn grants_are_told_from_memberships() {
    let DdlOp::Access(AccessOp::Grant { what, on, roles, option, .. }) =
        op("GRANT select (a, \"B\"), insert ON t, s.u TO app, PUBLIC WITH GRANT OPTION")
    else {
        panic!("no grant")
    };
    assert_eq!(what[0].columns, ["a", "B"]);
    assert!(matches!(on, Objects::Named(Sort::Table, names) if names.len() == 2));
    assert_eq!((roles, option), (vec![Some("app".into()), None], true));
    let members = op("GRANT readers TO app WITH ADMIN OPTION");
    assert!(matches!(members, DdlOp::Role(RoleOp::Members { admin: true, revoke: false, .. })));
    let all = op("REVOKE ALL PRIVILEGES ON ALL TABLES IN SCHEMA public FROM app CASCADE");
    assert!(matches!(all, DdlOp::Access(AccessOp::Grant { revoke: true, .. })));
    assert!(parse("GRANT flying ON t TO app").is_err());
}
