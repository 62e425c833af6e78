//! `CREATE` and `DROP` of types that users make, and which columns are of them.

use std::collections::BTreeMap;

use quorate_types::array::{array_of, element_of};
use quorate_types::collation::Collated;
use quorate_types::enums::Side;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::simple::composite::RowDef;
use quorate_types::simple::composite::RowType;
use quorate_types::{PgType, full_name};
use serde::{Deserialize, Serialize};

use crate::change::CatalogChange;
use crate::codec;
use crate::ddl::short_name;
use crate::defs::{CheckDef, ColumnDef, DefaultExpr, DomainUse, ObjectId, TableDef};
use crate::kv::WriteOp;
use crate::operations::{NewCheck, NewType};
use crate::snapshot::CatalogSnapshot;
use crate::user_types::{DomainDef, TypeDef, TypeKind, undefined_type};

/// What a `CREATE TYPE` or `CREATE DOMAIN` makes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NewKind {
    /// `ENUM`, with these labels.
    Enum(Vec<String>),
    /// A collation; true with `IF NOT EXISTS`.
    Collation(crate::collations::NewCollation, bool),
    /// A composite type with these fields.
    Composite(Vec<(String, NewType)>),
    /// A domain.
    Domain {
        /// The base type.
        ty: NewType,
        /// `NOT NULL`
        nullable: bool,
        /// `DEFAULT`
        default: Option<DefaultExpr>,
        /// `CHECK`
        checks: Vec<NewCheck>,
    },
}

/// What an `ALTER TYPE` does.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TypeAlteration {
    /// `ADD VALUE`
    AddLabel {
        /// The label.
        label: String,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// `BEFORE`, `AFTER`
        beside: Option<(String, Side)>,
    },
    /// `RENAME VALUE`
    RenameLabel(String, String),
    /// `RENAME TO`
    Rename(String),
    /// `SET SCHEMA`
    SetSchema(String),
    /// `SET DEFAULT`, `DROP DEFAULT`
    SetDefault(Option<DefaultExpr>),
    /// `SET NOT NULL`, `DROP NOT NULL`: whether it may be NULL.
    SetNullable(bool),
    /// `ADD CONSTRAINT`
    AddCheck(NewCheck),
    /// `DROP CONSTRAINT`; `true`: `IF EXISTS`.
    DropCheck(String, bool),
    /// `RENAME CONSTRAINT`
    RenameCheck(String, String),
    /// `RENAME ATTRIBUTE`
    RenameField(String, String),
    /// `ADD`, `DROP` and `ALTER ATTRIBUTE`
    Fields(Vec<FieldChange>),
}

/// A change of the fields of a composite type.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FieldChange {
    /// `ADD ATTRIBUTE`
    Add(String, NewType),
    /// `DROP ATTRIBUTE`; `true`: `IF EXISTS`.
    Drop(String, bool),
    /// `ALTER ATTRIBUTE … TYPE`
    SetType(String, NewType),
}

pub(super) fn taken(catalog: &CatalogSnapshot, name: &str) -> SqlResult<()> {
    if catalog.user_type(name).is_none() && catalog.table(name).is_none() {
        return Ok(());
    }
    let message = format!("type \"{name}\" already exists");
    Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
}

/// `CREATE TYPE`, `CREATE DOMAIN`
pub(super) fn create(
    catalog: &CatalogSnapshot,
    name: &str,
    kind: &NewKind,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let (whole, name) = (name, short_name(name));
    let def = match kind {
        NewKind::Collation(new, if_not_exists) => {
            return new.create(catalog, (id, whole), *if_not_exists, change);
        }
        _ if let Err(error) = taken(catalog, &name) => return Err(error),
        NewKind::Enum(labels) => TypeDef::of_labels(id, &name, labels)?,
        NewKind::Composite(fields) => TypeDef::of_fields(id, &name, resolved(catalog, fields)?),
        NewKind::Domain { ty, nullable, default, checks } => {
            let (ty, of) = ty.resolve(catalog)?;
            let base = of.as_ref().and_then(|of| of.domain_of(ty)).map(Box::new);
            let inherited = of.filter(|of| of.ty() == ty).and_then(|of| match &of.kind {
                TypeKind::Domain(domain) => domain.default.clone(),
                _ => None,
            });
            let mut named: Vec<CheckDef> = Vec::with_capacity(checks.len());
            for check in checks {
                let taken = |name: &str| named.iter().any(|known| known.name == name);
                named.push(check.named(full_name::local(&name), "", taken)?);
            }
            named.sort_by(|a, b| a.name.cmp(&b.name));
            let (nullable, default) = (*nullable, default.clone().or(inherited));
            let domain = DomainDef { ty, nullable, default, checks: named, resolved: true, base };
            TypeDef { id, name, kind: TypeKind::Domain(domain) }
        }
    };
    change.writes.push(codec::put_type(&def)?);
    Ok(())
}

