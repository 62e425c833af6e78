//! Chooses the definitions that some tables or one database need.

use std::collections::BTreeSet;

use quorate_types::error::{SqlError, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName, SchemaName};
use quorate_types::relations::Named;
use quorate_types::{PgType, Reg, RowType};

use super::copies::{Definitions, SequenceBackup};
use crate::expressions::{may_contain, mentions};
use crate::ids::ObjectId;
use crate::listed::{Listed, ListedDef, ListedKind};
use crate::references::{Part, Referrer, Target};
use crate::roles::{AccessDef, Attributes, FIRST, On, SystemSettings};
use crate::routines::RoutineType;
use crate::routines::built_in::LARGE_OBJECTS;
use crate::schemas::SchemaDef;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::views::ViewDef;

/// Returns these table names and those of their partitions and children at any depth.
pub fn with_descendants(all: &[&TableDef], names: &[QualifiedName]) -> Vec<QualifiedName> {
    let mut names = names.to_vec();
    let mut next: Vec<_> = all.iter().filter(|table| names.contains(&table.name)).collect();
    while let Some(parent) = next.pop() {
        for table in all {
            let is_part = table.partition_of.as_ref().is_some_and(|of| of.parent == parent.id);
            if (is_part || table.parents.contains(&parent.id)) && !names.contains(&table.name) {
                names.push(table.name.clone());
                next.push(table);
            }
        }
    }
    names
}

/// Changes the database in the qualified name of an object. Returns `false` if the object is not in
/// the first of the two.
pub fn moved_to(name: &mut QualifiedName, (from, to): (Option<&str>, Option<&str>)) -> bool {
    if name.database() != from {
        return false;
    }
    *name = name.with_database(to);
    true
}

/// Whether the values of a type name roles, or their elements or fields do.
fn names_roles(ty: PgType) -> bool {
    Named::of(ty) == Some(Named::Object(Reg::Role))
        || RowType::within(ty).is_some_and(|row| row.types().any(names_roles))
}

/// The users' types and the relations that a cast is between. Other listed objects have none.
fn cast_types(def: &ListedDef) -> Vec<ObjectId> {
    let Listed::Cast(cast) = &def.body else { return Vec::new() };
    let id_of = |ty: &RoutineType| match ty {
        RoutineType::Defined { id, .. } => Some(*id),
        RoutineType::BuiltIn(_) | RoutineType::Pseudo(_) => None,
    };
    cast.types.iter().filter_map(id_of).collect()
}

impl Definitions {
    /// Drops the casts between types that a catalog has already: they would change its statements.
    pub fn drop_casts_within(&mut self, target: &CatalogSnapshot, tables: &[&TableDef]) {
        let types = self.types.iter().map(|def| (def.id, &def.name));
        let all = types.chain(tables.iter().map(|table| (table.id, &table.name)));
        let lacking = all.filter(|(_, name)| target.id_of_type(name).is_none());
        let new = BTreeSet::from_iter(lacking.map(|(id, _)| id));
        self.listed.retain(|def| {
            def.kind() != ListedKind::Cast || cast_types(def).iter().any(|id| new.contains(id))
        });
    }

    /// Drops the casts whose routines cannot be copied with these tables, each with a warning.
    /// `obstacle` tries a copy, and returns the conflict with a routine of the target.
    pub fn drop_obstructed_casts(
        &mut self,
        tables: &[&TableDef],
        obstacle: impl Fn(&Self) -> Option<SqlError>,
    ) -> Vec<SqlError> {
        let casts = self.listed.iter().filter(|def| def.kind() == ListedKind::Cast);
        let casts = Vec::from_iter(casts.map(|def| def.id));
        if casts.is_empty() || obstacle(self).is_none() {
            return Vec::new();
        }
        let mut kept = Vec::new();
        let mut warnings = Vec::new();
        for cast in casts {
            match obstacle(&self.with_casts(&[cast], tables)) {
                Some(error) => {
                    let message = format!("a cast is not restored: {}", error.message);
                    let detail = "The cast needs another routine of that name.";
                    let warning = SqlError::new(SqlState::WARNING, message).with_detail(detail);
                    warnings.push(warning.with_hint("Rename or drop the routine first."));
                }
                None => kept.push(cast),
            }
        }
        *self = self.with_casts(&kept, tables);
        warnings
    }

