//! Backups: a snapshot of all or some tables, written to a `store` outside the cluster and restored
//! into this cluster or another one.
//!
//! # `BACKUP`, step by step (`export`)
//! 1. The backup's timestamp is read from the clock once the clock is past everything that may have
//!    been acknowledged so far (rule Z1).
//! 2. The catalog at that timestamp determines the tables. From this read on, the backup holds back
//!    safe points like any reader; if the hold is lost, a read is refused and the backup fails.
//! 3. Rows are read page by page, several ranges at a time, into `files` of bounded size, each with
//!    a checksum. Secondary index entries are omitted: a restore derives them from the rows.
//! 4. The `manifest` names all files, and is written last: without it there is no backup.
//!
//! # `BACKUP INTO LATEST` (rule Z2)
//! The steps are the same, but for keys that the newest backup covers, pages hold only the rows
//! changed and the keys deleted since. Where deletions have been garbage-collected, a page has all
//! rows. Each file records its key span and which kind it is; a restore merges the files of the
//! `chain`.
//!
//! # `WITH revision_history`
//! Pages also include the earlier versions of their rows, as far as they are still stored. Files
//! then hold several versions of a key, each with its timestamp, and a restore picks those of the
//! requested timestamp. If definitions have changed meanwhile (`history`), the backup also has
//! their versions, and the storage that was dropped or replaced (`earlier`).
//!
//! # `RESTORE`, step by step (`import`)
//! 1. The backup is chosen (`choice`), its definitions are lifted (`lifting`), and a name that is
//!    taken is refused. The tables get new ids, and a row of the system keyspace names these before
//!    anything is written (`markers`).
//! 2. Rows and their index entries are ingested at current timestamps (`table_load`). The
//!    tables are not in the catalog yet, so they are invisible.
//! 3. One transaction adds all definitions to the catalog and deletes the marker (`publish`).
//!
//! # Concurrent events
//! * **A table is dropped, truncated or changed while it is backed up.** Its old rows are removed
//!   by ordinary deletes at later timestamps, and the backup's snapshot is retained.
//! * **An index is being built at the backup's timestamp.** Its `CREATE INDEX` has not returned, so
//!   the backup has the table without the index.
//! * **A range splits or moves.** Each page is routed separately.
//! * **A table of the same name is made during a restore.** Both write the catalog's version, so
//!   one of them is second and finds the name taken. If that is the restore, it fails.
//! * **The restoring node dies, or its client disconnects.** No gateway reports these ids as in
//!   progress any more, so another gateway flags the marker, deletes the data, and then the marker.
//!   A restore that was alive after all finds the flag when it tries to make its tables visible.

mod chain;
mod choice;
mod differences;
mod earlier;
mod export;
mod history;
mod import;
mod left_links;
mod lifting;
pub mod listing;
mod lockout;
pub mod manifest;
pub mod markers;
mod merge;
mod pausing;
mod publish;
mod retention;
mod scheduler;
mod schedules;
mod selection;
mod sharing;
mod table_load;
mod token_homes;

pub use export::Backups;
pub use import::Restores;
pub use left_links::LeftLink;
use manifest::Kind;
pub use markers::{DeadRestores, RestoreMarkers};
use quorate_backup_store::{self as store, files, sealed};
use quorate_planner::names::QualifiedName;
use quorate_proto::Timestamp;
pub use retention::Retention;
pub use scheduler::{DeadBackups, HeldHistory};
pub use schedules::{Schedule, Schedules, missing};
pub use sharing::answer_probe;

/// The number of ranges or files processed concurrently; each needs memory for one file.
const PARALLEL: usize = 4;

/// Makes backups into folders on the same disk as this one respect the node's reserve (rule S5).
pub fn guard_backups(beside: std::path::PathBuf) {
    let check = quorate_kvclient::large::check_disk;
    store::folder::guard_disk(store::folder::Reserve { beside, check });
}

/// The options of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Back up only the changes since the newest backup.
    pub changes: bool,
    /// Include the revision history.
    pub history: bool,
}

/// A summary of a backup or a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The timestamp of the snapshot.
    pub timestamp: Timestamp,
    /// The earliest timestamp that can be restored.
    pub since: Timestamp,
    /// Whether the backup is full or incremental.
    pub kind: Kind,
    /// Whether it is of the whole cluster; `None` if its manifest leaves that open.
    pub is_whole: Option<bool>,
    /// The number of tables.
    pub tables: usize,
    /// The number of rows.
    pub rows: u64,
    /// The total size of the files.
    pub bytes: u64,
}

/// The key of the time of the last recovery from a lost majority. No backup builds on an earlier
/// one, because an increment cannot record lost writes (rule U1).
pub fn recovery_key() -> bytes::Bytes {
    quorate_txn::keys::system_prefix(quorate_txn::keys::SystemClass::Recoveries)
}

/// The `BACKUP` statement for some tables, or for all.
fn statement(tables: &[QualifiedName], url: &str, wanted: Wanted) -> String {
    let tables = match &Vec::from_iter(tables.iter().map(QualifiedName::sql))[..] {
        [] => String::new(),
        tables => format!("TABLE {} ", tables.join(", ")),
    };
    let latest = if wanted.changes { "LATEST IN " } else { "" };
    let history = if wanted.history { " WITH revision_history" } else { "" };
    format!("BACKUP {tables}INTO {latest}'{}'{history}", url.replace('\'', "''"))
}
