//! `INSERT`, `UPDATE`, `DELETE` and `MERGE`: from the rows of a plan to the writes of a table.
//!
//! * `writer` takes the action for each row, `conflict` handles `ON CONFLICT`, and [`triggers`]
//!   fires triggers. `guards` tests rows against policies and views.
//! * [`shape`] computes and checks a row; [`entries`] makes the keys and values of its indexes.
//!   `untouched` spares an update the columns that it leaves alone, and `patch` the keys. A `leaf`
//!   is one of the tables that hold the rows.
//! * `events` records the checks and referential actions that the rows cause, and `actions` runs
//!   them when the statement has buffered its writes. `foreign`, `unique` and `exclusion` know the
//!   keys, and `routing` the partitions of a parent; `claims` waits for the other writers of a key.
//! * `overflow` moves the writes of a large statement to disk, and `event_list` its events.
//! * `streamed` records for the stream of changes what a commit would not show.
//! * [`queue`] holds the checks that wait for the commit, and [`deferred`] runs them.
//! * [`vacated`] tells cursors which rows have lost their keys.

mod actions;
mod claims;
mod conflict;
pub mod deferred;
pub mod entries;
mod event_list;
mod events;
mod exclusion;
mod foreign;
mod guards;
mod key_set;
mod leaf;
mod overflow;
mod patch;
mod published;
pub mod queue;
mod routing;
pub mod row_ids;
pub mod shape;
mod spare;
mod streamed;
pub mod triggers;
mod unique;
mod untouched;
pub mod vacated;
mod writer;

use std::sync::Arc;

pub(crate) use actions::ActionPlans;
use bytes::Bytes;
use entries::{Entries, Writes};
pub use events::Events;
use events::References;
use key_set::Keys;
use published::{Recorded, Streamed};
use quorate_bind::tree::{Action, Effect, Modify};
use quorate_catalog::kv::{Addition, KvTxn, LockStrength, RowLock};
use quorate_catalog::listed::publications::Operation;
use quorate_catalog::row::Encoding;
use quorate_catalog::row::describe::describe_written;
use quorate_catalog::{CatalogSnapshot, IndexDef, TableDef};
use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult, SqlState};
pub(crate) use writer::Writer;

use crate::Run;
use crate::plan::Planning;

/// A table that a statement writes to, with its row encoding and its foreign keys.
#[derive(Debug)]
pub struct Target {
    /// The definition.
    pub def: Arc<TableDef>,
    /// Whether a unique key has a column with a collation.
    has_collated_key: bool,
    /// How the table is published, if it is.
    streamed: Option<Streamed>,
    /// Encodes a row as a key and a value.
    pub encoding: Encoding,
    references: References,
    /// The command is an update for which the new value of each row is all that is written.
    pub(crate) keeps_keys: bool,
}

impl Target {
    /// The foreign keys that a run enforces: none while `session_replication_role` is `replica`.
    fn enforced(&self, frame: &crate::Frame) -> SqlResult<&References> {
        static NONE: References = References::NONE;
        let is_replica = !self.references.is_empty() && frame.run()?.session.is_replica();
        Ok(if is_replica { &NONE } else { &self.references })
    }

    /// A target whose foreign keys are not checked.
    pub fn detached(def: &Arc<TableDef>) -> SqlResult<Self> {
        Ok(Self {
            def: Arc::clone(def),
            encoding: Encoding::of(def)?,
            has_collated_key: has_collated_key(def),
            streamed: None,
            references: References::default(),
            keeps_keys: false,
        })
    }

    /// Whether a write to the table may run other statements that write.
    pub(crate) fn can_nest(&self) -> bool {
        self.references.has_actions()
    }

    /// Whether a row may need a check after the writes of its statement.
    pub(crate) fn queues_checks(&self) -> bool {
        let is_searched =
            |of: &IndexDef| of.deferred.is_some() || of.searched_exclusion().is_some();
        !self.references.is_empty() || self.def.indexes.iter().any(is_searched)
    }