impl TableDef {
    /// Gives the columns of a type another definition of it.
    pub fn replace_type(&mut self, old: &TypeDef, new: &TypeDef) {
        let columns = self.columns.iter_mut().chain(&mut self.computed);
        columns.for_each(|column| column.replace_type(old, new));
    }
}

impl ColumnDef {
    pub(super) fn replace_type(&mut self, old: &TypeDef, new: &TypeDef) {
        if !old.is_of(self) {
            return;
        }
        self.ty = replaced(self.ty, old, new.ty());
        if let (TypeKind::Domain(before), TypeKind::Domain(after)) = (&old.kind, &new.kind) {
            let Some(domain) = &mut self.domain else { return };
            domain.replace(old.id.oid(), new);
            if domain.oid == new.id.oid() {
                let of_arrays = array_of(new.ty()).ok().filter(|_| domain.is_array);
                self.ty = of_arrays.unwrap_or(new.ty());
            }
            let is_direct = domain.type_oid() == new.id.oid();
            if is_direct && self.default == before.default && self.generated.is_none() {
                self.default.clone_from(&after.default);
            }
        }
    }
}

impl TypeDef {
    /// Whether a column has this type.
    pub fn is_of(&self, column: &ColumnDef) -> bool {
        match self.kind {
            TypeKind::Enum(_) | TypeKind::Composite(_) | TypeKind::Collation(_) => {
                column.domain.is_none() && self.is_in(column.ty)
            }
            TypeKind::Domain(_) => {
                column.domain.iter().flat_map(DomainUse::levels).any(|it| it.oid == self.id.oid())
            }
        }
    }

    /// A domain over another definition of a type that it may be made of.
    #[must_use]
    pub fn made_of(self, old: &Self, new: &Self) -> Self {
        let ty = replaced(self.ty(), old, new.ty());
        let kind = match (self.kind, RowType::in_type(ty)) {
            (TypeKind::Domain(mut domain), _) => {
                domain.base.iter_mut().for_each(|base| base.replace(old.id.oid(), new));
                TypeKind::Domain(DomainDef { ty, ..domain })
            }
            (TypeKind::Composite(_), Some(row)) => TypeKind::Composite(row),
            (kind, _) => kind,
        };
        Self { kind, ..self }
    }

    /// Whether another definition is made of this type.
    pub fn is_part_of(&self, other: &Self) -> bool {
        let is_base = |domain: DomainUse| domain.levels().any(|level| level.oid == self.id.oid());
        other.id != self.id
            && !matches!(other.kind, TypeKind::Collation(_))
            && (self.is_in(other.ty()) || other.domain().is_some_and(is_base))
    }

    /// Whether a type is this one, or made of it.
    pub fn is_in(&self, ty: PgType) -> bool {
        let ty = element_of(ty).unwrap_or(ty);
        let in_fields = |row: RowType| row.types().any(|field| self.is_in(field));
        let collation = |ty| Collated::in_type(ty).map(|text| text.collation().oid());
        let is_collated =
            matches!(self.kind, TypeKind::Collation(_)) && collation(ty) == collation(self.ty());
        is_collated || ty.oid() == self.id.oid() || RowType::in_type(ty).is_some_and(in_fields)
    }
}

/// The counterparts of user-defined types in another catalog, by their oids in the first; and
/// those of the tables whose rows may be values.
#[derive(Debug, Default)]
pub struct Counterparts(pub BTreeMap<u32, TypeDef>, pub BTreeMap<ObjectId, ObjectId>);

impl Counterparts {
    /// The counterpart of a type. All parts are replaced at once, because a new oid may equal the
    /// old one of another type.
    pub fn of(&self, ty: PgType) -> PgType {
        match (element_of(ty), RowType::in_type(ty)) {
            // `int2vector` is not the array type of its elements.
            (Some(element), _) if self.of(element) == element => ty,
            (Some(element), _) => array_of(self.of(element)).unwrap_or(ty),
            _ if let Some(def) = self.0.get(&ty.oid()) => def.ty(),
            (_, Some(row)) => {
                let mut def = RowDef::clone(&row.def());
                def.fields.iter_mut().for_each(|(_, field)| *field = self.of(*field));
                if let Some(table) = ObjectId::of_oid(ty.oid()).and_then(|id| self.1.get(&id)) {
                    def.oids = table.row_type_oids();
                }
                RowType::of(def).ty()
            }
            _ => ty,
        }
    }

    /// A definition over the counterparts of the types that it is made of.
    pub fn definition(&self, def: &TypeDef) -> TypeDef {
        let mut def = def.clone();
        match &mut def.kind {
            TypeKind::Domain(domain) => {
                domain.ty = self.of(domain.ty);
                domain.base.iter_mut().for_each(|base| self.apply_to_domain(base));
            }
            TypeKind::Composite(row) => *row = RowType::in_type(self.of(row.ty())).unwrap_or(*row),
            TypeKind::Enum(_) | TypeKind::Collation(_) => {}
        }
        def
    }

    /// Gives a column the counterparts of its type and its domain.
    pub fn apply(&self, column: &mut ColumnDef) {
        column.ty = self.of(column.ty);
        column.domain.iter_mut().for_each(|domain| self.apply_to_domain(domain));
    }

