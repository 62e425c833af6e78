//! Row-level security: what policies read, and the roles that they bind.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_syntax::names::folded;
use quorate_syntax::{objects, walk};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{AccessExpr, Expr, Ident};

use super::{PolicyCommand, PolicyDef};
use crate::expressions::{parse, printed};
use crate::ids::ObjectId;
use crate::roles::{On, RoleDef};
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::views::ViewDef;

impl PolicyDef {
    /// The conditions.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.using.iter().chain(&self.check)
    }

    /// The qualified names of the users' relations that the conditions read.
    fn relations(&self) -> Vec<QualifiedName> {
        let mut names = Vec::new();
        for mut expr in self.texts().filter_map(|sql| parse(sql).ok()) {
            objects::visit_mut(&mut expr, &mut |kind, parts| {
                if let (objects::Kind::Relation, [schema, name]) = (kind, parts.as_slice())
                    && !matches!(schema.as_str(), "pg_catalog" | "information_schema")
                {
                    names.push(QualifiedName::new(schema, name));
                }
            });
        }
        names
    }

    /// Moves the policy to a copy of its table. Only the table itself has its name in the
    /// subqueries of a stored condition.
    pub fn rename_table(&mut self, from: &str, to: &str) {
        for sql in self.using.iter_mut().chain(&mut self.check) {
            let Ok(mut expr) = parse(sql) else { continue };
            let _ = walk::expressions_mut(&mut expr, |part| {
                let qualifier = match part {
                    Expr::CompoundIdentifier(parts) => parts.first_mut(),
                    // `t.a[1]` is parsed as two steps from `t`.
                    Expr::CompoundFieldAccess { root, access_chain } => {
                        match (&mut **root, access_chain.first()) {
                            (Expr::Identifier(first), Some(AccessExpr::Dot(_))) => Some(first),
                            _ => None,
                        }
                    }
                    _ => None,
                };
                if let Some(qualifier) = qualifier
                    && folded(qualifier) == from
                {
                    *qualifier = Ident::with_quote('"', to);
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
    pub fn check_policies_find(&self, exists: impl Fn(&QualifiedName) -> bool) -> SqlResult<()> {
        let database = self.name.database();
        let exists = |name: &QualifiedName| exists(&name.with_database(database));
        for policy in &self.rules.policies {
            if let Some(missing) = policy.relations().iter().find(|name| !exists(name)) {
                let name = &policy.name;
                let table = self.name.local();
                let message = format!(
                    "policy {name} on table {table} reads relation \"{}\", which does not exist",
                    missing.local()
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
        let access = self.access();
        let later = later.access();
        let has_other_owner = |table: &Arc<TableDef>| {
            let on = On::Object(table.id);
            table.rules.has_row_security && access.owner(on) != later.owner(on)
        };
        let differs = |role: &Arc<RoleDef>| {
            later
                .role(role.id)
                .is_none_or(|known| known.can != role.can || known.member_of != role.member_of)
        };
        let is_given_away = |view: &Arc<ViewDef>| {
            access.owner(On::Object(view.id)) != later.owner(On::Object(view.id))
        };
        !Arc::ptr_eq(access, later)
            && (access.roles().any(differs)
                || self.tables().any(has_other_owner)
                || self.views().any(is_given_away))
    }

    /// Whether a later catalog has changed or dropped a view or a routine.
    pub fn has_other_code_than(&self, later: &Self) -> bool {
        self.views().any(|view| later.view_by_id(view.id) != Some(view))
            || self.routines().any(|def| later.routine_by_id(def.id) != Some(def))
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
