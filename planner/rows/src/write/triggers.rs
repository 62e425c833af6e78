//! Fires `BEFORE` triggers, and queues `AFTER` triggers among the statement's events.

use std::sync::Arc;

use quorate_bind::tree::{BoundTrigger, Modify, Trigger, Triggers};
use quorate_catalog::TableDef;
use quorate_catalog::triggers::{Timing, TriggerEvent};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::entries::Row;
use super::events::{Event, Events};
use crate::eval::{Program, Test};
use crate::ops::{Builder, Reset, slots};
use crate::{Firing, Frame, Run, Scalar, Slot};

struct Compiled {
    bound: BoundTrigger,
    /// `None` if it is always true.
    condition: Option<Test>,
    assignment: Option<(usize, Program, Slot)>,
}

/// The row triggers of one table.
pub(super) struct RowTriggers {
    list: Vec<Compiled>,
    /// The slots of `OLD` and of `NEW`.
    rows: [Vec<Slot>; 2],
}

pub(super) fn visible(table: &TableDef, row: &Row) -> Row {
    table
        .columns
        .iter()
        .zip(row)
        .filter(|(column, _)| !column.hidden)
        .map(|(_, value)| value.clone())
        .collect()
}

fn firing(trigger: &Arc<Trigger>, event: TriggerEvent, rows: [Option<&Row>; 2]) -> Firing {
    Firing {
        trigger: Arc::clone(trigger),
        event,
        rows: rows.map(|row| row.map(|row| visible(&trigger.table, row))),
        transition: None,
    }
}

/// The events of a command for which a trigger has transition tables, each with whether the old
/// rows and the new ones are among them.
pub(super) fn captured(modify: &Modify) -> Vec<(TriggerEvent, [bool; 2])> {
    let of_rows = modify.leaves.iter().flat_map(|leaf| &leaf.triggers.list);
    let all = modify.triggers.iter().chain(of_rows);
    let sides = |event| {
        let mut defs = all
            .clone()
            .filter(move |trigger| trigger.is_for(Timing::After, event))
            .map(|trigger| &trigger.trigger.def);
        let has_old = defs.clone().any(|def| def.old_table.is_some());
        (event, [has_old, defs.any(|def| def.new_table.is_some())])
    };
    let events = [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];
    events.into_iter().map(sides).filter(|(_, sides)| sides.contains(&true)).collect()
}

impl Compiled {
    /// Whether the trigger is enabled and its condition holds. Leaves the rows in their slots.
    async fn applies(
        &mut self,
        slots: &[Vec<Slot>; 2],
        rows: [Option<&Row>; 2],
        frame: &mut Frame,
    ) -> SqlResult<bool> {
        if !self.bound.trigger.def.enabled.fires(frame.run()?.session.is_replica()) {
            return Ok(false);
        }
        for (slots, row) in
            slots.iter().zip(rows).filter(|_| self.condition.is_some() || self.assignment.is_some())
        {
            for (place, slot) in slots.iter().enumerate() {
                frame[*slot].assign(row.map_or(&Datum::Null, |row| &row[place]));
            }
        }
        match &mut self.condition {
            Some(condition) => condition.run(frame).await,
            None => Ok(true),
        }
    }
}

impl RowTriggers {
    pub fn new(builder: &mut Builder<'_>, triggers: &Triggers) -> SqlResult<Self> {
        let mut list = Vec::new();
        for bound in &triggers.list {
            let is_true = bound.condition.as_const() == Some(&Datum::Bool(true));
            let condition = (!is_true)
                .then(|| builder.test(std::slice::from_ref(&bound.condition)))
                .transpose()?;
            let assignment = bound.assignment.as_ref().map(|(place, value)| {
                builder.program([value]).map(|(program, slots)| (*place, program, slots[0]))
            });
            list.push(Compiled {
                bound: bound.clone(),
                condition,
                assignment: assignment.transpose()?,
            });
        }
        Ok(Self { list, rows: triggers.rows.each_ref().map(|row| slots(row)) })
    }

    pub fn has(&self, timing: Timing, event: TriggerEvent) -> bool {
        self.list.iter().any(|compiled| compiled.bound.is_for(timing, event))
    }

