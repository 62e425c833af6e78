//! Finds or creates the counterparts of definitions in the catalog that they are copied into.

use std::collections::BTreeSet;
use std::ops::RangeFrom;

use quorate_types::error::{SqlError, SqlState};

use super::copies::Definitions;
use crate::collations::CollationDef;
use crate::expressions::may_contain;
use crate::ids::ObjectId;
use crate::listed::{Listed, ListedDef, ListedKind};
use crate::names::is_temporary;
use crate::references::renumbering::Renumbering;
use crate::references::{Part, Referrer as _, Target};
use crate::roles::predefined::ROLES;
use crate::roles::{AccessDef, FIRST, On, RoleDef};
use crate::routines::{Properties, RoutineDef};
use crate::schemas::SchemaDef;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::types::rows::named_rows;
use crate::types::{TypeDef, TypeKind};

/// Whether the target has the type of a backup. An enum may have more labels.
fn is_same_type(there: &TypeDef, wanted: &TypeDef) -> bool {
    if let (TypeKind::Enum(there), TypeKind::Enum(wanted)) = (&there.kind, &wanted.kind) {
        return wanted.def().labels.iter().all(|label| there.def().labels.contains(label));
    }
    there == wanted
}

/// The routine of a catalog beside which another one cannot exist.
fn rival<'c>(catalog: &'c CatalogSnapshot, def: &RoutineDef) -> Option<&'c RoutineDef> {
    let mut named = catalog.routines_named(&def.name).map(AsRef::as_ref);
    named.find(|there| there.overload == def.overload || there.input_types() == def.input_types())
}

/// Whether a call does the same with either of two routines of one signature.
fn is_same_routine(there: &RoutineDef, wanted: &RoutineDef) -> bool {
    let effective = |def: &RoutineDef| Properties {
        cost: None,
        rows: None,
        parallel: Default::default(),
        ..def.properties.clone()
    };
    there.body.trim() == wanted.body.trim()
        && (there.kind, there.language) == (wanted.kind, wanted.language)
        && (&there.arguments, &there.aggregate) == (&wanted.arguments, &wanted.aggregate)
        && effective(there) == effective(wanted)
}

/// Whether an expression computes the same with either of two listed objects of one name.
fn computes_alike(there: &Listed, wanted: &Listed) -> bool {
    match (there, wanted) {
        (Listed::Operator(there), Listed::Operator(wanted)) => there.function == wanted.function,
        (Listed::Cast(_) | Listed::Configuration(_) | Listed::Dictionary(..), _) => there == wanted,
        _ => true,
    }
}

/// Explains the error for an object whose name another one has in the target.
fn another_one(error: SqlError) -> SqlError {
    error.with_detail("It is not the one of the backup.").with_hint(
        "Rename or drop it first, or restore into another database with RESTORE DATABASE … AS.",
    )
}

fn routine_exists(catalog: &CatalogSnapshot, def: &RoutineDef) -> SqlError {
    let message = format!("{} already exists", def.described(catalog));
    SqlError::new(SqlState::DUPLICATE_FUNCTION, message)
}

fn collation_exists(def: &CollationDef) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("collation \"{}\" already exists", def.name))
}

fn listed_exists(def: &ListedDef) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("{} already exists", def.described()))
}

/// A copy in progress.
struct Copier<'c> {
    target: &'c CatalogSnapshot,
    ids: RangeFrom<u64>,
    renumbering: Renumbering,
    /// The definitions that the target lacks.
    new: Definitions,
}

