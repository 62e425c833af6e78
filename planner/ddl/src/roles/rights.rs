//! The rights that statements on roles need.

use quorate_catalog::roles::not_owner;
use quorate_catalog::roles::privileges::lacks;
use quorate_types::error::SqlResult;

use super::{RoleOp, RoleOptions};
use crate::rights::Checked;

impl Checked<'_> {
    fn can_make_roles(&self) -> bool {
        self.access.role(self.who).is_some_and(|role| role.can.create_role)
    }

    /// Checks a change of a role. `CREATEROLE` does not allow creating or changing superusers.
    pub(crate) fn changes_role(&self, name: &str, options: &RoleOptions) -> SqlResult<()> {
        let role = self.access.role_named(name);
        if role.is_some_and(|role| role.can.superuser) || options.superuser.is_some() {
            return lacks(
                "must be superuser to alter superuser roles or change superuser attribute",
            );
        }
        let own_password = RoleOptions { password: options.password.clone(), ..Default::default() };
        let is_own = role.is_some_and(|role| role.id == self.who) && *options == own_password;
        match is_own || self.can_make_roles() {
            true => Ok(()),
            false => lacks("permission denied to alter role"),
        }
    }

    pub(crate) fn role(&self, op: &RoleOp) -> SqlResult<()> {
        match op {
            RoleOp::Create { options, .. } if options.superuser == Some(true) => {
                lacks("must be superuser to create superusers")
            }
            RoleOp::Create { options, .. }
                if options.replication == Some(true) || options.bypass_rls == Some(true) =>
            {
                lacks("must be superuser to create replication or bypassrls users")
            }
            RoleOp::Alter { options, .. }
                if options.replication.is_some() || options.bypass_rls.is_some() =>
            {
                lacks("must be superuser to change the replication or bypassrls attribute")
            }
            RoleOp::Create { member_of, .. } => {
                if !self.can_make_roles() {
                    return lacks("permission denied to create role");
                }
                member_of.iter().try_for_each(|of| self.grants_role(of))
            }
            RoleOp::Alter { name, options } => self.changes_role(name, options),
            RoleOp::Rename(name, _) => self
                .changes_role(name, &RoleOptions { create_db: Some(false), ..Default::default() }),
            RoleOp::SetForAll { .. } => lacks("must be superuser to alter settings globally"),
            RoleOp::Set { name, .. } | RoleOp::SetInDatabase { role: Some(name), .. } => {
                self.changes_role(name, &RoleOptions::default())
            }
            RoleOp::SetInDatabase { database, .. } => {
                let owner = self.access.owner(self.catalog.database_named(database)?);
                if self.access.has_rights_of(self.who, owner) {
                    Ok(())
                } else {
                    Err(not_owner("database", database))
                }
            }
            RoleOp::Drop { names, .. } => {
                let superuser = |name: &String| {
                    self.access.role_named(name).is_some_and(|role| role.can.superuser)
                };
                if names.iter().any(superuser) {
                    return lacks("must be superuser to drop superusers");
                }
                match self.can_make_roles() {
                    true => Ok(()),
                    false => lacks("permission denied to drop role"),
                }
            }
            RoleOp::Members { roles, .. } => roles.iter().try_for_each(|of| self.grants_role(of)),
        }
    }

    fn grants_role(&self, name: &str) -> SqlResult<()> {
        let Some(role) = self.access.role_named(name) else { return Ok(()) };
        if role.can.superuser {
            return lacks("must be superuser to alter superusers");
        }
        match self.can_make_roles() || self.access.administers(self.who, role.id) {
            true => Ok(()),
            false => lacks(&format!("must have admin option on role \"{name}\"")),
        }
    }
}
