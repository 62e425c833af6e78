//! Injected bugs that a simulation must find: rules of the protocol, removed one at a time.

use quorate_txn::injected_bugs::Bug;

/// A rule, the bugs that break it, and how soon it must be found. (Those of the transaction
/// protocol that need many lost and repeated messages are planted in `txn/src/chaos_tests`, those
/// of a place that no simulation reaches under the tests of that place.)
///
/// Some rules guard each other: without one of them alone nothing can be seen from outside. Then
/// the guards are taken away together, and the plant says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plant {
    /// On the command line.
    pub name: &'static str,
    /// The rule of `docs/protocol.md`, or the guarantee, that the bugs break.
    pub rules: &'static str,
    /// The bugs to inject.
    pub mistakes: &'static [Bug],
    /// The bug is found within this many seeds, starting from 1.
    pub seeds: u64,
}

const fn plant(
    name: &'static str,
    rules: &'static str,
    mistakes: &'static [Bug],
    seeds: u64,
) -> Plant {
    Plant { name, rules, mistakes, seeds }
}

/// All plants that must be found.
pub const PLANTS: &[Plant] = &[
    plant("future-timestamps", "T1, T4", &[Bug::TimestampInvented, Bug::CommitWaitSkipped], 5),
    plant("clock-bound-forgotten", "T3", &[Bug::ClockBoundForgotten], 30),
    plant("leases-unguarded", "L1, L2", &[Bug::LeaseTooLong, Bug::LeaderWithoutWait], 40),
    plant("locks-not-rebuilt", "L2", &[Bug::LocksNotRebuilt], 10),
    plant("quiet-lease-unheard", "L6, L2", &[Bug::QuietLeaseUnheard, Bug::LeaderWithoutWait], 40),
    plant("thawed-unasked", "L5", &[Bug::ThawedUnasked], 40),
    plant("flights-overlooked", "P1", &[Bug::FlightsOverlooked], 10),
    plant("resolved-before-verdict", "P4", &[Bug::ResolvedBeforeVerdict], 5),
    plant("verdict-guessed", "P10", &[Bug::VerdictGuessed], 20),
    plant("reads-unchecked", "P9", &[Bug::ReadsUnchecked], 30),
    plant("conflicts-forgotten", "P14", &[Bug::ConflictsForgotten, Bug::RowLocksForgotten], 5),
    plant("locks-overlooked", "R2", &[Bug::LocksOverlooked], 5),
    plant("safe-point-unheeded", "R4", &[Bug::SafePointUnheeded], 40),
    plant("watermark-unheeded", "R5", &[Bug::WatermarkUnheeded], 20),
    plant("follower-ahead", "R6", &[Bug::FollowerAhead], 60),
    plant("family-not-flushed", "S2", &[Bug::FamilyNotFlushed], 10),
    plant("log-cut-too-far", "S3", &[Bug::LogCutTooFar], 60),
    plant("older-copy-let-in", "N1", &[Bug::OlderCopyLetIn], 40),
    plant("parent-unchecked", "K1", &[Bug::ParentUnchecked, Bug::RowLocksForgotten], 40),
    plant("restart-keeps-writes", "K4", &[Bug::RestartKeepsWrites], 40),
    plant("neighbors-unchecked", "K5", &[Bug::NeighborsUnchecked], 59),
    plant("keys-unclaimed", "W1", &[Bug::KeysUnclaimed], 30),
    plant("locks-left-behind", "W3", &[Bug::LocksLeftBehind], 30),
    plant("tables-unlocked", "W2", &[Bug::TablesUnlocked], 30),
    plant("pins-carried-over", "D4", &[Bug::PinsCarriedOver, Bug::TablesUnlocked], 60),
    plant("changes-unreplayed", "D5", &[Bug::ChangesUnreplayed, Bug::TablesUnlocked], 26),
    plant("drops-unreported", "D6", &[Bug::DropsUnreported], 30),
    plant("parts-overlooked", "B2", &[Bug::PartsOverlooked, Bug::RowLocksForgotten], 30),
    plant("spilled-writes-kept", "B3", &[Bug::SpilledWritesKept], 30),
    plant("load-untested", "I1", &[Bug::LoadUntested], 30),
    plant("entries-uncounted", "D3", &[Bug::EntriesUncounted], 120),
    plant("seal-unheeded", "B4", &[Bug::SealUnheeded], 30),
    plant("stale-entries-kept", "I2", &[Bug::StaleEntriesKept], 120),
    plant("cleared-under-readers", "I3", &[Bug::ClearedUnderReaders], 60),
    plant("buckets-overlooked", "G1", &[Bug::BucketsOverlooked], 20),
    plant("copies-kept", "G2", &[Bug::CopiesKept], 60),
    plant("forwarded-twice", "G3", &[Bug::ForwardedTwice], 60),
    plant("summed-unwritten", "C1", &[Bug::SummedUnwritten], 20),
    plant("lost-node-let-in", "U1", &[Bug::LostNodeLetIn], 181),
    plant("log-without-sync", "X2", &[Bug::SyncForgotten], 10),
    plant("replay-uncompared", "sessions", &[Bug::ReplayUncompared], 30),
    plant("retried-after-sending", "sessions", &[Bug::RetriedAfterSending], 30),
];

/// Mechanisms that are not rules and whose removal does no harm: their seeds find nothing.
pub const HARMLESS: &[Plant] =
    &[plant("row-locks-forgotten", "none", &[Bug::RowLocksForgotten, Bug::TablesUnlocked], 6)];

impl Plant {
    /// The plants that must be found, and those that must not.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        PLANTS.iter().chain(HARMLESS)
    }

    /// The one of this name.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::all().find(|plant| plant.name == name).copied()
    }

    /// Injects the bugs.
    pub fn make(self) {
        self.mistakes.iter().for_each(|mistake| mistake.inject());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plant_is_in_the_documentation() {
        let page = include_str!("../../../docs/simulator.md");
        for plant in Plant::all() {
            let row = format!("| `{}` | {} |", plant.name, plant.rules);
            assert!(page.contains(&row), "{row}");
        }
    }

    /// Each rule that can be taken away is, here or in the tests of the crates that keep it.
    #[test]
    fn every_rule_is_planted_somewhere() {
        let others = [
            include_str!("../../../txn/src/chaos_tests/plants.rs"),
            include_str!("../../../shard/src/range/tests/plants.rs"),
            include_str!("../../../shard/src/raft/tests/members.rs"),
            include_str!("../../../shard/storage/src/engine/install_tests.rs"),
            include_str!("../../../shard/storage/src/mvcc/tests.rs"),
        ];
        let here = |rule: &str| PLANTS.iter().any(|p| p.rules.split(", ").any(|of| of == rule));
        let there = |rule: &str| others.iter().any(|text| text.contains(&format!("\"{rule}\"")));
        let rules = [("T", 4), ("L", 7), ("P", 14), ("R", 6), ("S", 4), ("N", 1)];
        let all = rules.iter().flat_map(|(of, last)| (1..=*last).map(move |n| format!("{of}{n}")));
        let missing: Vec<String> = all.filter(|rule| !here(rule) && !there(rule)).collect();
        assert_eq!(missing, ["T2"], "a pure function has nothing that can be taken away");
    }
}
