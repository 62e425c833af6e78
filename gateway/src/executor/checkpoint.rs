//! What happens to each part of a session's state when a statement runs again, or on another node.
//!
//! A restart, a retry, a replay and a pipeline all go back to one [`Checkpoint`]. The patterns here
//! name every field of the executor, so a new one does not compile until it has its place in both.

use quorate_planner::session::nested::NoticeSink as _;
use quorate_services::sequences::LastValues;

use super::Executor;
use super::advisory::SavedCounts;
use super::settings::Saved;
use super::transaction::tokens::TOKEN_SETTING;

/// What a statement that may run again can change in its session, outside its transaction.
#[derive(Debug)]
pub struct Checkpoint {
    settings: Saved,
    sequences: LastValues,
    advisory: SavedCounts,
    notice_count: usize,
    slot_effects: u64,
    slot_writes: u64,
}

impl Executor {
    /// The state of the session now.
    pub fn checkpoint(&self) -> Checkpoint {
        #[rustfmt::skip]
        let Self {
            settings, sequences, advisory, notices, slots,
            // The transaction has its own marks.
            txn: _, releases: _,
            // Only commands change these, and nothing runs again after a command.
            channels: _, cursors: _, listed: _, temporary: _, deallocated: _, has_committed: _,
            configured: _, is_discarded: _,
            // Each attempt sets these anew.
            planner_settings: _, situation: _, nesting: _, restriction: _, in_use: _,
            statement_time_us: _, restart: _,
            // These are fixed, or caches and measurements.
            gateway: _, client: _, guest: _, surroundings: _, boundaries: _, forwarding: _,
            recorder: _, row_numbers: _, resolved: _,
        } = self;
        let (settings, sequences) = (settings.saved(), sequences.saved());
        Checkpoint {
            settings,
            sequences,
            advisory: advisory.saved(),
            notice_count: notices.count(),
            slot_effects: slots.effects(),
            slot_writes: slots.writes(),
        }
    }

    /// Whether a restart from a checkpoint would go unnoticed. Nothing gives back the values that a
    /// sequence has handed out, or undoes the creation of a slot.
    pub fn can_rehearse(&self, checkpoint: &Checkpoint) -> bool {
        self.sequences.saved().is_same(&checkpoint.sequences)
            && self.slots.effects() == checkpoint.slot_effects
            && self.can_return_to(checkpoint)
    }

    /// Whether a statement may run again from a checkpoint. Another session may have taken an
    /// advisory lock that it has released since.
    pub fn can_return_to(&self, checkpoint: &Checkpoint) -> bool {
        self.advisory.can_return_to(&checkpoint.advisory)
    }

    /// Whether a function of logical replication has changed anything since a checkpoint. Its
    /// statement looks like a query, but must not run again as one.
    pub fn has_changed_slots(&self, checkpoint: &Checkpoint) -> bool {
        self.slots.effects() != checkpoint.slot_effects
            || self.slots.writes() != checkpoint.slot_writes
    }

    /// Undoes what has happened to the session since a checkpoint.
    pub fn return_to(&mut self, checkpoint: &Checkpoint) {
        #[rustfmt::skip]
        let Checkpoint {
            settings, sequences, advisory, notice_count, slot_effects: _, slot_writes: _,
        } = checkpoint;
        self.in_use.iter().for_each(|in_use| drop(in_use.take_changes()));
        if self.settings.back_to(settings) {
            self.follow_settings();
        }
        self.sequences.back_to(sequences);
        self.advisory.back_to(advisory);
        self.notices.truncate(*notice_count);
    }

    /// Whether a statement finds all that it may need of the session on another node (rule G3).
    pub(super) fn can_travel(&self) -> bool {
        #[rustfmt::skip]
        let Self {
            temporary, advisory, settings,
            // These are sent with the statement, or come back with its result.
            client: _, notices: _, sequences: _, has_committed: _,
            // The other node gives a statement back that uses one of these.
            channels: _, cursors: _, listed: _, deallocated: _, configured: _, slots: _,
            is_discarded: _, row_numbers: _,
            // A block sends a copy of its transaction (rule G5).
            txn: _,
            // No other statement is running.
            releases: _, situation: _, nesting: _, restriction: _, in_use: _, statement_time_us: _,
            restart: _,
            // Each node has its own.
            gateway: _, guest: _, planner_settings: _, surroundings: _, boundaries: _,
            forwarding: _, recorder: _, resolved: _,
        } = self;
        temporary.in_use.is_none()
            // Only a commit here validates the locks (rule W7).
            && !advisory.holds_any()
            && settings.own_value(TOKEN_SETTING).is_none_or(String::is_empty)
    }
}