impl Copier<'_> {
    fn next_id(&mut self) -> ObjectId {
        ObjectId(self.ids.next().unwrap_or(u64::MAX))
    }

    /// Gives an object a new id.
    fn renumber(&mut self, id: &mut ObjectId) {
        let new = self.next_id();
        self.renumbering.objects.insert(std::mem::replace(id, new), new);
    }

    /// Matches schemas by name.
    fn schemas(&mut self, schemas: &[SchemaDef]) {
        for def in schemas {
            if let Some(there) = self.target.schema(&def.name.stored()) {
                self.renumbering.objects.insert(def.id, there.id);
                continue;
            }
            let mut copy = def.clone();
            self.renumber(&mut copy.id);
            self.new.schemas.push(copy);
        }
    }

    /// Gives the temporary types that are copied their schemas, which then belong to no session.
    fn temporary_schemas(&mut self, types: &[TypeDef]) {
        let names = types.iter().filter(|def| is_temporary(def.name.schema()));
        for name in BTreeSet::from_iter(names.map(|def| def.name.parent())) {
            if self.target.schema(&name.stored()).is_none() {
                let id = self.next_id();
                self.new.schemas.push(SchemaDef::new(id, name.clone()));
            }
        }
    }

    /// Matches roles by name.
    fn roles(&mut self, roles: &[RoleDef]) {
        let built_in = ROLES.iter().map(|role| role.id).chain([FIRST]);
        self.renumbering.roles.extend(built_in.map(|id| (id, id)));
        for role in roles {
            let there = self.target.access().role_named(&role.name).map(|there| there.id);
            let id = there.unwrap_or_else(|| self.next_id());
            self.renumbering.roles.insert(role.id, id);
            if there.is_none() {
                self.new.roles.push(RoleDef { id, ..role.clone() });
            }
        }
    }

    /// Matches collations by name. One of the same name must be equal.
    fn collations(&mut self, collations: &[CollationDef]) -> Result<(), SqlError> {
        for def in collations {
            match self.target.collation_named(&def.name) {
                Some(there) if there.text == def.text => {
                    self.renumbering.objects.insert(def.id, there.id);
                }
                Some(_) => return Err(another_one(collation_exists(def))),
                None => {
                    let mut copy = def.clone();
                    self.renumber(&mut copy.id);
                    self.new.collations.push(copy);
                }
            }
        }
        Ok(())
    }

    /// Matches types by name. One of the same name must be equal.
    fn types(&mut self, types: &[TypeDef]) -> Result<(), SqlError> {
        // A type comes after those that it is made of, so it has more parts than each of them.
        let mut ordered = Vec::from_iter(types);
        ordered.sort_by_cached_key(|def| types.iter().filter(|part| part.is_part_of(def)).count());
        for def in ordered {
            let mut wanted = def.clone();
            self.renumbering.apply(&mut wanted);
            let counterpart = match self.target.user_type(&def.name) {
                Some(there) if is_same_type(there, &wanted.with_id(there.id)) => {
                    TypeDef::clone(there)
                }
                Some(_) => {
                    let message = format!("type \"{}\" already exists", def.name);
                    return Err(another_one(SqlError::new(SqlState::DUPLICATE_OBJECT, message)));
                }
                None if let Some(range) = self
                    .renumbering
                    .objects
                    .get(&def.principal())
                    .filter(|_| def.principal() != def.id) =>
                {
                    let copy = wanted.with_id(ObjectId(range.0 + 2));
                    self.new.types.push(copy.clone());
                    copy
                }
                None => {
                    let copy = wanted.with_id(self.next_id());
                    (1..copy.id_count()).for_each(|_| _ = self.next_id());
                    self.new.types.push(copy.clone());
                    copy
                }
            };
            self.renumbering.objects.insert(def.id, counterpart.id);
            self.renumbering.types.insert(def.id.oid(), counterpart);
        }
        Ok(())
    }

    /// The overload of the target's routine with the same name and inputs, or else a free one.
    fn overload_for(&self, def: &RoutineDef, copied: &[RoutineDef]) -> u32 {
        let there = || self.target.routines_named(&def.name);
        if let Some(twin) = there().find(|there| there.input_types() == def.input_types()) {
            return twin.overload;
        }
        let others = copied.iter().chain(&self.new.routines).filter(|of| of.name == def.name);
        let taken = others.map(|of| of.overload).chain(there().map(|of| of.overload));
        taken.max().map_or(0, |last| last.saturating_add(1))
    }

    /// Matches routines by name and signature. One of the same signature must be equal. The
    /// overload counts only if a text has it.
    fn routines(
        &mut self,
        routines: &[RoutineDef],
        is_marked: impl Fn(&RoutineDef) -> bool,
    ) -> Result<(), SqlError> {
        let signature =
            |def: &RoutineDef| (def.overload, def.input_types(), def.result, def.returns_set);
        let mut ordered = routines.to_vec();
        ordered.sort_by_key(|def| def.aggregate.is_some());
        for mut copy in ordered {
            if !self.renumbering.apply(&mut copy) {
                continue;
            }
            let is_other = |there: &RoutineDef| signature(there) != signature(&copy);
            if rival(self.target, &copy).is_some_and(is_other) && !is_marked(&copy) {
                copy.overload = self.overload_for(&copy, routines);
            }
            match rival(self.target, &copy) {
                Some(there)
                    if signature(there) == signature(&copy) && is_same_routine(there, &copy) =>
                {
                    self.renumbering.objects.insert(copy.id, there.id);
                }
                Some(there) => return Err(another_one(routine_exists(self.target, there))),
                None => {
                    self.renumber(&mut copy.id);
                    self.new.routines.push(copy);
                }
            }
        }
        Ok(())
    }

    /// Copies the listed objects whose names are free. Each keeps its oid if that is free too.
    fn listed(&mut self, listed: &[ListedDef]) -> Result<(), SqlError> {
        for mut copy in listed.iter().cloned() {
            let there = self.target.listed_named(copy.kind(), &copy.name);
            if !self.renumbering.apply(&mut copy) {
                continue;
            }
            match there {
                Some(there) if computes_alike(&there.body, &copy.body) => continue,
                Some(there) => return Err(another_one(listed_exists(there))),
                None => {}
            }
            let has_oid_of = |copy: &ListedDef| {
                let mut all = self.target.all_listed().chain(&self.new.listed);
                all.any(|def| def.oid == copy.oid && def.name.database() == copy.name.database())
            };
            while copy.kind() != ListedKind::Extension && has_oid_of(&copy) {
                copy.oid += 1;
            }
            self.renumber(&mut copy.id);
            self.new.listed.push(copy);
        }
        Ok(())
    }

    /// Whether the target has had an object before the copy.
    fn is_of_target(&self, id: ObjectId) -> bool {
        self.target.name_by_id(id).is_some() || self.target.schema_by_id(id).is_some()
    }

    /// Copies the owner and the privileges of an object, unless the target has that object. A
    /// database also gains each entry of its lists that it lacks, such as settings.
    fn access(&mut self, def: &AccessDef) {
        let mut copy = def.clone();
        if !self.renumbering.apply(&mut copy) {
            return;
        }
        let access = self.target.access();
        // An object without a row belongs to the first role.
        if matches!(copy.on, On::Object(id) if self.is_of_target(id)) {
            return;
        }
        if !matches!(copy.on, On::Database(_)) {
            self.new.access.extend(access.of(copy.on).is_none().then_some(copy));
            return;
        }
        let known = access.row_of(copy.on);
        copy.settings.retain(|new| {
            known.settings.iter().all(|old| (old.role, &old.name) != (new.role, &new.name))
        });
        copy.defaults.retain(|new| !known.defaults.iter().any(|old| old.is_for_same(new)));
        copy.built_in.retain(|new| known.built_in.iter().all(|old| old.object != new.object));
        let mut merged = known.clone();
        let is_new = self.new.schemas.iter().any(|public| On::Database(public.id) == copy.on);
        let is_first = copy.on == On::Database(ObjectId(0));
        if is_new || is_first && known.owner == FIRST && known.grants.is_none() {
            merged.owner = copy.owner;
            merged.grants = copy.grants;
        }
        merged.comment = merged.comment.or(copy.comment.filter(|_| is_first || is_new));
        merged.sessions_max = merged.sessions_max.or(copy.sessions_max.filter(|_| is_new));
        merged.settings.extend(copy.settings);
        merged.defaults.extend(copy.defaults);
        merged.built_in.extend(copy.built_in);
        self.new.access.extend((merged != known).then_some(merged));
    }
}