    /// Fires the `BEFORE` triggers of a table or the `INSTEAD OF` triggers of a view, which may
    /// change the new row. Returns false if one of them skips the row.
    pub async fn before(
        &mut self,
        event: TriggerEvent,
        old: Option<&Row>,
        mut new: Option<&mut Row>,
        frame: &mut Frame,
    ) -> SqlResult<bool> {
        let fires = |compiled: &&mut Compiled| {
            compiled.bound.is_for(Timing::Before, event)
                || compiled.bound.is_for(Timing::InsteadOf, event)
        };
        for compiled in self.list.iter_mut().filter(fires) {
            let rows = [old, new.as_deref()];
            if !compiled.applies(&self.rows, rows, frame).await? {
                continue;
            }
            let trigger = &compiled.bound.trigger;
            if let Some((place, program, slot)) = &mut compiled.assignment {
                program.run(frame).await?;
                new.iter_mut().for_each(|row| row[*place] = frame[*slot].clone());
            } else if trigger.call.is_none() {
                // The other built-in trigger skips an update that changes nothing.
                let [old, new] = firing(trigger, event, rows).rows;
                let mut pairs = old.iter().flatten().zip(new.iter().flatten());
                if pairs.all(|(old, new)| old.has_same_bits(new)) {
                    return Ok(false);
                }
            } else {
                if let Some(row) = new.as_deref_mut().filter(|_| !trigger.table.is_view()) {
                    // The generated columns are computed after the triggers.
                    let columns = trigger.table.columns.iter().zip(row);
                    let generated = columns.filter(|(column, _)| column.generated.is_some());
                    generated.for_each(|(_, value)| *value = Datum::Null);
                }
                let rows = [old, new.as_deref()];
                let run = frame.run()?;
                let returned = Arc::clone(&run.session).fire(firing(trigger, event, rows), run);
                let Some(returned) = returned.await? else { return Ok(false) };
                let columns =
                    trigger.table.columns.iter().zip(new.iter_mut().flat_map(|row| row.iter_mut()));
                columns
                    .filter(|(column, _)| !column.hidden)
                    .zip(returned)
                    .for_each(|((_, value), returned)| *value = returned);
            }
        }
        Ok(true)
    }

    /// Queues the `AFTER` triggers for a row that has been written.
    pub async fn after(
        &mut self,
        event: TriggerEvent,
        rows: [Option<&Row>; 2],
        frame: &mut Frame,
        events: &mut Events,
    ) -> SqlResult<()> {
        for compiled in
            self.list.iter_mut().filter(|compiled| compiled.bound.is_for(Timing::After, event))
        {
            if compiled.applies(&self.rows, rows, frame).await? {
                events.of_row.push(Event::Fire(firing(&compiled.bound.trigger, event, rows)));
            }
        }
        Ok(())
    }

    pub fn release(&mut self) {
        for compiled in &mut self.list {
            compiled.condition.iter_mut().for_each(|condition| condition.reset(Reset::Release));
            compiled
                .assignment
                .iter_mut()
                .for_each(|(_, program, _)| program.reset(Reset::Release));
        }
    }
}

/// The calls of the statement triggers that apply before or after a command, in PostgreSQL's order.
///
/// # Errors
/// Those of their conditions.
pub async fn of_statement(
    all: &[BoundTrigger],
    timing: Timing,
    run: &Run,
) -> SqlResult<Vec<Firing>> {
    let mut events =
        [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete, TriggerEvent::Truncate];
    if timing == Timing::After {
        events.reverse();
    }
    let mut firings = Vec::new();
    for event in events {
        for bound in all {
            if bound.is_for(timing, event)
                && bound.trigger.def.enabled.fires(run.session.is_replica())
                && holds(&bound.condition, run).await?
            {
                firings.push(firing(&bound.trigger, event, [None, None]));
            }
        }
    }
    Ok(firings)
}

async fn holds(condition: &quorate_bind::tree::Expr, run: &Run) -> SqlResult<bool> {
    if let Some(value) = condition.as_const() {
        return Ok(*value == Datum::Bool(true));
    }
    let mut scalar = Scalar::new(condition, 0)?;
    scalar.start(run.clone());
    Ok(std::future::poll_fn(|cx| scalar.poll(cx)).await? == Datum::Bool(true))
}

impl Events {
    /// Queues the `AFTER` triggers of a statement behind the events of its rows.
    pub(crate) async fn end_statement(&mut self, all: &[BoundTrigger], run: &Run) -> SqlResult<()> {
        if !all.is_empty() {
            for firing in Box::pin(of_statement(all, Timing::After, run)).await? {
                self.push(Event::Fire(firing))?;
            }
        }
        Ok(())
    }
}

impl Firing {
    /// Calls the function of a trigger whose result does not matter.
    ///
    /// # Errors
    /// Those of the function.
    pub async fn run(self, run: &Run) -> SqlResult<()> {
        Arc::clone(&run.session).fire(self, run).await.map(drop)
    }
}
