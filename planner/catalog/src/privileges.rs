//! Privilege checks. A statement uses the privileges of its session's current role. A view's query
//! uses those of the view's owner, unless the view is `security_invoker`.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{in_schema, local, parts, sql};

use crate::NewType;
use crate::change::CatalogChange;
use crate::databases::DatabaseOp;
use crate::defs::{ColumnId, ObjectId};
use crate::foreign_keys::truncated;
use crate::grants::{AccessOp, Objects};
use crate::named::is_temporary;
use crate::operations::{Alteration, Commented, DdlOp};
use crate::role_ops::{RoleOp, RoleOptions};
use crate::roles::{Access, On, Rights, Sort, denied, not_owner};
use crate::routines::RoutineDef;
use crate::routines::changes::{Property, RoutineAlteration, RoutineOp};
use crate::routines::lookup::{RoutineName, WrittenType};
use crate::rules::Enabled;
use crate::schemas::SchemaOp;
use crate::snapshot::CatalogSnapshot;
use crate::triggers::{Switched, TriggerAction};
use crate::type_ddl::TypeAlteration;

/// The privileges that a statement needs on a relation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Need {
    /// The relation.
    pub relation: ObjectId,
    /// The required privileges.
    pub rights: Rights,
    /// The columns. `None`: all; an empty list: any one of them.
    pub columns: Option<Vec<ColumnId>>,
    /// The view whose owner needs the privileges; `None` for the statement's role.
    pub role_of: Option<ObjectId>,
    /// A definition names the relation, and its author has been allowed to use the schema.
    pub is_stored: bool,
}

impl Need {
    /// What a statement needs that names a relation itself.
    pub fn of(relation: ObjectId, rights: Rights, columns: Option<Vec<ColumnId>>) -> Self {
        Self { relation, rights, columns, role_of: None, is_stored: false }
    }

    /// Whether this is the need to execute a routine.
    pub fn is_call(&self) -> bool {
        self.rights == Rights::EXECUTE
    }
}

/// The system tables that only superusers may read, with the ids by which a [`Need`] names them.
/// No object has such an id.
pub const SECRET_TABLES: [(ObjectId, &str); 5] = [
    (ObjectId(u64::MAX - 1), "pg_authid"),
    (ObjectId(u64::MAX - 2), "pg_shadow"),
    (ObjectId(u64::MAX - 3), "pg_statistic"),
    (ObjectId(u64::MAX - 4), "pg_statistic_ext_data"),
    (ObjectId(u64::MAX - 5), "pg_user_mapping"),
];

