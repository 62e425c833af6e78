//! What names can refer to: query levels, the items of their `FROM`, and `WITH` queries.

use quorate_catalog::{ColumnId, ObjectId};
use quorate_syntax::names::folded;
use quorate_types::RowType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use sqlparser::ast;

use super::parts::Alias;
use crate::tree::{AggregateCall, Col, CteId, Expr, SetCall, Window, WindowCall};

/// The clause that an expression stands in, and what it may contain there.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Place {
    /// The clause's name in messages.
    pub name: &'static str,
    pub has_aggregates: bool,
    pub has_windows: bool,
    pub has_sets: bool,
    pub has_subqueries: bool,
    /// The clause evaluates its expressions in order, and uses no index for them.
    pub is_list: bool,
}

impl Place {
    pub const SELECT: Self =
        Self { has_aggregates: true, has_windows: true, ..Self::with_sets("SELECT") };
    pub const HAVING: Self = Self { has_aggregates: true, ..Self::plain("HAVING") };

    /// A clause without aggregates, window functions and set-returning functions.
    pub const fn plain(name: &'static str) -> Self {
        Self {
            name,
            has_aggregates: false,
            has_windows: false,
            has_sets: false,
            has_subqueries: true,
            is_list: false,
        }
    }

    /// Such a clause that is a list of values.
    pub const fn list(name: &'static str) -> Self {
        Self { is_list: true, ..Self::plain(name) }
    }

    pub const fn with_sets(name: &'static str) -> Self {
        Self { has_sets: true, ..Self::list(name) }
    }

    /// An expression of a definition. No privileges are checked for it, so it has no subqueries.
    pub const fn stored(name: &'static str) -> Self {
        Self { has_subqueries: false, ..Self::plain(name) }
    }
}

/// One query while it is being bound.
#[derive(Debug, Default)]
pub(super) struct Level {
    pub items: Vec<Item>,
    /// Set while a subquery in `FROM` is bound that is not `LATERAL`.
    pub is_sealed: bool,
    /// Set while an operand of `NOT` or `OR` is bound.
    pub is_in_inner_condition: bool,
    pub place: Place,
    pub aggregates: Vec<(Col, AggregateCall)>,
    /// The direct arguments of `rank(…) WITHIN GROUP` and its like, each with its placeholder.
    pub direct: Vec<(Col, Expr)>,
    /// The calls of `GROUPING`.
    pub groupings: Vec<(Col, Vec<Expr>)>,
    pub windows: Vec<(Col, Window, WindowCall)>,
    /// The volatile keys of its windows, which are computed once for each row.
    pub window_keys: Vec<(Col, Expr)>,
    pub sets: Vec<SetCall>,
    pub named_windows: Vec<(String, ast::WindowSpec)>,
}

/// A table, subquery, function or join in `FROM`.
#[derive(Debug, Clone, Default)]
pub(super) struct Item {
    /// The name that qualifies its columns; `None` for a join without an alias.
    pub name: Option<String>,
    /// The name that an alias hides.
    pub hidden_name: Option<String>,
    /// The schema of a table without an alias.
    pub schema: Option<String>,
    pub columns: Vec<Attribute>,
    /// Columns that `*` does not show, such as `tableoid`.
    pub system: Vec<Attribute>,
    /// `xmin`
    pub version: Option<Attribute>,
    /// Whether its columns need a qualifier, because a join shows them.
    pub is_joined: bool,
    /// The type of its whole row, if that has a name.
    pub row_type: Option<RowType>,
    /// The value that its name stands for, if it is a function with one column.
    pub value: Option<Expr>,
    /// A column that is NULL where an outer join found no row.
    pub presence: Option<Col>,
    /// The columns of its primary key, on which all others depend.
    pub primary_key: Vec<Col>,
    pub stored: Stored,
    /// The id of its relation, unless that is a system table, and the relation's schema.
    pub relation: Option<(Option<ObjectId>, String)>,
    /// The place in the text, while notes are taken.
    pub at: Option<At>,
}

/// A place in a text: its byte, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct At(pub u64);

