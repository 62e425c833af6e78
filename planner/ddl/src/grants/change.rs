//! Changes the privileges and the owners of objects.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::defaults::id_of;
use quorate_catalog::roles::grants::{add_grant, take_grant};
use quorate_catalog::roles::{
    Access, AccessDef, BuiltInGrants, FIRST, Grant, On, RIGHTS, Rights, Sort, denied, predefined,
};
use quorate_catalog::routines::built_in::LARGE_OBJECTS;
use quorate_catalog::schemas::lookup::NO_PUBLIC;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnId, ObjectId, SequenceDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName, SchemaName};

use super::defaults::Alteration;
use super::owned::drop_owned;
use super::{AccessOp, Issuer, Objects, built_in, defaults, public};
use crate::listed::change::check_new_owner;
use crate::messages::skip_if;

impl AccessOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let access = catalog.access();
        match self {
            Self::Grant { roles, granted_by, issuer, .. } => {
                granted_by.iter().try_for_each(|name| check_grantor(access, name, *issuer))?;
                let mut to = Vec::with_capacity(roles.len());
                for role in roles {
                    match role.as_ref().map(|name| access.expect_role(name)).transpose() {
                        Ok(role) => to.push(role.map(|role| role.id)),
                        Err(missing) => skip_if(issuer.skips_missing, missing, change)?,
                    }
                }
                if to.is_empty() { Ok(()) } else { self.grant(catalog, &to, change) }
            }
            Self::Owner { sort, name, routine, if_exists, to, issuer, .. } => {
                let on = match (routine, catalog.object(*sort, name)) {
                    (Some(routine), _) => match routine.find_defined(catalog)? {
                        Some(def) => On::Object(def.id),
                        None => return Ok(()),
                    },
                    (_, Ok(on)) => on,
                    (_, Err(missing)) => return skip_if(*if_exists, missing, change),
                };
                let owner = match access.expect_role(to) {
                    Ok(role) => role.id,
                    Err(missing) if issuer.skips_missing && needs_owner(catalog, on, to) => {
                        let hint = "The object acts with its owner's rights. Create the role.";
                        return Err(missing.with_hint(hint));
                    }
                    Err(missing) => return skip_if(issuer.skips_missing, missing, change),
                };
                let is_of_table = |def: &&SequenceDef| {
                    def.owner.is_some_and(|(table, _)| On::Object(table) == on)
                };
                let sequences =
                    catalog.sequences().filter(is_of_table).map(|def| On::Object(def.id));
                let all = std::iter::once(on).chain(sequences);
                all.into_iter().try_for_each(|on| give(access, on, owner, change))
            }
            Self::DropOwned { roles, cascade, issuer } => {
                drop_owned(catalog, roles, *cascade, issuer.role.unwrap_or(FIRST), ids, change)
            }
            Self::Reassign { from, to } => {
                let to = access.expect_role(to)?.id;
                let from = from.iter().map(|name| Ok(access.expect_role(name)?.id));
                let from: Vec<ObjectId> = from.collect::<SqlResult<_>>()?;
                let owned = access.objects().filter(|def| from.contains(&def.owner));
                for def in owned.filter(|def| is_in_reach(catalog, def.on)) {
                    let listed = catalog.listed_by_id(id_of(def.on));
                    listed.into_iter().try_for_each(|def| check_new_owner(catalog, def, to))?;
                    give(access, def.on, to, change)?;
                }
                Ok(())
            }
        }
    }

    fn grant(
        &self,
        catalog: &CatalogSnapshot,
        to: &[Option<ObjectId>],
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let Self::Grant { what, on, revoke, option, issuer, .. } = self else { return Ok(()) };
        let by = issuer.role.unwrap_or(FIRST);
        if let Objects::Later { sort, makers, schemas } = on {
            let grants = what.iter().flat_map(|named| {
                let rights = named.rights.unwrap_or(sort.all());
                to.iter().map(move |to| new_grant(by, *to, rights, *option))
            });
            let grants: Vec<Grant> = grants.collect();
            let makers = match &makers[..] {
                [] => vec![by],
                names => {
                    let ids = names.iter().map(|name| Ok(catalog.access().expect_role(name)?.id));
                    ids.collect::<SqlResult<_>>()?
                }
            };
            let sort = *sort;
            let revokes = *revoke;
            let alteration = Alteration { sort, makers, grants, revokes };
            return alteration.apply(catalog, schemas, change);
        }
        for (on, sort, name) in objects_of(catalog, on)? {
            let mut def = catalog.access_or_new(on, sort);
            let keeps_default = catalog.access().of(on).is_none_or(|known| known.grants.is_none())
                && what.iter().all(|named| !named.columns.is_empty());
            let target = Target { access: catalog.access(), sort, word: sort.word(), name: &name };
            self.change_grants(catalog, target, to, &mut def, change)?;
            def.grants.take_if(|_| keeps_default);
            change.writes.push(codec::put_access(&def)?);
        }
        let mut row = catalog.access().row_of(catalog.database());
        for object in built_in::objects_of(catalog, on, *revoke, change)? {
            if *revoke && to.contains(&None) {
                built_in::check_revocable(&object)?;
            }
            let access = &catalog.access_with(&object);
            let mut def = access.row_of(On::Object(object.id()));
            let target =
                Target { access, sort: object.sort(), word: object.word(), name: object.name() };
            self.change_grants(catalog, target, to, &mut def, change)?;
            row.built_in.retain(|entry| entry.object != object);
            if let Some(grants) = def.grants.filter(|grants| *grants != object.first_grants()) {
                row.built_in.push(BuiltInGrants { object, grants });
            }
        }
        if row.built_in != catalog.built_in_grants() {
            change.writes.push(codec::put_access(&row)?);
        }
        Ok(())
    }

    /// Grants or revokes the statement's privileges on one object.
    fn change_grants(
        &self,
        catalog: &CatalogSnapshot,
        Target { access, sort, word, name }: Target<'_>,
        to: &[Option<ObjectId>],
        def: &mut AccessDef,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let Self::Grant { what, revoke, cascade, option, issuer, .. } = self else { return Ok(()) };
        let on = def.on;
        for named in what {
            let rights = named.rights.unwrap_or(sort.all());
            check_applicable(rights, sort, word)?;
            let by = grantor(access, def, issuer.role.unwrap_or(FIRST), rights);
            let options = access.options(by, on, sort);
            let granted = Rights(rights.0 & options.0);
            let columns = columns_named(catalog, on, &named.columns)?;
            let holds_column = |column: &ColumnId| match on {
                On::Object(table) => access.column_rights(by, table, *column).any(),
                _ => false,
            };
            let holds_any = access.rights(by, on, sort).any() || columns.iter().any(holds_column);
            if !options.any() && !holds_any {
                return Err(denied(word, name));
            } else if !granted.any() || named.rights.is_some() && granted != rights {
                let what = if granted.any() { "not all" } else { "no" };
                let done = if *revoke { "could be revoked" } else { "were granted" };
                let message = format!("{what} privileges {done} for \"{name}\"");
                change.notices.push(SqlError::new(SqlState::WARNING, message));
            }
            for to in to.iter().filter(|_| granted.any()) {
                let grant = new_grant(by, *to, granted, *option);
                match revoke {
                    true => revoke_from(def, &columns, &grant, *cascade)?,
                    false => grant_to(def, &columns, &grant),
                }
            }
        }
        Ok(())
    }
}

