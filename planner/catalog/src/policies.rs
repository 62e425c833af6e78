//! Row-level security: the statements on policies, and the roles that a table's policies bind.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_syntax::names::folded;
use quorate_syntax::{objects, walk};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{
    database_of, in_database, in_schema, local, parts, schema_without_database,
};
use serde::{Deserialize, Serialize};
use sqlparser::ast::{Expr, Ident};

use crate::change::{CatalogChange, changed};
use crate::defs::{ObjectId, TableDef, ViewDef};
use crate::expressions::{parse, printed};
use crate::roles::{On, RoleDef};
use crate::rules::{PolicyCommand, PolicyDef};
use crate::snapshot::CatalogSnapshot;

/// The role for which a statement is bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Viewer {
    /// The current role.
    pub role: ObjectId,
    /// `row_security`. Without it, a statement to which a policy would apply fails.
    pub row_security: bool,
}

/// A statement on the row-level security of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyOp {
    /// The table.
    pub table: String,
    /// `IF EXISTS`
    pub if_exists: bool,
    /// What is done.
    pub action: PolicyAction,
}

/// What a statement does with policies. The first text names the policy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PolicyAction {
    /// `CREATE POLICY`; true with `AS RESTRICTIVE`.
    Create(String, PolicyCommand, bool, Clauses),
    /// `ALTER POLICY`
    Alter(String, Clauses),
    /// `ALTER POLICY … RENAME TO`
    Rename(String, String),
    /// `DROP POLICY`
    Drop(String),
    /// `COMMENT ON POLICY`
    Comment(String, Option<String>),
    /// `ENABLE` or `DISABLE ROW LEVEL SECURITY`
    Enable(bool),
    /// `FORCE` or `NO FORCE ROW LEVEL SECURITY`
    Force(bool),
}

/// The clauses that creating and altering a policy have in common.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Clauses {
    /// `TO`
    pub roles: Vec<String>,
    /// `USING`
    pub using: Option<String>,
    /// `WITH CHECK`
    pub check: Option<String>,
}

impl Clauses {
    fn apply(&self, catalog: &CatalogSnapshot, policy: &mut PolicyDef) -> SqlResult<()> {
        if self.check.is_some()
            && matches!(policy.command, PolicyCommand::Select | PolicyCommand::Delete)
        {
            return Err(SqlError::syntax("WITH CHECK cannot be applied to SELECT or DELETE"));
        }
        if self.using.is_some() && policy.command == PolicyCommand::Insert {
            return Err(SqlError::syntax("only WITH CHECK expression allowed for INSERT"));
        }
        if self.roles.iter().any(|name| name == "public") {
            policy.roles.clear();
        } else if !self.roles.is_empty() {
            let id = |name: &String| catalog.access().expect_role(name).map(|role| role.id);
            policy.roles = self.roles.iter().map(id).collect::<SqlResult<_>>()?;
        }
        policy.using = self.using.clone().or(policy.using.take());
        policy.check = self.check.clone().or(policy.check.take());
        Ok(())
    }
}

