//! Creates and drops types.

use quorate_catalog::collations::CollationDef;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::store::{self, codec};
use quorate_catalog::types::{DomainDef, undefined_type};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, CheckDef, ColumnDef, NewType, ObjectId, TableDef, TypeDef,
    TypeKind,
};
use quorate_types::PgType;
use quorate_types::collation::{BYTEWISE, Bytewise};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::simple::composite::RowDef;
use quorate_types::simple::composite::RowType;
use quorate_types::simple::user_range;

use super::{DropMode, NewKind, TypeOp};
use crate::messages::{has_dependents, note, note_cascade, shortened};
use crate::subjects::Subjects;
use crate::tables;

impl TypeOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        ids: &mut dyn FnMut() -> u64,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { name, kind } => {
                let id = ObjectId(ids()).unmarked();
                // The next id is that of its arrays. Those of multiranges follow.
                let count = if matches!(kind, NewKind::Range(_)) { user_range::OIDS } else { 2 };
                (1..count).for_each(|_| _ = ids());
                create(catalog, name, kind, id, change)
            }
            Self::Alter { name, alteration, domain } => {
                super::alter::alter(catalog, (subjects.get(name), *domain), alteration, change)
            }
            Self::Drop { names, mode } => drop_types(catalog, names, *mode, change),
        }
    }
}

pub(crate) fn drop_types(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    mode: DropMode,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let id_of = |name: &QualifiedName| catalog.user_type(name).map(|def| def.id);
    let goes_with_another = |name: &QualifiedName| {
        let def = catalog.user_type(name).filter(|def| def.principal() != def.id);
        def.is_some_and(|def| names.iter().any(|other| id_of(other) == Some(def.principal())))
    };
    let names = Vec::from_iter(names.iter().filter(|name| !goes_with_another(name)).cloned());
    drop_each(catalog, &names, id_of, change, |left, name, change| drop(left, name, mode, change))
}

/// Drops types or collations, the newest first. `drop_one` gets the catalog that is left.
pub(crate) fn drop_each(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    id_of: impl Fn(&QualifiedName) -> Option<ObjectId>,
    change: &mut CatalogChange,
    drop_one: impl Fn(&CatalogSnapshot, &QualifiedName, &mut CatalogChange) -> SqlResult<()>,
) -> SqlResult<()> {
    // A type can only contain older ones.
    let mut names: Vec<&QualifiedName> = names.iter().collect();
    names.sort_by_key(|name| std::cmp::Reverse(id_of(name)));
    names.dedup();
    for name in names {
        // A table may have columns of several of them.
        let left = (!change.writes.is_empty()).then(|| store::change::after(catalog, change));
        drop_one(left.transpose()?.as_ref().unwrap_or(catalog), name, change)?;
    }
    Ok(())
}

pub(super) fn taken(catalog: &CatalogSnapshot, name: &QualifiedName) -> SqlResult<()> {
    if catalog.user_type(name).is_none() && catalog.table(name).is_none() {
        return Ok(());
    }
    let message = format!("type \"{name}\" already exists");
    Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
}

/// `CREATE TYPE`, `CREATE DOMAIN`
pub(crate) fn create(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    kind: &NewKind,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = shortened(name);
    taken(catalog, &name)?;
    let def = match kind {
        NewKind::Enum(labels) => TypeDef::of_labels(id, &name, labels)?,
        NewKind::Range(range) => return range.create(catalog, (id, name), change),
        NewKind::Composite(fields) => TypeDef::of_fields(id, &name, resolved(catalog, fields)?),
        NewKind::Domain { ty, nullable, default, checks } => {
            let collation = ty.bytewise_collation();
            let (ty, of) = ty.resolve(catalog)?;
            let collation = collation.or_else(|| of.as_ref()?.recorded_collation());
            let base = of.as_ref().and_then(|of| of.domain_of(ty)).map(Box::new);
            let inherited = of.filter(|of| of.ty() == ty).and_then(|of| match &of.kind {
                TypeKind::Domain(domain) => domain.default.clone(),
                _ => None,
            });
            let mut named: Vec<CheckDef> = Vec::with_capacity(checks.len());
            for check in checks {
                let taken = |name: &str| named.iter().any(|known| known.name == name);
                named.push(check.named(name.local(), "", taken)?);
            }
            named.sort_by(|a, b| a.name.cmp(&b.name));
            let nullable = *nullable;
            let default = default.clone().or(inherited);
            let domain =
                DomainDef { ty, nullable, default, checks: named, resolved: true, base, collation };
            TypeDef::new(id, name, TypeKind::Domain(domain))
        }
    };
    change.writes.push(codec::put_type(&def)?);
    Ok(())
}

