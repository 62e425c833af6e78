//! How long each kind of work may stall at a healthy node during an outage, and how it may fail.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::scenario::Outage;

/// Work with the same budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Needs only the leaders of its ranges.
    Rows,
    /// Needs the answer of a gateway, or the end of its epoch.
    Gateways,
    /// Needs an advisory lock, which outlasts the epoch of its holder (rule W9).
    HeldAdvisoryLock,
}

/// The budgets in milliseconds, by [`Work`]. They may only fall. The decision record on liveness
/// epochs has the sums.
fn table(outage: Outage) -> [u64; 3] {
    match outage {
        Outage::Stop | Outage::Restart => [200, 1_000, 1_000],
        Outage::Decommission => [300, 1_000, 1_000],
        Outage::Kill => [1_500, 5_000, 15_000],
        Outage::Vanish | Outage::Pause => [2_000, 5_000, 15_000],
        Outage::BrokenLink | Outage::OneWayLink => [2_000, 5_000, 15_000],
        Outage::ClockJump | Outage::WrongClock => [2_000, 5_000, 15_000],
        Outage::Deaf => [3_000, 6_000, 16_000],
        Outage::HungDisk => [3_000, 8_000, 18_000],
    }
}

/// With two nodes out of five, an election needs every vote, and may take a round more.
const SECOND_OUTAGE: Duration = Duration::from_secs(1);

fn are_planned(outages: &[Outage]) -> bool {
    let planned = [Outage::Stop, Outage::Restart, Outage::Decommission];
    outages.iter().all(|outage| planned.contains(outage))
}

/// The budget of some work during these outages.
pub(super) fn of(outages: &[Outage], work: Work) -> Duration {
    let most_ms = outages.iter().map(|outage| table(*outage)[work as usize]).max();
    let has_second = outages.len() > 1 && !are_planned(outages);
    Duration::from_millis(most_ms.unwrap_or(0)) + SECOND_OUTAGE * u32::from(has_second)
}

/// What the clients of one probe have seen.
#[derive(Debug)]
pub(super) struct Stall {
    pub name: &'static str,
    pub work: Work,
    /// The longest time from a first attempt to the success.
    pub longest: Duration,
    /// Each begins with its SQLSTATE.
    pub errors: BTreeSet<String>,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2} s stall of \"{}\"", self.longest.as_secs_f64(), self.name)?;
        self.errors.iter().try_for_each(|error| write!(f, "; {error}"))
    }
}

impl Stall {
    /// A planned outage fails nothing. Another may leave an outcome unknown.
    pub(super) fn check(&self, outages: &[Outage]) -> Result<(), String> {
        let budget = of(outages, self.work);
        if self.longest > budget {
            return Err(format!("over the budget of {budget:?} for {outages:?}: {self}"));
        }
        let is_allowed = |error: &String| !are_planned(outages) && error.starts_with("40003");
        match self.errors.iter().all(is_allowed) {
            true => Ok(()),
            false => Err(format!("an error that {outages:?} must not cause: {self}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(outage: Outage, longest: Duration, errors: &[&str]) -> bool {
        let errors = errors.iter().map(|error| String::from(*error)).collect();
        Stall { name: "write", work: Work::Rows, longest, errors }.check(&[outage]).is_ok()
    }

    #[test]
    fn a_long_stall_and_a_needless_error_are_found() {
        let budget = of(&[Outage::Kill], Work::Rows);
        assert!(passes(Outage::Kill, budget, &["40003 unknown"]));
        assert!(!passes(Outage::Kill, budget + Duration::from_millis(1), &[]));
        assert!(!passes(Outage::Kill, Duration::ZERO, &["40001 retry"]));
        assert!(passes(Outage::Stop, Duration::ZERO, &[]));
        assert!(!passes(Outage::Stop, Duration::ZERO, &["40003 unknown"]));
    }
}
