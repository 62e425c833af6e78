//! The action for each row of a command's source.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::tree::{self, Command, Effect, Guarded};
use quorate_catalog::kv::{LockStrength, RowLock};
use quorate_catalog::triggers::{Timing, TriggerEvent};
use quorate_catalog::{IndexId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::conflict::Proposed;
use super::entries::{Entries, Entry, Row, entries_of, entries_with};
use super::guards::Guards;
use super::leaf::Leaf;
use super::shape::{Shape, failing};
use super::spare::SpareRows;
use super::triggers::{RowTriggers, visible};
use super::untouched::untouched;
use super::{Pending, Target, strength_of};
use crate::eval::{Program, Test};
use crate::ops::reads::GETS_PER_REQUEST;
use crate::ops::{Boxed, Builder, Reset, slots};
use crate::plan::Change;
use crate::spool::Spool;
use crate::statistics::usage::Figure;
use crate::{Frame, Slot};

pub(super) struct Action {
    pub condition: Test,
    pub effect: Effect,
    shared: Program,
    program: Program,
    /// The place of each assigned column, and the slot of its value.
    values: Vec<(usize, Slot)>,
}

impl Action {
    fn new(builder: &mut Builder<'_>, action: &tree::Action) -> SqlResult<Self> {
        let condition = builder.test(std::slice::from_ref(&action.condition))?;
        // A value that does not fit its column must fail before a default has drawn from a
        // sequence.
        let mut values: Vec<_> = action.values.iter().collect();
        values.sort_by_key(|(_, value)| value.is_volatile());
        let (program, slots) = builder.program(values.iter().map(|(_, value)| value))?;
        Ok(Self {
            condition,
            effect: action.effect,
            shared: builder.assignments(action.shared.iter().map(|(col, value)| (*col, value)))?,
            program,
            values: values.iter().map(|(place, _)| *place).zip(slots).collect(),
        })
    }

    /// A row with the action's values.
    pub async fn applied(&mut self, mut row: Row, frame: &mut Frame) -> SqlResult<Row> {
        self.shared.run(frame).await?;
        self.program.run(frame).await?;
        self.values.iter().for_each(|(place, slot)| row[*place].assign(&frame[*slot]));
        Ok(row)
    }
}

pub(super) struct Conflict {
    pub excluded: Vec<Slot>,
    pub action: Action,
    pub strength: LockStrength,
}

pub(crate) struct Writer {
    pub command: Command,
    table: Arc<TableDef>,
    source: Boxed,
    /// The lock that the only row of the source still needs. Any other source locks its rows.
    pub(super) lock: Option<RowLock>,
    /// The rows are [patched](super::patch).
    pub(super) patches: bool,
    pub(super) key: Slot,
    pub(super) old: Vec<Slot>,
    new: Vec<Slot>,
    pub(super) actions: Vec<Action>,
    pub(super) conflict: Option<Conflict>,
    pub(super) leaves: Vec<Leaf>,
    pub(super) guards: Guards,
    /// The triggers of a view, which has no leaves.
    instead: Option<RowTriggers>,
    /// The leaf of the last row, which the next one most likely has too.
    last_leaf: usize,
    /// The events whose rows are kept for transition tables, each with the sides that are read.
    captured: Vec<(TriggerEvent, [bool; 2])>,
    returning: Option<(Program, Vec<Slot>)>,
    /// The number of rows written, and the rows of `RETURNING`.
    pub(super) result: (u64, Spool),
    /// The statement itself reads the rows of `RETURNING`, so they stay in memory.
    pub is_read_back: bool,
    stamps_new_rows: bool,
    skips_domain_failures: bool,
    /// Where `RETURNING` reads the key of the new row.
    new_key: Option<Slot>,
    /// Where `RETURNING` of a `MERGE` reads the action.
    taken: Option<Slot>,
    pub(super) spare: SpareRows,
}

/// A new row after the triggers of its table.
enum Completed {
    /// The leaf, and the row as that leaf stores it.
    Row(usize, Row),
    /// A trigger has kept the row from leaving its partition.
    Kept,
    /// A trigger has skipped the insert. A row that was to move is deleted all the same.
    NotInserted,
}

impl Writer {
    pub fn new(
        builder: &mut Builder<'_>,
        Change { modify, source, targets }: &Change,
    ) -> SqlResult<Self> {
        let table = &modify.table;
        let mut leaves = Vec::new();
        for (number, (shape, target)) in modify.leaves.iter().zip(targets).enumerate() {
            let place = |column: &quorate_catalog::ColumnDef| {
                let carried = shape.carried.iter().find(|(id, _)| *id == column.id);
                table.place_like(column).or(carried.map(|(_, place)| table.columns.len() + place))
            };
            leaves.push(Leaf {
                target: Arc::clone(target),
                shape: Shape::new(builder, shape)?,
                triggers: RowTriggers::new(builder, &shape.triggers)?,
                decoding: None,
                oid: modify.leaf.into(),
                usage: builder.planned.usage.of(shape.def.id),
                places: (shape.def.id != table.id || modify.leaves.len() > 1)
                    .then(|| shape.def.columns.iter().map(place).collect()),
                arbiters: modify
                    .conflict
                    .as_ref()
                    .map(|conflict| conflict.arbiters[number].clone())
                    .unwrap_or_default(),
            });
        }
        let untouched = untouched(modify, source)?;
        let mut old = slots(&modify.old);
        old.extend(slots(&modify.carried));
        if let Some((_, untouched)) = &untouched {
            let null = builder.frame.add(Some(Datum::Null));
            let slots = old.iter_mut().zip(&untouched.by_place);
            slots.filter(|(_, is_untouched)| **is_untouched).for_each(|(slot, _)| *slot = null);
            leaves[0].shape.untouched = Some(Arc::clone(untouched));
        }
        builder.undecoded = untouched;
        let conflict = modify.conflict.as_ref().map(|conflict| {
            builder.frame.arena.stop_sharing();
            let action = Action::new(builder, &conflict.action)?;
            Ok::<_, SqlError>(Conflict {
                excluded: slots(&conflict.excluded),
                action,
                strength: strength_of(&conflict.action),
            })
        });
        let conflict = conflict.transpose()?;
        let (source, lock) = builder.source(source, modify.key)?;
        // Other parts of the statement, and its routines, must know the keys that it keeps.
        let is_alone = builder.planned.writes.is_empty() && !builder.planned.calls.may_write;
        Ok(Self {
            conflict,
            command: modify.command,
            table: Arc::clone(table),
            source,
            lock,
            patches: is_alone && matches!(&targets[..], [target] if target.keeps_keys),
            key: modify.key.into(),
            old,
            new: slots(&modify.new),
            actions: modify
                .actions
                .iter()
                .map(|action| Action::new(builder, action))
                .collect::<SqlResult<_>>()?,
            leaves,
            guards: Guards::new(builder, modify)?,
            instead: modify
                .instead
                .as_ref()
                .map(|triggers| RowTriggers::new(builder, triggers))
                .transpose()?,
            last_leaf: 0,
            captured: super::triggers::captured(modify),
            returning: modify.returning.as_ref().map(|list| builder.program(list)).transpose()?,
            result: Default::default(),
            is_read_back: false,
            stamps_new_rows: modify.stamps_new_rows,
            skips_domain_failures: modify.skips_domain_failures,
            new_key: modify.new_key.map(Slot::from),
            taken: (modify.command == Command::Merge).then(|| modify.taken.into()),
            spare: SpareRows::default(),
        })
    }

    pub fn returns(&self) -> bool {
        self.returning.is_some()
    }

    pub fn release(&mut self) {
        self.source.reset(Reset::Release);
        self.guards.release();
        self.spare.release();
        for action in self
            .actions
            .iter_mut()
            .chain(self.conflict.iter_mut().map(|conflict| &mut conflict.action))
        {
            action.condition.reset(Reset::Release);
            action.shared.reset(Reset::Release);
            action.program.reset(Reset::Release);
        }
        for leaf in &mut self.leaves {
            leaf.shape.release();
            leaf.triggers.release();
        }
        self.returning.iter_mut().for_each(|(program, _)| program.reset(Reset::Release));
    }

    /// Adds the command's writes to `pending`. Returns the row count and the `RETURNING` rows.
    pub async fn run(
        &mut self,
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<(u64, Spool)> {
        self.write_rows(frame, pending).await.map_err(|mut error| {
            error.input_row = frame.input_row.take();
            error
        })?;
        Ok(std::mem::take(&mut self.result))
    }

    /// Moves to the next row of the source, which is then locked.
    pub(super) async fn next_row(&mut self, frame: &mut Frame) -> SqlResult<bool> {
        frame.is_row_locked = false;
        let has_row = poll_fn(|cx| self.source.next(frame, cx)).await?;
        // A statement that is a transaction of its own commits at once, which checks its writes.
        if let Some(how) = self.lock.filter(|_| has_row && !frame.is_row_locked)
            && frame.run()?.txn.locks_before_writing()
        {
            let key = frame.key_in(self.key)?;
            frame.run()?.txn.lock(vec![key], how).await?;
        }
        Ok(has_row)
    }

    async fn write_rows(&mut self, frame: &mut Frame, pending: &mut Pending) -> SqlResult<()> {
        let mut proposed = Vec::new();
        while self.next_row(frame).await? {
            for number in 0..self.actions.len() {
                if self.actions[number].condition.run(frame).await? {
                    match self.act(number, &mut proposed, frame, pending).await {
                        Err(error) if self.skips_domain_failures && error.data_type.is_some() => {
                            pending.events.skipped_rows += 1;
                        }
                        done => done?,
                    }
                    break;
                }
            }
            if proposed.len() == if pending.is_eager { 1 } else { GETS_PER_REQUEST } {
                Box::pin(self.upsert(std::mem::take(&mut proposed), frame, pending)).await?;
            }
            pending.bound_memory(frame.run()?)?;
        }
        if !proposed.is_empty() {
            Box::pin(self.upsert(proposed, frame, pending)).await?;
        }
        Ok(())
    }

    async fn act(
        &mut self,
        number: usize,
        proposed: &mut Vec<Proposed>,
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        if let Some(slot) = self.taken.filter(|_| self.returning.is_some()) {
            let action = match self.actions[number].effect {
                Effect::Insert => "INSERT",
                Effect::Update => "UPDATE",
                _ => "DELETE",
            };
            frame[slot] = action.to_owned().into();
        }
        match self.actions[number].effect {
            Effect::Nothing => Ok(()),
            _ if self.instead.is_some() => Box::pin(self.delegate(number, frame)).await,
            Effect::Insert => {
                let action = &mut self.actions[number];
                let row = self.spare.row_for(action.values.len(), self.old.len());
                let row = action.applied(row, frame).await?;
                let Completed::Row(leaf, row) = self.completed(row, None, frame).await? else {
                    return Ok(());
                };
                let entries = match self.stamps_new_rows {
                    true => self.leaves[leaf].stamped_entries(&row, frame)?,
                    false => entries_of(&self.leaves[leaf].target, &row, &mut frame.arena)?,
                };
                if self.conflict.is_some() {
                    proposed.push(Proposed { leaf, row, entries });
                    return Ok(());
                }
                self.insert(Proposed { leaf, row, entries }, frame, pending).await
            }
            effect => {
                let key = frame.key_in(self.key)?;
                // A join may return a row twice, or another part of the statement changed it.
                if !pending.change(&key)? {
                    return match self.command {
                        Command::Merge => Err(SqlError::new(
                            SqlState::CARDINALITY_VIOLATION,
                            "MERGE command cannot affect row a second time",
                        )
                        .with_hint(
                            "Ensure that not more than one source row matches any one target row.",
                        )),
                        _ => Ok(()),
                    };
                }
                if self.patches {
                    let value = self.patched(frame).await?;
                    pending.writes.put(key, value, false);
                    return Ok(());
                }
                let guarded =
                    if effect == Effect::Update { Guarded::ToUpdate } else { Guarded::ToDelete };
                if self.guards.has(guarded) {
                    Box::pin(self.guards.check(guarded, frame)).await?;
                }
                let old = self.spare.row_of(frame, &self.old);
                let new = if effect == Effect::Update {
                    let unchanged = self.spare.row_of(frame, &self.old);
                    Some(self.actions[number].applied(unchanged, frame).await?)
                } else {
                    None
                };
                let is_there =
                    |leaf: &Leaf| self.leaves.len() == 1 || leaf.target.def.has_key(&key);
                let leaf = self
                    .leaves
                    .iter()
                    .position(is_there)
                    .ok_or_else(|| SqlError::internal("a row of no partition"))?;
                let old = self.leaves[leaf].leaf_row(old);
                self.change((leaf, &key, old), new, frame, pending).await
            }
        }
    }

    /// Gives a row of a view to its triggers.
    async fn delegate(&mut self, number: usize, frame: &mut Frame) -> SqlResult<()> {
        let action = &mut self.actions[number];
        if action.effect == Effect::Insert {
            frame.set_null(&self.old);
        }
        let old: Row = self.old.iter().map(|slot| frame[*slot].clone()).collect();
        let (event, mut new) = match action.effect {
            Effect::Insert => {
                (TriggerEvent::Insert, Some(action.applied(old.clone(), frame).await?))
            }
            Effect::Update => {
                (TriggerEvent::Update, Some(action.applied(old.clone(), frame).await?))
            }
            _ => (TriggerEvent::Delete, None),
        };
        let old = (event != TriggerEvent::Insert).then_some(&old);
        let Some(triggers) = &mut self.instead else { return Ok(()) };
        if !triggers.before(event, old, new.as_mut(), frame).await? {
            return Ok(());
        }
        frame.set_null(&self.new);
        self.new
            .iter()
            .zip(new.iter().flatten())
            .for_each(|(slot, value)| frame[*slot].assign(value));
        self.guards.check(Guarded::Written, frame).await?;
        self.result.0 += 1;
        self.add_returned(frame).await
    }

    /// Computes `RETURNING` for the row in the frame.
    async fn add_returned(&mut self, frame: &mut Frame) -> SqlResult<()> {
        let Some((program, outputs)) = &mut self.returning else { return Ok(()) };
        program.run(frame).await?;
        match self.is_read_back {
            true => self.result.1.rows.save(frame, outputs),
            false => self.result.1.save(frame, outputs),
        }
    }

    /// The leaf that a row of the statement's table belongs to, and the row as that leaf stores it.
    /// `was` is the leaf, the key and the values of the row that it replaces.
    async fn completed(
        &mut self,
        row: Row,
        was: Option<(usize, &[u8], &Row)>,
        frame: &mut Frame,
    ) -> SqlResult<Completed> {
        let count = self.leaves.len();
        // Without partitions, a new row goes into the table itself, which is the first leaf.
        let likely = if self.table.partitioning.is_some() { self.last_leaf } else { 0 };
        let first = was.map_or(likely, |(leaf, ..)| leaf);
        let mut row = Some(row);
        for number in (0..count).map(|step| (first + step) % count) {
            let leaf = &mut self.leaves[number];
            let mut stored = leaf.leaf_row(
                if leaf.places.is_some() { row.clone() } else { row.take() }.unwrap_or_default(),
            );
            if leaf.places.is_some() {
                leaf.shape.generate(&mut stored, frame).await?;
                if !leaf.shape.holds(&mut stored, frame).await? {
                    continue;
                }
            }
            let is_new = was.is_none_or(|(leaf, ..)| leaf != number);
            if let Some((from, _, old)) = was.filter(|_| is_new)
                && !Box::pin(self.leaves[from].triggers.before(
                    TriggerEvent::Delete,
                    Some(old),
                    None,
                    frame,
                ))
                .await?
            {
                return Ok(Completed::Kept);
            }
            let leaf = &mut self.leaves[number];
            let has_triggers = is_new && leaf.triggers.has(Timing::Before, TriggerEvent::Insert);
            if has_triggers && !Box::pin(leaf.before_insert(&mut stored, frame)).await? {
                return Ok(Completed::NotInserted);
            }
            if has_triggers || leaf.places.is_none() {
                leaf.shape.generate(&mut stored, frame).await?;
            }
            let holds = leaf.places.is_some() || leaf.shape.holds(&mut stored, frame).await?;
            let guarded = if was.is_some() { Guarded::Changed } else { Guarded::Proposed };
            if self.guards.has(guarded) {
                leaf.show(&stored, frame, &self.new);
                Box::pin(self.guards.check(guarded, frame)).await?;
            }
            leaf.shape.check(&mut stored, frame).await?;
            if !holds {
                let message = format!(
                    "new row for relation \"{}\" violates partition constraint",
                    self.table.name
                );
                return Err(failing(
                    SqlError::new(SqlState::CHECK_VIOLATION, message),
                    &self.table,
                    &stored,
                )?);
            }
            leaf.identify(&mut stored, was.filter(|_| !is_new).map(|(_, key, _)| key), frame)?;
            leaf.shape.add_parts(&mut stored, frame).await?;
            self.last_leaf = number;
            return Ok(Completed::Row(number, stored));
        }
        let message = format!("no partition of relation \"{}\" found for row", self.table.name);
        Err(SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(&self.table.name))
    }

    pub(super) async fn insert(
        &mut self,
        Proposed { leaf, row, entries }: Proposed,
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        self.show_key(&entries, frame);
        self.leaves[leaf].shape.check_new_keys(&row, &[], &entries)?;
        pending.insert(&self.leaves[leaf].target, &row, entries, frame)?;
        self.leaves[leaf].usage.wrote(Figure::Inserts);
        pending.flush(frame.run()?).await?;
        self.after([None, Some((leaf, &row))], frame, pending).await?;
        if self.returning.is_some() && self.command == Command::Insert {
            frame.set_null(&self.old);
        }
        self.written(Some((leaf, &row)), frame).await?;
        self.spare.keep(row);
        Ok(())
    }

    /// Updates a stored row of a leaf to a row of the statement's table, or deletes it.
    pub(super) async fn change(
        &mut self,
        (leaf, key, mut old): (usize, &Bytes, Row),
        mut new: Option<Row>,
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        let event = if new.is_some() { TriggerEvent::Update } else { TriggerEvent::Delete };
        let stored = &mut self.leaves[leaf];
        let has_triggers = stored.triggers.has(Timing::Before, event);
        let goes_on = !has_triggers
            || match &mut new {
                Some(new) => Box::pin(stored.before_update(&old, new, frame)).await?,
                None => Box::pin(stored.triggers.before(event, Some(&old), None, frame)).await?,
            };
        let is_update = new.is_some();
        let new = match new {
            _ if !goes_on => return Ok(()),
            Some(new) => match self.completed(new, Some((leaf, &key[..], &old)), frame).await? {
                Completed::Row(leaf, row) => Some((leaf, row)),
                Completed::Kept => return Ok(()),
                Completed::NotInserted => None,
            },
            None => None,
        };
        pending
            .check_untouched(key, if new.is_some() { "updated" } else { "deleted" }, frame.run()?)
            .await?;
        self.leaves[leaf].identify(&mut old, Some(&key[..]), frame)?;
        self.leaves[leaf].shape.add_parts(&mut old, frame).await?;
        let target = &self.leaves[leaf].target;
        let stays = new.as_ref().filter(|(new_leaf, _)| *new_leaf == leaf).map(|(_, row)| row);
        let before = entries_with(target, &old, (key.clone(), Bytes::new()))?;
        let stored = new.as_ref().map(|(leaf, row)| (&*self.leaves[*leaf].target.def, row));
        pending.events.replaced(target.enforced(frame)?, (&target.def, &old), stored)?;
        match (stays, &new) {
            (Some(row), _) => {
                let after = self.leaves[leaf].stamped_entries(row, frame)?;
                self.leaves[leaf].shape.check_new_keys(row, &before, &after)?;
                pending.stream_update(target, [&before, &after], frame.run()?)?;
                if loses_plain_key([&before, &after]) {
                    frame.run()?.txn.lock_before_writing();
                }
                if has_triggers {
                    Box::pin(lock_for_keys(key, [&before, &after], frame.run()?)).await?;
                }
                self.show_key(&after, frame);
                note_vacated(key, Some(&after), frame.run()?);
                pending.claim(target, &after, &frame.run()?.catalog)?;
                pending.events.written(&target.def, target.enforced(frame)?, row, Some(&old))?;
                pending.writes.update(before, after);
            }
            (None, Some((other, row))) => {
                pending.stream_delete(target, &before, frame.run()?)?;
                pending.writes.delete(before);
                let target = &self.leaves[*other].target;
                let entries = self.leaves[*other].stamped_entries(row, frame)?;
                note_vacated(key, Some(&entries), frame.run()?);
                self.show_key(&entries, frame);
                self.leaves[*other].shape.check_new_keys(row, &[], &entries)?;
                pending.insert(target, row, entries, frame)?;
                self.leaves[*other].usage.wrote(Figure::Inserts);
            }
            (None, None) => {
                note_vacated(key, None, frame.run()?);
                pending.stream_delete(target, &before, frame.run()?)?;
                pending.writes.delete(before);
            }
        }
        self.leaves[leaf].usage.wrote(stays.map_or(Figure::Deletes, |_| Figure::Updates));
        pending.flush(frame.run()?).await?;
        let written = new.as_ref().map(|(leaf, row)| (*leaf, row));
        self.after([Some((leaf, &old)), written], frame, pending).await?;
        if written.is_some() || !is_update {
            self.written(written, frame).await?;
        }
        new.map(|(_, row)| row).into_iter().chain([old]).for_each(|row| self.spare.keep(row));
        Ok(())
    }

    /// Queues the checks and `AFTER` triggers for an old and a new row, each with its leaf. A row
    /// that has moved to another partition was deleted and inserted.
    async fn after(
        &mut self,
        rows: [Option<(usize, &Row)>; 2],
        frame: &mut Frame,
        pending: &mut Pending,
    ) -> SqlResult<()> {
        if !self.captured.is_empty() {
            self.capture(rows, pending)?;
        }
        let changes = match rows {
            [Some((from, old)), Some((to, new))] if from == to => {
                [Some((to, TriggerEvent::Update, [Some(old), Some(new)])), None]
            }
            [old, new] => [
                old.map(|(leaf, row)| (leaf, TriggerEvent::Delete, [Some(row), None])),
                new.map(|(leaf, row)| (leaf, TriggerEvent::Insert, [None, Some(row)])),
            ],
        };
        for change in changes {
            let Some((leaf, event, rows)) = change else { continue };
            let triggers = &mut self.leaves[leaf].triggers;
            if triggers.has(Timing::After, event) {
                Box::pin(triggers.after(event, rows, frame, &mut pending.events)).await?;
            }
        }
        pending.events.end_row()
    }

    /// Keeps the rows for transition tables, in the columns of the statement's table. For these, a
    /// row that has moved to another partition was updated.
    fn capture(&self, rows: [Option<(usize, &Row)>; 2], pending: &mut Pending) -> SqlResult<()> {
        let event = match rows {
            [Some(_), Some(_)] => TriggerEvent::Update,
            [Some(_), None] => TriggerEvent::Delete,
            [None, _] => TriggerEvent::Insert,
        };
        let Some((_, sides)) = self.captured.iter().find(|(known, _)| *known == event) else {
            return Ok(());
        };
        let rows = [0, 1].map(|side| {
            let (leaf, row) = rows[side].filter(|_| sides[side])?;
            let Some(places) = &self.leaves[leaf].places else {
                return Some(visible(&self.table, row));
            };
            let mut whole = vec![Datum::Null; self.old.len()];
            for (place, value) in places.iter().zip(row) {
                place.iter().for_each(|place| whole[*place] = value.clone());
            }
            Some(visible(&self.table, &whole))
        });
        pending.events.capture((self.table.id, event), rows)
    }

    fn show_key(&self, entries: &Entries, frame: &mut Frame) {
        if let (Some(slot), Some((key, _))) = (self.new_key, &entries[0].pair) {
            frame[slot] = key.to_vec().into();
        }
    }

    /// Counts a row, and computes `RETURNING` for it.
    pub(super) async fn written(
        &mut self,
        new: Option<(usize, &Row)>,
        frame: &mut Frame,
    ) -> SqlResult<()> {
        if let Some((leaf, row)) = new.filter(|_| self.guards.has(Guarded::Written)) {
            self.leaves[leaf].show(row, frame, &self.new);
            match Box::pin(self.guards.check(Guarded::Written, frame)).await {
                Err(error) if error.sqlstate == SqlState::WITH_CHECK_OPTION_VIOLATION => {
                    return Err(failing(error, &self.leaves[leaf].target.def, row)?);
                }
                checked => checked?,
            }
        }
        self.result.0 += 1;
        if self.returning.is_none() {
            return Ok(());
        }
        match new {
            Some((leaf, row)) => self.leaves[leaf].show(row, frame, &self.new),
            None => frame.set_null(&self.new),
        }
        self.add_returned(frame).await
    }
}

/// Tells the transaction's cursors that the row with a key gets these entries, or is deleted.
fn note_vacated(key: &[u8], new: Option<&Entries>, run: &crate::Run) {
    if let Some(deferred) = run.session.deferred() {
        let new_key = new.map(|all| all[0].pair.as_ref().map_or(key, |pair| &pair.0[..]));
        deferred.vacated.note(key, new_key);
    }
}

/// Whether a row loses a secondary key that may be referenced. The commit takes such a write for an
/// update without keys, so only a lock makes it wait for `FOR KEY SHARE`.
fn loses_plain_key([before, after]: [&Entries; 2]) -> bool {
    before.iter().zip(after).skip(1).any(|(old, new)| {
        old.is_plain && old.unique_key().is_some_and(|key| new.unique_key() != Some(key))
    })
}

/// Strengthens the lock on a row if a trigger has changed one of its unique keys. The statement has
/// chosen its lock by the `SET` list.
async fn lock_for_keys(
    key: &[u8],
    [before, after]: [&Entries; 2],
    run: &crate::Run,
) -> SqlResult<()> {
    let key_in = |entry: &Entry| entry.pair.as_ref().map(|(key, _)| key.clone());
    let differs = before
        .iter()
        .zip(after)
        .any(|(old, new)| (old.is_unique || new.is_unique) && key_in(old) != key_in(new));
    if differs && run.txn.locks_before_writing() {
        run.txn
            .lock(vec![Bytes::copy_from_slice(key)], RowLock::of_write(LockStrength::Update))
            .await?;
    }
    Ok(())
}

impl Pending {
    fn insert(
        &mut self,
        target: &Arc<Target>,
        row: &Row,
        entries: Entries,
        frame: &Frame,
    ) -> SqlResult<()> {
        self.stream_insert(target, &entries, frame.run()?)?;
        self.claim(target, &entries, &frame.run()?.catalog)?;
        self.events.written(&target.def, target.enforced(frame)?, row, None)?;
        if let Some(place) = frame.input_row {
            let unique = entries.iter().filter(|entry| entry.is_unique);
            let keys = unique
                .filter(|entry| entry.index != IndexId::PRIMARY || !target.def.has_hidden_key());
            let keys = keys.filter_map(|entry| entry.pair.as_ref());
            self.writes.supplied.extend(keys.map(|(key, _)| (key.clone(), place)));
        }
        self.writes.insert(entries);
        Ok(())
    }
}
