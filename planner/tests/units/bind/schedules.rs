//! Statements about backup schedules.

use quorate_commands::{BackupCommand, ScheduleCommand, StatementKind, parse};
use quorate_types::error::SqlState;
use quorate_types::names::QualifiedName;

fn command(sql: &str) -> ScheduleCommand {
    match parse(sql).expect(sql).remove(0).kind {
        StatementKind::Schedule(command) => command,
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn schedules_are_made_shown_and_ended() {
    let backup = |changes, history| {
        let (tables, url) = (vec![QualifiedName::public("t")], String::from("file:///b"));
        BackupCommand::Backup { tables, url, changes, history }
    };
    let made = |if_not_exists, backup, full: Option<&str>| ScheduleCommand::Create {
        keep: Default::default(),
        name: String::from("Nightly"),
        if_not_exists,
        backup,
        recurring: String::from("@daily"),
        full: full.map(String::from),
    };
    let what = "FOR BACKUP TABLE t INTO 'file:///b'";
    for (sql, want) in [
        (
            format!("CREATE SCHEDULE \"Nightly\" {what} RECURRING '@daily'"),
            made(false, backup(true, false), None),
        ),
        (
            format!(
                "create schedule if not exists \"Nightly\" {what} WITH revision_history
                 RECURRING '@daily' FULL BACKUP '0 3 * * 0'"
            ),
            made(true, backup(true, true), Some("0 3 * * 0")),
        ),
        (
            format!("CREATE SCHEDULE \"Nightly\" {what} RECURRING '@daily' FULL BACKUP ALWAYS"),
            made(false, backup(false, false), None),
        ),
    ] {
        assert_eq!(command(&sql), want, "{sql}");
    }
    let name = || String::from("n");
    let dropped = ScheduleCommand::Drop { name: name(), if_exists: true };
    assert_eq!(command("DROP SCHEDULE IF EXISTS n"), dropped);
    let paused = |paused| ScheduleCommand::Pause { name: name(), paused };
    assert_eq!(command("PAUSE SCHEDULE n"), paused(true));
    assert_eq!(command("RESUME SCHEDULE n"), paused(false));
    assert_eq!(command("SHOW SCHEDULES"), ScheduleCommand::Show);
}

#[test]
fn what_is_not_whole_is_no_schedule() {
    for sql in [
        "CREATE SCHEDULE n",
        "CREATE SCHEDULE n FOR BACKUP INTO 'x'",
        "CREATE SCHEDULE n FOR BACKUP INTO 'x' RECURRING daily",
        "CREATE SCHEDULE n FOR BACKUP INTO 'x' RECURRING '@daily' FULL BACKUP",
        "CREATE SCHEDULE n FOR BACKUP INTO 'x' RECURRING '@daily' more",
        "DROP SCHEDULE",
    ] {
        let error = parse(sql).expect_err(sql);
        assert_eq!(error.sqlstate, SqlState::SYNTAX_ERROR, "{sql}");
    }
}
