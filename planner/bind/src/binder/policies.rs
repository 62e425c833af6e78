//! Row-level security: the conditions that policies put on the rows that are read and written.
//!
//! The rows of a table pass its policies below an [`Op::Barrier`]. Which policies apply depends on
//! the rest of the statement, so further conditions are put below that barrier later.

use std::sync::Arc;

use quorate_catalog::policies::{PolicyCommand, PolicyDef};
use quorate_catalog::roles::On;
use quorate_catalog::routines::Volatility;
use quorate_catalog::{ObjectId, TableDef};
use quorate_syntax::{tree, walk};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::items::{Attribute, Place};
use super::{Binder, error};
use crate::tree::{Col, Command, Effect, Expr, Guard, Guarded, Kind, Modify, Op, Rel, Rule};

/// A row of a table whose policies bind a role.
#[derive(Debug, Clone)]
pub(super) struct Secured {
    def: Arc<TableDef>,
    role: ObjectId,
    /// The view whose owner the role is.
    role_of: Option<ObjectId>,
    columns: Vec<Col>,
    /// The column of `ctid`, if the row has been read.
    key: Option<Col>,
    /// The column of `tableoid`.
    leaf: Col,
}

/// Puts conditions below the lowest barrier above the table that has a key.
#[recursive::recursive]
fn restrict(rel: &mut Rel, key: Col, conditions: &mut Vec<Expr>) {
    rel.inputs.iter_mut().for_each(|input| restrict(input, key, conditions));
    if rel.op == Op::Barrier && !conditions.is_empty() && rel.defined().contains(&key) {
        rel.inputs[0] = std::mem::take(&mut rel.inputs[0]).filter(std::mem::take(conditions));
    }
}