    pub(crate) fn new(
        planning: Planning<'_>,
        modify: &Modify,
        def: &Arc<TableDef>,
    ) -> SqlResult<Self> {
        for action in modify.actions.iter().chain(modify.conflict.iter().map(|of| &of.action)) {
            match action.effect {
                Effect::Update => planning.catalog.check_identity(def, Operation::Update)?,
                Effect::Delete => planning.catalog.check_identity(def, Operation::Delete)?,
                Effect::Insert | Effect::Nothing => {}
            }
        }
        let mut target = Self {
            streamed: Streamed::of(planning.catalog, def),
            def: Arc::clone(def),
            encoding: Encoding::of(def)?,
            has_collated_key: has_collated_key(def),
            references: References::of(planning.catalog, modify, def)?,
            keeps_keys: false,
        };
        target.keeps_keys = untouched::keeps_keys(modify)
            && !target.queues_checks()
            && target.streamed.as_ref().is_none_or(|streamed| !streamed.is_selective);
        Ok(target)
    }
}

fn has_collated_key(def: &TableDef) -> bool {
    let parts = def.indexes.iter().filter(|index| index.unique).flat_map(|index| &index.columns);
    parts
        .filter_map(|part| def.column(part.column))
        .any(|column| Collated::in_type(column.ty).is_some())
}

/// The lock for an action. An update gets the strongest one later, if it does change a key.
pub(crate) fn strength_of(action: &Action) -> LockStrength {
    match action.effect {
        Effect::Delete => LockStrength::Update,
        _ => LockStrength::NoKeyUpdate,
    }
}

/// The writes of all parts of a statement, before they are handed to the transaction.
#[derive(Default)]
pub(crate) struct Pending {
    writes: Writes,
    /// The keys of the stored rows that have been changed. A row is changed at most once.
    changed: Keys,
    /// The unique keys that the statement's rows have claimed.
    claimed: Keys,
    /// The unique keys that `ON CONFLICT` has found free.
    free: Keys,
    pub events: Events,
    /// Each row is handed to the transaction at once, which the statement reads through a view.
    is_eager: bool,
    /// The commit could not name a duplicate, because it has only the key.
    has_collated_key: bool,
    /// The unique keys that have been handed over, and that the view must not have.
    unchecked: Vec<Bytes>,
    /// What has overflowed from the writes and the sets above.
    spilled: quorate_spill::Spill,
    /// The memory that the transaction knows of.
    charged: usize,
    recorded: Recorded,
}

fn duplicate(catalog: &CatalogSnapshot, key: &[u8], writes: &Writes) -> SqlError {
    let plain = || {
        SqlError::new(SqlState::UNIQUE_VIOLATION, "duplicate key value violates unique constraint")
    };
    let mut error = describe_written(catalog, key, &|key| writes.value_of(key))
        .map_or_else(plain, |description| description.unique_violation());
    error.input_row = writes.supplied.iter().find(|(known, _)| known == key).map(|(_, row)| *row);
    error
}

async fn check_absent(
    mut keys: Vec<Bytes>,
    txn: &dyn KvTxn,
    catalog: &CatalogSnapshot,
    writes: &Writes,
) -> SqlResult<()> {
    claims::drop_row_ids(catalog, &mut keys);
    if keys.is_empty() {
        return Ok(());
    }
    let values = claims::claim(txn, &keys, Addition::Insert).await?;
    values
        .iter()
        .position(Option::is_some)
        .map_or(Ok(()), |at| Err(duplicate(catalog, &keys[at], writes)))
}

impl Pending {
    pub fn new(is_eager: bool) -> Self {
        Self { is_eager, ..Self::default() }
    }