impl Definitions {
    /// The types without the temporary ones, unless a column or a lasting type is made of them.
    fn lasting_types(&self, tables: &[TableDef]) -> Vec<TypeDef> {
        let is_lasting = |def: &TypeDef| !is_temporary(def.name.schema());
        let is_needed = |def: &&TypeDef| {
            let of_tables = tables.iter().flat_map(|of| of.columns.iter().chain(&of.computed));
            let mut columns = of_tables.chain(self.views.iter().flat_map(|view| &view.columns));
            is_lasting(def)
                || columns.any(|column| def.is_of(column) || def.is_in(column.ty))
                || self.types.iter().any(|other| is_lasting(other) && def.is_part_of(other))
        };
        let needed = self.types.iter().filter(is_needed).map(TypeDef::principal);
        let needed = BTreeSet::from_iter(needed);
        self.types.iter().filter(|def| needed.contains(&def.principal())).cloned().collect()
    }

    /// Whether a text of these definitions or tables may call a routine by its overload.
    fn has_mark_of(&self, def: &RoutineDef, tables: &[TableDef]) -> bool {
        let [mark, _, name] = def.stored_name();
        let mut is_found = false;
        let mut look = |_: Part, target: &Target<'_>| {
            if let Target::Text(sql, _) = target {
                is_found |= sql.contains(&mark) && may_contain(sql, &name);
            }
        };
        tables.iter().for_each(|of| of.inspect(&mut look));
        self.types.iter().for_each(|of| of.inspect(&mut look));
        self.views.iter().for_each(|of| of.inspect(&mut look));
        self.routines.iter().for_each(|of| of.inspect(&mut look));
        self.listed.iter().for_each(|of| of.inspect(&mut look));
        is_found
    }

    /// Refuses to copy values that are rows of a table without that table.
    fn check_row_types(
        copied: &[TypeDef],
        tables: &[TableDef],
        renumbering: &Renumbering,
    ) -> Result<(), SqlError> {
        let columns = tables.iter().flat_map(|table| &table.columns).map(|column| column.ty);
        let is_copied = |id: &ObjectId| {
            renumbering.objects.contains_key(id) || copied.iter().any(|def| def.id == *id)
        };
        let mut types = columns.chain(copied.iter().map(TypeDef::ty));
        let Some(ty) = types.find(|ty| !named_rows(*ty).iter().all(is_copied)) else {
            return Ok(());
        };
        let message = format!("type {} needs a table that is not restored with it", ty.sql_name());
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
    }

    /// Fails if a name has been taken in the meantime.
    ///
    /// # Errors
    /// `42710`, `42P07`, `42723`
    pub fn check_names(&self, catalog: &CatalogSnapshot) -> Result<(), SqlError> {
        if let Some(there) = self.routines.iter().find_map(|def| rival(catalog, def)) {
            return Err(routine_exists(catalog, there));
        }
        if let Some(def) =
            self.collations.iter().find(|def| catalog.collation_named(&def.name).is_some())
        {
            return Err(collation_exists(def));
        }
        if let Some(def) = self.types.iter().find(|def| catalog.user_type(&def.name).is_some()) {
            let message = format!("type \"{}\" already exists", def.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        if let Some(def) =
            self.listed.iter().find(|def| catalog.listed_named(def.kind(), &def.name).is_some())
        {
            return Err(listed_exists(def));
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

    /// The number of ids that a restore needs for these definitions and the tables' policies.
    pub fn ids<'t>(&self, tables: impl IntoIterator<Item = &'t TableDef>) -> u64 {
        let policies: usize = tables.into_iter().map(|table| table.rules.policies.len()).sum();
        let others = self.sequences.len() + self.views.len() + self.schemas.len();
        let others =
            others + self.roles.len() + self.routines.len() + self.collations.len() + policies;
        // Each of these may need a schema.
        let temporary = self.types.iter().filter(|def| is_temporary(def.name.schema())).count();
        (self.types.len() * 2 + temporary + self.listed.len() + others) as u64
    }

    /// The definitions that a catalog needs for a copy, with new ids from `first` on. `renumbering`
    /// has the new ids of the `tables`, whose references are updated. It is returned with the
    /// new ids of all objects.
    ///
    /// # Errors
    /// `42710` for another type of the same name, `42P07` for a sequence whose name is taken.
    pub fn copied_into(
        &self,
        target: &CatalogSnapshot,
        first: u64,
        mut renumbering: Renumbering,
        tables: &mut [TableDef],
    ) -> Result<(Self, Renumbering), SqlError> {
        let types = self.lasting_types(tables);
        Self::check_row_types(&types, tables, &renumbering)?;
        // The first database has the same id everywhere.
        renumbering.objects.entry(ObjectId(0)).or_insert(ObjectId(0));
        let mut copier = Copier { target, ids: first.., renumbering, new: Self::default() };
        copier.schemas(&self.schemas);
        copier.temporary_schemas(&types);
        copier.roles(&self.roles);
        copier.collations(&self.collations)?;
        copier.types(&types)?;
        let mut sequences = self.sequences.clone();
        sequences.iter_mut().for_each(|sequence| copier.renumber(&mut sequence.definition.id));
        let mut views = self.views.clone();
        views.iter_mut().for_each(|view| copier.renumber(&mut view.id));
        copier.routines(&self.routines, |def| self.has_mark_of(def, tables))?;
        copier.listed(&self.listed)?;
        self.access.iter().for_each(|def| copier.access(def));
        // The values that name a listed object stay as they are, like its oid.
        self.listed.iter().for_each(|def| _ = copier.renumbering.objects.remove(&def.id));
        for policy in tables.iter_mut().flat_map(|table| &mut table.rules.policies) {
            policy.id = copier.next_id();
        }

        let Copier { renumbering, new, .. } = copier;
        let mut new = Self { sequences, views, ..new };
        new.sequences.retain_mut(|sequence| renumbering.apply(&mut sequence.definition));
        new.views.retain_mut(|view| renumbering.apply(view));
        new.roles.retain_mut(|role| renumbering.apply(role));
        for table in tables {
            renumbering.apply(table);
        }
        if !self.system.is_empty() {
            // The target cluster's own settings take precedence.
            new.system = self.system.clone();
            new.system.0.extend(target.access().system.0.clone());
        }
        new.check_names(target).map(|()| (new, renumbering))
    }
}
