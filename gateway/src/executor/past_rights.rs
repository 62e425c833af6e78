//! The privileges of a historical read. A role needs them at the timestamp that it reads too, or a
//! grant would open the values that were erased before it.

use std::sync::Arc;

use quorate_planner::catalog::policies::PolicyCommand;
use quorate_planner::catalog::roles::privileges::{Need, check_needs, relation};
use quorate_planner::catalog::roles::{On, Rights, denied};
use quorate_planner::catalog::routines::RoutineDef;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_proto::Timestamp;

/// The catalog of a session's database at the timestamp that its transaction reads.
#[derive(Debug, Clone)]
pub(crate) struct PastCatalog {
    pub(super) timestamp: Timestamp,
    /// An error fails only the statements that read a table.
    pub(super) catalog: SqlResult<Arc<CatalogSnapshot>>,
}

impl PastCatalog {
    /// Checks that a role could have read then what a plan of today's catalog reads.
    ///
    /// # Errors
    /// `42501`; `72000` if the catalog of that time is no longer kept.
    pub(super) fn check(
        &self,
        now: &CatalogSnapshot,
        role: ObjectId,
        needs: &[Need],
    ) -> SqlResult<()> {
        let tables = || needs.iter().filter(|need| now.table_by_id(need.relation).is_some());
        let views = || needs.iter().filter(|need| now.view_by_id(need.relation).is_some());
        let is_definer = |need: &&Need| {
            now.routine_by_id(need.relation).is_some_and(|def| def.properties.is_security_definer)
        };
        let routines = || needs.iter().filter(is_definer);
        if tables().chain(routines()).next().is_none() {
            return Ok(());
        }
        let then: &CatalogSnapshot = self.catalog.as_ref().map_err(SqlError::clone)?;
        if std::ptr::eq(then, now) {
            return Ok(());
        }
        let catalogs = Catalogs { then, now };
        let user =
            |need: &Need| need.role_of.map_or(role, |view| now.access().owner(On::Object(view)));
        let through_views = views()
            .try_for_each(|need| catalogs.check_code(user(need), need))
            .and_then(|()| tables().try_for_each(|need| catalogs.check_table(user(need), need)));
        let has_policies = |need: &Need| {
            let table = then.table_by_id(need.relation);
            table.is_some_and(|table| then.has_row_security(table, user(need)))
        };
        let same_routines = || {
            let used = Vec::from_iter(needs.iter().map(|need| need.relation));
            now.with_callees(&used).into_iter().try_for_each(|def| catalogs.check_body(role, def))
        };
        // A role that could read the tables themselves needs no view.
        through_views
            .and_then(|()| views().next().map_or(Ok(()), |_| same_routines()))
            .or_else(|error| {
                tables().try_for_each(|need| catalogs.check_table(role, need)).map_err(|_| error)
            })
            .and_then(|()| if tables().any(has_policies) { same_routines() } else { Ok(()) })
            .and_then(|()| routines().try_for_each(|need| catalogs.check_code(user(need), need)))
            .map_err(|error| {
                error
                    .with_detail("The role did not have this access at the time that is read.")
                    .with_hint("Read a later time, or as a role that had the access then.")
            })
    }
}

/// The catalog at the time that is read, and the one that the plan was made with.
struct Catalogs<'a> {
    then: &'a CatalogSnapshot,
    now: &'a CatalogSnapshot,
}

impl Catalogs<'_> {
    fn check_granted(&self, role: ObjectId, need: &Need) -> SqlResult<()> {
        check_needs(self.then, role, &[Need { role_of: None, ..need.clone() }])
    }

    /// A view or a `SECURITY DEFINER` routine lends the rights of its owner. It must have been
    /// granted then, with the same owner and text.
    fn check_code(&self, role: ObjectId, need: &Need) -> SqlResult<()> {
        let id = need.relation;
        let code = |catalog: &CatalogSnapshot| {
            let view = catalog.view_by_id(id).map(|def| (def.sql.clone(), def.security_invoker));
            let routine = catalog.routine_by_id(id);
            let routine = routine.map(|def| (def.body.clone(), def.properties.is_security_definer));
            (view, routine, catalog.access().owner(On::Object(id)))
        };
        if self.now.access().owner(On::Object(id)) == role {
            return Ok(());
        }
        match relation(self.now, id).filter(|_| code(self.then) != code(self.now)) {
            Some((_, kind, name)) => Err(denied(kind, name.local())),
            None => self.check_granted(role, need),
        }
    }

    /// A routine of another owner may be the filter of a view or a policy, so it must have had the
    /// same body then.
    fn check_body(&self, role: ObjectId, def: &RoutineDef) -> SqlResult<()> {
        let is_same = self.then.routine_by_id(def.id).is_some_and(|before| before.body == def.body);
        match is_same || self.now.access().owner(On::Object(def.id)) == role {
            true => Ok(()),
            false => Err(denied(def.kind.word(), def.name.local())),
        }
    }

    /// A table that did not exist then passes, because its read fails.
    fn check_table(&self, role: ObjectId, need: &Need) -> SqlResult<()> {
        let Some(table) = self.now.table_by_id(need.relation) else { return Ok(()) };
        let mut covered = Vec::new();
        if let Some(before) = self.then.table_by_id(table.id) {
            self.check_granted(role, need)?;
            self.check_policies(role, before, table)?;
            covered.extend(self.then.with_descendants(before).iter().map(|table| table.id));
            covered.sort_unstable();
        }
        // The rights on a table did not cover a partition or a child that has joined it since.
        for joined in self.now.with_descendants(table) {
            if covered.binary_search(&joined.id).is_err()
                && let Some(before) = self.then.table_by_id(joined.id)
            {
                self.check_granted(role, &Need::of(joined.id, Rights::SELECT, None))?;
                self.check_policies(role, before, table)?;
            }
        }
        Ok(())
    }

    /// The read applies today's policies. They must be the ones that bound the role then, if any.
    fn check_policies(&self, role: ObjectId, before: &TableDef, table: &TableDef) -> SqlResult<()> {
        let conditions = |catalog: &CatalogSnapshot, table: &TableDef| {
            let policies = catalog.policies(table, role, PolicyCommand::Select).into_iter();
            let conditions = policies.map(|policy| (policy.is_restrictive, policy.using.clone()));
            catalog.has_row_security(table, role).then(|| Vec::from_iter(conditions))
        };
        let then = conditions(self.then, before);
        match then.is_none() || then == conditions(self.now, table) {
            true => Ok(()),
            false => Err(denied("table", table.name.local())),
        }
    }
}
