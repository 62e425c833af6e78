//! Notices a disk that no longer answers, and gives the node up if it stays so (rule S11).
//!
//! The watchdog has its own thread, and calls neither the disk nor the async runtime. It counts its
//! looks instead of reading a clock, so a pause of the process counts as one look at most.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_txn::injected_bugs::Bug;

use super::config::{DISK_EVERY, DISK_LOST_AFTER, Storage};
use super::{Node, data_dir, runtime};
use crate::log::PendingWrites;
use crate::raft::config::{BUSY_MAX, HUNG_AFTER, time_for};

/// What a look has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The disk under this part of the node has stopped answering.
    Hangs(&'static str),
    Answers,
    Lost,
}

/// The decisions of the watchdog.
struct Watchdog {
    log: Arc<PendingWrites>,
    engine: Arc<PendingWrites>,
    /// While the disk hangs: for how long the cluster has not been waiting for it.
    hung_for: Option<Duration>,
}

/// Whether a write has been pending for longer than the sizes explain, and some patience.
fn is_overdue(writes: &PendingWrites, patience: Duration) -> bool {
    let (age, bytes) = writes.look(DISK_EVERY);
    age >= patience + time_for(bytes)
}

impl Watchdog {
    /// Takes one look. `is_shared` tells whether the other nodes seem to hang too.
    fn look(&mut self, is_shared: impl FnOnce() -> bool) -> Option<Change> {
        // By then, the ranges of a worker that hangs have other leaders (rule L9).
        let log = is_overdue(&self.log, 2 * HUNG_AFTER).then_some("the Raft log");
        let engine = is_overdue(&self.engine, BUSY_MAX).then_some("the rows");
        let Some(part) = log.or(engine).filter(|_| !Bug::HangUnnoticed.is_injected()) else {
            return self.hung_for.take().map(|_| Change::Answers);
        };
        let Some(hung_for) = &mut self.hung_for else {
            self.hung_for = Some(Duration::ZERO);
            return Some(Change::Hangs(part));
        };
        *hung_for = if is_shared() { Duration::ZERO } else { *hung_for + DISK_EVERY };
        (*hung_for >= DISK_LOST_AFTER).then_some(Change::Lost)
    }
}

/// Whether ending a node would help nobody: others that answer cannot lead either, and those that
/// can are no majority of all `nodes`. `leads` has an item for each that answers.
fn is_shared(leads: &[bool], nodes: usize) -> bool {
    let sound = leads.iter().filter(|leads| **leads).count();
    sound < leads.len() && 2 * sound <= nodes
}

/// The number and the bytes of the engine's files, without its log of messages.
fn files_in(folder: &Path) -> Option<(u64, u64)> {
    let files = std::fs::read_dir(folder).ok()?.flatten();
    let files = files.filter(|file| !file.file_name().as_encoded_bytes().starts_with(b"LOG"));
    let sizes = files.filter_map(|file| Some(file.metadata().ok()?.len()));
    Some(sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size)))
}

/// A write may wait for flushes and compactions for minutes. While their files change, the disk is
/// only slow. This call may hang with the disk. Returns whether the engine still exists.
fn follow_files(
    folder: &Path,
    writes: &Weak<PendingWrites>,
    seen: &mut Option<(u64, u64)>,
) -> bool {
    let Some(writes) = writes.upgrade() else { return false };
    let files = if writes.is_empty() { None } else { files_in(folder) };
    if std::mem::replace(seen, files) != files {
        writes.note_progress();
    }
    true
}

impl Node {
    /// Whether the node's disk has stopped answering (rule S11).
    pub fn is_disk_hung(&self) -> bool {
        self.disk_hangs.load(Ordering::Relaxed)
    }

    /// Starts the watchdog. Its threads end when the node is dropped, so they also watch a
    /// shutdown. In a simulation it is the returned task instead.
    pub(super) fn start_watchdog(self: &Arc<Self>) -> Option<tokio::task::JoinHandle<()>> {
        let engine = self.ranges.engine.pending_writes();
        let at_once = self.config.workers_as_tasks;
        if let Storage::Folder(dir) = &self.config.storage
            && !at_once
        {
            let folder = dir.join(data_dir::ROWS);
            let writes = Arc::downgrade(&engine);
            let mut seen = None;
            let step = move || follow_files(&folder, &writes, &mut seen);
            runtime::repeat(at_once, "disk-progress", DISK_EVERY, step);
        }
        let mut watchdog = Watchdog { log: self.log.pending_writes(), engine, hung_for: None };
        let node = Arc::downgrade(self);
        runtime::repeat(at_once, "disk-watchdog", DISK_EVERY, move || {
            let change = watchdog.look(|| node.upgrade().is_some_and(|node| node.others_hang()));
            if let Some(change) = change
                && let Some(node) = node.upgrade()
            {
                node.follow_disk(change);
            }
            node.strong_count() > 0
        })
    }

