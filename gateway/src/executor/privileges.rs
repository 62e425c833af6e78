//! Privilege checks. A session acts as the role it logged in as, or as another that it is a member
//! of (`SET ROLE`). Every plan, command and schema change is checked here before it runs.
//!
//! A new open cluster admits a user name that is not a role, which then acts as the first role.

use std::sync::Arc;

use quorate_planner::catalog::policies::PolicyCommand;
use quorate_planner::catalog::roles::hba::{HBA, ONLY_DATABASE, Rules};
use quorate_planner::catalog::roles::privileges::{self, Need, check_needs, check_superuser};
use quorate_planner::catalog::roles::restricted::is_restricted;
use quorate_planner::catalog::roles::{FIRST, On, Rights, Sort, denied};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::ddl::grants::{AccessOp, Issuer};
use quorate_planner::ddl::roles::{NewPassword, RoleOp};
use quorate_planner::ddl::routines::Property;
use quorate_planner::ddl::{BoundDdl, DdlOp, Origin};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::TableMode;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::copy::{Copy, Of};
use quorate_planner::plan::Prepared;
use quorate_planner::rows::Demands;

use super::client::{Client, Hello};
use super::settings::chosen::with_id;
use super::settings::defs::{NO_ROLE, ROLE, SESSION_USER};
use super::settings::effects::{check_level, stored_by};
use super::settings::{SessionSettings, joined};
use super::transaction::Transaction;
use crate::Gateway;

/// A role id without any rights.
const NOBODY: ObjectId = ObjectId(u64::MAX);

/// The role with this name. In an open cluster an unknown name maps to the first role.
pub(crate) fn role_id(catalog: &CatalogSnapshot, name: &str, is_open: bool) -> ObjectId {
    match catalog.access().role_named(name) {
        Some(role) => role.id,
        None if is_open => FIRST,
        None => NOBODY,
    }
}

