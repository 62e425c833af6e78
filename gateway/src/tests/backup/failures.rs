//! Backups and restores when disks, keys or earlier backups fail, and the resulting warnings.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use quorate_backup_store::Store;
use quorate_backup_store::folder::{Disk, Folder, SystemDisk};
use quorate_backup_store::sealed::Sealed;
use quorate_maintenance::backup::Wanted;
use quorate_maintenance::backup::listing::list;
use quorate_maintenance::backup::manifest::Kind;
use tokio::fs::File;

use super::*;

const LATEST: Wanted = Wanted { changes: true, history: false };
const ROWS: &str = "SELECT a FROM t UNION ALL SELECT a FROM u ORDER BY 1";

impl Cluster {
    /// Runs one statement and returns its warnings.
    pub(super) async fn warnings(&self, text: &str) -> Vec<String> {
        let (user, database) = (String::from("t"), self.gateway.database().to_owned());
        let hello = Hello { user, database, settings: Vec::new() };
        let mut session = Executor::open(self.gateway.clone(), hello).unwrap();
        for statement in session.split(text).unwrap() {
            let ready = session.prepare(statement, &[]).await.unwrap();
            let outcome = session.run(&ready, Default::default(), Situation::default()).await;
            drop(outcome.unwrap_or_else(|error| panic!("{text}: {error}")));
            session.finish_implicit().await.unwrap();
        }
        let notices = session.take_notices().into_iter();
        notices
            .filter(|notice| notice.severity == "WARNING")
            .map(|n| n.fields.message.clone())
            .collect()
    }

    /// The current time, separated from earlier and later events by a margin.
    async fn now(&self) -> String {
        self.physical.advance(Duration::from_millis(5));
        let now = self.ok("SELECT clock_timestamp()").await.remove(0);
        self.physical.advance(Duration::from_millis(5));
        now
    }
}

/// A cluster with the tables of [`ROWS`].
async fn with_tables() -> Cluster {
    let from = cluster();
    from.ok("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    from.ok("CREATE TABLE u (a int PRIMARY KEY); INSERT INTO u VALUES (2)").await;
    from
}

/// An empty cluster whose clock is after all backups.
fn later_cluster() -> Cluster {
    let to = cluster();
    to.physical.advance(Duration::from_secs(3600));
    to
}

/// The rows and the warnings of a restore into an empty cluster.
async fn restored(rest: &str) -> (Vec<String>, Vec<String>) {
    let to = later_cluster();
    let warnings = to.warnings(&format!("RESTORE FROM {rest}")).await;
    (to.ok(ROWS).await, warnings)
}

/// The folders of all backups, the oldest first.
fn backups(place: &TempDir) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(place.path()).unwrap();
    let mut folders: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    folders.sort();
    folders
}

/// A disk that is full for one operation.
struct FailsOnce {
    at: usize,
    operations: AtomicUsize,
}

impl FailsOnce {
    fn next(&self) -> io::Result<()> {
        match self.operations.fetch_add(1, Ordering::Relaxed) == self.at {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

#[async_trait]
impl Disk for FailsOnce {
    async fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.next()?;
        SystemDisk.create_dir(path).await
    }

    async fn create(&self, path: &Path) -> io::Result<File> {
        self.next()?;
        SystemDisk.create(path).await
    }

    async fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        let (first, second) = bytes.split_at(bytes.len() / 2);
        SystemDisk.write(file, first).await?;
        self.next()?;
        SystemDisk.write(file, second).await
    }

    async fn sync(&self, file: &File) -> io::Result<()> {
        self.next()?;
        SystemDisk.sync(file).await
    }

    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.next()?;
        SystemDisk.rename(from, to).await
    }
}

