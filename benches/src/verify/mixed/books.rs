//! What the clients of the mixed workload know: the outcomes of their writes, and what they have
//! found.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::connection::{Connection, Failed};
use crate::runtime::locked;
use crate::verify::session::{ClientOutcome, Failure};

/// The most findings that are kept.
const FINDINGS_MAX: usize = 10;

/// What the client of a write knows about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The write is running, or its answer was lost.
    Unknown,
    Acknowledged,
    Refused,
}

/// The writes of one kind, by their keys.
#[derive(Default)]
pub struct Outcomes(Mutex<BTreeMap<i64, State>>);

impl Outcomes {
    /// The keys of the writes in one of these states.
    pub fn having(&self, states: &[State]) -> BTreeSet<i64> {
        let all = locked(&self.0);
        all.iter().filter(|(_, state)| states.contains(state)).map(|(key, _)| *key).collect()
    }

    /// Runs a write as one statement, or as a block that starts with `begin`, and records how it
    /// has ended.
    pub async fn run(
        &self,
        key: i64,
        connection: &Connection,
        begin: Option<&str>,
        write: impl Future<Output = Result<(), Failed>>,
    ) -> Result<(), Failed> {
        // An earlier attempt with an unknown outcome may still commit.
        let was_unknown = locked(&self.0).insert(key, State::Unknown) == Some(State::Unknown);
        let mut may_commit = begin.is_none();
        let result = async {
            let Some(begin) = begin else { return write.await };
            connection.run(begin).await?;
            write.await?;
            may_commit = true;
            connection.run("COMMIT").await
        }
        .await;
        let outcome = result.as_ref().map_err(|failed| Failure(failed.code.clone()));
        let state = match outcome.map_err(|failure| failure.outcome(may_commit)) {
            Ok(()) => State::Acknowledged,
            Err(ClientOutcome::Refused(_)) if !was_unknown => State::Refused,
            Err(_) => State::Unknown,
        };
        locked(&self.0).insert(key, state);
        result
    }
}

/// One value for each kind of write that audits look for.
#[derive(Default)]
pub struct Writes<T> {
    pub transfers: T,
    pub loads: T,
    /// Deletes of whole loads.
    pub deletes: T,
    /// Single rows among those of the loads.
    pub singles: T,
    /// Updates of all rows of `wide`.
    pub updates: T,
    /// Increments of a counter under a lock.
    pub turns: T,
}

/// The state that the clients share.
#[derive(Default)]
pub struct Books {
    pub writes: Writes<Outcomes>,
    /// The number of the newest load.
    pub batch: AtomicI64,
    /// The values that the sequence has returned.
    pub tickets: Mutex<BTreeSet<i64>>,
    /// Some historical reports, with their answers.
    pub past: Mutex<VecDeque<(String, [i64; 3])>>,
    pub has_full_backup: AtomicBool,
    last_number: AtomicI64,
    findings: Mutex<Vec<String>>,
}

impl Books {
    /// A number that no other operation has.
    pub fn next_number(&self) -> i64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The writes that every snapshot must have from now on.
    pub fn acknowledged(&self) -> Writes<BTreeSet<i64>> {
        let of = |outcomes: &Outcomes| outcomes.having(&[State::Acknowledged]);
        let Writes { transfers, loads, deletes, singles, updates, turns } = &self.writes;
        Writes {
            transfers: of(transfers),
            loads: of(loads),
            deletes: of(deletes),
            singles: of(singles),
            updates: of(updates),
            turns: of(turns),
        }
    }

    /// Records a finding unless an invariant holds.
    pub fn expect(&self, holds: bool, finding: impl FnOnce() -> String) {
        let mut findings = locked(&self.findings);
        if !holds && findings.len() < FINDINGS_MAX {
            findings.push(finding());
        }
    }

    pub fn findings(&self) -> Vec<String> {
        locked(&self.findings).clone()
    }
}
