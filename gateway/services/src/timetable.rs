//! Starts the scheduled runs of a task, each at most once in the cluster (rule J2).
//!
//! A stored row has the second up to which the task's runs have been started. A node advances it
//! before it starts any, and starts only those of the seconds that it has added.

use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;

use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn, claims, runtime};
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn as _, Span, WriteOp};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_key};
use tokio_util::task::AbortOnDropHandle;

/// A new owner starts the runs that were due within so many seconds, unless they have been started.
const CATCH_UP_S: u64 = 60;

/// The seconds since 1970 after `since`, up to and including `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The last second that was looked at before.
    pub since: u64,
    /// The present second.
    pub until: u64,
}

/// Something that runs at certain times.
pub trait Entry {
    /// Tells it from the task's other entries.
    fn id(&self) -> u64;

    /// Whether one of its times lies in a window.
    fn is_due(&self, window: Window) -> bool;
}

/// The runs of a task on this node. They end when this is dropped.
#[derive(Default)]
pub struct Timetable {
    looked_until: Option<u64>,
    /// The entries that are due, and wait for their previous run to end.
    waiting: BTreeSet<u64>,
    running: BTreeMap<u64, AbortOnDropHandle<()>>,
}

/// Advances a task's row, and returns the part of the window that it did not cover yet.
async fn record(kv: &Arc<KvClient>, task: &str, window: Window) -> SqlResult<Window> {
    let key = system_key(SystemClass::Timetables, &[task.as_bytes(), b"\0"].concat());
    let txn = Txn::begin(kv.clone(), true);
    let row = txn.scan_all(Span::of_prefix(key.clone())).await?.pop();
    let stored = row.and_then(|(_, value)| value.first_chunk().copied().map(u64::from_be_bytes));
    let since = window.since.max(stored.unwrap_or_default());
    if since < window.until && !Bug::RunsUnrecorded.is_injected() {
        txn.write(WriteOp::put(key, window.until.to_be_bytes().to_vec()))?;
    }
    txn.commit_writes().await.map(|()| Window { since, ..window })
}

impl Timetable {
    /// Starts the entries that are due. One that still runs starts again when it has ended.
    ///
    /// # Errors
    /// The time cannot be recorded. If it was recorded all the same, its runs are left out.
    pub async fn start_due<E: Entry, F: Future<Output = ()> + Send + 'static>(
        &mut self,
        (kv, task): (&Arc<KvClient>, &str),
        entries: Vec<E>,
        run: impl Fn(E) -> F,
    ) -> SqlResult<()> {
        let until = kv.clock().physical().to_duration().as_secs();
        let since = *self.looked_until.get_or_insert(until.saturating_sub(CATCH_UP_S));
        let due = |window: Window| {
            entries.iter().filter(move |entry| window.since < window.until && entry.is_due(window))
        };
        if due(Window { since, until }).next().is_some() {
            let added = retrying(|| record(kv, task, Window { since, until })).await?;
            self.waiting.extend(due(added).map(Entry::id));
        }
        self.looked_until = Some(since.max(until));
        self.running.retain(|_, run| !run.is_finished());
        let waiting = std::mem::take(&mut self.waiting);
        for entry in entries.into_iter().filter(|entry| waiting.contains(&entry.id())) {
            match self.running.entry(entry.id()) {
                Occupied(_) => self.waiting.extend([entry.id()]),
                Vacant(free) => {
                    let started = runtime::spawn(claims::under(claims::held(), run(entry)));
                    free.insert(AbortOnDropHandle::new(started));
                }
            }
        }
        Ok(())
    }
}
