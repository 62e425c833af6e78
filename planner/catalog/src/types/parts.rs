//! Which columns and types are made of a type, and their counterparts in another catalog.

use std::collections::BTreeMap;

use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::collation::Collated;
use quorate_types::simple::composite::{RowDef, RowType};

use super::{DomainDef, TypeDef, TypeKind};
use crate::ids::ObjectId;
use crate::tables::TableDef;
use crate::tables::columns::{ColumnDef, DomainUse};

impl TableDef {
    /// Gives the columns of a type another definition of it.
    pub fn replace_type(&mut self, old: &TypeDef, new: &TypeDef) {
        let columns = self.columns.iter_mut().chain(&mut self.computed);
        columns.for_each(|column| column.replace_type(old, new));
    }
}

impl ColumnDef {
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
