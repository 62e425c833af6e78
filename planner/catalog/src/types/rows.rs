//! Composite values whose definition is elsewhere: in a composite type, or in a table. A column
//! holds a copy of the definition, which `reshaping` keeps current.

use quorate_types::array::{array_of, element_of};
use quorate_types::collation::Bytewise;
use quorate_types::simple::composite::RowDef;
use quorate_types::{PgType, RowType};

use crate::ids::ObjectId;
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::tables::columns::DomainUse;

/// Marks the oid of the arrays of a table's rows.
const ARRAY_BIT: u32 = 1 << 28;

impl ObjectId {
    /// The oids of the type of this table's rows, and of its arrays.
    pub fn row_type_oids(self) -> (u32, u32) {
        (self.oid(), self.oid() | ARRAY_BIT)
    }

    /// The table that may have a type with this oid, and whether that is the one of arrays.
    pub fn of_row_type_oid(oid: u32) -> Option<(Self, bool)> {
        Some((Self::of_oid(oid & !ARRAY_BIT)?, oid & ARRAY_BIT != 0))
    }
}

impl TableDef {
    /// The type of a column that stores rows of this table.
    pub fn row_type(&self) -> RowType {
        let table = self.before.as_deref().filter(|_| self.is_copied()).unwrap_or(self);
        let fields =
            table.visible_columns().map(|column| (column.name.clone(), column.ty)).collect();
        RowType::of(RowDef::new(self.id.row_type_oids(), self.name.without_database(), fields))
    }
}

/// The composite types and the tables whose rows the values of a type contain, at any depth.
pub fn named_rows(ty: PgType) -> Vec<ObjectId> {
    let Some(row) = RowType::in_type(element_of(ty).unwrap_or(ty)) else { return Vec::new() };
    row.types().flat_map(named_rows).chain(ObjectId::of_oid(row.def().oids.0)).collect()
}

impl CatalogSnapshot {
    /// The types of all columns that may contain rows, and of all users' types.
    pub fn stored_types(&self) -> impl Iterator<Item = PgType> {
        let columns = self.linked_tables(Link::StoresRows).flat_map(|table| &table.columns);
        let columns = columns.map(|column| column.ty);
        columns.chain(self.types().map(|def| def.ty()))
    }

    /// The collation of a domain, if it orders by bytes.
    pub fn bytewise_domain(&self, domain: &DomainUse) -> Option<Bytewise> {
        Bytewise::named(&self.type_by_id(ObjectId::of_oid(domain.oid)?)?.recorded_collation()?)
    }

    /// The collation of a field, if it orders by bytes. The stored type of a table's rows leaves
    /// that to the table.
    pub fn bytewise_field(&self, row: RowType, place: usize) -> Option<Bytewise> {
        let def = row.def();
        let table = || self.table_by_id(ObjectId::of_oid(def.oids.0)?);
        def.collation(place)
            .or_else(|| table()?.column_named(&def.fields.get(place)?.0)?.bytewise())
    }

    /// The tables whose rows the values of a type contain.
    pub fn tables_in(&self, ty: PgType) -> impl Iterator<Item = ObjectId> {
        named_rows(ty).into_iter().filter(|id| self.table_by_id(*id).is_some())
    }

    /// A type with the current labels of all enumerated types in it. Its values stay the same.
    pub fn with_current_labels(&self, ty: PgType) -> PgType {
        if let PgType::Enum(_) = ty {
            let defined = ObjectId::of_oid(ty.oid()).and_then(|id| self.type_by_id(id));
            return defined.map_or(ty, |def| def.ty());
        }
        if let Some(element) = element_of(ty).filter(PgType::is_of_a_user) {
            return array_of(self.with_current_labels(element)).unwrap_or(ty);
        }
        let Some(row) = RowType::in_type(ty) else { return ty };
        let mut def = RowDef::clone(&row.def());
        def.fields.iter_mut().for_each(|(_, field)| *field = self.with_current_labels(*field));
        if def == *row.def() { ty } else { RowType::of(def).ty() }
    }

    /// A type with the current definitions of all enumerated and composite types in it.
    pub fn redefined(&self, ty: PgType) -> PgType {
        self.current(self.with_current_labels(ty))
    }

    /// A type with the current definitions of all composite types in it.
    pub fn current(&self, ty: PgType) -> PgType {
        if let Some(element) = element_of(ty).filter(|ty| RowType::in_type(*ty).is_some()) {
            return array_of(self.current(element)).unwrap_or(ty);
        }
        let Some(row) = RowType::in_type(ty) else { return ty };
        let defined = ObjectId::of_oid(ty.oid()).and_then(|id| match self.type_by_id(id) {
            Some(def) => RowType::in_type(def.ty()),
            None => self.table_by_id(id).map(|table| table.row_type()),
        });
        let mut def = RowDef::clone(&defined.unwrap_or(row).def());
        def.fields.iter_mut().for_each(|(_, field)| *field = self.current(*field));
        RowType::of(def).ty()
    }
}
