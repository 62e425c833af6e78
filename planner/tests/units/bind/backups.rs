//! `BACKUP` and `RESTORE`.

use quorate_commands::{BackupCommand, Differences, Restored, StatementKind, parse};
use quorate_syntax::asof::AsOf;
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::names::QualifiedName;

fn command(sql: &str) -> SqlResult<BackupCommand> {
    match parse(sql)?.remove(0).kind {
        StatementKind::Backup(command) => Ok(command),
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn backups_are_made_restored_and_shown() {
    let url = || String::from("file:///b");
    let made = |tables, changes, history| {
        Ok(BackupCommand::Backup { tables, url: url(), changes, history })
    };
    let backup = |tables| made(tables, false, false);
    assert_eq!(command("BACKUP INTO LATEST IN 'file:///b'"), made(vec![], true, false));
    let sql = "BACKUP INTO LATEST IN 'file:///b' WITH revision_history";
    assert_eq!(command(sql), made(vec![], true, true));
    assert_eq!(command("backup into 'file:///b';"), backup(vec![]));
    let named = vec![QualifiedName::public("a"), QualifiedName::public("B")];
    let sql = "BACKUP TABLE a, public.\"B\", A INTO 'file:///b'";
    assert_eq!(command(sql), backup(named));
    let differences = Differences::Refused;
    let restore = |what, as_of| BackupCommand::Restore { what, url: url(), as_of, differences };
    assert_eq!(command("RESTORE FROM 'file:///b'"), Ok(restore(Restored::All, None)));
    let as_of = AsOf::Text { text: String::from("-1h"), interval: false };
    assert_eq!(
        command("RESTORE TABLE a, \"B\" AS c FROM 'file:///b' AS OF SYSTEM TIME '-1h'"),
        Ok(restore(
            Restored::Tables(vec![
                (QualifiedName::public("a"), None),
                (QualifiedName::public("B"), Some("c".into()))
            ]),
            Some(as_of)
        ))
    );
    let shown = Ok(BackupCommand::Show { url: url() });
    assert_eq!(command("show backups from 'file:///b'"), shown);
}

#[test]
fn what_is_not_whole_is_no_command() {
    for sql in [
        "BACKUP",
        "BACKUP INTO",
        "BACKUP INTO x",
        "BACKUP INTO LATEST 'x'",
        "BACKUP TABLE INTO 'x'",
        "BACKUP TABLE a INTO 'x' y",
        "BACKUP INTO 'x' WITH",
        "BACKUP INTO 'x' WITH history",
        "BACKUP a INTO 'x'",
        "RESTORE INTO 'x'",
        "RESTORE DATABASE a AS FROM 'x'",
        "RESTORE TABLE a AS b, a AS c FROM 'x'",
        "RESTORE FROM 'x' AS OF SYSTEM TIME",
        "RESTORE FROM 'x' WITH differences",
        "SHOW BACKUPS FROM",
    ] {
        let error = parse(sql).expect_err(sql);
        assert_eq!(error.sqlstate, SqlState::SYNTAX_ERROR, "{sql}");
    }
}
