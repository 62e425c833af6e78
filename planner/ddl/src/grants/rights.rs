//! The rights that statements on grants need.

use quorate_catalog::ObjectId;
use quorate_catalog::roles::privileges::lacks;
use quorate_catalog::roles::{On, Sort};
use quorate_types::error::SqlResult;

use super::{AccessOp, Objects};
use crate::rights::Checked;

impl Checked<'_> {
    /// Checks a transfer of a database, which needs `CREATEDB` unless the owner stays the same.
    fn gives_database(&self, database: On, to: &str) -> SqlResult<()> {
        let owner = self.access.owner(database);
        let stays = self.access.role_named(to).is_none_or(|role| role.id == owner);
        match stays || self.access.role(self.who).is_some_and(|role| role.can.create_db) {
            true => Ok(()),
            false => lacks("permission denied to change owner of database"),
        }
    }

    pub(crate) fn rights(&self, op: &AccessOp) -> SqlResult<()> {
        let may_become = |name: &String| self.gives_to(name);
        match op {
            // The grantor is checked for each object when the grant is applied.
            AccessOp::Grant { on: Objects::Later { makers, .. }, .. } => {
                makers.iter().try_for_each(may_become)
            }
            AccessOp::Grant { on: Objects::Named(sort, names), .. } => {
                names.iter().try_for_each(|name| self.names(*sort, name))
            }
            AccessOp::Grant { on: Objects::Routines(names), .. } => {
                let mut found = names.iter().filter_map(|name| name.find(self.catalog).ok());
                found.try_for_each(|def| self.names(Sort::Routine, &def.name))
            }
            AccessOp::Grant { .. } => Ok(()),
            AccessOp::Owner { sort, name, routine, to, .. } => {
                self.owns(*sort, name)?;
                routine.iter().try_for_each(|name| self.owns_named(name))?;
                may_become(to)?;
                match self.catalog.object(*sort, name) {
                    Ok(on @ On::Database(_)) => self.gives_database(on, to),
                    _ => Ok(()),
                }
            }
            AccessOp::Reassign { from, to } => {
                from.iter().chain([to]).try_for_each(may_become)?;
                let owners = from.iter().filter_map(|name| self.access.role_named(name));
                let owners: Vec<ObjectId> = owners.map(|role| role.id).collect();
                self.access
                    .objects()
                    .filter(|def| matches!(def.on, On::Database(_)) && owners.contains(&def.owner))
                    .try_for_each(|def| self.gives_database(def.on, to))
            }
        }
    }
}