/// The item of `FROM` that a column belongs to, and its place there unless it is a system column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub item: At,
    pub place: Option<usize>,
}

/// The stored rows behind the rows of an item, for locking clauses.
#[derive(Debug, Clone, Default)]
pub(super) struct Stored {
    pub rows: Vec<StoredRow>,
    /// The construct that keeps the rows from being locked.
    pub obstacle: Option<&'static str>,
}

/// The stored row behind a row of a query.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredRow {
    pub table: ObjectId,
    /// The column with the row's key.
    pub key: Col,
    /// The place of the table's entry in the binder's accesses.
    pub access: usize,
}

/// A column of an item.
#[derive(Debug, Clone)]
pub(super) struct Attribute {
    pub name: String,
    pub expr: Expr,
    /// The access, and the column on which reading it needs a privilege.
    pub guard: Option<(usize, ColumnId)>,
    /// Where the column comes from, while notes are taken.
    pub source: Option<Source>,
}

impl Attribute {
    pub fn new(name: impl Into<String>, expr: Expr) -> Self {
        Self { name: name.into(), expr, guard: None, source: None }
    }
}

impl Item {
    pub fn new(name: Option<String>, columns: Vec<Attribute>) -> Self {
        Self { name, columns, ..Self::default() }
    }

    /// Gives the item the name and the column names of an alias.
    pub fn aliased(mut self, alias: Option<&Alias<'_>>) -> SqlResult<Self> {
        let Some(alias) = alias else { return Ok(self) };
        let name = folded(alias.name);
        if alias.columns.len() > self.columns.len() {
            let has = self.columns.len();
            let wants = alias.columns.len();
            let message = format!(
                "table \"{name}\" has {has} columns available but {wants} columns specified"
            );
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        for (column, name) in self.columns.iter_mut().zip(&alias.columns) {
            column.name = folded(name);
        }
        Ok(Self { name: Some(name), hidden_name: self.name, schema: None, ..self })
    }

    pub fn find(&self, name: &str) -> SqlResult<Option<&Attribute>> {
        let mut found = self.columns.iter().filter(|column| column.name == name);
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => ambiguous(name),
            (first, _) => {
                Ok(first.or_else(|| self.system.iter().find(|attribute| attribute.name == name)))
            }
        }
    }
}

pub(super) fn ambiguous<T>(name: &str) -> SqlResult<T> {
    Err(SqlError::new(
        SqlState::AMBIGUOUS_COLUMN,
        format!("column reference \"{name}\" is ambiguous"),
    )
    .about(Mention::Name, name))
}

/// The name of a subquery without an alias.
pub(super) const UNNAMED: &str = "unnamed_subquery";

/// Refuses two items of one name.
pub(super) fn check_names(known: &[Item], more: &[Item]) -> SqlResult<()> {
    let clash = |a: &Item, b: &Item| {
        a.name == b.name
            && a.name.as_deref() != Some(UNNAMED)
            && (a.schema.is_none() || b.schema.is_none() || a.schema == b.schema)
    };
    for item in more {
        if let Some(name) =
            item.name.as_ref().filter(|_| known.iter().any(|earlier| clash(earlier, item)))
        {
            let message = format!("table name \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message));
        }
    }
    Ok(())
}

/// A value of a query's rows, with its name.
#[derive(Debug, Clone)]
pub(super) struct Output {
    pub name: String,
    pub expr: Expr,
}

/// A `WITH` query in scope.
#[derive(Debug)]
pub(super) struct Named {
    pub name: String,
    pub id: CteId,
    pub outputs: Vec<Output>,
    pub state: State,
    pub readers: usize,
    /// The number of last columns that `*` does not show.
    pub hidden: usize,
}

#[derive(Debug)]
pub(super) enum State {
    /// The first, non-recursive term is being bound.
    Starting,
    /// The recursive term is being bound; the column counts the iterations.
    Recurring(Col),
    /// The query is bound.
    Ready { may_inline: bool },
    /// The query writes; `true` if it has `RETURNING`.
    Writes(bool),
}
