//! Whole statements: queries, and the commands that write rows.

use std::sync::Arc;

use quorate_catalog::policies::Viewer;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::views::Reads;
use quorate_catalog::{ColumnId, IndexId, ObjectId, TableDef};
use quorate_syntax::locking::LockStrength;
use quorate_types::PgType;
use quorate_types::collation::CollationId;
use quorate_types::names::QualifiedName;
use quorate_types::simple::composite::Lease;

use super::{Col, CteId, Expr, Rel};

/// A bound statement.
#[derive(Debug, Clone)]
pub struct Bound {
    /// What the statement does.
    pub body: Body,
    /// The `WITH` queries, by [`CteId`]. One that was inlined or that nothing reads is `None`.
    pub ctes: Vec<Option<Cte>>,
    /// The `WITH` queries that write, in the order in which they run.
    pub writes: Vec<(CteId, Modify)>,
    /// The columns of the result; `None` if the statement returns no rows.
    pub results: Option<Vec<OutColumn>>,
    /// All columns, by [`Col`].
    pub columns: Vec<ColumnInfo>,
    /// The types of the parameters.
    pub params: Vec<PgType>,
    /// The oids of the domains from which parameters have got their types, by their places.
    pub param_domains: std::collections::BTreeMap<usize, u32>,
    /// The privileges that the statement needs.
    pub needs: Vec<Need>,
    /// Set if the statement would be bound otherwise for another role.
    pub viewer: Option<Viewer>,
    /// The relations that the statement names.
    pub reads: Reads,
    /// The strongest locking clause.
    pub locks: Option<LockStrength>,
    /// For a cursor: the table whose row's key follows the result columns.
    pub keyed_by: Option<ObjectId>,
    /// `WHERE CURRENT OF`: the cursor and the table. The row's key is the last parameter.
    pub current_of: Option<(String, Arc<TableDef>)>,
    /// Whether the statement has a literal such as `'today'`, whose value changes with time.
    pub has_moments: bool,
    /// Whether the statement calls a function for advisory locks, or sleeps.
    pub waits: bool,
    /// Whether the statement reads `pg_stats`.
    pub shows_statistics: bool,
    /// The routines that the statement calls.
    pub calls: Calls,
    /// In the body of a routine: what each parameter stands for.
    pub inputs: Vec<Input>,
    /// Set for `CALL` and `DO`.
    pub procedure: Option<Procedure>,
    /// What keeps the statement's anonymous row types. Its plans must hold them.
    pub leases: Vec<Lease>,
}

/// The call of a procedure as a statement.
#[derive(Debug, Clone)]
pub struct Procedure {
    /// The command tag.
    pub tag: &'static str,
    /// For each output, the parameter that was written in its place.
    pub outputs: Vec<Option<usize>>,
}

/// What the calls of a statement may do.
#[derive(Debug, Clone, Copy, Default)]
pub struct Calls {
    /// The statement calls a user's routine.
    pub has_routines: bool,
    /// One of them is volatile, and so may write.
    pub may_write: bool,
    /// The statement calls `set_config`.
    pub configures: bool,
    /// The settings on which the statement depends, apart from those that its routines read.
    /// Planning finds them.
    pub reads: crate::settings::ReadSettings,
    /// The part of them that decides where its rows end.
    pub conditions_read: crate::settings::ReadSettings,
}

impl Calls {
    /// Whether the statement may change settings while it runs.
    pub fn may_configure(self) -> bool {
        self.configures || self.may_write
    }
}

/// A variable, or a field of one, that a statement in a routine reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Input {
    /// The variable's number.
    pub variable: usize,
    /// The place of the field.
    pub field: Option<usize>,
    /// The variable's type. That of a record changes with its value.
    pub ty: PgType,
}

/// What a statement does.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "a statement has one, and most are queries")]
pub enum Body {
    /// A query.
    Query(Query),
    /// A command that writes rows.
    Modify(Box<Modify>),
}

/// A relation, and the values that are taken from each of its rows.
#[derive(Debug, Clone, Default)]
pub struct Query {
    /// The rows.
    pub rel: Rel,
    /// The values.
    pub outputs: Vec<Expr>,
}