/// The fields of a new composite type.
pub(super) fn resolved(
    catalog: &CatalogSnapshot,
    fields: &[(String, NewType)],
) -> SqlResult<RowDef> {
    let mut all: Vec<(String, PgType)> = Vec::with_capacity(fields.len());
    for (name, ty) in fields {
        if all.iter().any(|(known, _)| known == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let has_language =
            matches!(ty, NewType::Collated(_, name) if !BYTEWISE.contains(&name.local()));
        if has_language {
            return Err(SqlError::unsupported("the collation of a language on a field"));
        }
        let (ty, of) = ty.resolve(catalog)?;
        if of.is_some_and(|of| of.domain().is_some()) {
            return Err(SqlError::unsupported("a domain as a field of a composite type"));
        }
        all.push((name.clone(), ty));
    }
    RowType::check(&all)?;
    let collations = fields.iter().map(|(_, ty)| Bytewise::named(&ty.bytewise_collation()?));
    Ok(RowDef::anonymous(all).with_collations(collations))
}

/// `DROP TYPE`, `DROP DOMAIN`
fn drop(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    mode: DropMode,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let def = match catalog.user_type(name) {
        Some(def) => def,
        None if name.schema() == PUBLIC && PgType::by_name(name.local()).is_some() => {
            let message = format!("cannot drop type {name} because it is required by the system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        None if mode.if_exists => {
            note(change, format!("type \"{name}\" does not exist, skipping"));
            return Ok(());
        }

        None => return Err(undefined_type(name)),
    };
    if mode.domain && !matches!(def.kind, TypeKind::Domain(_)) {
        let message = format!("\"{name}\" is not a domain");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if def.principal() != def.id {
        let range = catalog.described(def.principal());
        let message = format!("cannot drop type {name} because {range} requires it");
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint(format!("You can drop {range} instead.")));
    }
    ColumnBasis::Type(def).drop(catalog, mode.cascade, change)
}

/// A type or a collation: an object that columns and types are made of.
#[derive(Clone, Copy)]
pub(crate) enum ColumnBasis<'a> {
    Type(&'a TypeDef),
    Collation(&'a CollationDef),
}

impl<'a> ColumnBasis<'a> {
    pub fn by_id(catalog: &'a CatalogSnapshot, id: ObjectId) -> Option<Self> {
        match catalog.type_by_id(id) {
            Some(def) => Some(Self::Type(def)),
            None => Some(Self::Collation(catalog.collation_by_id(id)?)),
        }
    }

    pub fn id(self) -> ObjectId {
        match self {
            Self::Type(def) => def.id,
            Self::Collation(def) => def.id,
        }
    }

    pub fn name(self) -> &'a QualifiedName {
        match self {
            Self::Type(def) => &def.name,
            Self::Collation(def) => &def.name,
        }
    }

    /// The kind of object, as messages call it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Type(_) => "type",
            Self::Collation(_) => "collation",
        }
    }

    /// Whether a column names it, rather than a domain that is made of it.
    pub fn is_of(self, column: &ColumnDef) -> bool {
        match self {
            Self::Type(def) => def.is_of(column),
            Self::Collation(def) => column.domain.is_none() && def.is_in(column.ty),
        }
    }

    /// Whether a column cannot exist without it.
    pub fn is_needed_by(self, column: &ColumnDef) -> bool {
        match self {
            Self::Type(def) => def.is_of(column) || def.is_in(column.ty),
            Self::Collation(def) => def.is_in(column.ty),
        }
    }

    fn is_part_of(self, other: &TypeDef) -> bool {
        match self {
            Self::Type(def) => def.is_part_of(other),
            Self::Collation(def) => def.is_in(other.ty()),
        }
    }

    /// Drops it, and with `cascade` the columns and domains that are made of it.
    pub fn drop(
        self,
        catalog: &CatalogSnapshot,
        cascade: bool,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let uses = uses_of(catalog, self, cascade, change)?;
        drop_with(self, &uses, cascade, change)?;
        change.writes.push(WriteOp::delete(codec::type_key(self.id())));
        Ok(())
    }
}

/// Lists what uses a type or a collation. With `cascade`, drops the columns that do.
fn uses_of(
    catalog: &CatalogSnapshot,
    basis: ColumnBasis<'_>,
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<String>> {
    let mut uses = Vec::new();
    for table in catalog.tables() {
        let mut left = TableDef::clone(table);
        let is_affected = |column: &&ColumnDef| basis.is_needed_by(column);
        for column in table.columns.iter().rev().filter(is_affected) {
            uses.push(format!("column {} of table {}", column.name, table.name));
            if cascade {
                tables::alter::drop_dependent_column(catalog, &mut left, column, change)?;
            }
        }
        if left != **table {
            change.garbage.extend(tables::alter::gone_indexes(table, &left));
            store::change::changed(left, change)?;
        }
    }
    for other in catalog.types().filter(|other| basis.is_part_of(other)) {
        match other.kind {
            TypeKind::Multirange(_) => {
                change.writes.push(WriteOp::delete(codec::type_key(other.id)));
                continue;
            }
            TypeKind::Domain(_) => change.writes.push(WriteOp::delete(codec::type_key(other.id))),
            _ if cascade => return Err(SqlError::unsupported("CASCADE to a composite type")),
            _ => {}
        }
        uses.push(format!("type {}", other.sql_name()));
    }
    Ok(uses)
}

/// Reports what is dropped with a type or a collation, or refuses the drop because of it.
fn drop_with(
    basis: ColumnBasis<'_>,
    uses: &[String],
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if !cascade && !uses.is_empty() {
        return Err(has_dependents(&format!("{} {}", basis.word(), basis.name().sql()), uses));
    }
    note_cascade(change, uses);
    Ok(())
}
