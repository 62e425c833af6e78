//! `DISCARD`. A pooler sends `DISCARD ALL` before it gives a session to its next client, which must
//! find nothing of the previous one. The pattern here names every field of the executor, so a new
//! one does not compile until it has its place.

use quorate_planner::error::SqlError;
use quorate_services::sequences::SessionSequences;

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};

impl Executor {
    pub(super) fn discard_sequences(&mut self) -> Outcome {
        // The kept values of the last statement refer to the old state.
        self.surroundings = None;
        self.sequences = SessionSequences::new(&self.advisory.grants);
        tag("DISCARD SEQUENCES")
    }

    /// Returns the session to the state of a new connection.
    pub(super) async fn discard_all(&mut self) -> Result<Outcome, SqlError> {
        self.restrictions().outside_a_block("DISCARD ALL")?;
        #[rustfmt::skip]
        let Self {
            settings, cursors, channels, advisory, slots, recorder, forwarding, boundaries,
            // The calls below reset these.
            sequences: _, surroundings: _, temporary: _,
            // The session closes its prepared statements.
            is_discarded: _, listed: _,
            // No transaction is open, and the notices are those of this statement.
            txn: _, releases: _, notices: _, row_numbers: _,
            // Each statement sets these anew.
            planner_settings: _, situation: _, statement_time_us: _, nesting: _, restriction: _,
            has_committed: _, in_use: _, restart: _, configured: _, deallocated: _, resolved: _,
            // These are fixed at the login.
            gateway: _, client: _, guest: _,
        } = self;
        cursors.close(None)?;
        settings.reset_all(false);
        channels.unlisten();
        recorder.forget_transactions();
        *forwarding = Default::default();
        boundaries.clear();
        advisory.unlock_all().await;
        slots.drop_temporary().await?;
        self.discard_sequences();
        self.discard_temporary().await?;
        // The schema is gone for good, so statements may be forwarded again.
        self.temporary.in_use = None;
        self.is_discarded = true;
        Ok(tag("DISCARD ALL"))
    }

    /// Whether `DISCARD ALL` has run since the last call.
    pub fn take_discarded(&mut self) -> bool {
        std::mem::take(&mut self.is_discarded)
    }
}