    fn apply_to_domain(&self, domain: &mut DomainUse) {
        self.0.get(&domain.oid).into_iter().for_each(|def| domain.replace(domain.oid, def));
    }
}

/// A type with another wherever it is made of an old one.
fn replaced(ty: PgType, old: &TypeDef, new: PgType) -> PgType {
    match (element_of(ty), RowType::in_type(ty)) {
        _ if !old.is_in(ty) || matches!(old.kind, TypeKind::Collation(_)) => ty,
        (Some(element), _) => array_of(replaced(element, old, new)).unwrap_or(ty),
        (_, Some(row)) if ty.oid() != old.id.oid() => {
            let mut def = RowDef::clone(&row.def());
            def.fields.iter_mut().for_each(|(_, field)| *field = replaced(*field, old, new));
            RowType::of(def).ty()
        }
        _ => new,
    }
}

/// The fields of a new composite type.
pub(super) fn resolved(
    catalog: &CatalogSnapshot,
    fields: &[(String, NewType)],
) -> SqlResult<Vec<(String, PgType)>> {
    let mut all: Vec<(String, PgType)> = Vec::with_capacity(fields.len());
    for (name, ty) in fields {
        if all.iter().any(|(own, _)| own == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let (ty, of) = ty.resolve(catalog)?;
        if of.is_some_and(|of| of.domain().is_some()) {
            return Err(SqlError::unsupported("a domain as a field of a composite type"));
        }
        all.push((name.clone(), ty));
    }
    RowType::check(&all)?;
    Ok(all)
}

/// How a `DROP TYPE` or `DROP DOMAIN` is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DropMode {
    /// `IF EXISTS`
    pub if_exists: bool,
    /// `DROP DOMAIN`
    pub domain: bool,
    /// `CASCADE`: the columns of the type go with it.
    pub cascade: bool,
}

/// `DROP TYPE`, `DROP DOMAIN`
pub(super) fn drop(
    catalog: &CatalogSnapshot,
    name: &str,
    mode: DropMode,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let def = match catalog.user_type(name) {
        Some(def) => def,
        None if PgType::by_name(name).is_some() => {
            let message = format!("cannot drop type {name} because it is required by the system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        None if mode.if_exists => {
            let message = format!("type \"{name}\" does not exist, skipping");
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            return Ok(());
        }
        None if let Some(name) = name.strip_suffix(crate::collations::MARK) => {
            return Err(crate::collations::missing(name));
        }
        None => return Err(undefined_type(name)),
    };
    if mode.domain && !matches!(def.kind, TypeKind::Domain(_)) {
        let message = format!("\"{name}\" is not a domain");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let uses = uses_of(catalog, def, mode.cascade, change)?;
    drop_with(def, &uses, mode.cascade, change)?;
    change.writes.push(WriteOp::delete(codec::type_key(def.id)));
    Ok(())
}

/// Lists what uses a type. With `cascade`, drops the columns of that type.
fn uses_of(
    catalog: &CatalogSnapshot,
    def: &TypeDef,
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<String>> {
    let mut uses = Vec::new();
    for table in catalog.tables() {
        let mut left = TableDef::clone(table);
        let is_affected = |column: &&ColumnDef| def.is_of(column) || def.is_in(column.ty);
        for column in table.columns.iter().rev().filter(is_affected) {
            uses.push(format!("column {} of table {}", column.name, table.name));
            if cascade {
                crate::alter_table::drop_dependent_column(catalog, &mut left, column, change)?;
            }
        }
        if left != **table {
            change.garbage.extend(crate::alter_table::gone_indexes(table, &left));
            crate::ddl::changed(left, change)?;
        }
    }
    for other in catalog.types().filter(|other| def.is_part_of(other)) {
        match other.kind {
            TypeKind::Domain(_) => change.writes.push(WriteOp::delete(codec::type_key(other.id))),
            _ if cascade => return Err(SqlError::unsupported("CASCADE to a composite type")),
            _ => {}
        }
        uses.push(format!("type {}", other.sql_name()));
    }
    Ok(uses)
}

/// Reports what is dropped with a type, or refuses the drop because of it.
fn drop_with(
    def: &TypeDef,
    uses: &[String],
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let shown = def.sql_name();
    match (uses, cascade) {
        ([], _) => {}
        ([one], true) => {
            let message = format!("drop cascades to {one}");
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        (several, true) => {
            let message = format!("drop cascades to {} other objects", several.len());
            let detail = several.iter().map(|one| format!("drop cascades to {one}"));
            let detail = detail.collect::<Vec<_>>().join("\n");
            let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
            change.notices.push(notice.with_detail(detail));
        }
        (uses, false) => {
            let message = format!("cannot drop type {shown} because other objects depend on it");
            let detail = uses.iter().map(|one| format!("{one} depends on type {shown}"));
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(detail.collect::<Vec<_>>().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
    }
    Ok(())
}
