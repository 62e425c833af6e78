//! Makes a slow check of the whole cluster at each multiple of an interval since 1970. Nothing is
//! stored, so a check that a restart interrupts waits for the next multiple.

use std::time::Duration;

use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_services::jobs::Jobs;

use super::findings::{Finding, Pace};
use super::{Checker, Scope};

/// A scheduled check rests this many times as long as it works.
const REST: u32 = 4;

/// The state of one gateway's schedule.
#[derive(Default)]
pub struct Schedule {
    /// The time of the last look, since 1970.
    looked_at: Option<Duration>,
}

impl Schedule {
    /// Whether a multiple of the interval has passed since the last look. Zero turns checks off.
    fn is_due(&mut self, now: Duration, interval: Duration) -> bool {
        let period = |time: Duration| time.as_millis().checked_div(interval.as_millis());
        self.looked_at.replace(now).is_some_and(|before| period(before) < period(now))
    }

    /// Makes a check if one is due.
    pub async fn look(&mut self, checker: &Checker, jobs: &Jobs, interval: Duration) {
        let now = || checker.kv.clock().physical().to_duration();
        if self.is_due(now(), interval) {
            match jobs.run(String::from("CHECK CLUSTER (scheduled)"), run(checker)).await {
                Ok(()) => tracing::info!("the scheduled consistency check found nothing"),
                Err(error) => tracing::warn!(%error, "the scheduled consistency check failed"),
            }
            self.looked_at = Some(now());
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
