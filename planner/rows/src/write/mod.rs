//! `INSERT`, `UPDATE`, `DELETE` and `MERGE`: from the rows of a plan to the writes of a table.
//!
//! * `writer` takes the action for each row, and `conflict` handles `ON CONFLICT`.
//! * [`shape`] computes and checks a row; [`entries`] makes the keys and values of its indexes.
//! * `events` records the checks and referential actions that the rows cause, and `actions` runs
//!   them when the statement has buffered its writes. `foreign` and `unique` know the keys.
//! * [`queue`] holds the checks that wait for the commit, and [`deferred`] runs them.

mod actions;
mod conflict;
pub mod deferred;
pub mod entries;
mod events;
mod foreign;
pub mod queue;
pub mod shape;
mod unique;
mod writer;

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::tree::{Action, Effect, Modify};
use quorate_catalog::kv::LockStrength;
use quorate_catalog::row::Encoding;
use quorate_catalog::{CatalogSnapshot, TableDef, describe_key};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::Run;
use crate::ops::reads::GETS_PER_REQUEST;
use crate::plan::Planning;
pub(crate) use actions::ActionPlans;
use entries::{Entries, Writes};
pub use events::Events;
use events::References;
pub(crate) use writer::Writer;

/// A table that a statement writes to, with its row encoding and its foreign keys.
#[derive(Debug)]
pub struct Target {
    /// The definition.
    pub def: Arc<TableDef>,
    /// Encodes a row as a key and a value.
    pub encoding: Encoding,
    references: References,
}

impl Target {
    /// A target whose foreign keys are not checked.
    pub fn detached(def: &Arc<TableDef>) -> SqlResult<Self> {
        Ok(Self {
            def: Arc::clone(def),
            encoding: Encoding::of(def)?,
            references: References::default(),
        })
    }

    /// Whether a write to the table may run other statements that write.
    pub(crate) fn can_nest(&self) -> bool {
        self.references.has_actions()
    }

    pub(crate) fn new(
        planning: Planning<'_>,
        modify: &Modify,
        def: &Arc<TableDef>,
    ) -> SqlResult<Self> {
        Ok(Self {
            def: Arc::clone(def),
            encoding: Encoding::of(def)?,
            references: References::of(planning.catalog, modify, def)?,
        })
    }
}

/// The lock for an action. It is the strongest if the action may change a referenced key.
pub(crate) fn strength_of(table: &TableDef, action: &Action) -> LockStrength {
    let mut keys =
        table.indexes.iter().filter(|index| index.unique).flat_map(|index| &index.columns);
    let changes_key = keys
        .any(|part| action.values.iter().any(|(place, _)| table.columns[*place].id == part.column));
    if action.effect == Effect::Delete || changes_key {
        LockStrength::Update
    } else {
        LockStrength::NoKeyUpdate
    }
}

/// The writes of all parts of a statement, before they are handed to the transaction.
#[derive(Default)]
pub(crate) struct Pending {
    writes: Writes,
    /// The keys of the stored rows that have been changed. A row is changed at most once.
    changed: HashSet<Bytes>,
    /// The unique keys that the statement's rows have claimed.
    claimed: HashSet<Bytes>,
    pub events: Events,
}

fn duplicate(catalog: &CatalogSnapshot, key: &[u8]) -> SqlError {
    let plain = || {
        SqlError::new(SqlState::UNIQUE_VIOLATION, "duplicate key value violates unique constraint")
    };
    describe_key(catalog, key).map_or_else(plain, |description| description.unique_violation())
}

impl Pending {
    /// Claims the unique keys of a row. A second row of the statement with one of them is refused.
    fn claim(&mut self, entries: &Entries, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let keys =
            entries.iter().filter(|entry| entry.is_unique).filter_map(|entry| entry.pair.as_ref());
        keys.into_iter().try_for_each(|(key, _)| {
            if self.claimed.insert(key.clone()) { Ok(()) } else { Err(duplicate(catalog, key)) }
        })
    }

    /// Checks the unique keys unless the commit may do that, and buffers the writes.
    pub async fn apply(self, run: &Run, must_check: bool) -> SqlResult<Events> {
        if must_check || !run.txn.checks_at_commit() {
            for some in self.writes.wanted().chunks(GETS_PER_REQUEST) {
                let values = run.txn.get(some.to_vec()).await?;
                if let Some(at) = values.iter().position(Option::is_some) {
                    return Err(duplicate(&run.catalog, &some[at]));
                }
            }
        }
        self.writes.into_ops().into_iter().try_for_each(|op| run.txn.write(op))?;
        Ok(self.events)
    }
}