impl PolicyOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            PolicyAction::Create(..) => "CREATE POLICY",
            PolicyAction::Alter(..) | PolicyAction::Rename(..) => "ALTER POLICY",
            PolicyAction::Drop(_) => "DROP POLICY",
            PolicyAction::Comment(..) => "COMMENT",
            PolicyAction::Enable(_) | PolicyAction::Force(_) => "ALTER TABLE",
        }
    }

    /// The roles and the conditions that the statement gives.
    pub fn clauses_mut(&mut self) -> Option<&mut Clauses> {
        match &mut self.action {
            PolicyAction::Create(.., clauses) | PolicyAction::Alter(_, clauses) => Some(clauses),
            _ => None,
        }
    }

    /// Applies the statement. `id` is for a new policy.
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let is_missing = |error: &SqlError| {
            [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_OBJECT].contains(&error.sqlstate)
        };
        match self.changed(catalog, id) {
            Ok(None) => Ok(()),
            Ok(Some(table)) => changed(table, change),
            Err(error) if self.if_exists && is_missing(&error) => {
                let message = error.message.replace(" for table ", " for relation ") + ", skipping";
                change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// The table after the statement; `None` if it stays as it is.
    fn changed(&self, catalog: &CatalogSnapshot, id: ObjectId) -> SqlResult<Option<TableDef>> {
        let name = local(&self.table);
        if catalog.table(&self.table).is_none_or(|table| table.materialized.is_some())
            && catalog.is_taken(&self.table)
        {
            let message = format!("\"{name}\" is not a table");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let old = catalog.expect_table(&self.table)?;
        let place = |policy: &String| {
            old.rules.policies.iter().position(|it| it.name == *policy).ok_or_else(|| {
                let message = format!("policy \"{policy}\" for table \"{name}\" does not exist");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        };
        let free = |policy: &String| {
            let message = format!("policy \"{policy}\" for table \"{name}\" already exists");
            let taken = SqlError::new(SqlState::DUPLICATE_OBJECT, message);
            if place(policy).is_ok() { Err(taken) } else { Ok(policy.clone()) }
        };
        let mut table = TableDef::clone(old);
        let policies = &mut table.rules.policies;
        match &self.action {
            &PolicyAction::Create(ref name, command, is_restrictive, ref clauses) => {
                let (name, (roles, using, check, comment)) = (free(name)?, Default::default());
                let mut policy =
                    PolicyDef { id, name, command, is_restrictive, roles, using, check, comment };
                clauses.apply(catalog, &mut policy)?;
                policies.push(policy);
            }
            PolicyAction::Alter(name, clauses) => {
                clauses.apply(catalog, &mut policies[place(name)?])?
            }
            PolicyAction::Rename(name, to) => policies[place(name)?].name = free(to)?,
            PolicyAction::Drop(name) => drop(policies.remove(place(name)?)),
            PolicyAction::Comment(name, text) => {
                policies[place(name)?].comment = text.clone().filter(|text| !text.is_empty());
            }
            PolicyAction::Enable(is_on) => table.rules.has_row_security = *is_on,
            PolicyAction::Force(is_on) => table.rules.forces_row_security = *is_on,
        }
        table.rules.policies.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((table != **old).then_some(table))
    }
}

impl PolicyDef {
    /// The conditions.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.using.iter().chain(&self.check)
    }

    /// The conditions, to change them.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.using.iter_mut().chain(&mut self.check)
    }

    /// The full names of the users' relations that the conditions read.
    fn relations(&self) -> Vec<String> {
        let mut names = Vec::new();
        for mut expr in self.texts().filter_map(|sql| parse(sql).ok()) {
            objects::visit_mut(&mut expr, &mut |kind, parts| {
                if let (objects::Kind::Relation, [schema, name]) = (kind, parts.as_slice())
                    && !matches!(
                        schema_without_database(schema),
                        "pg_catalog" | "information_schema"
                    )
                {
                    names.push(in_schema(schema, name));
                }
            });
        }
        names
    }

    /// Moves the policy to a copy of its table. Only the table itself has its name in the
    /// subqueries of a stored condition.
    pub fn rename_table(&mut self, from: &str, to: &str) {
        for sql in self.texts_mut() {
            let Ok(mut expr) = parse(sql) else { continue };
            let _ = walk::expressions_mut(&mut expr, |part| {
                if let Expr::CompoundIdentifier(parts) = part
                    && folded(&parts[0]) == from
                {
                    parts[0] = Ident::with_quote('"', to);
                }
                ControlFlow::<()>::Continue(())
            });
            *sql = printed(&expr);
        }
    }
}

impl TableDef {
    /// Refuses to restore a policy without a relation that it reads: a role that created one of
    /// that name later would decide what the policy admits.
    pub fn check_policies_find(&self, exists: impl Fn(&String) -> bool) -> SqlResult<()> {
        let database = database_of(parts(&self.name).0);
        let exists =
            |name: &String| exists(&database.map_or(name.clone(), |it| in_database(it, name)));
        for policy in &self.rules.policies {
            if let Some(missing) = policy.relations().iter().find(|name| !exists(name)) {
                let (name, table) = (&policy.name, local(&self.name));
                let message = format!(
                    "policy {name} on table {table} reads relation \"{}\", which does not exist",
                    local(missing)
                );
                return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
                    .with_hint("Restore that relation first, or in the same statement."));
            }
        }
        Ok(())
    }
}

impl CatalogSnapshot {
    /// Whether a role may use only the rows of a table that its policies admit.
    pub fn has_row_security(&self, table: &TableDef, role: ObjectId) -> bool {
        table.rules.has_row_security && {
            let access = self.access();
            let owns = access.has_rights_of(role, access.owner(On::Object(table.id)));
            let bypasses = access.role(role).is_some_and(|role| role.can.bypass_rls);
            !(access.is_superuser(role) || bypasses || owns && !table.rules.forces_row_security)
        }
    }

    /// Whether some policy may bind other roles in a later catalog, although its table is the same.
    pub fn binds_other_roles_than(&self, later: &Self) -> bool {
        let (access, later) = (self.access(), later.access());
        let has_other_owner = |table: &Arc<TableDef>| {
            let on = On::Object(table.id);
            table.rules.has_row_security && access.owner(on) != later.owner(on)
        };
        let differs = |role: &Arc<RoleDef>| {
            later
                .role(role.id)
                .is_none_or(|it| it.can != role.can || it.member_of != role.member_of)
        };
        let is_given_away = |view: &Arc<ViewDef>| {
            access.owner(On::Object(view.id)) != later.owner(On::Object(view.id))
        };
        !Arc::ptr_eq(access, later)
            && (access.roles().any(differs)
                || self.tables().any(has_other_owner)
                || self.views().any(is_given_away))
    }

    /// The policies of a table for a role and a command, by name.
    pub fn policies<'t>(
        &self,
        table: &'t TableDef,
        role: ObjectId,
        command: PolicyCommand,
    ) -> Vec<&'t PolicyDef> {
        let is_member = |of: &ObjectId| self.access().has_rights_of(role, *of);
        let applies = |policy: &&PolicyDef| {
            [command, PolicyCommand::All].contains(&policy.command)
                && (policy.roles.is_empty() || policy.roles.iter().any(is_member))
        };
        table.rules.policies.iter().filter(applies).collect()
    }
}
