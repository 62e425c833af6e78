//! The triggers that a command fires.

use std::sync::Arc;

use quorate_catalog::TableDef;
use quorate_catalog::triggers::{Timing, TriggerDef, TriggerEvent};
use quorate_types::RowType;

use super::{Col, Expr, InputRows, RoutineCall};

/// The triggers of one table, in the order in which they fire.
#[derive(Debug, Clone, Default)]
pub struct Triggers {
    /// The triggers.
    pub list: Vec<BoundTrigger>,
    /// The columns of `OLD` and of `NEW` in their expressions.
    pub rows: [Vec<Col>; 2],
}

/// A trigger with its expressions.
#[derive(Debug, Clone)]
pub struct BoundTrigger {
    /// The trigger.
    pub trigger: Arc<Trigger>,
    /// The events of the command for which it fires.
    pub events: Vec<TriggerEvent>,
    /// `WHEN`
    pub condition: Expr,
    /// For a built-in trigger that computes a column: its place and its value.
    pub assignment: Option<(usize, Expr)>,
}

/// A trigger on the table that it fires for, which may be a partition of the one that defines it.
#[derive(Debug)]
pub struct Trigger {
    /// The definition.
    pub def: TriggerDef,
    /// The table.
    pub table: Arc<TableDef>,
    /// The function, whose result is a row of the table; `None` if it is built in.
    pub call: Option<Arc<RoutineCall>>,
}

/// A relation that `REFERENCING` makes visible in a trigger's function.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TransitionTable {
    /// The name.
    pub name: String,
    /// Whether it has the old rows or the new ones.
    pub rows: InputRows,
    /// The columns.
    pub row: RowType,
}

impl TransitionTable {
    /// The transition tables of a trigger on a table with such rows.
    pub fn of(def: &TriggerDef, row: RowType) -> Vec<Self> {
        let named = [(&def.old_table, InputRows::Old), (&def.new_table, InputRows::New)];
        let table =
            |(name, rows): (&Option<String>, _)| Some(Self { name: name.clone()?, rows, row });
        named.into_iter().filter_map(table).collect()
    }
}

impl Trigger {
    /// Whether two triggers are the same one on the same table.
    pub fn is(&self, other: &Self) -> bool {
        self.table.id == other.table.id && self.def.name == other.def.name
    }
}

impl BoundTrigger {
    /// Whether the trigger is for this moment.
    pub fn is_for(&self, timing: Timing, event: TriggerEvent) -> bool {
        self.trigger.def.timing == timing && self.events.contains(&event)
    }
}

impl Triggers {
    /// Whether a trigger may change the new row of an update.
    pub fn may_change_updates(&self) -> bool {
        self.list.iter().any(|trigger| trigger.is_for(Timing::Before, TriggerEvent::Update))
    }

    /// All their expressions.
    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.list.iter_mut().flat_map(|trigger| {
            trigger.assignment.iter_mut().map(|(_, value)| value).chain([&mut trigger.condition])
        })
    }
}
