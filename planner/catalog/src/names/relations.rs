//! Relations by their oids, and their oids by their names.

use std::sync::Arc;

use quorate_types::names::QualifiedName;

use crate::built_in::{self, PG_CLASS};
use crate::ids::{IndexId, ObjectId};
use crate::indexes::IndexDef;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::types::{TypeDef, TypeKind};

impl TableDef {
    /// The indexes that clients see: not an internal key of the rows.
    pub fn shown_indexes(&self) -> impl Iterator<Item = &IndexDef> {
        let is_internal = self.has_internal_key();
        self.indexes.iter().filter(move |index| !(is_internal && index.id == IndexId::PRIMARY))
    }
}

/// A composite type is a relation too, with the same oid.
fn is_composite(def: &&Arc<TypeDef>) -> bool {
    matches!(def.kind, TypeKind::Composite(_))
}

impl CatalogSnapshot {
    /// The objects that an oid may belong to, by id. The oids of an object's indexes, constraints
    /// and triggers count up from 64 times its id or its oid, with a high bit set.
    pub fn owners_of(&self, oid: u32) -> Vec<ObjectId> {
        let of_index = oid.checked_sub(1 << 31).map(|rest| ObjectId(u64::from(rest / 64)));
        let of_others = [oid, oid & !(1 << 30)].map(|number| ObjectId::of_oid(number / 64));
        let bases = of_others.into_iter().filter(|_| oid >= 1 << 30).chain([of_index]).flatten();
        // More than 64 parts reach into the oids of the next ids.
        let near = bases.flat_map(|id| self.tables_up_to(id).take(2).chain([id]));
        let mut ids = Vec::from_iter(near.chain(ObjectId::of_oid(oid)));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The tables that an oid may be a part of.
    pub fn tables_of_part(&self, oid: u32) -> impl Iterator<Item = &Arc<TableDef>> {
        self.owners_of(oid).into_iter().rev().filter_map(|id| self.table_by_id(id))
    }

    /// An index with its table.
    pub fn index_by_oid(&self, oid: u32) -> Option<(&TableDef, &IndexDef)> {
        self.tables_of_part(oid).find_map(|table| {
            Some((&**table, table.shown_indexes().find(|index| table.index_oid(index) == oid)?))
        })
    }

    /// The name of anything that `pg_class` lists.
    pub fn relation_name(&self, oid: u32) -> Option<QualifiedName> {
        let Some(id) = ObjectId::of_oid(oid) else {
            let row = PG_CLASS.get(oid)?;
            return Some(QualifiedName::new(self.schema_of(row), row.text("relname")));
        };
        let name = self.name_by_id(id).filter(|name| self.id_of_relation(name) == Some(id));
        let composite = || Some(&self.type_by_id(id).filter(is_composite)?.name);
        name.or_else(composite).or_else(|| Some(&self.index_by_oid(oid)?.1.name)).cloned()
    }

    /// The oid of anything that `pg_class` lists.
    pub fn oid_of_relation(&self, name: &QualifiedName) -> Option<u32> {
        let index = || self.index(name).map(|(table, index)| table.index_oid(index));
        let composite = || Some(self.user_type(name).filter(is_composite)?.id.oid());
        let built_in = || built_in::relation_oid(name.schema(), name.local());
        self.id_of_relation(name)
            .map(ObjectId::oid)
            .or_else(index)
            .or_else(composite)
            .or_else(built_in)
    }
}
