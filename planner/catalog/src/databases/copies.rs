//! The objects other than tables that a backup or a copy of a database carries: schemas, types,
//! sequences, views and routines. The copy gives them new ids and updates the references in tables.

use std::collections::BTreeMap;

use quorate_types::error::{SqlError, SqlState};
use quorate_types::full_name::{
    PUBLIC, database_of, in_database, in_schema, parts, schema_in_database, without_database,
};
use serde::{Deserialize, Serialize};

use crate::expressions::{may_contain, mentions};
use crate::ids::ObjectId;
use crate::kv::WriteOp;
use crate::names::is_temporary;
use crate::roles::predefined::ROLES;
use crate::roles::{
    AccessDef, Attributes, DatabaseSetting, DefaultPrivileges, FIRST, Grant, On, RoleDef,
    SystemSettings,
};
use crate::routines::{RoutineDef, RoutineType};
use crate::schemas::SchemaDef;
use crate::sequences::{SequenceDef, SequenceState};
use crate::store::change::{CatalogChange, after};
use crate::store::codec;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::triggers::TriggerFunction;
use crate::types::collations::unmarked;
use crate::types::parts::Counterparts;
use crate::types::rows::named_rows;
use crate::types::{TypeDef, TypeKind};
use crate::views::{Reads, Uses, ViewDef};

/// A sequence and its position.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SequenceBackup {
    /// The definition from the catalog.
    pub definition: SequenceDef,
    /// The last value.
    pub last: i64,
    /// Whether `last` has already been returned.
    pub called: bool,
}

/// Schemas, types, sequences, views and routines.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Definitions {
    /// User-defined types.
    pub types: Vec<TypeDef>,
    /// Sequences.
    pub sequences: Vec<SequenceBackup>,
    /// Views, from format 7 of the cluster on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub views: Vec<ViewDef>,
    /// Schemas, from format 8 of the cluster on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaDef>,
    /// All roles except the first, with their password verifiers, from cluster format 11 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<RoleDef>,
    /// The owner and the privileges of each object, from cluster format 11 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<AccessDef>,
    /// What `ALTER SYSTEM` has set, from format 12 of the cluster on.
    #[serde(default, skip_serializing_if = "SystemSettings::is_empty")]
    pub system: SystemSettings,
    /// Functions and procedures, from cluster format 18 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routines: Vec<RoutineDef>,
}

/// Returns these table names and those of their partitions at any depth.
pub fn with_partitions(all: &[&TableDef], names: &[String]) -> Vec<String> {
    let mut names = names.to_vec();
    let mut next: Vec<_> = all.iter().filter(|table| names.contains(&table.name)).collect();
    while let Some(parent) = next.pop() {
        for table in all {
            let is_part = table.partition_of.as_ref().is_some_and(|of| of.parent == parent.id);
            if is_part && !names.contains(&table.name) {
                names.push(table.name.clone());
                next.push(table);
            }
        }
    }
    names
}

/// Changes the database in the full name of an object. Returns `false` if the object is not in the
/// first of the two.
pub fn moved_to(name: &mut String, (from, to): (Option<&str>, Option<&str>)) -> bool {
    if database_of(parts(name).0) != from {
        return false;
    }
    let bare = without_database(name);
    *name = to.map_or_else(|| bare.clone(), |database| in_database(database, &bare));
    true
}

/// The roles that an object's owner and privileges refer to.
fn roles_in(def: &AccessDef) -> Vec<ObjectId> {
    let columns = def.columns.iter().flat_map(|(_, grants)| grants);
    let grants = def.grants.iter().flatten().chain(columns);
    let named = grants.flat_map(|grant| grant.to.into_iter().chain([grant.by]));
    named.chain(def.defaults.iter().flat_map(DefaultPrivileges::roles)).chain([def.owner]).collect()
}