/// A `WITH` query that runs once for all of its readers.
pub type Cte = Query;

/// What is known of a column.
#[derive(Debug, Clone)]
pub struct ColumnInfo {
    /// The name for `EXPLAIN`.
    pub name: String,
    /// The type.
    pub ty: PgType,
    /// The domain that the values, or their elements, are known to belong to.
    pub domain: Option<ObjectId>,
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutColumn {
    /// The column's name.
    pub name: String,
    /// The column's type, with the modifier if it is a plain column.
    pub ty: PgType,
    /// The table it is a column of; 0 if it is none.
    pub table_oid: u32,
    /// Which column of the table, from 1; 0 if it is none.
    pub column_no: i16,
    /// The domain that its values are known to belong to.
    pub domain: Option<ObjectId>,
    /// Whether a NULL in it may have the type of a domain without having passed it.
    pub may_have_domain: bool,
    /// The collation of its texts.
    pub collation: CollationId,
    /// What keeps the type, if it is an anonymous row.
    pub lease: Option<Lease>,
}

impl OutColumn {
    /// A column that belongs to no table.
    pub fn new(name: &str, ty: PgType) -> Self {
        let lease = Lease::on(ty);
        let collation = CollationId::Default;
        Self {
            name: name.to_owned(),
            ty,
            table_oid: 0,
            column_no: 0,
            domain: None,
            may_have_domain: true,
            collation,
            lease,
        }
    }
}

/// A command that writes rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the commands of the same names")]
pub enum Command {
    Insert,
    Update,
    Delete,
    Merge,
}

impl Command {
    /// The command's name in messages and tags.
    pub fn name(self) -> &'static str {
        ["INSERT", "UPDATE", "DELETE", "MERGE"][self as usize]
    }
}

/// `INSERT`, `UPDATE`, `DELETE` or `MERGE`: the first action that applies is taken for each row of
/// a relation. Lists of columns have an entry for each column of `table`.
#[derive(Debug, Clone)]
pub struct Modify {
    /// The command.
    pub command: Command,
    /// The table that the statement names.
    pub table: Arc<TableDef>,
    /// The tables that hold its rows: itself and then its descendants, or its partitions.
    pub leaves: Vec<RowShape>,
    /// The rows to act on.
    pub source: Rel,
    /// The key of the stored row that an update or a delete applies to.
    pub key: Col,
    /// The columns of that row.
    pub old: Vec<Col>,
    /// The values of that row in the columns that a child has added.
    pub carried: Vec<Col>,
    /// The actions.
    pub actions: Vec<Action>,
    /// `ON CONFLICT`
    pub conflict: Option<Conflict>,
    /// The columns of the row that was written, for `returning`.
    pub new: Vec<Col>,
    /// A column with the name of the action that was taken, for `returning`.
    pub taken: Col,
    /// The oid of the table or partition that stores the new row.
    pub leaf: Col,
    /// `RETURNING`
    pub returning: Option<Vec<Expr>>,
    /// Whether inserted rows get the transaction's stamp, because the statement returns `xmin`.
    pub stamps_new_rows: bool,
    /// The key of the new row, if the statement returns `ctid`.
    pub new_key: Option<Col>,
    /// Whether a row that violates a domain is left out.
    pub skips_domain_failures: bool,
    /// The statement triggers that it fires.
    pub triggers: Vec<super::BoundTrigger>,
    /// The row triggers of a view, which take the place of the writes.
    pub instead: Option<super::Triggers>,
    /// The conditions whose violation fails the command, in the order in which they are tested.
    pub guards: Vec<Guard>,
}

/// A condition on the columns `old` or `new` of a command.
#[derive(Debug, Clone)]
pub struct Guard {
    /// The row that is tested.
    pub row: Guarded,
    /// The condition, which must be true.
    pub condition: Expr,
    /// Whose condition it is.
    pub rule: Rule,
}

