//! Restored names with capitals beyond ASCII, which some databases fold.

use std::sync::atomic::Ordering;

use quorate_proto::Feature;

use super::*;

const CREATE: &str = "CREATE TABLE Ärzte (Имя int PRIMARY KEY); INSERT INTO Ärzte VALUES (7)";
const READ: &str = "SELECT Имя FROM Ärzte";
const FOLD: &str = "ALTER DATABASE quorate SET quorate_names.fold_all_letters";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_names_of_an_older_backup_are_found_as_before() {
    let (from, (_folder, url)) = (cluster(), place());
    let format = Feature::Corrections.format() - 1;
    from.node.format.store(format, Ordering::Relaxed);
    from.gateway.note_format_at_start(format);
    from.ok(CREATE).await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    for what in ["", "TABLE ärzte"] {
        let to = cluster();
        assert_eq!(to.warnings(&format!("RESTORE {what} FROM {url}")).await, [""; 0]);
        assert_eq!(to.ok(READ).await, ["7"], "{what}");
    }
    for before in [String::from("CREATE TABLE Öfen (a int)"), format!("{FOLD} = off")] {
        let to = cluster();
        to.ok(&before).await;
        let warnings = to.differences(&format!("RESTORE TABLE ärzte FROM {url}")).await;
        assert!(matches!(&warnings[..], [only] if only.contains("keeps capitals")), "{before}");
        assert_eq!(to.ok("SELECT имя FROM ärzte").await, ["7"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_a_database_that_folds_is_found_as_before() {
    let from = cluster();
    from.ok(&format!("{FOLD} = on")).await;
    from.ok(CREATE).await;
    for what in ["", "TABLE Ärzte"] {
        let (to, (_folder, url)) = (cluster(), place());
        from.ok(&format!("BACKUP {what} INTO {url}")).await;
        to.ok(&format!("RESTORE TABLE ärzte FROM {url}")).await;
        assert_eq!(to.ok(READ).await, ["7"], "{what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn capitals_that_come_into_a_database_that_folds_are_a_difference() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok(CREATE).await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("{FOLD} = on")).await;
    let warnings = to.differences(&format!("RESTORE TABLE \"Ärzte\" FROM {url}")).await;
    assert!(matches!(&warnings[..], [only] if only.contains("folds capitals")), "{warnings:?}");
}