/// An object whose privileges a statement changes.
#[derive(Clone, Copy)]
struct Target<'a> {
    /// The roles, and the object's privileges before the statement.
    access: &'a Access,
    sort: Sort,
    /// The object's kind in messages.
    word: &'a str,
    name: &'a str,
}

fn new_grant(by: ObjectId, to: Option<ObjectId>, rights: Rights, has_option: bool) -> Grant {
    Grant { to, by, rights, options: if has_option { rights } else { Rights::default() } }
}

/// Refuses a privilege that objects of a sort do not have.
fn check_applicable(rights: Rights, sort: Sort, word: &str) -> SqlResult<()> {
    match RIGHTS.iter().find(|(right, ..)| rights.has(*right) && !sort.all().has(*right)) {
        Some((.., right)) => {
            let message = format!("invalid privilege type {right} for {word}");
            Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message))
        }
        None => Ok(()),
    }
}

/// `GRANTED BY` can only name the current role.
fn check_grantor(access: &Access, name: &str, issuer: Issuer) -> SqlResult<()> {
    let named = match access.expect_role(name) {
        Ok(role) => role.id,
        // In an open cluster, a user that is no role acts as the first role.
        Err(_) if issuer.skips_missing => FIRST,
        Err(missing) => return Err(missing),
    };
    match named == issuer.role.unwrap_or(FIRST) {
        true => Ok(()),
        false => {
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"))
        }
    }
}