/// Checks that a role may begin a session.
///
/// # Errors
/// `42501` if the role may not connect to the database; `53300` if the role or the database has
/// reached its session limit.
pub(super) fn admit(
    gateway: &Gateway,
    catalog: &CatalogSnapshot,
    hello: &Hello,
) -> Result<(), SqlError> {
    let access = catalog.access();
    let login_role = role_id(catalog, &hello.user, gateway.is_open());
    if !access.rights(login_role, catalog.database(), Sort::Database).has(Rights::CONNECT) {
        return Err(denied("database", &hello.database)
            .with_detail("User does not have CONNECT privilege."));
    }
    let role = access.role(login_role).filter(|role| role.name == hello.user);
    let mut limits = role.iter().flat_map(|role| &role.settings);
    if let Some((_, only)) = limits.find(|(name, _)| name == ONLY_DATABASE)
        && *only != hello.database
    {
        return Err(denied("database", &hello.database)
            .with_detail(format!("The role is limited to another database by {ONLY_DATABASE}.")));
    }
    if let Some(most) = role.filter(|role| !role.can.superuser).and_then(|role| role.sessions_max) {
        let sessions = gateway.cancels.activities();
        let open = sessions.iter().filter(|(_, activity)| activity.is_of(login_role, &hello.user));
        if open.count() >= most as usize {
            let message = format!("too many connections for role \"{}\"", hello.user);
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
    }
    let most = access.of(catalog.database()).and_then(|def| def.sessions_max);
    if let Some(most) = most.filter(|_| !access.is_superuser(login_role)) {
        let sessions = gateway.cancels.activities();
        let open = sessions.iter().filter(|(_, activity)| activity.has_database(&hello.database));
        if open.count() >= most as usize {
            let message = format!("too many connections for database \"{}\"", hello.database);
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
    }
    Ok(())
}

/// Applies the initial settings of a session: the cluster's, then the role's, then the client's.
/// Invalid stored settings are skipped and returned as warnings.
///
/// # Errors
/// `42501` if the role may not assume the requested role.
pub(super) fn begin_session(
    gateway: &Gateway,
    catalog: &Arc<CatalogSnapshot>,
    hello: &Hello,
    settings: &mut SessionSettings,
) -> Result<Vec<SqlError>, SqlError> {
    let access = catalog.access();
    let login_role = role_id(catalog, &hello.user, gateway.is_open());
    let role = access.role(login_role).filter(|role| role.name == hello.user);
    let privileges = Privileges {
        catalog: catalog.clone(),
        newer: None,
        login: login_role,
        session_user: login_role,
        role: login_role,
        is_open: gateway.is_open(),
    };
    let mut left_out = Vec::new();
    let stored = access.settings(catalog.database(), role.map(|role| role.id));
    for (name, value) in
        stored.into_iter().filter(|(name, _)| *name != HBA && *name != SESSION_USER)
    {
        let is_of_system = access.system.0.get(name).is_some_and(|stored| stored == value);
        let kept = privileges.kept_value(name, value);
        let set = privileges.check_role(name, value).and_then(|()| match is_of_system {
            true => settings.set_for_system(name, &kept),
            false => settings.set_at_start(name, &kept),
        });
        left_out.extend(set.err().map(|why| SqlError::new(SqlState::WARNING, why.message.clone())));
    }
    for (name, value) in
        hello.settings.iter().filter(|setting| !setting.0.eq_ignore_ascii_case(SESSION_USER))
    {
        privileges.check_setting(name, value)?;
        settings.set_at_start(name, &privileges.kept_value(name, value))?;
    }
    let is_superuser = privileges.with(settings).is_superuser();
    settings.set_superuser(is_superuser);
    catalog.locale().into_iter().for_each(|locale| settings.set_locale(locale));
    // The client receives all reported settings when the session begins.
    settings.take_changes();
    Ok(left_out)
}

/// A snapshot of the session's roles, and of the catalogs that their rights are checked in.
#[derive(Debug, Clone)]
pub(crate) struct Privileges {
    /// The catalog that the session uses.
    pub(super) catalog: Arc<CatalogSnapshot>,
    /// The node's catalog, if it is newer. A right that it lacks has been revoked.
    pub(super) newer: Option<Arc<CatalogSnapshot>>,
    /// The role that the session logged in as.
    pub(super) login: ObjectId,
    /// `session_user`
    session_user: ObjectId,
    /// The role that the session acts as.
    pub(super) role: ObjectId,
    /// Whether the cluster runs without authentication.
    is_open: bool,
}

impl Privileges {
    /// The current privileges of a session.
    pub(super) fn of(
        gateway: &Gateway,
        client: &Client,
        settings: &SessionSettings,
        txn: &Transaction,
    ) -> Self {
        let catalog = txn.catalog();
        let is_open = gateway.is_open();
        // A role that is renamed keeps its sessions. Those of a dropped one pass to no other role.
        let login = match client.role {
            Some(id) if catalog.access().role(id).is_some() => id,
            Some(_) => NOBODY,
            None => role_id(&catalog, &client.user, is_open),
        };
        Self {
            catalog,
            newer: txn.newer_catalog(),
            login,
            session_user: login,
            role: login,
            is_open,
        }
        .with(settings)
    }

    /// The privileges of the same login with other settings.
    pub(super) fn with(self, settings: &SessionSettings) -> Self {
        let cached = settings.cached();
        let access = self.catalog.access();
        let chosen = |name: &str, id: Option<ObjectId>| match id {
            Some(id) => access.role(id).map_or(NOBODY, |role| role.id),
            None => role_id(&self.catalog, name, false),
        };
        // A login that is no longer a superuser stays the ordinary user that it has become.
        let stays = |id: ObjectId| self.login != NOBODY && !access.is_superuser(id);
        let holds = || access.is_superuser(self.login) || cached.session_user_id.is_some_and(stays);
        let user = cached.session_user.as_deref().filter(|_| holds());
        let session_user = user.map_or(self.login, |name| chosen(name, cached.session_user_id));
        let role = cached.role.as_deref().map_or(session_user, |name| chosen(name, cached.role_id));
        Self { session_user, role, ..self }
    }

    /// The form in which the session keeps the value of a setting: a role has its id.
    pub(super) fn kept_value(&self, setting: &str, value: &str) -> String {
        let names_role = [ROLE, SESSION_USER].iter().any(|name| name.eq_ignore_ascii_case(setting));
        match self.catalog.access().role_named(value).filter(|_| names_role && value != NO_ROLE) {
            Some(role) => with_id(value, role.id),
            None => value.to_owned(),
        }
    }

    /// `current_user`, for a session that has `given` this name as its user.
    pub(super) fn current_name<'a>(
        &'a self,
        settings: &SessionSettings,
        given: &'a str,
    ) -> &'a str {
        match settings.cached().role {
            Some(_) => self.catalog.access().name_of(self.role),
            None => self.session_name(given),
        }
    }

    /// `session_user`. The name that the session has `given` may be another role's by now.
    pub(super) fn session_name<'a>(&'a self, given: &'a str) -> &'a str {
        match self.is_open && self.session_user == FIRST {
            true => given,
            false => self.catalog.access().name_of(self.session_user),
        }
    }

    /// Whether the current role is a superuser.
    pub(super) fn is_superuser(&self) -> bool {
        self.catalog.access().is_superuser(self.role)
    }

    /// Checks that the session may give a setting this value.
    ///
    /// # Errors
    /// `42501`; `22023` for an unknown role.
    pub(super) fn check_setting(&self, setting: &str, value: &str) -> Result<(), SqlError> {
        let name = setting.to_ascii_lowercase();
        if is_restricted(&name) && !self.is_superuser() {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to set parameter \"{name}\""),
            ));
        }
        self.check_role(setting, value)
    }

    /// Checks that the session may assume the role that a setting names, if it names one.
    fn check_role(&self, setting: &str, value: &str) -> Result<(), SqlError> {
        let is_user = setting.eq_ignore_ascii_case(SESSION_USER);
        if !is_user && !setting.eq_ignore_ascii_case(ROLE) || value == NO_ROLE {
            return Ok(());
        }
        let access = self.catalog.access();
        let Some(role) = access.role_named(value) else {
            let message = format!("role \"{value}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        };
        let may = |catalog: &Arc<CatalogSnapshot>| match is_user {
            true => role.id == self.login || catalog.access().is_superuser(self.login),
            false => catalog.access().may_become(self.session_user, role.id),
        };
        match may(&self.catalog) && self.newer.as_ref().is_none_or(may) {
            true => Ok(()),
            false => {
                let what = if is_user { "session authorization" } else { "role" };
                let message = format!("permission denied to set {what} \"{value}\"");
                Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
            }
        }
    }

    /// Checks a right in the transaction's catalog, and in the newest one: a `REVOKE` applies to
    /// the next statement of a transaction that is already open.
    fn check(
        &self,
        right: impl Fn(&CatalogSnapshot, ObjectId) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        right(&self.catalog, self.role)?;
        self.newer.as_ref().map_or(Ok(()), |newer| right(newer, self.role))
    }

    /// # Errors
    /// `42501`
    pub(super) fn check_needs(&self, needs: &[Need]) -> Result<(), SqlError> {
        self.check(|catalog, role| check_needs(catalog, role, needs))?;
        self.newer
            .iter()
            .try_for_each(|newer| newer.check_unrestricted_since(&self.catalog, self.role))
    }

    /// The same for the needs of a plan, which remembers its last check.
    pub(super) fn check_demands(&self, demands: &Demands) -> Result<(), SqlError> {
        match self.newer {
            Some(_) => self.check_needs(&demands.needs),
            None => demands.check_role(&self.catalog, self.role),
        }
    }

    /// Checks that the newest catalog has the same policies, views and routines for a plan. A
    /// historical block cannot switch to that catalog.
    ///
    /// # Errors
    /// `40001`
    pub(super) fn check_same_rules(&self, needs: &[Need]) -> Result<(), SqlError> {
        let Some(newer) = &self.newer else { return Ok(()) };
        let applied = |catalog: &CatalogSnapshot, need: &Need| {
            let table = catalog.table_by_id(need.relation)?;
            let owner = |view| catalog.access().owner(On::Object(view));
            let role = need.role_of.map_or(self.role, owner);
            let policies = catalog.policies(table, role, PolicyCommand::Select);
            let policies = Vec::from_iter(policies.into_iter().cloned());
            catalog.has_row_security(table, role).then_some(policies)
        };
        let is_changed = |need: &Need| {
            applied(newer, need).is_some_and(|now| applied(&self.catalog, need) != Some(now))
        };
        if needs.iter().any(is_changed) {
            let message = "row-level security was changed while the transaction was running";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        let is_replaced = |need: &Need| {
            let id = need.relation;
            self.catalog.view_by_id(id) != newer.view_by_id(id)
                || self.catalog.routine_by_id(id) != newer.routine_by_id(id)
        };
        if needs.iter().any(is_replaced) {
            let message = "a view or a routine was changed while the transaction was running";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        Ok(())
    }

    /// Checks that the current role may use the schema of a name.
    pub(super) fn check_schema_of(&self, name: &QualifiedName) -> Result<(), SqlError> {
        self.check(|catalog, role| privileges::check_schema(catalog, role, name))
    }

    /// Returns an error with only the row values and the statements that the role may read.
    pub fn redact(&self, error: &SqlError) -> SqlError {
        if error.quotes.is_some() {
            let catalogs = || std::iter::once(&self.catalog).chain(&self.newer);
            return error.clone().reveal(|secret| {
                catalogs().all(|catalog| super::secrets::may_see(catalog, self.role, secret))
            });
        }
        let catalog = &self.catalog;
        let role = self.role;
        let mut redacted = error.clone();
        let access = catalog.access();
        let quotes_rows = ["23", "40", "44", "55P03", "57014"]
            .iter()
            .any(|class| error.sqlstate.code().starts_with(class));
        if !quotes_rows || access.is_superuser(role) {
            return redacted;
        }
        // An error that names no table may quote rows of any; one about a foreign key, of both.
        let is_meant = |table: &&Arc<TableDef>| {
            error.table.as_deref().is_none_or(|name| name == table.name.local())
        };
        let mut meant = catalog.tables().filter(is_meant).flat_map(|table| {
            let keys = table.foreign_keys.iter();
            let broken = keys.filter(|key| Some(&key.name) == error.constraint.as_ref());
            let parents = catalog.ancestors(table).filter(|table| table.rules.has_row_security);
            broken.map(|key| key.parent).chain([table.id]).chain(parents.map(|table| table.id))
        });
        let may_read = |id| {
            self.check_needs(&[Need::of(id, Rights::SELECT, None)]).is_ok()
                && catalog
                    .table_by_id(id)
                    .is_none_or(|table| !catalog.has_row_security(table, role))
        };
        if !meant.all(may_read) {
            redacted.detail = None;
        }
        redacted
    }

    /// Checks that the owner of a materialized view may read everything that its query reads.
    ///
    /// # Errors
    /// `42501`
    pub(super) fn check_owner_may(
        &self,
        view: &QualifiedName,
        plan: &Prepared,
    ) -> Result<(), SqlError> {
        let catalog = &self.catalog;
        let on = catalog.object(Sort::Table, view)?;
        check_needs(catalog, catalog.access().owner(on), &plan.demands.needs)
    }

    /// # Errors
    /// `42501`
    pub(super) fn check_superuser(&self, what: &str) -> Result<(), SqlError> {
        self.check(|catalog, role| check_superuser(catalog, role, what))
    }

    /// # Errors
    /// `42501`
    pub(super) fn check_copy(&self, copy: &Copy) -> Result<(), SqlError> {
        let catalog = &self.catalog;
        let Of::Table(name, columns) = &copy.of else { return Ok(()) };
        let Some(table) = catalog.table(name) else { return Ok(()) };
        let named = table
            .visible_columns()
            .filter(|column| columns.is_empty() || columns.contains(&column.name));
        let columns = Some(named.map(|column| column.id).collect());
        let needs = [Need::of(table.id, Rights::INSERT, columns)];
        self.check(|catalog, role| check_needs(catalog, role, &needs))
    }

    /// Checks that the role may lock a table in a mode.
    ///
    /// # Errors
    /// `42501`
    pub(super) fn check_lock(
        &self,
        id: ObjectId,
        view: Option<ObjectId>,
        mode: TableMode,
    ) -> Result<(), SqlError> {
        let enough = [
            (Rights::UPDATE, true),
            (Rights::DELETE, true),
            (Rights::TRUNCATE, true),
            (Rights::INSERT, mode.is_weak()),
            (Rights::SELECT, mode == TableMode::AccessShare),
        ];
        self.check(|catalog, role| {
            // The relations below a view need the rights of its owner.
            let role = view.map_or(role, |view| catalog.access().owner(On::Object(view)));
            let rights = catalog.access().rights(role, On::Object(id), Sort::Table);
            let may = enough.iter().any(|(needed, counts)| *counts && rights.has(*needed));
            // The newest catalog lacks a table that the transaction has made.
            match catalog.name_by_id(id).filter(|_| !may) {
                None => Ok(()),
                Some(name) if catalog.view_by_id(id).is_some() => Err(denied("view", name.local())),
                Some(name) => Err(denied("table", name.local())),
            }
        })
    }

    /// Refuses to drop a role that the session acts as. A role that may drop none gets that error.
    fn check_not_in_use(&self, name: &str) -> Result<(), SqlError> {
        let access = self.catalog.access();
        let may_drop =
            access.role(self.role).is_some_and(|role| role.can.superuser || role.can.create_role);
        let which = match access.role_named(name).filter(|_| may_drop).map(|role| role.id) {
            // The first role has an error of its own.
            Some(FIRST) => return Ok(()),
            Some(id) if id == self.role => "current",
            Some(id) if id == self.session_user => "session",
            _ => return Ok(()),
        };
        Err(SqlError::new(SqlState::OBJECT_IN_USE, format!("{which} user cannot be dropped")))
    }

    /// Checks the settings in a statement on roles, and replaces a password by its verifier.
    fn issue_for_roles(&self, settings: &SessionSettings, op: &mut RoleOp) -> Result<(), SqlError> {
        match op {
            RoleOp::SetForAll { setting: Some(name), value: Some(value) } => match name == HBA {
                true => drop(Rules::parse(value)?),
                false => settings.clone().set_for_system(name, value)?,
            },
            RoleOp::SetInDatabase { setting: Some(name), value: Some(value), .. } => {
                self.check_setting(name, value)?;
                settings.clone().set_at_start(name, value)?;
            }
            RoleOp::Set { setting: Some(name), .. }
            | RoleOp::SetInDatabase { setting: Some(name), .. } => {
                self.check_setting(name, NO_ROLE)?;
            }
            RoleOp::Set { keeps_restricted, .. }
            | RoleOp::SetInDatabase { keeps_restricted, .. } => {
                *keeps_restricted = !self.is_superuser();
            }
            RoleOp::Drop { names, .. } => {
                names.iter().try_for_each(|name| self.check_not_in_use(name))?;
            }
            other => {
                if let Some(password) = other.password()
                    && let NewPassword::Plain(plain) = password
                {
                    *password = quorate_services::schema::password::stored(plain)?;
                }
            }
        }
        Ok(())
    }

    /// Completes a schema change for this session, and records the issuing role.
    ///
    /// # Errors
    /// `42501`; `0A000` for a password that is hashed by MD5.
    pub(super) fn issued(
        &self,
        settings: &SessionSettings,
        op: &DdlOp,
        origin: Origin,
    ) -> Result<BoundDdl, SqlError> {
        let catalog = &self.catalog;
        let mut op = op.clone();
        // PostgreSQL accepts what is refused here, and its dumps must load.
        let mut warnings = Vec::new();
        let mut unless_dumped = |checked: Result<(), SqlError>, outcome: &str| match checked {
            Err(error)
                if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED
                    && !settings.cached().checks_bodies =>
            {
                let message = format!("{}, and {outcome}", error.message);
                warnings.push(SqlError::new(SqlState::WARNING, message));
                Ok(())
            }
            other => other,
        };
        unless_dumped(op.check_deferral(), "the key is checked at once")?;
        stored_by(&op).map_or(Ok(()), |(level, name, _)| check_level(name, level))?;
        // Dumps from other clusters name owners that do not exist here.
        let skips_owner = self.is_open && !settings.cached().checks_bodies;
        match &mut op {
            DdlOp::Collation(collation) => {
                unless_dumped(collation.check_options(catalog), "no query can order by it")?;
            }
            DdlOp::Role(role) => self.issue_for_roles(settings, role)?,
            DdlOp::Trigger(trigger) => trigger.issued_by(catalog, self.role),
            DdlOp::Routine(routine) => {
                for property in routine.properties_mut() {
                    if let Property::Set(name, values) = property {
                        let value = if values.is_empty() {
                            settings.get(name)?
                        } else {
                            joined(name, values)?
                        };
                        self.check_setting(name, &value)?;
                        *property = Property::Setting(std::mem::take(name), value);
                    }
                    if let Property::Setting(name, value) = property {
                        let set = settings.clone().set(name, Some(value.as_str()), true, true);
                        unless_dumped(set.map(drop), "may fail the routine's calls")?;
                    }
                }
            }
            DdlOp::Access(access) => {
                let role = Some(self.role);
                let is_owner = matches!(access, AccessOp::Owner { .. });
                let skips_missing = if is_owner { skips_owner } else { self.is_open };
                access.issued_by(Issuer { role, skips_missing });
            }
            _ => {}
        }
        op.name_current(
            catalog.access().name_of(self.role),
            catalog.access().name_of(self.session_user),
        );
        if skips_owner
            && let Some(owner) = op.owner()
            && owner.as_ref().is_some_and(|name| catalog.access().role_named(name).is_none())
        {
            *owner = None;
        }
        let mut bound = BoundDdl::with_origin(op, origin, catalog, self.role);
        bound.warnings = warnings;
        bound.check(catalog).map(|()| bound)
    }
}
