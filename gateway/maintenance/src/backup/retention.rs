//! Deletes the backups that a schedule no longer keeps.
//!
//! # Invariants
//! * *Only the schedule's own backups go,* and interrupted ones of this cluster. A file in the
//!   folder names the cluster and the schedule. Files that no backup writes stay.
//! * *A backup that stays has all its bases.* Folders are deleted from the newest to the oldest,
//!   and each loses its manifests first, so this also holds after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Timestamp;
use serde::{Deserialize, Serialize};

use super::Schedule;
use super::manifest::{FILE, Manifest, PARTIAL_FILE};
use super::store::{self, Store};

/// The file that says which schedule has made a backup.
const OWNER_FILE: &str = "SCHEDULE";
/// A backup without a manifest may be running for so long.
const RUNNING_MAX: Duration = Duration::from_secs(7 * DAY_S);
const DAY_S: u64 = 86_400;

/// Which backups stay: those that either rule keeps, and the newest one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// So many of the newest backups stay.
    pub last: Option<u64>,
    /// What is needed to go back so many seconds stays.
    pub seconds: Option<u64>,
}

impl fmt::Display for Retention {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let age = self.seconds.map(|seconds| match seconds % DAY_S {
            0 => format!("FOR '{} days'", seconds / DAY_S),
            _ => format!("FOR '{seconds} seconds'"),
        });
        let count = self.last.map(|count| format!("LAST {count}"));
        out.write_str(&Vec::from_iter(count.into_iter().chain(age)).join(" "))
    }
}

/// What a folder holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    /// A backup of the schedule.
    Scheduled,
    /// What is left of one whose deletion was interrupted, or of an interrupted backup of this
    /// cluster.
    Remains,
    /// Another backup, complete or not.
    Other,
    /// A manifest that cannot be read, so it may need any earlier backup.
    Unreadable,
}

#[derive(Debug, Clone)]
struct Folder {
    name: String,
    content: Content,
    base: Option<String>,
}

/// The folders to delete, the newest first. `folders` are in the order of their times.
fn expired(folders: &[Folder], retention: Retention, now: Timestamp) -> Vec<&str> {
    let age = Duration::from_secs(retention.seconds.unwrap_or(0));
    let start = store::name(Timestamp::from_duration(now.to_duration().saturating_sub(age)));
    let mut needed = BTreeSet::new();
    let mut expired = Vec::new();
    let mut count = 0;
    let mut reaches_start = false;
    for Folder { name, content, base } in folders.iter().rev() {
        let is_kept = match content {
            Content::Unreadable => break,
            Content::Other => true,
            Content::Remains => false,
            Content::Scheduled => {
                count += 1;
                let is_kept = !reaches_start || count <= retention.last.unwrap_or(0);
                reaches_start |= retention.seconds.is_none() || *name <= start;
                is_kept
            }
        };
        match is_kept || needed.contains(name) {
            true => needed.extend(base),
            false => expired.push(name.as_str()),
        }
    }
    expired
}

/// Reads what the folders of a store hold.
async fn survey(
    store: &dyn Store,
    (cluster, owner): (&str, &str),
    now: Timestamp,
) -> Result<Vec<Folder>, SqlError> {
    let ended =
        store::name(Timestamp::from_duration(now.to_duration().saturating_sub(RUNNING_MAX)));
    let mut folders = Vec::new();
    let mut newest = None;
    for name in store::backups(store).await? {
        let is_scheduled = match store.get(&name, OWNER_FILE).await {
            Err(error) if error.sqlstate == SqlState::IO_ERROR => return Err(error),
            found => found.is_ok_and(|found| found == owner),
        };
        let (content, base) = match Manifest::read_any(store, &name).await {
            Err(error) if error.sqlstate == SqlState::IO_ERROR => return Err(error),
            Err(_) => (Content::Unreadable, None),
            Ok(None) if is_scheduled => (Content::Remains, None),
            // A backup that has just begun builds on the newest one before it.
            Ok(None) => (Content::Other, newest.clone().filter(|_| name > ended)),
            Ok(Some((manifest, is_partial))) => {
                let is_of_cluster = manifest.cluster == cluster;
                newest = if is_of_cluster { Some(name.clone()) } else { newest };
                let content = match (is_scheduled, is_partial) {
                    (true, false) => Content::Scheduled,
                    (_, true) if is_scheduled || is_of_cluster && name < ended => Content::Remains,
                    _ => Content::Other,
                };
                (content, manifest.base.map(|(folder, _)| folder))
            }
        };
        folders.push(Folder { name, content, base });
    }
    Ok(folders)
}