/// Whether an object would lend others the rights of a dump's loader in place of those of its
/// missing owner. Everybody may call a routine, while a view needs a grant to an existing role.
fn needs_owner(catalog: &CatalogSnapshot, on: On, missing: &str) -> bool {
    let id = id_of(on);
    let is_definer =
        catalog.routine_by_id(id).is_some_and(|def| def.properties.is_security_definer);
    let is_query = catalog.view_by_id(id).is_some()
        || catalog.table_by_id(id).is_some_and(|table| table.materialized.is_some());
    let is_of_user = |role: ObjectId| role != FIRST && predefined::oid(role).is_none();
    // That role is PostgreSQL's first superuser.
    missing != "postgres"
        && (is_definer || is_query && catalog.access().roles().any(|role| is_of_user(role.id)))
}

/// In whose name a role grants: the owner's if it has the owner's rights, else that of the role it
/// has the grant option by.
fn grantor(access: &Access, def: &AccessDef, by: ObjectId, rights: Rights) -> ObjectId {
    if access.has_rights_of(by, def.owner) {
        return def.owner;
    }
    let is_held = |grant: &&Grant| grant.to.is_some_and(|to| access.has_rights_of(by, to));
    let options = |grant: &&Grant| {
        ((grant.options.0 & rights.0).count_ones(), u32::from(grant.to == Some(by)))
    };
    let best = def.grants.iter().flatten().filter(is_held).max_by_key(options);
    best.and_then(|grant| grant.to).unwrap_or(by)
}

fn grant_to(def: &mut AccessDef, columns: &[ColumnId], grant: &Grant) {
    if columns.is_empty() {
        add_grant(def.grants.get_or_insert_default(), grant);
    }
    for column in columns {
        let at = def.columns.iter().position(|(id, _)| id == column).unwrap_or_else(|| {
            def.columns.push((*column, Vec::new()));
            def.columns.len() - 1
        });
        add_grant(&mut def.columns[at].1, grant);
    }
}

/// Revokes a grant. If no columns are named, column-level grants are revoked too.
fn revoke_from(
    def: &mut AccessDef,
    columns: &[ColumnId],
    grant: &Grant,
    cascade: bool,
) -> SqlResult<()> {
    let owner = def.owner;
    if columns.is_empty() {
        take_grant(def.grants.get_or_insert_default(), owner, grant, cascade)?;
    }
    for (id, grants) in &mut def.columns {
        if columns.is_empty() || columns.contains(id) {
            take_grant(grants, owner, grant, cascade)?;
        }
    }
    def.columns.retain(|(_, grants)| !grants.is_empty());
    Ok(())
}

/// Transfers an object to a new owner. The old owner's grants remain, in the new owner's name.
pub(crate) fn give(
    access: &Access,
    on: On,
    owner: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut def = given(access.row_of(on), owner);
    def.was_given = matches!(on, On::Public(_));
    change.writes.push(codec::put_access(&def)?);
    if let On::Database(id) = on
        && let Some(public) =
            access.of(On::Public(id)).filter(|def| access.follows_database(def.on))
    {
        change.writes.push(codec::put_access(&given(AccessDef::clone(public), owner))?);
    }
    Ok(())
}