    /// These definitions with only some casts, and without the routines that only the others need.
    fn with_casts(&self, kept: &[ObjectId], tables: &[&TableDef]) -> Self {
        let mut fewer = self.clone();
        fewer.listed.retain(|def| def.kind() != ListedKind::Cast || kept.contains(&def.id));
        fewer.only_for(tables);
        Self { routines: fewer.routines, listed: fewer.listed, ..self.clone() }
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
            tables.iter().any(|table| table.id == *id)
                || self.views.iter().any(|view| view.id == *id)
        });
        self.keep_needed_by(tables, &there);
        let types = self.types.iter().map(|def| &def.name);
        let sequences = self.sequences.iter().map(|backup| &backup.definition.name);
        let others = types.chain(sequences).chain(self.views.iter().map(|view| &view.name));
        let others = others.chain(self.routines.iter().map(|def| &def.name));
        let others = others.chain(self.collations.iter().map(|def| &def.name));
        let others = others.chain(self.listed.iter().map(|def| &def.name));
        let names: Vec<&QualifiedName> =
            tables.iter().map(|table| &table.name).chain(others).collect();
        self.schemas.retain(|def| names.iter().any(|name| *name.parent() == def.name));
        let types = self.types.iter().map(|def| def.id);
        let sequences = self.sequences.iter().map(|backup| backup.definition.id);
        let schemas = self.schemas.iter().map(|def| def.id);
        let routines = self.routines.iter().map(|def| def.id);
        there.extend(types.chain(sequences).chain(schemas).chain(routines));
        there.extend(self.collations.iter().map(|def| def.id));
        there.extend(self.listed.iter().map(|def| def.id));
        self.access.retain(|def| matches!(def.on, On::Object(id) if there.contains(&id)));
        self.keep_named_roles(tables);
    }

    /// Keeps only the objects of one database, which has these tables, and moves them to another.
    /// `None` is the first database.
    pub fn move_database(&mut self, homes: (Option<&str>, Option<&str>), tables: &[&TableDef]) {
        let mut kept = Vec::from_iter(tables.iter().map(|table| table.id));
        let [from, to] = [homes.0, homes.1]
            .map(|home| home.map(|name| SchemaName::in_database(Some(name), PUBLIC)));
        let public = self.schemas.iter().find(|def| Some(&def.name) == from.as_ref()).cloned();
        self.schemas.retain(|def| Some(&def.name) != from.as_ref());
        let mut keep =
            |id, name: &mut QualifiedName| moved_to(name, homes).then(|| kept.push(id)).is_some();
        self.types.retain_mut(|def| keep(def.id, &mut def.name));
        self.collations.retain_mut(|def| keep(def.id, &mut def.name));
        self.sequences.retain_mut(|backup| keep(backup.definition.id, &mut backup.definition.name));
        self.views.retain_mut(|def| keep(def.id, &mut def.name));
        self.routines.retain_mut(|def| keep(def.id, &mut def.name));
        self.listed.retain_mut(|def| keep(def.id, &mut def.name));
        self.schemas.retain_mut(|def| {
            let is_kept = def.name.database.as_deref() == homes.0;
            def.name.database = homes.1.map(str::to_owned);
            kept.extend(is_kept.then_some(def.id));
            is_kept
        });
        // A database other than the first exists by its schema `public`, whose id it has.
        let id = public.as_ref().map_or(ObjectId(0), |def| def.id);
        let moved_id = if homes.1.is_some() { id } else { ObjectId(0) };
        let has_settings = homes.0.is_some() == homes.1.is_some();
        let (comment, locale) = public.map(|def| (def.comment, def.locale)).unwrap_or_default();
        self.schemas.extend(to.map(|name| SchemaDef { id, name, comment, locale }));
        self.access.retain_mut(|def| match def.on {
            On::Object(object) => kept.contains(&object),
            On::Database(database) | On::Public(database) if has_settings => database == id,
            On::Public(database) if database == id => {
                def.on = On::Public(moved_id);
                true
            }
            On::Database(database) if database == id => {
                def.on = On::Database(moved_id);
                def.settings.clear();
                if homes.1.is_none() {
                    // The first database does not take the owner and privileges of another one.
                    def.owner = FIRST;
                    def.grants = None;
                }
                true
            }
            On::Database(_) | On::Public(_) => false,
        });
        self.keep_named_roles(tables);
    }

    /// Keeps only the roles that own an object or have a privilege or a policy, and no settings of
    /// the cluster.
    fn keep_named_roles(&mut self, tables: &[&TableDef]) {
        let of_rights = self.access.iter().flat_map(AccessDef::named_roles);
        let of_policies = tables.iter().flat_map(|table| table.rules.named_roles());
        let named = BTreeSet::from_iter(
            of_rights
                .chain(of_policies)
                .filter(|(part, _)| *part != Part::Membership)
                .map(|(_, role)| role),
        );
        // Rows may name any role: as a `regrole`, or as the owner of a large object.
        let stand_in_rows = tables.iter().any(|table| {
            table.name.schema() == LARGE_OBJECTS
                || table.columns.iter().any(|column| names_roles(column.ty))
        });
        self.roles.retain(|role| stand_in_rows || named.contains(&role.id));
        self.disarm_roles();
        self.system = SystemSettings::default();
    }

    /// Drops the objects of other databases, which may have the same names.
    fn keep_databases_of(&mut self, tables: &[&TableDef]) {
        let is_there = |name: &QualifiedName| {
            tables.iter().any(|table| table.name.database() == name.database())
        };
        self.types.retain(|def| is_there(&def.name));
        self.collations.retain(|def| is_there(&def.name));
        self.sequences.retain(|sequence| is_there(&sequence.definition.name));
        self.routines.retain(|def| is_there(&def.name));
        self.listed.retain(|def| is_there(&def.name));
    }

    /// Drops the views that read none of these tables, unless a view that does reads them.
    fn keep_connected_views(&mut self, tables: &[&TableDef]) {
        let mut kept: Vec<ObjectId> = tables.iter().map(|table| table.id).collect();
        let reads =
            |view: &ViewDef, ids: &[ObjectId]| view.reads.iter().any(|read| ids.contains(&read.0));
        while let Some(view) =
            self.views.iter().find(|view| !kept.contains(&view.id) && reads(view, &kept))
        {
            kept.push(view.id);
        }
        let is_read = |id, kept: &[ObjectId]| {
            self.views.iter().any(|view| kept.contains(&view.id) && reads(view, &[id]))
        };
        while let Some(view) =
            self.views.iter().find(|view| !kept.contains(&view.id) && is_read(view.id, &kept))
        {
            kept.push(view.id);
        }
        self.views.retain(|view| kept.contains(&view.id));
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

    /// Keeps only the objects that the tables and the views may need, at any depth.
    /// A routine that takes or returns rows of other relations than `there` cannot be kept.
    fn keep_needed_by(&mut self, tables: &[&TableDef], there: &[ObjectId]) {
        let is_relation_elsewhere = |id: &ObjectId| {
            !there.contains(id)
                && self.types.iter().all(|def| def.id != *id)
                && self.routines.iter().all(|def| def.id != *id)
        };
        let mut impossible = BTreeSet::new();
        for def in &self.routines {
            def.inspect(|_, target| {
                if matches!(target, Target::Object(id) if is_relation_elsewhere(id)) {
                    impossible.insert(def.id);
                }
            });
        }
        self.routines.retain(|def| !impossible.contains(&def.id));
        let mut open = Vec::new();
        tables.iter().for_each(|table| open.extend(self.needed_by(*table)));
        self.views.iter().for_each(|view| open.extend(self.needed_by(view)));
        let mut needed = BTreeSet::new();
        while let Some(id) = open.pop().or_else(|| self.missing_cast(&needed, there)) {
            if needed.insert(id) {
                let types = self.types.iter().filter(|def| def.id == id);
                open.extend(types.flat_map(|def| self.needed_by(def)));
                let routines = self.routines.iter().filter(|def| def.id == id);
                open.extend(routines.flat_map(|def| self.needed_by(def)));
                let listed = self.listed.iter().filter(|def| def.id == id);
                open.extend(listed.flat_map(|def| self.needed_by(def)));
            }
        }
        self.types.retain(|def| needed.contains(&def.principal()));
        self.collations.retain(|def| needed.contains(&def.id));
        self.routines.retain(|def| needed.contains(&def.id));
        self.listed.retain(|def| needed.contains(&def.id));
        self.sequences.retain(|SequenceBackup { definition, .. }| {
            let owns = |table: &&TableDef| definition.owner.is_some_and(|(of, _)| of == table.id);
            needed.contains(&definition.id) || tables.iter().any(owns)
        });
    }

    /// A cast that is not `needed` yet, although its types are. No text names a cast, but without
    /// it a body would compute the built-in one.
    fn missing_cast(&self, needed: &BTreeSet<ObjectId>, there: &[ObjectId]) -> Option<ObjectId> {
        let is_kept = |id: &ObjectId| {
            there.contains(id)
                || self.types.iter().any(|def| def.id == *id && needed.contains(&def.principal()))
        };
        let is_missing = |def: &&ListedDef| {
            let types = cast_types(def);
            !needed.contains(&def.id) && !types.is_empty() && types.iter().all(is_kept)
        };
        self.listed.iter().find(is_missing).map(|def| def.id)
    }

    /// The objects that a definition may need. There is no catalog to resolve the names in its
    /// texts, so any object with such a name counts.
    fn needed_by(&self, def: &impl Referrer) -> Vec<ObjectId> {
        let mut needed = Vec::new();
        def.inspect(|_, target| match target {
            Target::Object(id) => needed.push(**id),
            Target::Role(_) => {}
            Target::Dictionary(name) => {
                let is_meant = |def: &&ListedDef| {
                    def.kind() == ListedKind::Dictionary && def.name.without_database() == **name
                };
                needed.extend(self.listed.iter().filter(is_meant).map(|def| def.id));
            }
            Target::Type(ty, domain) => {
                let types = self.types.iter().filter(|def| def.is_used_by(**ty, domain.as_deref()));
                needed.extend(types.map(|def| def.id));
                needed
                    .extend(self.collations.iter().filter(|def| def.is_in(**ty)).map(|def| def.id));
            }
            Target::Text(sql, text) => {
                // A body that is looked up at each call needs its functions too.
                let routines =
                    self.routines.iter().filter(|def| may_contain(sql, def.name.local()));
                needed.extend(routines.map(|def| def.id));
                for sql in text.binding_pieces(sql) {
                    needed.extend(
                        self.listed.iter().filter(|def| def.is_named_in(sql)).map(|def| def.id),
                    );
                    let types = self.types.iter().filter(|def| mentions(sql, &def.name));
                    let collations = self.collations.iter().filter(|def| mentions(sql, &def.name));
                    needed.extend(collations.map(|def| def.id));
                    needed.extend(types.map(|def| def.id));
                    let sequences = self.sequences.iter().map(|sequence| &sequence.definition);
                    needed
                        .extend(sequences.filter(|def| mentions(sql, &def.name)).map(|def| def.id));
                }
            }
        });
        needed
    }
}
