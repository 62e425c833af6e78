//! What happens to each part of a session's state when a transaction ends, in whatever way. The
//! pattern here names every field of the executor, so a new one does not compile until it has its
//! place.

use super::Executor;

impl Executor {
    /// Ends all that belongs to the transaction that has just committed or been rolled back.
    pub(super) fn transaction_ended(&mut self, committed: bool) {
        #[rustfmt::skip]
        let Self {
            settings, cursors, temporary, restart,
            // The open transaction holds their changes, and they go with it.
            txn: _, channels: _, advisory: _, releases: _,
            // As in PostgreSQL, no rollback undoes these.
            sequences: _, listed: _, slots: _, notices: _,
            // The session takes these after each statement or request.
            configured: _, deallocated: _, is_discarded: _, row_numbers: _,
            // Each statement sets these anew. A procedure goes on with them after its `COMMIT`.
            planner_settings: _, situation: _, statement_time_us: _, nesting: _, restriction: _,
            has_committed: _, in_use: _,
            // Each use checks these caches.
            surroundings: _, resolved: _, boundaries: _, forwarding: _,
            // These are fixed at the login, or measurements.
            gateway: _, client: _, guest: _, recorder: _,
        } = self;
        settings.transaction_ended(committed);
        cursors.end(committed);
        temporary.on_commit.transaction_ended(committed);
        *restart = None;
    }

    /// Ends what was begun after the savepoint to which the transaction has returned.
    pub(super) fn returned_to_savepoint(&mut self, savepoint: u64) {
        self.cursors.end_since(savepoint);
        self.temporary.on_commit.undo_since(savepoint);
    }
}