/// Rule Z1. The failed attempts pile up in one destination, as they do for a schedule.
#[tokio::test]
async fn a_write_error_at_any_operation_fails_the_backup_and_spoils_nothing() {
    let (from, (folder, url)) = (with_tables().await, place());
    let mut last: Option<Vec<String>> = None;
    for (complete, wanted) in [Wanted::default(), LATEST].into_iter().enumerate() {
        from.ok(&format!("INSERT INTO t VALUES (10 + {complete})")).await;
        for at in 0.. {
            let disk = Arc::new(FailsOnce { at, operations: AtomicUsize::new(0) });
            let store = Arc::new(Folder::on(disk.clone(), folder.path().to_owned()));
            let Err(error) = from.gateway.backups.backup_into(store.clone(), &[], wanted).await
            else {
                assert_eq!(disk.operations.load(Ordering::Relaxed), at, "an error was ignored");
                assert!(at >= 13, "a backup has only {at} operations");
                break;
            };
            assert_eq!(error.sqlstate, SqlState::DISK_FULL, "{at}: {error}");
            let (listed, warnings) = list(&*store).await.unwrap();
            assert_eq!((listed.len(), warnings), (complete, Vec::new()), "{at}");
            if let Some(rows) = &last {
                assert_eq!(restored(&url).await, (rows.clone(), Vec::new()), "{at}");
            }
        }
        let rows = from.ok(ROWS).await;
        assert_eq!(restored(&url).await, (rows.clone(), Vec::new()));
        last = Some(rows);
    }
}

/// Rule Z2.
#[tokio::test]
async fn a_backup_does_not_build_on_one_that_cannot_be_restored() {
    let damages: [fn(&Path); 4] = [
        |full| std::fs::remove_dir_all(full).unwrap(),
        |full| std::fs::remove_file(full.join("00000001.zst")).unwrap(),
        |full| std::fs::write(full.join("00000001.zst"), "cut").unwrap(),
        |full| std::fs::write(full.join("MANIFEST"), "").unwrap(),
    ];
    for damage in damages {
        let (from, (folder, url)) = (with_tables().await, place());
        let latest = format!("BACKUP INTO LATEST IN {url}");
        for _ in 0..2 {
            assert_eq!(from.warnings(&latest).await, [""; 0]);
        }
        damage(&backups(&folder)[0]);
        let warnings = from.warnings(&latest).await;
        assert!(matches!(&warnings[..], [only] if only.contains("full backup")), "{warnings:?}");
        assert_eq!(restored(&url).await.0, ["1", "2"]);
    }
}

/// Rule Z2.
#[tokio::test]
async fn deleted_rows_stay_deleted_if_a_backup_in_between_lacks_their_table() {
    let (from, (_folder, url)) = (with_tables().await, place());
    from.ok(&format!("BACKUP INTO {url}")).await;
    from.ok("DELETE FROM u").await;
    from.ok(&format!("BACKUP TABLE t INTO LATEST IN {url}")).await;
    from.ok(&format!("BACKUP INTO LATEST IN {url}")).await;
    assert_eq!(restored(&url).await.0, ["1"]);
}

#[tokio::test]
async fn a_damaged_manifest_does_not_hide_the_other_backups() {
    let (from, (folder, url)) = (with_tables().await, place());
    let first = from.ok(&format!("BACKUP INTO {url}")).await.remove(0);
    let first = first.rsplit('|').next().unwrap();
    from.ok(&format!("BACKUP INTO {url}")).await;
    let manifest = backups(&folder)[1].join("MANIFEST");
    let show = format!("SHOW BACKUPS FROM {url}");
    // A full disk may have left such a file.
    std::fs::write(&manifest, "").unwrap();
    let (rows, warnings) = restored(&url).await;
    assert!(rows == ["1", "2"] && warnings[0].contains("is skipped"), "{warnings:?}");
    assert_eq!((from.ok(&show).await.len(), from.warnings(&show).await.len()), (1, 1));
    std::fs::write(&manifest, "{").unwrap();
    assert_eq!((from.ok(&show).await.len(), from.warnings(&show).await.len()), (1, 1));
    let refused = later_cluster().refused(&format!("RESTORE FROM {url}")).await;
    assert_eq!(refused.sqlstate, SqlState::DATA_CORRUPTED);
    assert_eq!(restored(&format!("{url} AS OF SYSTEM TIME '{first}'")).await.0, ["1", "2"]);
}

