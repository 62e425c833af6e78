//! Backups: all tables, or some, as they were at one moment, written to a `store` outside of the
//! cluster, and read back into this cluster or another one.
//!
//! # `BACKUP`, step by step (`export`)
//! 1. The moment: a clock reading taken after everything that may have been acknowledged by now
//!    lies below the clock (rule Z1).
//! 2. The catalog of that moment says what there is. From this read on, safe points are held as by
//!    any reader; if the hold is lost, a read is refused and the backup fails.
//! 3. Rows are read page by page, several ranges at a time, and become `files` of bounded size,
//!    each with its checksum. Entries of secondary indexes are not kept: rows say what they are.
//! 4. The `manifest` names all files, and is written last: without it there is no backup.
//!
//! # `BACKUP INTO LATEST` (rule Z2)
//! The same, but of what the newest backup has, pages hold only what was changed since: rows, and
//! keys that are gone. Where deletes are not remembered any more a page has all rows. Each file
//! says for which keys it speaks, and in which way; a restore merges the files of the `chain`.
//!
//! # `WITH revision_history`
//! Pages also tell what happened to their rows before the moment, as far as that is remembered.
//! Files then have several states of a key, each with its timestamp, and a restore takes those of
//! the moment it is asked for. Definitions are those of the backup's own moment, so only moments
//! after the last change of the schema can be restored (`history`).
//!
//! # `RESTORE`, step by step (`import`)
//! 1. A name that is taken is refused. The tables get new ids, and a row of the system keyspace
//!    names these before anything is written (`markers`).
//! 2. Rows and their index entries are written in small transactions at timestamps of now. No
//!    catalog names the tables yet, so nobody sees them.
//! 3. One transaction puts all definitions into the catalog and takes the row away (`publish`).
//!
//! # What may come between
//! * **A table is dropped, truncated or changed while it is backed up.** Its old rows are removed
//!   by ordinary deletes at later timestamps, and what the moment saw is held.
//! * **An index is being built at the moment.** Its `CREATE INDEX` has not returned: the backup is
//!   of before it, and has the table without it.
//! * **A range splits or moves.** Each page finds its range anew.
//! * **A table of the same name is made during a restore.** Both write the catalog's version, so
//!   one of them is second and finds the name taken. If that is the restore, it fails.
//! * **The restoring node dies, or its client goes.** Nobody says any more that it restores these
//!   ids, so another gateway marks the row, deletes what was written, and then the row. A restore
//!   that lives after all finds the mark when it wants to make its tables visible.

mod chain;
mod crontab;
pub(crate) mod definitions;
mod export;
mod files;
mod folder;
mod history;
mod import;
mod listing;
mod manifest;
mod markers;
mod merge;
mod objects;
mod publish;
mod scheduler;
mod schedules;
mod sealed;
mod store;
#[cfg(test)]
mod tests;

use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Timestamp;

use manifest::Kind;

pub use export::Backups;
pub use import::Restores;
pub use markers::{DeadRestores, RestoreMarkers};
pub use scheduler::Scheduler;
pub use schedules::{Schedule, Schedules, missing};

/// Ranges or files that are worked on at the same time: each needs memory for one file.
const PARALLEL: usize = 4;

/// What a backup is to hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Only what was changed since the newest one.
    pub changes: bool,
    /// Also what was before its moment.
    pub history: bool,
}

/// What a backup holds, or a restore brought back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The moment it is of.
    pub timestamp: Timestamp,
    /// The first moment it can be restored to.
    pub since: Timestamp,
    /// Whether it needs others.
    pub kind: Kind,
    /// How many tables.
    pub tables: usize,
    /// How many rows.
    pub rows: u64,
    /// Bytes of its files.
    pub bytes: u64,
}

/// Whether the same may succeed if it is done once more.
fn is_retryable(error: &SqlError) -> bool {
    [SqlState::SERIALIZATION_FAILURE, SqlState::STATEMENT_COMPLETION_UNKNOWN]
        .contains(&error.sqlstate)
}