/// The row of a database with the settings and default privileges of a backup. The target
/// cluster's own take precedence.
fn database_settings(
    def: &AccessDef,
    catalog: &CatalogSnapshot,
    objects: &BTreeMap<ObjectId, ObjectId>,
    roles: &BTreeMap<ObjectId, ObjectId>,
) -> Option<AccessDef> {
    let on = match def.on {
        On::Database(id @ ObjectId(0)) => On::Database(*objects.get(&id).unwrap_or(&id)),
        On::Database(id) => On::Database(*objects.get(&id)?),
        On::Object(_) | On::Public(_) => return None,
    };
    let mut new = catalog.access().row_of(on);
    let known = new.clone();
    for setting in &def.settings {
        let Some(role) = setting.role.map_or(Some(None), |id| roles.get(&id).copied().map(Some))
        else {
            continue;
        };
        if new.settings.iter().all(|own| own.role != role || own.name != setting.name) {
            new.settings.push(DatabaseSetting { role, ..setting.clone() });
        }
    }
    for entry in &def.defaults {
        let copy = entry.copied(|id| objects.get(&id).copied(), |id| roles.get(&id).copied());
        new.defaults
            .extend(copy.filter(|copy| !known.defaults.iter().any(|it| it.is_for_same(copy))));
    }
    (new != known).then_some(new)
}

/// Whether the target has the type of a backup. An enum may have more labels.
/// The texts of a domain from an earlier release
/// cannot be compared with resolved ones, so only the names of its checks count.
fn is_same_type(there: &TypeDef, wanted: &TypeDef) -> bool {
    let without_texts = |def: &TypeDef| {
        let TypeKind::Domain(domain) = &def.kind else { return None };
        let checks: Vec<String> = domain.checks.iter().map(|check| check.name.clone()).collect();
        Some((domain.ty, domain.nullable, domain.default.is_some(), checks))
    };
    if let (TypeKind::Enum(there), TypeKind::Enum(wanted)) = (&there.kind, &wanted.kind) {
        return wanted.def().labels.iter().all(|label| there.def().labels.contains(label));
    }
    there == wanted || !wanted.is_resolved() && without_texts(there) == without_texts(wanted)
}

/// The routine of a catalog beside which another one cannot exist.
fn rival<'c>(catalog: &'c CatalogSnapshot, def: &RoutineDef) -> Option<&'c RoutineDef> {
    let mut named = catalog.routines_named(&def.name).map(AsRef::as_ref);
    named.find(|there| there.overload == def.overload || there.input_types() == def.input_types())
}

fn routine_exists(catalog: &CatalogSnapshot, def: &RoutineDef) -> SqlError {
    let message = format!("{} already exists", def.described(catalog));
    SqlError::new(SqlState::DUPLICATE_FUNCTION, message)
}

/// The relations of a query under their new ids.
fn moved(reads: &Reads, ids: &BTreeMap<ObjectId, ObjectId>) -> Reads {
    reads.iter().filter_map(|(id, size)| Some((*ids.get(id)?, *size))).collect()
}

/// What a query needs, under the new ids of its relations.
fn renumbered(uses: &Uses, ids: &BTreeMap<ObjectId, ObjectId>) -> Uses {
    let columns = uses.columns.iter().filter_map(|(id, column)| Some((*ids.get(id)?, *column)));
    let keys = uses.keys.iter().filter_map(|id| ids.get(id).copied());
    Uses { columns: columns.collect(), keys: keys.collect() }
}

/// Points a table at the copies of other objects, and drops references to those without one.
fn refer_to_new(table: &mut TableDef, types: &Counterparts, ids: &BTreeMap<ObjectId, ObjectId>) {
    let renumber = |id: &mut ObjectId| ids.get(id).map(|new| *id = *new).is_some();
    table.columns.iter_mut().chain(&mut table.computed).for_each(|column| types.apply(column));
    table.foreign_keys.retain_mut(|key| renumber(&mut key.parent));
    table.rules.renumber(ids);
    table.partition_of.take_if(|of| !renumber(&mut of.parent));
    if let Some(query) = &mut table.materialized {
        query.reads = moved(&query.reads, ids);
        query.uses = query.uses.as_ref().map(|uses| renumbered(uses, ids));
    }
}

