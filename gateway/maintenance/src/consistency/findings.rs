//! What a check reports, and how fast it works.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::catalog::TableDef;
use quorate_planner::error::SqlResult;
use quorate_services::jobs;
use quorate_txn::clock::NodeClock;

/// The most keys that are reported for one range, index or foreign key.
pub(super) const KEYS_MAX: usize = 100;
/// A pause of the job must not be followed by a rest that is several times as long.
const REST_MAX: Duration = Duration::from_secs(10);

/// A difference, or a part that could not be checked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    /// The table.
    pub table: Option<String>,
    /// The index or foreign key.
    pub part: Option<String>,
    /// The range whose replicas were compared.
    pub range: Option<u64>,
    /// The node of the replica.
    pub node: Option<u64>,
    /// The key, such as `(id)=(7)`.
    pub key: Option<String>,
    /// What is wrong.
    pub problem: String,
    /// Whether the data is known to be wrong.
    pub is_difference: bool,
}

impl Finding {
    pub(super) fn difference(key: Option<String>, problem: &str) -> Self {
        Self { key, problem: problem.to_owned(), is_difference: true, ..Self::default() }
    }

    pub(super) fn unchecked(why: &str) -> Self {
        Self { problem: format!("not checked: {why}"), ..Self::default() }
    }

    pub(super) fn in_table(self, table: &TableDef) -> Self {
        Self { table: Some(table.name.dotted()), ..self }
    }

    pub(super) fn in_part(self, name: &str) -> Self {
        Self { part: Some(name.to_owned()), ..self }
    }

    pub(super) fn in_replica(self, range: u64, node: Option<u64>) -> Self {
        Self { range: Some(range), node, ..self }
    }
}

/// Lets a check rest between its steps.
pub(super) struct Pace {
    clock: Arc<NodeClock>,
    /// The length of a rest, as a multiple of the work before it.
    rest: u32,
    works_since: Mutex<Duration>,
}

impl Pace {
    pub fn new(clock: &Arc<NodeClock>, rest: u32) -> Self {
        Self { clock: clock.clone(), rest, works_since: Mutex::new(clock.monotonic()) }
    }

    /// Whether the check should use only a small share of the cluster.
    pub fn is_slow(&self) -> bool {
        self.rest > 0
    }

    /// Reports progress to the job, and rests.
    pub async fn step(&self, rows: usize) -> SqlResult<()> {
        if self.is_slow() {
            let worked = self.clock.monotonic().saturating_sub(*self.works_since.lock());
            runtime::pause((worked * self.rest).min(REST_MAX)).await;
        }
        jobs::step(rows).await?;
        *self.works_since.lock() = self.clock.monotonic();
        Ok(())
    }
}
