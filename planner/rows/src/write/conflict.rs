//! `INSERT … ON CONFLICT`.
//!
//! The rows of a statement are looked up in the arbiter indexes, after other transactions that add
//! or delete the same keys have ended. The commit checks the keys again, so a lost lock causes
//! `40001` or `23505`, and never a lost update.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::tree::{Effect, Guarded};
use quorate_catalog::kv::{Addition, KvTxn, RowLock};
use quorate_catalog::row::{Decoding, RowLayout, primary_key_of_entry};
use quorate_catalog::store::impact;
use quorate_catalog::{IndexId, IndexState};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::claims::claim;
use super::entries::{Entries, Row};
use super::events::excluded_values;
use super::exclusion::Search;
use super::{Pending, Writer};
use crate::Frame;
use crate::ops::reads::get_all;

/// A row that is to be inserted into a leaf.
pub(super) struct Proposed {
    pub leaf: usize,
    pub row: Row,
    pub entries: Entries,
}

async fn stored(txn: &dyn KvTxn, keys: Vec<Bytes>) -> SqlResult<HashMap<Bytes, Bytes>> {
    let values = get_all(txn, &keys).await?;
    Ok(keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))).collect())
}

fn second_time() -> SqlError {
    SqlError::new(
        SqlState::CARDINALITY_VIOLATION,
        "ON CONFLICT DO UPDATE command cannot affect \
        row a second time",
    )
    .with_hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate \
            constrained values.",
    )
}