impl Definitions {
    /// The definitions of a catalog, with each sequence at its start.
    pub fn of(catalog: &CatalogSnapshot) -> Self {
        let kept = |name: &str| !is_temporary(parts(name).0);
        let types = catalog.types().map(|def| TypeDef::clone(def)).collect();
        let unused = |def: &SequenceDef| SequenceBackup {
            definition: def.clone(),
            last: def.start,
            called: false,
        };
        let sequences = catalog.sequences().filter(|def| kept(&def.name)).map(unused).collect();
        let views = catalog.views().filter(|view| kept(&view.name));
        let views = views.map(|view| ViewDef::clone(view)).collect();
        let schemas = catalog.kept_schemas().filter(|def| !is_temporary(&def.name));
        let schemas = schemas.map(|def| SchemaDef::clone(def)).collect();
        let roles = catalog.access().roles().filter(|role| role.id != FIRST);
        let roles = roles.map(|role| RoleDef::clone(role)).collect();
        let access = catalog.access().objects().map(|def| AccessDef::clone(def)).collect();
        let system = catalog.access().system.clone();
        let routines = catalog.routines().filter(|def| kept(&def.name));
        let routines = routines.map(|def| RoutineDef::clone(def)).collect();
        Self { types, sequences, views, schemas, roles, access, system, routines }
    }