    /// Hands the writes so far to the transaction, if the statement is eager. Unique keys are read
    /// later and together, unless the transaction has written them since the statement began.
    async fn flush(&mut self, run: &Run) -> SqlResult<()> {
        if !self.is_eager {
            return Ok(());
        }
        let mut writes = std::mem::take(&mut self.writes);
        self.writes.removed = std::mem::take(&mut writes.removed);
        let mut written = Vec::new();
        for key in writes.wanted() {
            if run.txn.is_written_since(&key)? { &mut written } else { &mut self.unchecked }
                .push(key);
        }
        if !written.is_empty() {
            check_absent(written, &*run.txn.live(), &run.catalog, &writes).await?;
        }
        self.writes.supplied = std::mem::take(&mut writes.supplied);
        writes.into_ops()?.try_for_each(|op| run.txn.write(op))
    }

    /// Refuses to change a row that a routine has changed since the statement read it.
    async fn check_untouched(&self, key: &[u8], verb: &str, run: &Run) -> SqlResult<()> {
        if !self.is_eager || !run.txn.is_written_since(key)? {
            return Ok(());
        }
        // An earlier row of the statement may have taken the key.
        check_absent(self.unchecked.clone(), &*run.txn, &run.catalog, &self.writes).await?;
        let message = format!(
            "tuple to be {verb} was already modified by an operation triggered by the current \
command"
        );
        let hint = "Consider using an AFTER trigger instead of a BEFORE trigger to propagate \
changes to other rows.";
        Err(SqlError::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(hint))
    }

    /// Claims the unique keys of a row. A second row of the statement with one of them is refused.
    fn claim(
        &mut self,
        target: &Target,
        entries: &Entries,
        catalog: &CatalogSnapshot,
    ) -> SqlResult<()> {
        self.has_collated_key |= target.has_collated_key;
        let keys =
            entries.iter().filter(|entry| entry.is_unique).filter_map(|entry| entry.pair.as_ref());
        keys.into_iter().try_for_each(|(key, _)| {
            // A routine may have freed the key again, so the transaction decides.
            if self.claim_key(key)? || self.is_eager {
                Ok(())
            } else {
                Err(duplicate(catalog, key, &self.writes))
            }
        })
    }

    /// Follows the last row. It does the part of [`Self::apply`] that needs no transaction.
    pub fn end_rows(&mut self) {
        if self.spilled.is_empty() {
            self.claimed = Keys::default();
            self.writes.puts.sort_by(|a, b| a.0.cmp(&b.0));
        }
    }

    /// Locks the unique keys that are removed, checks the new ones unless the commit may do that,
    /// and buffers the writes.
    pub async fn apply(&mut self, run: &Run, must_check: bool) -> SqlResult<Events> {
        let is_early = run.txn.locks_before_writing() || !run.txn.checks_at_commit();
        // A routine may handle the error.
        let checks = must_check || run.nesting.depth > 0 || is_early || self.has_collated_key;
        // The commit could not name the line of a file.
        let checks = checks || !self.writes.supplied.is_empty();
        if !self.spilled.is_empty() {
            Box::pin(self.apply_spilled(run, checks)).await?;
            return Ok(std::mem::take(&mut self.events));
        }
        let removed = std::mem::take(&mut self.writes.removed);
        if !removed.is_empty() && run.txn.locks_before_writing() {
            run.txn.lock(removed, RowLock::of_write(LockStrength::Update)).await?;
        }
        let unchecked = std::mem::take(&mut self.unchecked);
        check_absent(unchecked, &*run.txn, &run.catalog, &self.writes).await?;
        if checks {
            let mut keys = self.writes.wanted();
            keys.retain(|key| !self.free.contains(key));
            claims::drop_row_ids(&run.catalog, &mut keys);
            let parents: Vec<Bytes> = self.events.parent_rows().cloned().collect();
            if parents.is_empty() || !run.txn.claim_with_parents(&keys, &parents).await? {
                check_absent(keys, &*run.txn, &run.catalog, &self.writes).await?;
            }
        }
        run.txn.write_all(&mut std::mem::take(&mut self.writes).into_ops()?)?;
        Ok(std::mem::take(&mut self.events))
    }
}
