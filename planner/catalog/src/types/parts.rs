//! Which columns and types are made of a type.

use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::simple::composite::{RowDef, RowType};

use super::{DomainDef, TypeDef, TypeKind};
use crate::CatalogSnapshot;
use crate::ids::ObjectId;
use crate::tables::TableDef;
use crate::tables::columns::{ColumnDef, DefaultExpr, DomainUse};

impl TableDef {
    /// Gives the columns of a type another definition of it.
    pub fn replace_type(&mut self, old: &TypeDef, new: &TypeDef) {
        let columns = self.columns.iter_mut().chain(&mut self.computed);
        columns.for_each(|column| column.replace_type(old, new));
    }
}

impl ColumnDef {
    /// The default of its domain, which a column keeps unless it has its own.
    pub fn default_of_domain(&self, catalog: &CatalogSnapshot) -> Option<DefaultExpr> {
        let is_plain = self.generated.is_none() && self.identity.is_none();
        let domain = self.domain.as_ref().filter(|domain| is_plain && !domain.is_array)?;
        match &catalog.type_by_id(ObjectId::of_oid(domain.oid)?)?.kind {
            TypeKind::Domain(def) => def.default.clone(),
            _ => None,
        }
    }

    /// The default, unless it is that of the domain.
    pub fn own_default(&self, catalog: &CatalogSnapshot) -> Option<DefaultExpr> {
        let is_own =
            self.recorded.has_own_default || self.default != self.default_of_domain(catalog);
        self.default.clone().filter(|_| is_own)
    }

    /// Sets the column's own default. Without one, that of the domain applies.
    pub fn set_default(&mut self, default: Option<DefaultExpr>, catalog: &CatalogSnapshot) {
        self.recorded.has_own_default = default.is_some() && self.domain.is_some();
        self.default = default.or_else(|| self.default_of_domain(catalog));
    }

    /// Takes over another definition of its type.
    pub fn replace_type(&mut self, old: &TypeDef, new: &TypeDef) {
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
            let follows = !self.recorded.has_own_default && self.default == before.default;
            if is_direct && follows && self.generated.is_none() {
                self.default.clone_from(&after.default);
            }
        }
    }
}

impl TypeDef {
    /// Whether a column has this type.
    pub fn is_of(&self, column: &ColumnDef) -> bool {
        self.is_used_by(column.ty, column.domain.as_ref())
    }

    /// Whether values of a type, or of a domain over it, are directly made of this one.
    pub fn is_used_by(&self, ty: PgType, domain: Option<&DomainUse>) -> bool {
        match (&self.kind, domain) {
            (TypeKind::Domain(_), Some(domain)) => {
                domain.levels().any(|level| level.oid == self.id.oid())
            }
            (TypeKind::Domain(_), None) | (_, Some(_)) => false,
            (_, None) => self.is_in(ty),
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
        other.id != self.id && (self.is_in(other.ty()) || other.domain().is_some_and(is_base))
    }

    /// Whether the values of a type are of this one, or their elements or fields are.
    pub fn is_in(&self, ty: PgType) -> bool {
        let ty = element_of(ty).unwrap_or(ty);
        let in_fields = |row: RowType| row.types().any(|field| self.is_in(field));
        let is_multirange =
            matches!(self.kind, TypeKind::Range(range) if ty.oid() == range.ty(true).oid());
        ty.oid() == self.id.oid() || is_multirange || RowType::in_type(ty).is_some_and(in_fields)
    }
}

/// A type with another wherever it is made of an old one.
fn replaced(ty: PgType, old: &TypeDef, new: PgType) -> PgType {
    match (element_of(ty), RowType::in_type(ty)) {
        _ if !old.is_in(ty) => ty,
        (Some(element), _) => array_of(replaced(element, old, new)).unwrap_or(ty),
        (_, Some(row)) if ty.oid() != old.id.oid() => {
            let mut def = RowDef::clone(&row.def());
            def.fields.iter_mut().for_each(|(_, field)| *field = replaced(*field, old, new));
            RowType::of(def).ty()
        }
        _ => new,
    }
}