    /// Whether there are no definitions.
    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
            && self.sequences.is_empty()
            && self.views.is_empty()
            && self.routines.is_empty()
            && self.schemas.is_empty()
            && self.roles.is_empty()
            && self.access.is_empty()
            && self.system.is_empty()
    }

    /// Keeps only the definitions that these tables need.
    pub fn only_for(&mut self, tables: &[&TableDef]) {
        self.keep_databases_of(tables);
        // Keep the views that depend only on these tables and on such views.
        let mut there: Vec<ObjectId> = tables.iter().map(|table| table.id).collect();
        loop {
            let reads_only = |view: &&ViewDef| view.reads.iter().all(|(id, _)| there.contains(id));
            let new = self.views.iter().filter(|view| !there.contains(&view.id));
            let new: Vec<ObjectId> = new.filter(reads_only).map(|view| view.id).collect();
            if new.is_empty() {
                break;
            }
            there.extend(new);
        }
        self.views.retain(|view| there.contains(&view.id));
        self.keep_connected_views(tables);
        there.retain(|id| {
            tables.iter().any(|it| it.id == *id) || self.views.iter().any(|it| it.id == *id)
        });
        self.keep_called_by(tables, &there);
        self.keep_named_by(tables);
        let types = self.types.iter().map(|def| &def.name);
        let sequences = self.sequences.iter().map(|own| &own.definition.name);
        let others = types.chain(sequences).chain(self.views.iter().map(|view| &view.name));
        let others = others.chain(self.routines.iter().map(|def| &def.name));
        let names: Vec<&String> = tables.iter().map(|table| &table.name).chain(others).collect();
        self.schemas.retain(|def| names.iter().any(|name| parts(name).0 == def.name));
        let types = self.types.iter().map(|def| def.id);
        let sequences = self.sequences.iter().map(|own| own.definition.id);
        let schemas = self.schemas.iter().map(|def| def.id);
        let routines = self.routines.iter().map(|def| def.id);
        there.extend(types.chain(sequences).chain(schemas).chain(routines));
        self.access.retain(|def| matches!(def.on, On::Object(id) if there.contains(&id)));
        self.keep_named_roles(tables);
    }

    /// Keeps only the objects of one database, which has these tables, and moves them to another.
    /// `None` is the first database.
    pub fn move_database(&mut self, homes: (Option<&str>, Option<&str>), tables: &[&TableDef]) {
        let mut kept = Vec::from_iter(tables.iter().map(|table| table.id));
        let [from, to] =
            [homes.0, homes.1].map(|it| it.map(|name| schema_in_database(name, PUBLIC)));
        let public = self.schemas.iter().find(|def| Some(&def.name) == from.as_ref()).cloned();
        self.schemas.retain(|def| Some(&def.name) != from.as_ref());
        let mut keep =
            |id, name: &mut String| moved_to(name, homes).then(|| kept.push(id)).is_some();
        self.types.retain_mut(|def| keep(def.id, &mut def.name));
        self.sequences.retain_mut(|it| keep(it.definition.id, &mut it.definition.name));
        self.views.retain_mut(|def| keep(def.id, &mut def.name));
        self.routines.retain_mut(|def| keep(def.id, &mut def.name));
        self.schemas.retain_mut(|def| {
            let mut member = in_schema(&def.name, "member");
            let is_kept = keep(def.id, &mut member);
            def.name = parts(&member).0.to_owned();
            is_kept
        });
        // A database other than the first exists by its schema `public`, whose id it has.
        let id = public.as_ref().map_or(ObjectId(0), |def| def.id);
        let has_settings = homes.0.is_some() == homes.1.is_some();
        let comment = public.and_then(|def| def.comment);
        self.schemas.extend(to.map(|name| SchemaDef { id, name, comment }));
        self.access.retain_mut(|def| match def.on {
            On::Object(object) => kept.contains(&object),
            On::Database(database) | On::Public(database) if has_settings => database == id,
            On::Database(database) if database == id && !def.defaults.is_empty() => {
                def.on = On::Database(if homes.1.is_some() { id } else { ObjectId(0) });
                (def.owner, def.grants, def.settings) = (FIRST, None, Vec::new());
                true
            }
            On::Database(_) | On::Public(_) => false,
        });
        self.keep_named_roles(tables);
    }

    /// Keeps only the roles that own an object or have a privilege or a policy, and no settings of
    /// the cluster.
    fn keep_named_roles(&mut self, tables: &[&TableDef]) {
        let mut named: Vec<ObjectId> = self.access.iter().flat_map(roles_in).collect();
        named.extend(tables.iter().flat_map(|it| &it.rules.policies).flat_map(|it| &it.roles));
        self.roles.retain(|role| named.contains(&role.id));
        self.disarm_roles();
        self.system = SystemSettings::default();
    }

    /// Drops the objects of other databases, which may have the same names.
    fn keep_databases_of(&mut self, tables: &[&TableDef]) {
        let is_there = |name: &str| {
            tables.iter().any(|it| database_of(parts(&it.name).0) == database_of(parts(name).0))
        };
        self.types.retain(|def| is_there(&def.name));
        self.sequences.retain(|sequence| is_there(&sequence.definition.name));
        self.routines.retain(|def| is_there(&def.name));
    }

    /// Drops the views that read none of these tables, unless a view that does reads them.
    fn keep_connected_views(&mut self, tables: &[&TableDef]) {
        let mut kept: Vec<ObjectId> = tables.iter().map(|table| table.id).collect();
        let reads =
            |view: &ViewDef, ids: &[ObjectId]| view.reads.iter().any(|it| ids.contains(&it.0));
        while let Some(view) =
            self.views.iter().find(|it| !kept.contains(&it.id) && reads(it, &kept))
        {
            kept.push(view.id);
        }
        let is_read = |id, kept: &[ObjectId]| {
            self.views.iter().any(|view| kept.contains(&view.id) && reads(view, &[id]))
        };
        while let Some(view) =
            self.views.iter().find(|it| !kept.contains(&it.id) && is_read(it.id, &kept))
        {
            kept.push(view.id);
        }
        self.views.retain(|view| kept.contains(&view.id));
    }

    /// Keeps only the routines that these tables and the views may call, at any depth. A routine
    /// that takes or returns rows of other relations than `there` cannot be kept.
    fn keep_called_by(&mut self, tables: &[&TableDef], there: &[ObjectId]) {
        let is_there = |id| there.contains(&id) || self.types.iter().any(|def| def.id == id);
        let mut left: Vec<_> =
            self.routines.iter().filter(|def| def.defined_types().all(is_there)).collect();
        let rules = tables.iter().map(|it| &it.rules).chain(self.views.iter().map(|it| &it.rules));
        let triggers = rules.flat_map(|rules| &rules.triggers);
        let fired: Vec<_> = triggers.map(|trigger| &trigger.function).collect();
        let mut texts: Vec<&str> = tables.iter().flat_map(|table| table.texts()).collect();
        texts.extend(self.views.iter().map(|view| view.sql.as_str()));
        texts.extend(self.types.iter().flat_map(|def| def.texts()));
        let (mut kept, mut supporting) = (Vec::new(), Vec::new());
        while let Some(place) = left.iter().position(|def| {
            supporting.contains(&def.id)
                || fired.contains(&&TriggerFunction::Routine(def.id))
                || texts.iter().any(|text| may_contain(text, parts(&def.name).1))
        }) {
            let def = left.remove(place);
            texts.extend(def.texts().chain([def.body.as_str()]));
            supporting.extend(def.support_functions());
            kept.push(def.id);
        }
        self.routines.retain(|def| kept.contains(&def.id));
    }

    /// Keeps only the types and sequences that these tables, the views and the routines use.
    fn keep_named_by(&mut self, tables: &[&TableDef]) {
        let of_views = self.views.iter().flat_map(|view| &view.columns);
        let of_tables = tables.iter().flat_map(|table| table.columns.iter().chain(&table.computed));
        let columns: Vec<_> = of_tables.chain(of_views).collect();
        let mut texts: Vec<&str> = tables.iter().flat_map(|table| table.texts()).collect();
        texts.extend(self.views.iter().map(|view| view.sql.as_str()));
        texts.extend(self.routines.iter().flat_map(RoutineDef::texts));
        let declared: Vec<_> = self.routines.iter().flat_map(RoutineDef::defined_types).collect();
        let mut kept: Vec<&TypeDef> = Vec::new();
        while let Some(def) = self.types.iter().filter(|def| !kept.contains(def)).find(|def| {
            columns.iter().any(|column| def.is_of(column))
                || declared.contains(&def.id)
                || kept.iter().any(|other| def.is_part_of(other))
                || texts.iter().any(|sql| mentions(sql, unmarked(&def.name)))
        }) {
            texts.extend(def.texts());
            kept.push(def);
        }
        self.sequences.retain(|SequenceBackup { definition, .. }| {
            let owns = |table: &&TableDef| definition.owner.is_some_and(|(of, _)| of == table.id);
            tables.iter().any(owns) || texts.iter().any(|sql| mentions(sql, &definition.name))
        });
        let kept: Vec<ObjectId> = kept.iter().map(|def| def.id).collect();
        self.types.retain(|def| kept.contains(&def.id));
    }

    /// The catalog as it will be with these definitions and tables.
    ///
    /// # Errors
    /// A definition cannot be encoded.
    pub fn added_to(
        &self,
        catalog: &CatalogSnapshot,
        tables: &[TableDef],
    ) -> Result<CatalogSnapshot, SqlError> {
        let mut change = CatalogChange { writes: self.writes()?, ..CatalogChange::default() };
        for table in tables {
            change.writes.push(codec::put_table(table)?);
        }
        after(catalog, &change)
    }

    /// The number of ids that a restore needs for these definitions and the tables' policies.
    pub fn ids<'t>(&self, tables: impl IntoIterator<Item = &'t TableDef>) -> u64 {
        let policies: usize = tables.into_iter().map(|table| table.rules.policies.len()).sum();
        let others = self.sequences.len() + self.views.len() + self.schemas.len();
        let others = others + self.roles.len() + self.routines.len() + policies;
        (self.types.len() * 2 + others) as u64
    }

    /// Assigns new ids from `first` on, and updates the tables, whose old ids are `before`. An
    /// existing identical type is reused.
    ///
    /// # Errors
    /// `42710` for another type of the same name, `42P07` for a sequence whose name is taken.
    pub fn settle(
        &self,
        catalog: &CatalogSnapshot,
        first: u64,
        before: &[ObjectId],
        tables: &mut [TableDef],
    ) -> Result<Self, SqlError> {
        let mut ids = first..;
        let mut new = Self { schemas: self.missing_schemas(catalog, &mut ids), ..Self::default() };
        let mut now: BTreeMap<ObjectId, ObjectId> =
            before.iter().copied().zip(tables.iter().map(|table| table.id)).collect();
        self.check_row_types(tables, before)?;
        let types = self.settle_types(catalog, &mut ids, now.clone(), &mut new)?;
        now.extend(self.types.iter().map(|def| (def.id, types.0[&def.id.oid()].id)));
        let sequences = self.sequences.iter().map(|sequence| sequence.definition.id);
        let others = sequences.chain(self.views.iter().map(|view| view.id));
        now.extend(others.zip(ids.by_ref().map(ObjectId)));
        for sequence in &self.sequences {
            let mut copy = sequence.clone();
            let owner = sequence.definition.owner;
            copy.definition.id = now[&sequence.definition.id];
            copy.definition.owner = owner.and_then(|(of, column)| Some((*now.get(&of)?, column)));
            new.sequences.push(copy);
        }
        for view in &self.views {
            let mut view = ViewDef { id: now[&view.id], ..view.clone() };
            view.columns.iter_mut().for_each(|column| types.apply(column));
            view.reads = moved(&view.reads, &now);
            view.uses = view.uses.map(|uses| renumbered(&uses, &now));
            new.views.push(view);
        }
        new.routines = self.settle_routines(catalog, &mut ids, &mut now)?;
        tables.iter_mut().for_each(|table| refer_to_new(table, &types, &now));
        new.views.iter_mut().for_each(|view| view.rules.renumber(&now));
        new.check_names(catalog)?;
        for def in &self.schemas {
            let there = catalog.schema(&def.name).map(|def| def.id);
            let made = || new.schemas.iter().find(|own| own.name == def.name).map(|own| own.id);
            now.extend(there.or_else(made).map(|id| (def.id, id)));
        }
        let roles = self.settle_roles(catalog, &mut ids, &now, &mut new);
        for policy in tables.iter_mut().flat_map(|table| &mut table.rules.policies) {
            policy.id = ObjectId(ids.next().unwrap_or(u64::MAX));
            // A policy without roles would apply to all, so one that is gone keeps its place.
            let role = |id: &ObjectId| roles.get(id).copied().unwrap_or(ObjectId(u64::MAX));
            policy.roles = policy.roles.iter().map(role).collect();
        }
        Ok(new)
    }

    /// Maps every routine to its counterpart in the target cluster, and returns the missing ones.
    /// An existing routine keeps its body.
    fn settle_routines(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut impl Iterator<Item = u64>,
        objects: &mut BTreeMap<ObjectId, ObjectId>,
    ) -> Result<Vec<RoutineDef>, SqlError> {
        let mut missing = Vec::new();
        let mut ordered: Vec<_> = self.routines.iter().collect();
        ordered.sort_by_key(|def| def.aggregate.is_some());
        for (def, id) in ordered.into_iter().zip(ids) {
            let mut copy = RoutineDef { id: ObjectId(id), ..def.clone() };
            let types = copy.arguments.iter_mut().map(|argument| &mut argument.ty);
            let renumber = |id: &mut ObjectId| objects.get(id).map(|new| *id = *new).is_some();
            let state = copy.aggregate.iter_mut().map(|aggregate| &mut aggregate.state);
            let is_complete =
                types.chain([&mut copy.result]).chain(state).all(|ty| match ty {
                    RoutineType::Defined { id, .. } => renumber(id),
                    _ => true,
                }) && copy.aggregate.iter_mut().flat_map(|it| it.functions_mut()).all(renumber);
            let is_same = |there: &RoutineDef| {
                (there.overload, there.input_types(), there.result, there.returns_set)
                    == (copy.overload, copy.input_types(), copy.result, copy.returns_set)
            };
            match rival(catalog, &copy) {
                _ if !is_complete => {}
                Some(there) if is_same(there) => drop(objects.insert(def.id, there.id)),
                Some(there) => {
                    let error = routine_exists(catalog, there);
                    return Err(error.with_detail("It is not the one of the backup."));
                }
                None => {
                    objects.insert(def.id, copy.id);
                    missing.push(copy);
                }
            }
        }
        Ok(missing)
    }

    /// Refuses to copy values that are rows of a table without that table, whose id is not among
    /// the `copied` ones.
    fn check_row_types(&self, tables: &[TableDef], copied: &[ObjectId]) -> Result<(), SqlError> {
        let columns = tables.iter().flat_map(|table| &table.columns).map(|column| column.ty);
        let is_copied =
            |id: &ObjectId| copied.contains(id) || self.types.iter().any(|it| it.id == *id);
        let mut types = columns.chain(self.types.iter().map(TypeDef::ty));
        let Some(ty) = types.find(|ty| !named_rows(*ty).iter().all(is_copied)) else {
            return Ok(());
        };
        let message = format!("type {} needs a table that is not restored with it", ty.sql_name());
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
    }

    /// Maps every type to its counterpart in the target cluster, and creates the missing ones.
    fn settle_types(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut impl Iterator<Item = u64>,
        tables: BTreeMap<ObjectId, ObjectId>,
        new: &mut Self,
    ) -> Result<Counterparts, SqlError> {
        // A type comes after those that it is made of, so it has more parts than each of them.
        let mut ordered: Vec<&TypeDef> = self.types.iter().collect();
        ordered.sort_by_cached_key(|def| {
            self.types.iter().filter(|part| part.is_part_of(def)).count()
        });
        let mut settled = Counterparts(BTreeMap::new(), tables);
        for def in ordered {
            // The second id is that of its arrays.
            let (id, _) = (ids.next().unwrap_or(u64::MAX), ids.next());
            let wanted = settled.definition(def);
            let counterpart = match catalog.user_type(&def.name) {
                Some(there) if is_same_type(there, &wanted.with_id(there.id)) => {
                    TypeDef::clone(there)
                }
                Some(_) => {
                    let message = format!("type \"{}\" already exists", def.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)
                        .with_detail("It is not the one of the backup."));
                }
                None => {
                    new.types.push(wanted.with_id(ObjectId(id)));
                    wanted.with_id(ObjectId(id))
                }
            };
            settled.0.insert(def.id.oid(), counterpart);
        }
        Ok(settled)
    }

    /// Roles created by a restore of single tables own those tables and have no other rights.
    fn disarm_roles(&mut self) {
        for role in &mut self.roles {
            role.can = Attributes { inherit: true, ..Attributes::default() };
            (role.password, role.sessions_max) = (None, None);
            role.member_of.clear();
            role.settings.clear();
        }
    }

    /// Matches roles by name and creates the missing ones. Privileges on the backup's objects are
    /// granted to the matched roles. Returns the new id of each role.
    fn settle_roles(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut impl Iterator<Item = u64>,
        objects: &BTreeMap<ObjectId, ObjectId>,
        new: &mut Self,
    ) -> BTreeMap<ObjectId, ObjectId> {
        if !self.system.is_empty() {
            // The target cluster's own settings take precedence.
            new.system = self.system.clone();
            new.system.0.extend(catalog.access().system.0.clone());
        }
        let mut now = BTreeMap::from([(FIRST, FIRST)]);
        now.extend(ROLES.iter().map(|role| (role.id, role.id)));
        let mut missing = Vec::new();
        for (role, id) in self.roles.iter().zip(ids) {
            match catalog.access().role_named(&role.name) {
                Some(there) => drop(now.insert(role.id, there.id)),
                None => {
                    now.insert(role.id, ObjectId(id));
                    missing.push(role);
                }
            }
        }
        let grants = |grants: &[Grant]| -> Vec<Grant> {
            let settled = grants.iter().filter_map(|grant| {
                let to = match grant.to {
                    Some(to) => Some(*now.get(&to)?),
                    None => None,
                };
                let by = now.get(&grant.by).copied().unwrap_or(FIRST);
                Some(Grant { to, by, ..grant.clone() })
            });
            settled.collect()
        };
        for role in missing {
            let mut role = role.clone();
            role.id = now[&role.id];
            role.member_of.retain_mut(|member| {
                let of = now.get(&member.of).copied();
                member.of = of.unwrap_or(member.of);
                of.is_some()
            });
            // Those of earlier formats name no database, and schemas whose ids may differ here.
            role.defaults.clear();
            new.roles.push(role);
        }
        for def in &self.access {
            let on = match def.on {
                On::Object(id) => objects.get(&id).copied().map(On::Object),
                On::Public(ObjectId(0)) => Some(def.on),
                On::Public(id) => objects.get(&id).copied().map(On::Public),
                On::Database(_) => None,
            };
            let Some(on) = on.filter(|on| catalog.access().of(*on).is_none()) else { continue };
            new.access.push(AccessDef {
                on,
                owner: now.get(&def.owner).copied().unwrap_or(FIRST),
                grants: def.grants.as_ref().map(|own| grants(own)),
                columns: def.columns.iter().map(|(id, own)| (*id, grants(own))).collect(),
                settings: Vec::new(),
                defaults: Vec::new(),
            });
        }
        new.access.extend(
            self.access.iter().filter_map(|def| database_settings(def, catalog, objects, &now)),
        );
        now
    }

    /// The schemas that the target lacks, with new ids.
    fn missing_schemas(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut impl Iterator<Item = u64>,
    ) -> Vec<SchemaDef> {
        let settled = self.schemas.iter().zip(ids);
        let missing = settled.filter(|(def, _)| catalog.schema(&def.name).is_none());
        missing.map(|(def, id)| SchemaDef { id: ObjectId(id), ..def.clone() }).collect()
    }

    /// Fails if a name has been taken in the meantime.
    ///
    /// # Errors
    /// `42710`, `42P07`, `42723`
    pub fn check_names(&self, catalog: &CatalogSnapshot) -> Result<(), SqlError> {
        if let Some(there) = self.routines.iter().find_map(|def| rival(catalog, def)) {
            return Err(routine_exists(catalog, there));
        }
        if let Some(def) = self.types.iter().find(|def| catalog.user_type(&def.name).is_some()) {
            let message = format!("type \"{}\" already exists", def.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let sequences = self.sequences.iter().map(|sequence| &sequence.definition.name);
        let mut names = sequences.chain(self.views.iter().map(|view| &view.name));
        match names.find(|name| catalog.is_taken(name)) {
            Some(name) => {
                let message = format!("relation \"{name}\" already exists");
                Err(SqlError::new(SqlState::DUPLICATE_TABLE, message))
            }
            None => Ok(()),
        }
    }

    /// The catalog writes that create these definitions.
    ///
    /// # Errors
    /// A definition cannot be encoded.
    pub fn writes(&self) -> Result<Vec<WriteOp>, SqlError> {
        let mut writes = Vec::new();
        for def in &self.schemas {
            writes.push(codec::put_schema(def)?);
        }
        for def in &self.types {
            writes.push(codec::put_type(def)?);
        }
        for SequenceBackup { definition, last, called } in &self.sequences {
            writes.push(codec::put_sequence(definition)?);
            let state = SequenceState { last: *last, called: *called };
            writes.push(WriteOp::put(definition.key(), state.encode()));
        }
        for view in &self.views {
            writes.push(codec::put_view(view)?);
        }
        for def in &self.routines {
            writes.push(codec::put_routine(def)?);
        }
        for role in &self.roles {
            writes.push(codec::put_role(role)?);
        }
        for def in &self.access {
            writes.push(codec::put_access(def)?);
        }
        if !self.system.is_empty() {
            writes.push(codec::put_system(&self.system)?);
        }
        Ok(writes)
    }
}
