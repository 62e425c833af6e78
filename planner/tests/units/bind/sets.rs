//! The spellings of `SET`.

use quorate_commands::{SetValue, StatementKind, parse};
use quorate_types::error::{SqlResult, SqlState};

fn kind(sql: &str) -> SqlResult<StatementKind> {
    parse(sql).map(|mut statements| statements.remove(0).kind)
}

#[test]
fn settings_have_many_spellings() {
    for (sql, name, value) in [
        ("SET TIME ZONE INTERVAL '-08:30' HOUR TO MINUTE", "timezone", "interval '-08:30'"),
        ("SET LOCAL TIME ZONE INTERVAL '3' HOUR", "timezone", "interval '3 hours'"),
        ("SET SESSION TIME ZONE -7", "timezone", "-7"),
        ("SET SCHEMA 'public'", "search_path", "public"),
        ("SET XML OPTION DOCUMENT", "xmloption", "document"),
        ("SET ROLE NONE", "role", "none"),
        ("SET x.y TO +1.5", "x.y", "1.5"),
        ("SET NAMES 'utf8'", "client_encoding", "utf8"),
    ] {
        match kind(sql) {
            Ok(StatementKind::Set(found, found_value, _)) => {
                assert_eq!(
                    (found.as_str(), found_value),
                    (name, SetValue::Values(vec![value.into()]))
                );
            }
            other => panic!("{sql}: {other:?}"),
        }
    }
    let reset = StatementKind::Set("session_authorization".into(), SetValue::Default, false);
    assert_eq!(kind("SET SESSION AUTHORIZATION DEFAULT"), Ok(reset));
    for wrong in ["SET x", "SET x =", "SET x = -'a'", "SET TIME ZONE INTERVAL '1' DAY"] {
        assert_eq!(kind(wrong).map_err(|e| e.sqlstate), Err(SqlState::SYNTAX_ERROR), "{wrong}");
    }
}

#[test]
fn a_long_name_is_cut_at_a_character() {
    let name = format!("a{}", "ä".repeat(40));
    let statement = parse(&format!("SET {name} = 1")).expect("parses").remove(0);
    let cut = format!("a{}", "ä".repeat(31));
    assert!(matches!(&statement.kind, StatementKind::Set(found, ..) if *found == cut));
    assert_eq!(statement.notices.len(), 1);
}
