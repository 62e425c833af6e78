//! One of the tables that hold the rows of a command's table.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::IndexId;
use quorate_catalog::triggers::TriggerEvent;
use quorate_functions::session::SessionValue;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

use super::Target;
use super::entries::{Entries, Row, entries_with, key_of};
use super::row_ids::row_id;
use super::shape::Shape;
use super::triggers::RowTriggers;
use crate::statistics::usage::TableUsage;
use crate::{Frame, Slot};

/// A table that holds rows of the statement's table.
pub(super) struct Leaf {
    pub target: Arc<Target>,
    pub shape: Shape,
    pub triggers: RowTriggers,
    pub usage: Arc<TableUsage>,
    /// For each of its columns, the place in the statement's table or after that, among the carried
    /// columns; `None` if the statement has no other table.
    pub places: Option<Vec<Option<usize>>>,
    /// Where the statement reads `tableoid` of a written row.
    pub oid: Slot,
    pub arbiters: Vec<IndexId>,
    /// Decodes conflicting rows; built at the first conflict.
    pub decoding: Option<quorate_catalog::row::Decoding>,
}

impl Leaf {
    /// A row of the statement's table in this table's columns.
    pub fn leaf_row(&self, row: Row) -> Row {
        let Some(places) = &self.places else { return row };
        places.iter().map(|place| place.map_or(Datum::Null, |place| row[place].clone())).collect()
    }

    /// Fires the `BEFORE UPDATE` triggers on a row of the statement's table. Returns false if they
    /// skip it.
    pub async fn before_update(
        &mut self,
        old: &Row,
        new: &mut Row,
        frame: &mut Frame,
    ) -> SqlResult<bool> {
        let Some(places) = &self.places else {
            return self.triggers.before(TriggerEvent::Update, Some(old), Some(new), frame).await;
        };
        let mut stored = self.leaf_row(new.clone());
        let goes_on =
            self.triggers.before(TriggerEvent::Update, Some(old), Some(&mut stored), frame).await?;
        places.iter().zip(stored).for_each(|(place, value)| {
            if let Some(place) = place {
                new[*place] = value;
            }
        });
        Ok(goes_on)
    }

    /// Fires the `BEFORE INSERT` triggers. Returns false if they skip the row.
    pub async fn before_insert(&mut self, row: &mut Row, frame: &mut Frame) -> SqlResult<bool> {
        let goes_on = self.triggers.before(TriggerEvent::Insert, None, Some(row), frame).await?;
        if goes_on && self.places.is_some() && !self.shape.holds(row, frame).await? {
            return Err(SqlError::unsupported(
                "moving row to another partition during a BEFORE FOR EACH ROW trigger",
            ));
        }
        Ok(goes_on)
    }

    /// Copies a row of this table into the slots of the statement's table.
    pub fn show(&self, row: &Row, frame: &mut Frame, slots: &[Slot]) {
        frame[self.oid] = Datum::Int(self.target.def.id.oid().into());
        for (at, value) in row.iter().enumerate().take(self.target.def.columns.len()) {
            let place = self.places.as_ref().map_or(Some(at), |places| places[at]);
            if let Some(slot) = place.and_then(|place| slots.get(place)) {
                frame[*slot].assign(value);
            }
        }
    }

    /// The value of a row that an update has changed, or whose version the statement returns.
    pub fn stamped_value(&self, row: &Row, frame: &mut Frame) -> SqlResult<Bytes> {
        let stamp = frame.run()?.session.row_version();
        let stamp = Some(&stamp[..]);
        let encoding = &self.target.encoding;
        match &self.shape.untouched {
            None => frame.arena.build(|out| encoding.append_stamped_value(row, stamp, out)),
            Some(untouched) => {
                let (stored, arena) = frame.with_arena(untouched.stored.into());
                let kept = (stored.bytes()?, &untouched.by_place[..]);
                arena.build(|out| encoding.append_changed_value(row, kept, stamp, out))
            }
        }
    }

    /// The entries of such a row.
    pub fn stamped_entries(&self, row: &Row, frame: &mut Frame) -> SqlResult<Entries> {
        let value = self.stamped_value(row, frame)?;
        entries_with(&self.target, row, (key_of(&self.target, row, &mut frame.arena)?, value))
    }

    /// Fills in the hidden row id: that of a stored row's key, or a new one.
    pub fn identify(&self, row: &mut Row, key: Option<&[u8]>, frame: &mut Frame) -> SqlResult<()> {
        let def = &self.target.def;
        let Some(place) = def.columns.iter().position(|column| column.hidden) else {
            return Ok(());
        };
        row[place] = match key {
            Some(_) if !row[place].is_null() => return Ok(()),
            // The id is the last column of the key.
            Some(key) => key[key.len() - size_of::<uuid::Uuid>()..].to_vec().into(),
            None if let Some(reserved) = &mut frame.row_ids => reserved.take(),
            None => row_id(frame.run()?.session.value(SessionValue::StatementTime).int()?),
        };
        Ok(())
    }
}