#[tokio::test]
async fn a_first_or_new_key_begins_a_new_chain() {
    let (from, (folder, _)) = (with_tables().await, place());
    let with_key = |digit: &str, only: &str| -> Arc<dyn Store> {
        let place = Arc::new(Folder::new(folder.path().to_owned()));
        Arc::new(Sealed::new(place, &digit.repeat(64), only).unwrap())
    };
    let backup = async |digit: &str| {
        let made = from.gateway.backups.backup_into(with_key(digit, ""), &[], LATEST).await;
        made.map(|(summary, warnings)| (summary.kind, warnings.len())).map_err(|e| e.sqlstate)
    };
    let restore = async |digit: &str, only: &str| {
        let to = later_cluster();
        let done = to
            .gateway
            .restores
            .restore_from(
                with_key(digit, only),
                (
                    &quorate_planner::parse::Restored::All,
                    quorate_planner::parse::Differences::Refused,
                ),
                "",
                None,
                &mut Vec::new(),
            )
            .await;
        done.map(|(summary, warnings)| (summary.rows, warnings.len())).map_err(|e| e.sqlstate)
    };
    assert_eq!(backup("").await, Ok((Kind::Full, 0)));
    assert_eq!(restore("a", "false").await, Ok((2, 1)), "a warning says that it is not encrypted");
    assert_eq!(restore("a", "").await, Err(SqlState::INSUFFICIENT_PRIVILEGE));
    for digit in ["a", "b"] {
        assert_eq!(backup(digit).await, Ok((Kind::Full, 1)));
        assert_eq!(backup(digit).await, Ok((Kind::Incremental, 0)));
        assert_eq!(restore(digit, "true").await, Ok((2, 0)));
    }
    let (listed, warnings) = list(&*with_key("b", "")).await.unwrap();
    assert_eq!((listed.len(), warnings.len()), (3, 2));
    assert_eq!(backup("").await, Err(SqlState::INSUFFICIENT_PRIVILEGE));
}

#[tokio::test]
async fn a_time_after_the_last_backup_is_refused() {
    let (from, (_folder, url)) = (with_tables().await, place());
    from.ok("CREATE TABLE other (a int)").await;
    let latest = format!("BACKUP INTO LATEST IN {url} WITH revision_history");
    let first = from.ok(&latest).await.remove(0);
    from.ok("INSERT INTO t VALUES (3)").await;
    let before_drop = from.now().await;
    from.ok("DROP TABLE other").await;
    let after_drop = from.now().await;
    from.ok(&latest).await;
    let after_all = from.now().await;
    for (timestamp, rows) in
        [(first.rsplit('|').next().unwrap(), 2), (&before_drop, 3), (&after_drop, 3)]
    {
        let (found, warnings) = restored(&format!("{url} AS OF SYSTEM TIME '{timestamp}'")).await;
        assert_eq!((found.len(), warnings), (rows, Vec::new()), "{timestamp}");
    }
    let restore = format!("RESTORE FROM {url} AS OF SYSTEM TIME '{after_all}'");
    assert_eq!(later_cluster().refused(&restore).await.sqlstate, SqlState::UNDEFINED_FILE);
}

#[tokio::test]
async fn a_schedule_that_is_created_again_outlives_the_backup_of_the_old_one() {
    let (from, (_folder, url)) = (cluster(), place());
    let create = |when| format!("CREATE SCHEDULE s FOR BACKUP INTO {url} RECURRING '{when}'");
    assert_eq!(from.warnings(&create("0 3 * * * *")).await.len(), 1);
    let old = from.gateway.schedules.list().await.unwrap().remove(0);
    from.ok("DROP SCHEDULE s").await;
    assert_eq!(from.refused(&create("0 0 30 2 *")).await.sqlstate.code(), "22023");
    from.ok(&create("@daily")).await;
    let new = from.gateway.schedules.list().await.unwrap();
    for made in [Ok(Timestamp(5)), Err(SqlError::internal("it failed"))] {
        from.gateway.schedules.end_scheduled(&old, LATEST, made, None).await.unwrap();
        assert_eq!(from.gateway.schedules.list().await.unwrap(), new);
    }
}