impl Writer {
    /// The keys of a row in the arbiter indexes. A NULL makes a key unlike any other.
    fn arbiter_keys<'p>(&self, proposed: &'p Proposed) -> Vec<(IndexId, &'p Bytes)> {
        let entries = proposed.entries.iter().filter(|entry| {
            entry.is_unique && self.leaves[proposed.leaf].arbiters.contains(&entry.index)
        });
        entries.filter_map(|entry| Some((entry.index, &entry.pair.as_ref()?.0))).collect()
    }

    /// Maps each arbiter key that is taken to the primary key of the conflicting row.
    fn obstacles(
        &self,
        all: &[Proposed],
        entries: &HashMap<Bytes, Bytes>,
    ) -> SqlResult<HashMap<Bytes, Bytes>> {
        let mut found = HashMap::new();
        for proposed in all {
            let def = &self.leaves[proposed.leaf].target.def;
            for (index, key) in self.arbiter_keys(proposed) {
                let Some(value) = entries.get(key) else { continue };
                let index = def.index(index).filter(|_| index != IndexId::PRIMARY);
                found.insert(
                    key.clone(),
                    index.map_or(Ok(key.clone()), |index| {
                        primary_key_of_entry(def, index, key, value)
                    })?,
                );
            }
        }
        Ok(found)
    }

    /// Inserts the rows whose keys are free, in their order, and takes the action for the others.
    pub(super) async fn upsert(
        &mut self,
        all: Vec<Proposed>,
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        let txn = &frame.run()?.txn;
        let txn = if pending.is_eager { txn.live() } else { Arc::clone(txn) };
        let strength = self
            .conflict
            .as_ref()
            .filter(|conflict| conflict.action.effect == Effect::Update)
            .map(|conflict| conflict.strength);
        let keys: Vec<Bytes> = all
            .iter()
            .flat_map(|proposed| self.arbiter_keys(proposed))
            .map(|(_, key)| key.clone())
            .collect();
        let mut found = claim(&*txn, &keys, Addition::Upsert).await?;
        // No commit checks a row that is skipped, so the statement has to wait for its deleter.
        if strength.is_none() && found.iter().any(Option::is_some) && !txn.locks_before_writing() {
            txn.lock_before_writing();
            found = claim(&*txn, &keys, Addition::Upsert).await?;
        }
        let mut values = HashMap::new();
        for (key, value) in keys.into_iter().zip(found) {
            match value {
                Some(value) => _ = values.insert(key, value),
                None => _ = pending.free.insert(key),
            }
        }
        let obstacles = self.obstacles(&all, &values)?;
        if let Some(strength) = strength.filter(|_| !obstacles.is_empty()) {
            let mut rows: Vec<Bytes> = obstacles.values().cloned().collect();
            rows.sort_unstable();
            values.extend(
                stored(
                    &*txn,
                    rows.iter().filter(|key| !values.contains_key(*key)).cloned().collect(),
                )
                .await?,
            );
            if txn.locks_before_writing() {
                txn.lock(rows, RowLock::of_write(strength)).await?;
            }
        }
        for proposed in all {
            let keys = self.arbiter_keys(&proposed);
            let mut is_claimed = false;
            let mut obstacle = None;
            for (_, key) in &keys {
                let row = obstacles.get(*key);
                is_claimed |= (!pending.is_eager || row.is_some()) && pending.has_claimed(key)?;
                if obstacle.is_none() && row.is_some() && !pending.deletes(key)? {
                    obstacle = row;
                }
            }
            match obstacle {
                None if self.is_excluded(&proposed, &txn).await? => {}
                None if !is_claimed => self.insert(proposed, frame, pending).await?,
                _ if strength.is_none() => {}
                Some(key) if !is_claimed && !pending.has_changed(key)? => {
                    let value = values.get(key).ok_or_else(|| self.missing_row(&proposed))?;
                    self.update_obstacle(&proposed, (key, value), frame, pending).await?;
                }
                _ => return Err(second_time()),
            }
        }
        Ok(())
    }

    /// Whether a row conflicts with another under an arbiter that is searched (rule K5).
    async fn is_excluded(&mut self, proposed: &Proposed, txn: &Arc<dyn KvTxn>) -> SqlResult<bool> {
        let def = &self.leaves[proposed.leaf].target.def;
        let arbiters = &self.leaves[proposed.leaf].arbiters;
        for index in def
            .indexes
            .iter()
            .filter(|index| index.deferred.is_none() && arbiters.contains(&index.id))
        {
            if let Some(exclusion) = index.searched_exclusion()
                && let Some(values) = excluded_values(def, index, &proposed.row)?
                && Box::pin(Search::new(def, (index, exclusion), &values, false)?.conflict(txn))
                    .await?
                    .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// An index that the transaction has built may have entries for rows after its snapshot.
    fn missing_row(&self, proposed: &Proposed) -> SqlError {
        let indexes = &self.leaves[proposed.leaf].target.def.indexes;
        match indexes.iter().any(|index| index.state == IndexState::Unread) {
            true => impact::schema_changed(),
            false => SqlError::corrupt("an index entry without its row"),
        }
    }

    async fn update_obstacle(
        &mut self,
        proposed: &Proposed,
        (key, value): (&Bytes, &Bytes),
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        let (Some(conflict), leaf) = (&mut self.conflict, &mut self.leaves[proposed.leaf]) else {
            return Ok(());
        };
        let def = &leaf.target.def;
        let mut old = vec![Datum::Null; def.columns.len()];
        let decoding = match &leaf.decoding {
            Some(known) => known,
            None => leaf.decoding.insert(Decoding::new(RowLayout::new(
                def,
                &def.columns.iter().map(|column| column.id).collect::<Vec<_>>(),
            )?)),
        };
        decoding.decode(key, value, |place, value| {
            old[place].assign(value);
            Ok(())
        })?;
        leaf.show(&old, frame, &self.old);
        leaf.show(&proposed.row, frame, &conflict.excluded);
        self.guards.check(Guarded::Conflicting, frame).await?;
        if !conflict.action.condition.run(frame).await? {
            return Ok(());
        }
        self.guards.check(Guarded::ToUpdate, frame).await?;
        pending.changed.insert(key.clone());
        let new = conflict
            .action
            .applied(self.old.iter().map(|slot| frame[*slot].clone()).collect(), frame)
            .await?;
        self.change((proposed.leaf, key, old), Some(new), frame, pending).await
    }
}
