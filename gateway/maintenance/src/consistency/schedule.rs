//! Starts a slow check of the whole cluster at each multiple of an interval since 1970. Every
//! gateway watches the clock, and the live one with the lowest id does the work. Nothing is stored,
//! so a check that a restart interrupts waits for the next multiple.

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_services::jobs::Jobs;
use tokio_util::task::AbortOnDropHandle;

use super::findings::{Finding, Pace};
use super::{Checker, Scope};

/// A scheduled check rests this many times as long as it works.
const REST: u32 = 4;

/// The state of one gateway's schedule.
#[derive(Default)]
pub struct Schedule {
    /// The time of the last look, since 1970.
    looked_at: Option<Duration>,
    running: Option<AbortOnDropHandle<()>>,
}

impl Schedule {
    /// Whether a multiple of the interval has passed since the last look. Zero turns checks off.
    fn is_due(&mut self, now: Duration, interval: Duration) -> bool {
        let period = |time: Duration| time.as_millis().checked_div(interval.as_millis());
        self.looked_at.replace(now).is_some_and(|before| period(before) < period(now))
    }

    /// Starts a check in the background if one is due here.
    pub async fn look(&mut self, checker: &Arc<Checker>, jobs: &Arc<Jobs>, interval: Duration) {
        let now = Duration::from_micros(checker.kv.clock().physical().to_micros().cast_unsigned());
        self.running.take_if(|task| task.is_finished());
        if !self.is_due(now, interval) || self.running.is_some() {
            return;
        }
        let Ok(report) = checker.cluster.report().await else { return };
        let first = report.loads.iter().filter(|load| load.up).map(|load| load.node_id).min();
        if first == checker.cluster.connector().this_node().map(|node| node.0) {
            let (checker, jobs) = (checker.clone(), jobs.clone());
            self.running = Some(AbortOnDropHandle::new(runtime::spawn(async move {
                let work = run(&checker);
                match jobs.run(String::from("CHECK CLUSTER (scheduled)"), work).await {
                    Ok(()) => tracing::info!("the scheduled consistency check found nothing"),
                    Err(error) => tracing::warn!(%error, "the scheduled consistency check failed"),
                }
            })));
        }
    }
}

async fn run(checker: &Checker) -> SqlResult<()> {
    let findings = checker.check_at(&Scope::Cluster, &Pace::new(checker.kv.clock(), REST)).await?;
    let differences = findings.iter().filter(|finding| finding.is_difference).count();
    let mut places = Vec::from_iter(findings.iter().filter(|finding| finding.is_difference));
    places.dedup_by_key(|finding| (finding.table.clone(), finding.part.clone(), finding.node));
    // Keys are values of rows, which do not belong in a log.
    for Finding { table, part, range, node, .. } in places {
        tracing::error!(table, part, range, node, "the data is inconsistent; CHECK shows the keys");
    }
    if findings.is_empty() {
        return Ok(());
    }
    let unchecked = findings.len() - differences;
    let state = if differences > 0 { SqlState::DATA_CORRUPTED } else { SqlState::WARNING };
    let message = format!("differences: {differences}, parts not checked: {unchecked}");
    Err(SqlError::new(state, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_due_once_after_each_multiple_of_the_interval() {
        let mut schedule = Schedule::default();
        let mut is_due = |now, interval| {
            schedule.is_due(Duration::from_secs(now), Duration::from_secs(interval))
        };
        let looks = [100, 109, 110, 111, 135, 129].map(|now| is_due(now, 10));
        assert_eq!(looks, [false, false, true, false, true, false]);
        assert!(!is_due(1_000, 0));
    }
}