impl Binder<'_> {
    /// Makes errors call the outermost `WHERE` clause a policy.
    #[must_use]
    pub fn for_policy(self) -> Self {
        Self { filter_is_policy: true, ..self }
    }

    /// A row of a table, if policies bind the statement's role there, or the owner of a view.
    pub(super) fn secured(
        &mut self,
        def: &Arc<TableDef>,
        role_of: Option<ObjectId>,
        (columns, leaf): (&[Col], Col),
    ) -> SqlResult<Option<Secured>> {
        let Some(viewer) = self.purpose.viewer.filter(|_| def.rules.has_row_security) else {
            return Ok(None);
        };
        self.is_for_viewer = true;
        let catalog = self.context.catalog;
        let role = role_of.map_or(viewer.role, |view| catalog.access().owner(On::Object(view)));
        let is_exempt =
            self.purpose.replicates && catalog.access().owner(On::Object(def.id)) == viewer.role;
        if is_exempt || !catalog.has_row_security(def, role) {
            return Ok(None);
        }
        if !viewer.row_security {
            let name = def.name.local();
            let message = format!(
                "query would be affected by row-level security policy for table \"{name}\""
            );
            return error(SqlState::INSUFFICIENT_PRIVILEGE, message);
        }
        let def = Arc::clone(def);
        let columns = columns.to_vec();
        Ok(Some(Secured { def, role, role_of, columns, key: None, leaf }))
    }

    /// Puts a barrier above the rows of a table, if policies bind the reader. `key` and `leaf` are
    /// the columns of `ctid` and `tableoid`.
    pub(super) fn behind_barrier(
        &mut self,
        rel: Rel,
        (def, columns): (&Arc<TableDef>, &[Col]),
        [key, leaf]: [Col; 2],
    ) -> SqlResult<Rel> {
        let Some(row) = self.secured(def, self.reader.role_of, (columns, leaf))? else {
            return Ok(rel);
        };
        self.secured_rows.insert(key, Secured { key: Some(key), ..row });
        Ok(rel.then(Op::Barrier))
    }

    /// Keeps only the rows with a key that the policies for a command admit.
    pub(super) fn admit(
        &mut self,
        rel: &mut Rel,
        key: Col,
        command: PolicyCommand,
    ) -> SqlResult<()> {
        if let Some(row) = self.secured_rows.get(&key).cloned() {
            let all = self.conditions(&row, command, false)?.into_iter();
            restrict(rel, key, &mut all.flat_map(|(_, expr)| expr.conjuncts()).collect());
        }
        Ok(())
    }

    /// The conditions for a command: that of all permissive policies, then that of each restrictive
    /// one with its name. A new row is tested by `WITH CHECK`, if there is one.
    fn conditions(
        &mut self,
        row: &Secured,
        command: PolicyCommand,
        is_new: bool,
    ) -> SqlResult<Vec<(Option<String>, Expr)>> {
        let mut permissive = Vec::new();
        let mut restrictive = Vec::new();
        for policy in self.context.catalog.policies(&row.def, row.role, command) {
            let PolicyDef { using, check, name, .. } = policy;
            let Some(sql) = check.as_ref().filter(|_| is_new).or(using.as_ref()) else { continue };
            match (self.policy_condition(sql, row)?, policy.is_restrictive) {
                (condition, false) => permissive.push(condition),
                (condition, true) => restrictive.push((Some(name.clone()), condition)),
            }
        }
        Ok([(None, Expr::any(permissive))].into_iter().chain(restrictive).collect())
    }

    /// The role needs no privilege on the table's columns, but on all that a subquery reads.
    fn policy_condition(&mut self, sql: &str, row: &Secured) -> SqlResult<Expr> {
        let expr = tree::expression(sql)?;
        if self.in_policies_of.contains(&row.def.id) && walk::has_query(&expr) {
            let name = row.def.name.local();
            let message = format!("infinite recursion detected in policy for relation \"{name}\"");
            return error(SqlState::INVALID_OBJECT_DEFINITION, message);
        }
        let mut item = self.table_item(&row.def, &row.columns, None, u32::MAX);
        item.system.extend(row.key.map(|key| Attribute::new("ctid", self.column(key))));
        item.system.push(Attribute::new("tableoid", self.column(row.leaf)));
        self.in_policies_of.push(row.def.id);
        let bound = self.as_stored(None, |binder| {
            binder.reader.role_of = row.role_of;
            binder.in_level(Place::plain("policy expressions"), |binder| {
                binder.level().items.push(item);
                binder.condition(&expr, "POLICY")
            })
        });
        self.in_policies_of.pop();
        let may_read = |part: &Expr| match &part.kind {
            Kind::Routine(call) => call.def.properties.volatility != Volatility::Immutable,
            kind => matches!(kind, Kind::Subquery(_)),
        };
        // It would admit the rows that the role could see then.
        if self.purpose.past && bound.as_ref().is_ok_and(|expr| expr.contains(&may_read)) {
            let name = row.def.name.local();
            let error =
                SqlError::unsupported(format_args!("AS OF SYSTEM TIME on table \"{name}\""));
            return Err(error.with_detail("One of its policies may read a table."));
        }
        bound
    }

    /// Applies the policies to a command that has its actions. Those for `SELECT` count too if the
    /// statement reads a column of its table.
    pub(super) fn with_policies(
        &mut self,
        modify: &mut Modify,
        role_of: Option<ObjectId>,
        is_read: bool,
    ) -> SqlResult<()> {
        use PolicyCommand::{Delete, Insert, Select, Update};
        let Some(new) = self.secured(&modify.table, role_of, (&modify.new, modify.leaf))? else {
            return Ok(());
        };
        let old = self.secured_rows.get(&modify.key).cloned();
        let old = old.unwrap_or_else(|| Secured { columns: modify.old.clone(), ..new.clone() });
        let is_merge = modify.command == Command::Merge;
        let mut tests = Vec::new();
        let has = |effect| modify.actions.iter().any(|action| action.effect == effect);
        let upserts =
            modify.conflict.iter().any(|conflict| conflict.action.effect == Effect::Update);
        if has(Effect::Insert) {
            tests.push((Guarded::Proposed, Insert));
            let is_shown = is_read && (!is_merge || modify.returning.is_some());
            tests.extend(is_shown.then_some((Guarded::Proposed, Select)));
        }
        if has(Effect::Update) || upserts {
            tests.extend((is_read && upserts).then_some((Guarded::Conflicting, Select)));
            tests.extend((is_merge || upserts).then_some((Guarded::ToUpdate, Update)));
            tests.push((Guarded::Changed, Update));
            tests.extend(is_read.then_some((Guarded::Changed, Select)));
        }
        tests.extend((is_merge && has(Effect::Delete)).then_some((Guarded::ToDelete, Delete)));
        for (row, command) in tests {
            let is_new = matches!(row, Guarded::Proposed | Guarded::Changed);
            let secured = if is_new { &new } else { &old };
            let all = self.conditions(secured, command, is_new && command != Select)?;
            let guard = |(name, condition)| Guard { row, condition, rule: Rule::Policy(name) };
            modify.guards.extend(all.into_iter().map(guard));
        }
        // The condition of a view must not see a row that a policy hides.
        modify.guards.sort_by_key(|guard| matches!(guard.rule, Rule::View(_)));
        match modify.command {
            Command::Update => self.admit(&mut modify.source, modify.key, Update)?,
            Command::Delete => self.admit(&mut modify.source, modify.key, Delete)?,
            Command::Insert | Command::Merge => {}
        }
        match is_read || is_merge {
            true => self.admit(&mut modify.source, modify.key, Select),
            false => Ok(()),
        }
    }
}
