//! The bound tree: a statement with resolved names and PostgreSQL's types.
//!
//! A query is relational algebra. Every column has a number, [`Col`], that is unique in its
//! statement. An operator only defines columns and never hides any, so there is no projection. An
//! expression may read the columns of its operator's inputs, of the left side of an enclosing join
//! (`LATERAL`), and of enclosing queries.

mod expr;
mod locale;
mod rel;
mod serialized;
mod statement;
mod triggers;

use std::collections::BTreeSet;

pub use expr::{
    CompareOp, Expr, Function, Kind, Offset, RoutineCall, Scope, Subquery, SubqueryKind,
};
pub use rel::{
    AggregateCall, Edge, Excluded, Fold, Frame, InputRows, JoinKind, KeyedRows, Op, Rel, Rows,
    SetCall, SetOperator, SortKey, SystemRows, SystemTable, Table, Units, Window, WindowCall,
    WindowFunction,
};
pub use statement::{
    Action, Body, Bound, Calls, Check, CheckKind, ColumnInfo, Command, Conflict, Cte, Effect,
    Guard, Guarded, Input, Modify, OutColumn, Procedure, Query, RowShape, Rule,
};
pub use triggers::{BoundTrigger, TransitionTable, Trigger, Triggers};

/// A column of a statement.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct Col(pub u32);

impl Col {
    /// The column's place in lists that have an entry for each column of the statement.
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

/// A set of columns.
pub type Cols = BTreeSet<Col>;

/// A query of a `WITH` clause: its place in [`Bound::ctes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CteId(pub usize);