fn lacks(message: &str) -> SqlResult<()> {
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

/// `42501` for everybody but superusers.
///
/// # Errors
/// The role is not a superuser.
pub fn check_superuser(catalog: &CatalogSnapshot, who: ObjectId, what: &str) -> SqlResult<()> {
    match catalog.access().is_superuser(who) {
        true => Ok(()),
        false => lacks(&format!("permission denied: must be superuser to {what}")),
    }
}

/// Refuses what a role has no right to.
///
/// # Errors
/// `42501`
pub fn check_needs(catalog: &CatalogSnapshot, who: ObjectId, needs: &[Need]) -> SqlResult<()> {
    let access = catalog.access();
    for need in needs {
        let who = need.role_of.map_or(who, |view| access.owner(On::Object(view)));
        if access.is_superuser(who) {
            continue;
        }
        if let Some((_, name)) = SECRET_TABLES.iter().find(|(id, _)| *id == need.relation) {
            return Err(denied("table", name));
        }
        let Some((sort, word, name)) = relation(catalog, need.relation) else { continue };
        // A call has another need for its name.
        if !need.is_stored && !need.is_call() {
            check_schema(catalog, who, name)?;
        }
        let own = access.rights(who, On::Object(need.relation), sort);
        let missing = need.rights.without(own);
        if !missing.any() {
            continue;
        }
        let of = |column: &ColumnId| access.column_rights(who, need.relation, *column).has(missing);
        let allowed = match &need.columns {
            Some(columns) if !columns.is_empty() => columns.iter().all(of),
            Some(_) => all_columns(catalog, need.relation).iter().any(of),
            None => false,
        };
        if !allowed {
            return Err(denied(word, local(name)));
        }
    }
    Ok(())
}

fn all_columns(catalog: &CatalogSnapshot, relation: ObjectId) -> Vec<ColumnId> {
    let table = catalog.table_by_id(relation).map(|table| &table.columns);
    let view = || catalog.view_by_id(relation).map(|view| &view.columns);
    table.or_else(view).into_iter().flatten().map(|column| column.id).collect()
}

fn relation(catalog: &CatalogSnapshot, id: ObjectId) -> Option<(Sort, &'static str, &str)> {
    if let Some(table) = catalog.table_by_id(id) {
        let word = if table.materialized.is_some() { "materialized view" } else { "table" };
        return Some((Sort::Table, word, &table.name));
    }
    if let Some(view) = catalog.view_by_id(id) {
        return Some((Sort::Table, "view", &view.name));
    }
    if let Some(def) = catalog.routine_by_id(id) {
        return Some((Sort::Routine, def.kind.word(), &def.name));
    }
    if let Some(def) = catalog.sequence_by_id(id) {
        return Some((Sort::Sequence, "sequence", &def.name));
    }
    catalog.type_by_id(id).map(|def| (Sort::Type, "type", def.name.as_str()))
}

/// Checks that a role may use the schema of a name.
///
/// # Errors
/// `42501`
pub fn check_schema(catalog: &CatalogSnapshot, who: ObjectId, name: &str) -> SqlResult<()> {
    let schema = parts(name).0;
    if may_use_schema(catalog, who, schema) { Ok(()) } else { Err(denied("schema", schema)) }
}

/// Whether a role may look names up in a schema. Temporary and system schemas are open to all.
pub fn may_use_schema(catalog: &CatalogSnapshot, who: ObjectId, schema: &str) -> bool {
    let on = catalog.object(Sort::Schema, schema).ok().filter(|_| !is_temporary(schema));
    on.is_none_or(|on| catalog.access().rights(who, on, Sort::Schema).has(Rights::USAGE))
}

/// Checks that a role owns a relation, if that exists.
///
/// # Errors
/// `42501`
pub fn check_owner(catalog: &CatalogSnapshot, who: ObjectId, name: &str) -> SqlResult<()> {
    Checked { catalog, access: catalog.access(), who }.owns(Sort::Table, name)
}

/// Checks that a role may create an object of this name.
///
/// # Errors
/// `42501`
pub fn check_creates(catalog: &CatalogSnapshot, who: ObjectId, name: &str) -> SqlResult<()> {
    let access = catalog.access();
    if access.is_superuser(who) { Ok(()) } else { Checked { catalog, access, who }.creates(name) }
}

/// A role that wants to change the catalog.
struct Checked<'a> {
    catalog: &'a CatalogSnapshot,
    access: &'a Access,
    who: ObjectId,
}

