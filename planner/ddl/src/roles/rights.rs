//! The rights that statements on roles need.

use quorate_catalog::roles::Sort;

use super::{RoleOp, RoleOptions};
use crate::rights::{Needs, Right, refusal};

const CHANGES_SUPERUSER: &str =
    "must be superuser to alter superuser roles or change superuser attribute";
const CHANGES_REPLICATION: &str = "must be superuser to alter replication roles";

impl Needs<'_> {
    fn is_superuser(&self, name: &str) -> bool {
        self.catalog.access().role_named(name).is_some_and(|role| role.can.superuser)
    }

    /// Changing a role. `CREATEROLE` does not allow changing superusers. With `by_itself`, the role
    /// may do it too.
    fn changes_role(&mut self, name: &str, by_itself: bool) {
        if self.is_superuser(name) {
            self.superuser(CHANGES_SUPERUSER);
        }
        let itself = self
            .catalog
            .access()
            .role_named(name)
            .filter(|_| by_itself)
            .map(|role| Right::Is(role.id));
        self.any_of(
            itself.into_iter().chain([Right::CreatesRoles]),
            refusal("permission denied to alter role"),
        );
    }

    /// Changing more of a role than its password and settings.
    pub(crate) fn manages_role(&mut self, name: &str) {
        self.changes_role(name, false);
    }

    fn grants_role(&mut self, name: &str) {
        let Some(role) = self.catalog.access().role_named(name) else { return };
        if role.can.superuser {
            self.superuser("must be superuser to alter superusers");
        }
        self.any_of(
            [Right::CreatesRoles, Right::Administers(role.id)],
            refusal(&format!("must have admin option on role \"{name}\"")),
        );
    }

    pub(crate) fn role(&mut self, op: &RoleOp) {
        match op {
            RoleOp::Create { options, .. } if options.superuser == Some(true) => {
                self.superuser("must be superuser to create superusers")
            }
            RoleOp::Create { options, .. }
                if options.replication == Some(true) || options.bypass_rls == Some(true) =>
            {
                self.superuser("must be superuser to create replication or bypassrls users")
            }
            RoleOp::Create { member_of, .. } => {
                self.any_of([Right::CreatesRoles], refusal("permission denied to create role"));
                member_of.iter().for_each(|of| self.grants_role(of));
            }
            RoleOp::Alter { options, .. }
                if options.replication.is_some() || options.bypass_rls.is_some() =>
            {
                self.superuser("must be superuser to change the replication or bypassrls attribute")
            }
            RoleOp::Alter { options, .. } if options.superuser.is_some() => {
                self.superuser(CHANGES_SUPERUSER)
            }
            RoleOp::Alter { name, options } => {
                let only_password =
                    RoleOptions { password: options.password.clone(), ..Default::default() };
                let by_itself = *options == only_password;
                self.changes_role(name, by_itself);
                // The login of a replication role reads every change.
                match self.catalog.access().role_named(name).filter(|role| role.can.replication) {
                    Some(role) if by_itself => {
                        self.any_of([Right::Is(role.id)], refusal(CHANGES_REPLICATION))
                    }
                    Some(_) => self.superuser(CHANGES_REPLICATION),
                    None => {}
                }
            }
            RoleOp::Rename(name, _) => self.manages_role(name),
            RoleOp::SetForAll { .. } => {
                self.superuser("must be superuser to alter settings globally")
            }
            RoleOp::Set { name, .. } | RoleOp::SetInDatabase { role: Some(name), .. } => {
                self.changes_role(name, true)
            }
            RoleOp::SetInDatabase { database, .. } | RoleOp::LimitDatabase { database, .. } => {
                self.owns_unqualified(Sort::Database, database)
            }
            RoleOp::Drop { names, .. } => {
                if names.iter().any(|name| self.is_superuser(name)) {
                    self.superuser("must be superuser to drop superusers");
                }
                self.any_of([Right::CreatesRoles], refusal("permission denied to drop role"));
            }
            RoleOp::Members { roles, alters_group, .. } => {
                roles.iter().for_each(|of| self.grants_role(of));
                if *alters_group {
                    let hint = "With ADMIN OPTION, use GRANT and REVOKE.";
                    self.any_of(
                        [Right::CreatesRoles],
                        refusal("permission denied to alter role").with_hint(hint),
                    );
                }
            }
        }
    }
}