    fn others_hang(&self) -> bool {
        let now = self.ranges.clock.monotonic();
        let nodes = self.connector.book().len();
        let seen = self.seen.lock();
        let answering = seen.values().filter(|seen| seen.fresh(now));
        is_shared(&Vec::from_iter(answering.map(|seen| seen.leads)), nodes)
    }

    fn follow_disk(&self, change: Change) {
        self.disk_hangs.store(change != Change::Answers, Ordering::Relaxed);
        self.raft.set_disk_hangs(change != Change::Answers);
        let node = self.id();
        match (change, &self.config.on_lost_disk) {
            (Change::Hangs(part), _) => tracing::error!(
                %node, part,
                "the disk hangs: a write has not returned, and this node gives up its leaderships"
            ),
            (Change::Answers, _) => tracing::warn!(%node, "the disk answers again"),
            (Change::Lost, Some(end)) => {
                tracing::error!(
                    %node, after = ?DISK_LOST_AFTER,
                    "the disk still hangs, so the node ends: repair or replace the disk"
                );
                end();
            }
            (Change::Lost, None) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOKS_UNTIL_LOST: u64 = DISK_LOST_AFTER.as_secs() / DISK_EVERY.as_secs();

    fn watchdog() -> (Watchdog, Arc<PendingWrites>, Arc<PendingWrites>) {
        let [log, engine] = <[Arc<PendingWrites>; 2]>::default();
        (Watchdog { log: log.clone(), engine: engine.clone(), hung_for: None }, log, engine)
    }

    /// The first change within an hour, and the looks that it took.
    fn next(watchdog: &mut Watchdog, is_shared: bool) -> Option<(u64, Change)> {
        (1..=3_600).find_map(|looks| Some((looks, watchdog.look(|| is_shared)?)))
    }

    #[test]
    fn a_write_that_never_returns_is_reported_and_then_ends_the_node() {
        let (mut watchdog, log, engine) = watchdog();
        assert_eq!(next(&mut watchdog, false), None);
        let sync = log.begin(100);
        assert_eq!(next(&mut watchdog, false), Some((3, Change::Hangs("the Raft log"))));
        drop(sync);
        assert_eq!(next(&mut watchdog, false), Some((1, Change::Answers)));
        let _flush = engine.begin(32 << 20);
        assert_eq!(next(&mut watchdog, false), Some((20, Change::Hangs("the rows"))));
        assert_eq!(next(&mut watchdog, false), Some((LOOKS_UNTIL_LOST, Change::Lost)));
    }

    #[test]
    fn a_slow_disk_ends_no_node() {
        let (mut watchdog, log, _) = watchdog();
        let _queued = log.begin(100);
        for _ in 0..10 {
            for _ in 0..LOOKS_UNTIL_LOST {
                assert_ne!(watchdog.look(|| false), Some(Change::Lost));
            }
            log.note_progress();
        }
    }

    #[test]
    fn nodes_that_hang_together_wait_for_their_disk() {
        let (mut watchdog, log, _) = watchdog();
        let _sync = log.begin(100);
        assert_eq!(next(&mut watchdog, true), Some((3, Change::Hangs("the Raft log"))));
        assert_eq!(next(&mut watchdog, true), None);
        assert_eq!(next(&mut watchdog, false), Some((LOOKS_UNTIL_LOST, Change::Lost)));
        assert!(is_shared(&[false, false], 3) && is_shared(&[true, false], 3));
        assert!(!is_shared(&[true, true], 3) && !is_shared(&[true, true, true, false], 5));
        assert!(!is_shared(&[], 1) && !is_shared(&[true], 2));
    }

    #[test]
    fn a_write_that_waits_for_compactions_does_not_age_while_files_grow() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let writes = Arc::<PendingWrites>::default();
        let _stalled = writes.begin(0);
        let mut seen = None;
        let mut age_after = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).expect("it can be written");
            assert!(follow_files(folder.path(), &Arc::downgrade(&writes), &mut seen));
            writes.look(DISK_EVERY).0
        };
        assert_eq!(age_after("7.sst", "a"), Duration::ZERO);
        assert_eq!(age_after("7.sst", "ab"), Duration::ZERO);
        assert_eq!(age_after("LOG", "stalls"), DISK_EVERY);
        assert_eq!(age_after("8.sst", ""), Duration::ZERO);
    }
}
