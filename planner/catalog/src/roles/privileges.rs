//! Privilege checks. A statement uses the privileges of its session's current role. A view's query
//! uses those of the view's owner, unless the view is `security_invoker`.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::predefined::READ_ALL_STATS;
use super::{BuiltIn, On, Rights, Sort, denied};
use crate::ids::{ColumnId, ObjectId};
use crate::names::is_temporary;
use crate::routines::built_in::is_internal;
use crate::store::snapshot::CatalogSnapshot;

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
pub const SECRET_TABLES: [(ObjectId, &str); 7] = [
    (ObjectId(u64::MAX - 1), "pg_authid"),
    (ObjectId(u64::MAX - 2), "pg_shadow"),
    (ObjectId(u64::MAX - 3), "pg_statistic"),
    (ObjectId(u64::MAX - 4), "pg_statistic_ext_data"),
    (ObjectId(u64::MAX - 5), "pg_user_mapping"),
    (ObjectId(u64::MAX - 6), MEMORY_VIEWS[0]),
    (ObjectId(u64::MAX - 7), MEMORY_VIEWS[1]),
];

/// The secret tables that the members of `pg_read_all_stats` may read too.
const MEMORY_VIEWS: [&str; 2] = ["pg_backend_memory_contexts", "pg_shmem_allocations"];

/// Fails with `42501`.
pub fn lacks(message: &str) -> SqlResult<()> {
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
            if MEMORY_VIEWS.contains(name) && access.has_rights_of(who, READ_ALL_STATS) {
                continue;
            }
            return Err(denied("table", name));
        }
        let Some((sort, word, name)) = relation(catalog, need.relation) else {
            if let Some(object) = BuiltIn::of_id(need.relation) {
                catalog.check_built_in(who, &object)?;
            }
            if need.rights == Rights::USAGE {
                check_schema_of_id(catalog, who, need.relation)?;
            }
            continue;
        };
        // A call has another need for its name.
        if !need.is_stored && !need.is_call() {
            check_schema(catalog, who, name)?;
        }
        if is_internal(name) && need.rights.without(Rights::SELECT).any() {
            return Err(denied(word, name.local()));
        }
        let held = access.rights(who, On::Object(need.relation), sort);
        let missing = need.rights.without(held);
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
            return Err(denied(word, name.local()));
        }
    }
    Ok(())
}

fn all_columns(catalog: &CatalogSnapshot, relation: ObjectId) -> Vec<ColumnId> {
    let table = catalog.table_by_id(relation).map(|table| &table.columns);
    let view = || catalog.view_by_id(relation).map(|view| &view.columns);
    table.or_else(view).into_iter().flatten().map(|column| column.id).collect()
}

/// The sort of an object, its kind as messages call it, and its name.
pub fn relation(
    catalog: &CatalogSnapshot,
    id: ObjectId,
) -> Option<(Sort, &'static str, &QualifiedName)> {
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
    catalog.type_by_id(id).map(|def| (Sort::Type, "type", &def.name))
}

/// Checks that a role may use the schema of a name.
///
/// # Errors
/// `42501`
pub fn check_schema(
    catalog: &CatalogSnapshot,
    who: ObjectId,
    name: &QualifiedName,
) -> SqlResult<()> {
    let schema = name.schema();
    if may_use_schema(catalog, who, schema) { Ok(()) } else { Err(denied("schema", schema)) }
}

/// Checks `USAGE` if an id is that of a schema. The database's id stands for its `public`.
///
/// # Errors
/// `42501`
pub fn check_schema_of_id(catalog: &CatalogSnapshot, who: ObjectId, id: ObjectId) -> SqlResult<()> {
    let public = (catalog.database() == On::Database(id)).then_some("public");
    match catalog.schema_by_id(id).map(|def| def.name.local.as_str()).or(public) {
        Some(schema) if !may_use_schema(catalog, who, schema) => Err(denied("schema", schema)),
        _ => Ok(()),
    }
}

/// Whether a role may look names up in a schema. Temporary and system schemas are open to all.
pub fn may_use_schema(catalog: &CatalogSnapshot, who: ObjectId, schema: &str) -> bool {
    let on = catalog.schema_object(schema).ok().filter(|_| !is_temporary(schema));
    on.is_none_or(|on| catalog.access().rights(who, on, Sort::Schema).has(Rights::USAGE))
}