impl Checked<'_> {
    /// Checks that the role may create an object of this name.
    fn creates(&self, name: &str) -> SqlResult<()> {
        let schema = parts(name).0;
        if is_temporary(schema) {
            let rights = self.access.rights(self.who, self.catalog.database(), Sort::Database);
            return match rights.has(Rights::TEMPORARY) {
                true => Ok(()),
                false => lacks("permission denied to create temporary tables in this database"),
            };
        }
        // A missing schema is reported when the object is created.
        let Ok(on) = self.catalog.object(Sort::Schema, schema) else { return Ok(()) };
        match self.access.rights(self.who, on, Sort::Schema).has(Rights::CREATE) {
            true => Ok(()),
            false => Err(denied("schema", schema)),
        }
    }

    /// Checks that the role owns the object, or a table that the object is a partition of.
    fn owns(&self, sort: Sort, name: &str) -> SqlResult<()> {
        let Ok(on) = self.catalog.object(sort, name) else { return Ok(()) };
        self.names(sort, name)?;
        let own = |on: &On| self.access.has_rights_of(self.who, self.access.owner(*on));
        if self.with_parents(on).iter().any(own) {
            return Ok(());
        }
        let word = match on {
            On::Object(id) => relation(self.catalog, id).map_or(sort.word(), |(_, word, _)| word),
            _ => sort.word(),
        };
        Err(not_owner(word, local(name)))
    }

    /// Checks that the role may use the schema of an object, if it is in one.
    fn names(&self, sort: Sort, name: &str) -> SqlResult<()> {
        match sort {
            Sort::Schema | Sort::Database => Ok(()),
            _ => check_schema(self.catalog, self.who, name),
        }
    }

    /// An object, and the tables that it is a partition of.
    fn with_parents(&self, on: On) -> Vec<On> {
        let parent = |on: &On| {
            let On::Object(id) = on else { return None };
            let of = self.catalog.table_by_id(*id)?.partition_of.as_ref()?;
            Some(On::Object(of.parent))
        };
        std::iter::successors(Some(on), parent).collect()
    }

    /// Checks that the role may drop the objects: it owns them or their schema.
    fn drops(&self, sort: Sort, names: &[String]) -> SqlResult<()> {
        let drops = |name: &String| {
            let schema = self.catalog.object(Sort::Schema, parts(name).0).ok();
            let owner = schema.map(|on| self.access.owner(on));
            match owner.is_some_and(|owner| self.access.has_rights_of(self.who, owner)) {
                true => Ok(()),
                false => self.owns(sort, name),
            }
        };
        names.iter().try_for_each(drops)
    }

    fn own_all(&self, sort: Sort, names: &[String]) -> SqlResult<()> {
        names.iter().try_for_each(|name| self.owns(sort, name))
    }

    fn owns_index(&self, name: &str) -> SqlResult<()> {
        match self.catalog.index(name) {
            Some((table, _)) => {
                let table = table.name.clone();
                self.owns(Sort::Table, &table).map_err(|_| not_owner("index", local(name)))
            }
            None => Ok(()),
        }
    }

    fn may(&self, name: &str, rights: Rights) -> SqlResult<()> {
        let Ok(on) = self.catalog.object(Sort::Table, name) else { return Ok(()) };
        check_schema(self.catalog, self.who, name)?;
        match self.access.rights(self.who, on, Sort::Table).has(rights) {
            true => Ok(()),
            false => Err(denied("table", local(name))),
        }
    }

    fn refers(&self, key: &crate::foreign_keys::NewForeignKey) -> SqlResult<()> {
        let Some(parent) = self.catalog.table(&key.parent) else { return Ok(()) };
        let columns = match key.parent_columns.is_empty() {
            true => parent
                .indexes
                .iter()
                .filter(|own| parent.is_primary_key(own))
                .flat_map(|own| &own.columns)
                .map(|own| own.column)
                .collect(),
            false => key
                .parent_columns
                .iter()
                .filter_map(|name| Some(parent.column_named(name)?.id))
                .collect(),
        };
        check_needs(
            self.catalog,
            self.who,
            &[Need::of(parent.id, Rights::REFERENCES, Some(columns))],
        )
    }

    /// The privilege on a table covers the partitions that are truncated with it.
    fn truncates(&self, name: &str, all: &[String]) -> SqlResult<()> {
        let parent = self
            .catalog
            .table(name)
            .and_then(|own| self.catalog.table_by_id(own.partition_of.as_ref()?.parent));
        if parent.is_some_and(|own| all.contains(&own.name)) {
            Ok(())
        } else {
            self.may(name, Rights::TRUNCATE)
        }
    }

    fn owns_sequence_table(&self, options: &crate::sequences::SequenceOptions) -> SqlResult<()> {
        options.owner.iter().flatten().try_for_each(|(table, _)| self.owns(Sort::Table, table))
    }

    fn alters(&self, table: &str, alteration: &Alteration) -> SqlResult<()> {
        match alteration {
            Alteration::Attach(parent, _) | Alteration::Detach(parent) => {
                self.owns(Sort::Table, parent)
            }
            Alteration::AddForeignKey(key, _) => self.refers(key),
            Alteration::AddColumn { column, .. } => self.uses(&column.ty),
            Alteration::SetType(_, ty, _) => self.uses(ty),
            Alteration::SetSchema(schema) => self.creates(&in_schema(schema, local(table))),
            Alteration::Rename(_) => self.creates(table),
            Alteration::SetSharding(options) => self.joins(options),
            Alteration::Then(op) if let DdlOp::SetOptions { options, .. } = &**op => {
                self.sets_options(table, options)
            }
            _ => Ok(()),
        }
    }

    /// The tables of a shard group share their ranges, so joining needs the rights of their owners.
    fn joins(&self, options: &crate::sharding::ShardOptions) -> SqlResult<()> {
        options.members(self.catalog).try_for_each(|member| self.owns(Sort::Table, &member.name))
    }

    fn sets_options(&self, name: &str, options: &crate::options::TableOptions) -> SqlResult<()> {
        self.owns(Sort::Table, name)?;
        let places = options.replicas.is_some() || options.constraints.is_some();
        let Some(table) = self.catalog.table(name).filter(|_| places) else { return Ok(()) };
        let group = table.group().and_then(|group| group.name.as_deref());
        table.fellows(self.catalog, group).try_for_each(|it| self.owns(Sort::Table, &it.name))
    }

    fn alters_table(&self, table: &str, alterations: &[Alteration]) -> SqlResult<()> {
        self.owns_index(table)?;
        // A default partition is scanned for rows that belong to another partition.
        if !alterations.contains(&Alteration::LookAtBound) {
            self.owns(Sort::Table, table)?;
        }
        alterations.iter().try_for_each(|alteration| self.alters(table, alteration))
    }

    fn uses(&self, ty: &NewType) -> SqlResult<()> {
        let name = match ty {
            NewType::Named { name, .. } => name,
            NewType::Collated(base, _) => return self.uses(base),
            NewType::Known(_) => return Ok(()),
        };
        let Ok(on) = self.catalog.object(Sort::Type, name) else { return Ok(()) };
        check_schema(self.catalog, self.who, name)?;
        match self.access.rights(self.who, on, Sort::Type).has(Rights::USAGE) {
            true => Ok(()),
            false => Err(denied("type", &sql(name))),
        }
    }

    fn schema(&self, op: &SchemaOp) -> SqlResult<()> {
        match op {
            SchemaOp::Create { owner, .. } => {
                owner.iter().try_for_each(|name| self.gives_to(name))?;
                let on = self.catalog.database();
                let rights = self.access.rights(self.who, on, Sort::Database);
                let name = self.catalog.home().as_deref().unwrap_or(crate::defs::MAIN);
                match rights.has(Rights::CREATE) {
                    true => Ok(()),
                    false => Err(denied("database", name)),
                }
            }
            SchemaOp::Drop { names, .. } => self.own_all(Sort::Schema, names),
            SchemaOp::Rename(name, _) | SchemaOp::Comment(name, _) => self.owns(Sort::Schema, name),
        }
    }

    fn owns_routine(&self, def: &RoutineDef) -> SqlResult<()> {
        self.names(Sort::Routine, &def.name)?;
        match self.access.has_rights_of(self.who, self.access.owner(On::Object(def.id))) {
            true => Ok(()),
            false => Err(not_owner(def.kind.word(), local(&def.name))),
        }
    }

    /// A routine that does not exist is reported when the statement is applied.
    fn owns_named(&self, name: &RoutineName) -> SqlResult<()> {
        name.find(self.catalog).map_or(Ok(()), |def| self.owns_routine(def))
    }

    /// The index of a partition follows from that of its parent, whose schema alone counts.
    fn indexes(&self, new: &crate::indexes::NewIndex) -> SqlResult<()> {
        self.owns(Sort::Table, &new.table)?;
        if new.only { Ok(()) } else { self.creates(&new.table) }
    }

    fn trigger(&self, op: &crate::triggers::TriggerOp) -> SqlResult<()> {
        if let TriggerAction::Enable(Switched::All, enabled) = op.action
            && let Some(table) = self.catalog.table(&op.table)
        {
            // The owner could enable all triggers in release 0.1.0.
            let is_affected = |it: &std::sync::Arc<crate::TableDef>| match enabled {
                Enabled::Never => self.catalog.has_foreign_keys(it),
                _ => it.rules.skips_foreign_keys,
            };
            if self.catalog.with_partitions(table).iter().any(is_affected) {
                return lacks("permission denied: only a superuser can switch foreign keys");
            }
        }
        let TriggerAction::Create(new) = &op.action else {
            return self.owns(Sort::Table, &op.table);
        };
        self.may(&op.table, Rights::TRIGGER)?;
        new.function.find(self.catalog).map_or(Ok(()), |def| self.calls(def.id))
    }

    /// Checks that the role may name a routine, and execute it.
    fn calls(&self, routine: ObjectId) -> SqlResult<()> {
        let need = |rights| Need::of(routine, rights, None);
        check_needs(self.catalog, self.who, &[Rights::default(), Rights::EXECUTE].map(need))
    }

    fn routine(&self, op: &RoutineOp) -> SqlResult<()> {
        if op.clone().properties_mut().contains(&Property::Leakproof(true)) {
            return lacks("only superuser can define a leakproof function");
        }
        match op {
            RoutineOp::Create(new) => {
                self.creates(&new.name)?;
                for ty in new.arguments.iter().map(|argument| &argument.ty).chain(&new.result) {
                    if let WrittenType::Plain(ty) = ty {
                        self.uses(ty)?;
                    }
                }
                let Ok(def) = new.definition(self.catalog, ObjectId(u64::MAX)) else {
                    return Ok(());
                };
                def.support_functions().try_for_each(|function| self.calls(function))?;
                let replaced = self.catalog.routine_by_id(def.id);
                replaced.map_or(Ok(()), |def| self.owns_routine(def))
            }
            RoutineOp::Alter(name, alteration) => {
                let Ok(def) = name.find(self.catalog) else { return Ok(()) };
                self.owns_routine(def)?;
                match alteration {
                    RoutineAlteration::Rename(_) => self.creates(&def.name),
                    RoutineAlteration::SetSchema(to) => {
                        self.creates(&in_schema(to, local(&def.name)))
                    }
                    RoutineAlteration::Set(_) => Ok(()),
                }
            }
            RoutineOp::Drop { names, .. } => {
                let mut found = names.iter().filter_map(|name| name.find(self.catalog).ok());
                found.try_for_each(|def| {
                    let schema = parts(&def.name).0;
                    self.owns_routine(def)
                        .or_else(|error| self.owns(Sort::Schema, schema).map_err(|_| error))
                })
            }
            RoutineOp::Comment(name, _) => self.owns_named(name),
        }
    }

    fn can_make_roles(&self) -> bool {
        self.access.role(self.who).is_some_and(|role| role.can.create_role)
    }

    /// Checks a change of a role. `CREATEROLE` does not allow creating or changing superusers.
    fn changes_role(&self, name: &str, options: &RoleOptions) -> SqlResult<()> {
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

    fn role(&self, op: &RoleOp) -> SqlResult<()> {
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

    /// Checks a transfer of ownership: the role must be able to become the new owner.
    fn gives_to(&self, name: &str) -> SqlResult<()> {
        match self.access.role_named(name) {
            Some(role) if !self.access.may_become(self.who, role.id) => {
                lacks(&format!("must be able to SET ROLE \"{name}\""))
            }
            _ => Ok(()),
        }
    }

    /// Checks a transfer of a database, which needs `CREATEDB` unless the owner stays the same.
    fn gives_database(&self, database: On, to: &str) -> SqlResult<()> {
        let owner = self.access.owner(database);
        let stays = self.access.role_named(to).is_none_or(|role| role.id == owner);
        match stays || self.access.role(self.who).is_some_and(|role| role.can.create_db) {
            true => Ok(()),
            false => lacks("permission denied to change owner of database"),
        }
    }

    fn database(&self, op: &DatabaseOp) -> SqlResult<()> {
        let owns = |name: &str| {
            let on = On::Database(self.catalog.database_id(Some(name)));
            self.access.has_rights_of(self.who, self.access.owner(on))
        };
        match op {
            DatabaseOp::Create { template, owner, .. } => {
                if !self.access.role(self.who).is_some_and(|role| role.can.create_db) {
                    return lacks("permission denied to create database");
                }
                owner.iter().try_for_each(|name| self.gives_to(name))?;
                match template {
                    Some(from) if !owns(from) => {
                        lacks(&format!("permission denied to copy database \"{from}\""))
                    }
                    _ => Ok(()),
                }
            }
            DatabaseOp::Drop { name, .. } if !owns(name) => Err(not_owner("database", name)),
            DatabaseOp::Drop { .. } => Ok(()),
        }
    }

    fn rights(&self, op: &AccessOp) -> SqlResult<()> {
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
            AccessOp::Grant { .. } | AccessOp::MoveDefaults => Ok(()),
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

    fn comment(&self, on: &Commented) -> SqlResult<()> {
        match on {
            Commented::Table(name)
            | Commented::Column(name, _)
            | Commented::Constraint(_, name) => self.owns(Sort::Table, name),
            Commented::Index(name) => self.owns_index(name),
            Commented::Other(_, None) => Ok(()),
            Commented::Other(kind, Some(name)) => match kind.as_str() {
                "role" => self
                    .changes_role(name, &RoleOptions { login: Some(true), ..Default::default() }),
                "database" => self.owns(Sort::Database, name),
                "sequence" => self.owns(Sort::Sequence, name),
                _ => self.owns(Sort::Type, name),
            },
        }
    }
}

impl DdlOp {
    /// Refuses what a role has no right to.
    ///
    /// # Errors
    /// `42501`
    pub fn check_rights(&self, catalog: &CatalogSnapshot, who: ObjectId) -> SqlResult<()> {
        let access = catalog.access();
        if access.is_superuser(who) {
            return Ok(());
        }
        let checked = Checked { catalog, access, who };
        match self {
            Self::CreateTable {
                name, columns, foreign_keys, likes, partition_of, options, ..
            } => {
                checked.creates(name).and(checked.joins(&options.sharding))?;
                columns.iter().try_for_each(|column| checked.uses(&column.ty))?;
                foreign_keys.iter().try_for_each(|key| checked.refers(key))?;
                likes.iter().try_for_each(|like| checked.may(&like.source, Rights::SELECT))?;
                partition_of.iter().try_for_each(|of| checked.owns(Sort::Table, &of.0))
            }
            Self::CreateOf(new) if new.replace && catalog.view(&new.name).is_some() => {
                checked.owns(Sort::Table, &new.name).and(checked.creates(&new.name))
            }
            Self::CreateOf(new) => {
                checked.creates(&new.name).and(checked.joins(&new.storage.sharding))
            }
            Self::CreateSequence { name, options, .. } => {
                checked.creates(name).and(checked.owns_sequence_table(options))
            }
            Self::CreateType { name, .. } => checked.creates(name),
            Self::DropTable { names, .. } | Self::DropView { names, .. } => {
                checked.drops(Sort::Table, names)
            }
            Self::Truncate { names, cascade, .. } => {
                // Other errors are reported when the truncation is applied.
                let all = truncated(catalog, names, *cascade, &mut CatalogChange::default());
                let all = all.unwrap_or_else(|_| names.clone());
                all.iter().try_for_each(|name| checked.truncates(name, &all))
            }
            Self::CreateIndex(new) => checked.indexes(new),
            Self::Rebuild { index, .. } => checked.owns_index(index),
            Self::SetOptions { table, options, .. } => checked.sets_options(table, options),
            Self::AlterTable { table, alterations, .. }
            | Self::AlterRelation { name: table, alterations, .. } => {
                checked.alters_table(table, alterations)
            }
            Self::Refresh { name, .. } => checked.owns(Sort::Table, name),
            Self::DropIndex { names, .. } | Self::Withdraw(names) => {
                names.iter().try_for_each(|name| checked.owns_index(name))
            }
            Self::AlterType { name, alteration: TypeAlteration::SetSchema(to), .. } => {
                checked.owns(Sort::Type, name).and(checked.creates(&in_schema(to, local(name))))
            }
            Self::AlterType { name, .. } => checked.owns(Sort::Type, name),
            Self::DropType { names, .. } => checked.drops(Sort::Type, names),
            Self::AlterSequence { name, options, .. } => {
                checked.owns(Sort::Sequence, name).and(checked.owns_sequence_table(options))
            }
            Self::DropSequence { names, .. } => checked.drops(Sort::Sequence, names),
            Self::Schema(op) => checked.schema(op),
            Self::Routine(op) => checked.routine(op),
            Self::Trigger(op) => checked.trigger(op),
            Self::Policy(op) => checked.owns(Sort::Table, &op.table),
            Self::Database(op) => checked.database(op),
            Self::Comment { on, .. } => checked.comment(on),
            Self::Role(op) => checked.role(op),
            Self::Access(op) => checked.rights(op),
            // These are steps of a statement that was checked already.
            Self::Advance(_) | Self::Finish(_) | Self::TakeBack(_) | Self::SetFrozen(..) => Ok(()),
            Self::Hold(_) | Self::Load(_) | Self::Convert => Ok(()),
        }
    }
}