/// A row of a command, at the moment at which it is tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarded {
    /// The new row of an insert, after its triggers and before its constraints.
    Proposed,
    /// The same for an update.
    Changed,
    /// The old row that an upsert has found, before the statement reads it.
    Conflicting,
    /// The old row that an upsert or a `MERGE` is about to update.
    ToUpdate,
    /// The old row that a `MERGE` is about to delete.
    ToDelete,
    /// The new row, after it has been written.
    Written,
}

/// The origin of a guard.
#[derive(Debug, Clone)]
pub enum Rule {
    /// A restrictive policy by its name, or all permissive ones.
    Policy(Option<String>),
    /// The view of this name, which must show the row.
    View(String),
}

/// One way to change a row.
#[derive(Debug, Clone)]
pub struct Action {
    /// When the action applies.
    pub condition: Expr,
    /// What it does.
    pub effect: Effect,
    /// Columns that are computed once before the values, which read them.
    pub shared: Vec<(Col, Expr)>,
    /// The new values, each with the place of its column.
    pub values: Vec<(usize, Expr)>,
}

/// What an action does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Adds a row. Columns without a value are NULL.
    Insert,
    /// Changes the old row.
    Update,
    /// Removes the old row.
    Delete,
    /// `DO NOTHING`
    Nothing,
}

/// What happens to a new row whose unique key is taken.
#[derive(Debug, Clone)]
pub struct Conflict {
    /// For each leaf, the indexes in which a conflict is looked for.
    pub arbiters: Vec<Vec<IndexId>>,
    /// The columns of the row that was to be inserted.
    pub excluded: Vec<Col>,
    /// The action on the row that is there.
    pub action: Action,
}

/// The expressions of a table's definition, over columns that hold one of its rows.
#[derive(Debug, Clone)]
pub struct RowShape {
    /// The table.
    pub def: Arc<TableDef>,
    /// A column for each of the table's.
    pub row: Vec<Col>,
    /// The generated columns, each with its place.
    pub generated: Vec<(usize, Expr)>,
    /// The conditions that a row must not fail.
    pub checks: Vec<Check>,
    /// The expressions of its indexes, in the order of [`TableDef::computed`].
    pub parts: Vec<Expr>,
    /// The unique indexes that await a rebuild, and so cannot show that a key is free.
    pub stale_keys: Vec<IndexId>,
    /// For a partition: whether a row belongs to it.
    pub bound: Option<Expr>,
    /// The row triggers that the statement fires.
    pub triggers: super::Triggers,
    /// For a child: the columns that it has added, each with its place in [`Modify::carried`].
    pub carried: Vec<(ColumnId, usize)>,
}

/// A `CHECK` constraint.
#[derive(Debug, Clone)]
pub struct Check {
    /// The constraint's name.
    pub name: String,
    /// Whose constraint it is.
    pub kind: CheckKind,
    /// The condition.
    pub condition: Expr,
}

/// The owner of a `CHECK` constraint.
#[derive(Debug, Clone)]
pub enum CheckKind {
    /// The table.
    Table,
    /// The domain of this name.
    Domain(QualifiedName),
}

impl Modify {
    /// All expressions that are evaluated for a row of the source.
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut all = Vec::new();
        let conflict = self.conflict.iter_mut().map(|conflict| &mut conflict.action);
        for Action { condition, shared, values, .. } in self.actions.iter_mut().chain(conflict) {
            all.push(condition);
            all.extend(shared.iter_mut().map(|(_, value)| value));
            all.extend(values.iter_mut().map(|(_, value)| value));
        }
        all.extend(self.returning.iter_mut().flatten());
        all.extend(self.guards.iter_mut().map(|guard| &mut guard.condition));
        all.extend(self.leaves.iter_mut().flat_map(RowShape::exprs_mut));
        all
    }
}

impl RowShape {
    /// All of its expressions.
    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let generated = self.generated.iter_mut().map(|(_, value)| value);
        let checks = self.checks.iter_mut().map(|check| &mut check.condition);
        generated
            .chain(checks)
            .chain(&mut self.parts)
            .chain(&mut self.bound)
            .chain(self.triggers.exprs_mut())
    }
}
