//! Changes the policies of a table.

use quorate_catalog::policies::{PolicyCommand, PolicyDef};
use quorate_catalog::store::change::changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::{Clauses, PolicyAction, PolicyOp};
use crate::messages;
use crate::subjects::{Subject, Subjects};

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
    /// Applies the statement. `id` is for a new policy.
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let is_missing = |error: &SqlError| {
            [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_OBJECT].contains(&error.sqlstate)
        };
        match self.changed(catalog, subjects.get(&self.table), id) {
            Ok(None) => Ok(()),
            Ok(Some(table)) => changed(table, change),
            Err(error) if self.if_exists && is_missing(&error) => {
                let message = match &self.action {
                    PolicyAction::Drop(name) if error.sqlstate == SqlState::UNDEFINED_OBJECT => {
                        messages::not_on_relation("policy", name, &self.table)
                    }
                    _ => format!("{}, skipping", error.message),
                };
                change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// The table after the statement; `None` if it stays as it is.
    fn changed(
        &self,
        catalog: &CatalogSnapshot,
        subject: Subject<'_>,
        id: ObjectId,
    ) -> SqlResult<Option<TableDef>> {
        let name = self.table.local();
        if subject.table(catalog).is_none_or(|table| table.materialized.is_some())
            && subject.is_relation()
        {
            let message = format!("\"{name}\" is not a table");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let old = subject.expect_table(catalog)?;
        let place = |policy: &String| {
            old.rules.policies.iter().position(|known| known.name == *policy).ok_or_else(|| {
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
                let name = free(name)?;
                let (roles, using, check, comment) = Default::default();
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