/// Whether `REASSIGN OWNED` and `DROP OWNED` act on an object: it is in this database, or is one.
pub(super) fn is_in_reach(catalog: &CatalogSnapshot, on: On) -> bool {
    match on {
        On::Object(id) => catalog.name_by_id(id).is_some() || catalog.schema_by_id(id).is_some(),
        On::Public(database) => database == catalog.database_id(catalog.home().as_deref()),
        On::Database(_) => true,
    }
}

/// The privileges on an object once it has another owner.
fn given(mut def: AccessDef, owner: ObjectId) -> AccessDef {
    let before = std::mem::replace(&mut def.owner, owner);
    let columns = def.columns.iter_mut().map(|(_, grants)| grants);
    let renamed = |role| if role == before { owner } else { role };
    for grants in def.grants.iter_mut().chain(columns) {
        // The new owner may have had a grant of its own, which joins that of the old one.
        for grant in std::mem::take(grants) {
            add_grant(grants, &Grant { to: grant.to.map(renamed), by: renamed(grant.by), ..grant });
        }
    }
    def
}

fn objects_of(catalog: &CatalogSnapshot, on: &Objects) -> SqlResult<Vec<(On, Sort, String)>> {
    let shown = |sort, name: &QualifiedName| match sort {
        Sort::Schema | Sort::Database => name.to_string(),
        _ => name.sql(),
    };
    match on {
        Objects::Named(sort, names) => {
            let found = names.iter().map(|name| {
                let sort = match catalog.sequence(name) {
                    Some(_) if *sort == Sort::Table => Sort::Sequence,
                    _ => *sort,
                };
                Ok((catalog.object(sort, name)?, sort, shown(sort, name)))
            });
            found.collect()
        }
        Objects::Domains(names) => {
            let is_other = |name: &&QualifiedName| {
                catalog.user_type(name).is_some_and(|def| def.domain().is_none())
            };
            if let Some(name) = names.iter().find(is_other) {
                let message = format!("\"{}\" is not a domain", name.local());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            objects_of(catalog, &Objects::Named(Sort::Type, names.clone()))
        }
        Objects::AllIn(sort, schemas) => {
            for schema in schemas {
                catalog.schema_object(schema)?;
            }
            let is_inside =
                |name: &&QualifiedName| schemas.iter().any(|schema| name.schema() == schema);
            let names: Vec<&QualifiedName> = match sort {
                Sort::Sequence => {
                    catalog.sequences().map(|def| &def.name).filter(is_inside).collect()
                }
                _ => {
                    let views = catalog.views().map(|view| &view.name);
                    catalog
                        .tables()
                        .map(|table| &table.name)
                        .chain(views)
                        .filter(is_inside)
                        .collect()
                }
            };
            let found = names.into_iter();
            found.map(|name| Ok((catalog.object(*sort, name)?, *sort, name.sql()))).collect()
        }
        Objects::Routines(names) => {
            let mut all = Vec::new();
            for name in names.iter().filter(|name| name.built_in_rows(catalog).is_empty()) {
                let found = name.find_defined(catalog)?;
                all.extend(found.map(|def| (On::Object(def.id), Sort::Routine, def.name.sql())));
            }
            Ok(all)
        }
        Objects::RoutinesIn(kind, schemas) => {
            schemas.iter().try_for_each(|name| catalog.schema_object(name).map(drop))?;
            let all = catalog.routines().filter(|def| {
                kind.is_none_or(|kind| kind.includes(def.kind))
                    && schemas.iter().any(|schema| def.name.schema() == schema)
            });
            Ok(all.map(|def| (On::Object(def.id), Sort::Routine, def.name.sql())).collect())
        }
        Objects::Languages(_) | Objects::Later { .. } => Ok(Vec::new()),
    }
}

fn columns_named(catalog: &CatalogSnapshot, on: On, names: &[String]) -> SqlResult<Vec<ColumnId>> {
    let On::Object(id) = on else { return Ok(Vec::new()) };
    let columns = match (catalog.table_by_id(id), catalog.view_by_id(id)) {
        (Some(table), _) => table.columns.as_slice(),
        (_, Some(view)) => view.columns.as_slice(),
        _ => &[],
    };
    let found = names.iter().map(|name| {
        let column = columns.iter().find(|column| !column.hidden && column.name == *name);
        column.map(|column| column.id).ok_or_else(|| {
            let message = format!("column \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    });
    found.collect()
}

/// Makes the creating role own the objects that a change creates, with its default privileges, and
/// removes the privileges of dropped objects.
///
/// # Errors
/// A definition cannot be decoded.
pub fn settle(
    catalog: &CatalogSnapshot,
    maker: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let access = catalog.access();
    let mut more = Vec::new();
    for write in &change.writes {
        let Some(id) = codec::object_in(&write.key) else { continue };
        if write.value.is_none() {
            let ons = [On::Object(id), On::Database(id), On::Public(id)];
            let gone = ons.into_iter().filter(|on| access.of(*on).is_some());
            more.extend(gone.map(|on| WriteOp::delete(codec::access_key(on))));
            continue;
        }
        let Some(definition) = codec::definition_in(write)? else { continue };
        let is_known = catalog.name_by_id(id).is_some() || catalog.schema_by_id(id).is_some();
        // The sequence of a column belongs to the table's owner, also if another role adds it.
        let table = match &definition {
            Definition::Sequence(def) => def.owner.and_then(|(id, _)| catalog.table_by_id(id)),
            _ => None,
        };
        let owner = table.map_or(maker, |table| access.owner(On::Object(table.id)));
        if !is_known && let Some(def) = new_access(catalog, owner, &definition)? {
            more.push(codec::put_access(&def)?);
        }
    }
    change.writes.extend(more);
    public::settle(catalog, maker, change)?;
    defaults::forget_dropped_schemas(catalog, change)
}

fn new_access(
    catalog: &CatalogSnapshot,
    maker: ObjectId,
    definition: &Definition,
) -> SqlResult<Option<AccessDef>> {
    let (id, name) = match definition {
        Definition::Table(def) => (def.id, Some(&def.name)),
        Definition::View(def) => (def.id, Some(&def.name)),
        Definition::Sequence(def) => (def.id, Some(&def.name)),
        Definition::Type(def) => (def.id, Some(&def.name)),
        Definition::Collation(def) => (def.id, Some(&def.name)),
        // A temporary schema serves all roles of its session, so none of them owns it.
        Definition::Schema(def) if is_temporary(&def.name.local) => return Ok(None),
        Definition::Schema(def) if def.name.local == NO_PUBLIC => return Ok(None),
        Definition::Schema(def) => (def.id, None),
        Definition::Routine(def) => (def.id, Some(&def.name)),
        Definition::Listed(def) => (def.id, Some(&def.name)),
    };
    // A new database is known by its schema `public`.
    let is_public = |name: &SchemaName| name.database.is_some() && name.local == PUBLIC;
    let is_database = matches!(definition, Definition::Schema(def) if is_public(&def.name));
    let schema = name.map(|name| name.parent().stored());
    // Default privileges must not open the tables of large objects.
    let is_reserved = match definition {
        Definition::Schema(def) => def.name.local == LARGE_OBJECTS,
        _ => name.is_some_and(|name| name.schema() == LARGE_OBJECTS),
    };
    let defaults = || catalog.default_grants(maker, definition.kind().sort()?, schema.as_deref());
    let grants = (!is_database && !is_reserved).then(defaults).flatten();
    if maker == FIRST && grants.is_none() {
        return Ok(None);
    }
    let on = if is_database { On::Database(id) } else { On::Object(id) };
    Ok(Some(AccessDef { owner: maker, grants, ..catalog.access().row_of(on) }))
}