/// Marks the backup that a schedule has just made, and deletes those that it no longer keeps.
pub(super) async fn apply(
    schedule: &Schedule,
    cluster: &str,
    made: Timestamp,
) -> Result<(), SqlError> {
    let store = store::open(&schedule.url)?;
    let owner = format!("{cluster}\n{}\n", schedule.name);
    store.put(&store::name(made), OWNER_FILE, owner.clone().into()).await?;
    let Some(retention) = schedule.retention else { return Ok(()) };
    let folders = survey(&*store, (cluster, &owner), made).await?;
    let mut outcome = Ok(());
    let mut needed = BTreeSet::new();
    let bases = BTreeMap::from_iter(folders.iter().map(|of| (&*of.name, of.base.as_deref())));
    for folder in expired(&folders, retention, made) {
        if !needed.contains(folder) {
            match delete(&*store, folder, &owner).await {
                Ok(()) => {
                    tracing::info!(name = schedule.name, folder, "an old backup is deleted");
                    continue;
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        needed.extend(bases[folder]);
    }
    outcome
}

/// Whether a backup writes a file of this name, or such a temporary file.
fn is_own(file: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let is_stem = |stem: &str| stem.len() == 8 && stem.starts_with('0') && is_number(stem);
    let fixed = [FILE, PARTIAL_FILE, OWNER_FILE, super::earlier::FILE];
    match file.split('.').collect::<Vec<_>>()[..] {
        [stem, "zst"] if is_stem(stem) => true,
        [stem, number, "partial"] if is_number(number) => {
            is_stem(stem) || fixed.iter().any(|name| name.split('.').next() == Some(stem))
        }
        _ => fixed.contains(&file),
    }
}

async fn delete(store: &dyn Store, folder: &str, owner: &str) -> Result<(), SqlError> {
    // The mark goes last, so that the next run finishes an interrupted deletion.
    store.put(folder, OWNER_FILE, owner.to_owned().into()).await?;
    let mut files = Vec::from_iter(store.sizes(folder).await?.into_keys().filter(|of| is_own(of)));
    files.sort_by_key(|file| (file != PARTIAL_FILE, file != FILE, file == OWNER_FILE));
    for file in files {
        store.delete(folder, &file).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn day(number: usize) -> Timestamp {
        Timestamp::from_duration(Duration::from_secs(number as u64 * DAY_S))
    }

    /// One folder a day. `F` and `i` are full and incremental backups of the schedule, `m` is an
    /// incremental one by hand, `r` are remains, and `?` is unreadable.
    fn folders(kinds: &str) -> Vec<Folder> {
        let folder = |(at, kind): (usize, char)| Folder {
            name: store::name(day(at)),
            content: match kind {
                'F' | 'i' => Content::Scheduled,
                'm' => Content::Other,
                'r' => Content::Remains,
                _ => Content::Unreadable,
            },
            base: at.checked_sub(1).filter(|_| "im".contains(kind)).map(|at| store::name(day(at))),
        };
        kinds.chars().enumerate().map(folder).collect()
    }

    fn left(kinds: &str, last: Option<u64>, days: Option<u64>) -> String {
        let all = folders(kinds);
        let seconds = days.map(|days| days * DAY_S);
        let gone = expired(&all, Retention { last, seconds }, day(kinds.len() - 1));
        let shown = |(folder, kind): (&Folder, char)| {
            if gone.contains(&&*folder.name) { '.' } else { kind }
        };
        all.iter().zip(kinds.chars()).map(shown).collect()
    }

    #[test]
    fn backups_stay_by_count_by_age_and_for_others() {
        assert_eq!(left("FiiFiiFi", Some(2), None), "......Fi");
        assert_eq!(left("FiiFiiFi", Some(3), None), "...FiiFi");
        assert_eq!(left("FFFFFF", None, Some(2)), "...FFF");
        assert_eq!(left("FFFFFF", Some(4), Some(2)), "..FFFF");
        assert_eq!(left("FFimiF", Some(1), None), ".Fim.F");
        assert_eq!(left("Fi?FFF", Some(1), None), "Fi?..F");
        assert_eq!(left("rFri", Some(1), None), "..ri");
        assert_eq!(left("FF", None, Some(u64::MAX / DAY_S)), "FF");
    }

    #[test]
    fn only_the_files_of_a_backup_are_its_own() {
        for own in
            ["MANIFEST", "catalog.zst", "00000012.zst", "00000012.3.partial", "PARTIAL.0.partial"]
        {
            assert!(is_own(own), "{own}");
        }
        for other in
            ["notes.txt", "20270105.zst", "MANIFEST.old", "00000012.zst.md5", "a.1.partial"]
        {
            assert!(!is_own(other), "{other}");
        }
    }

    proptest! {
        #[test]
        fn no_prefix_of_the_deletions_breaks_a_chain(
            kinds in "[Fiiimr]{0,20}[Fi]", last in 1_u64..5, days in proptest::option::of(1_u64..9)
        ) {
            let mut all = folders(&kinds);
            let retention = Retention { last: Some(last), seconds: days.map(|days| days * DAY_S) };
            for gone in expired(&all.clone(), retention, day(kinds.len() - 1)) {
                prop_assert!(all.last().is_some_and(|newest| newest.name != gone));
                all.retain(|folder| folder.name != gone);
                prop_assert!(all.iter().all(|folder| folder.base.as_deref() != Some(gone)));
            }
        }
    }
}
