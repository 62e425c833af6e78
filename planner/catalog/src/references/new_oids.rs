//! Points the values of `regclass` and its kin at the copies of their objects.

use std::collections::HashMap;

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::relations::Named;
use quorate_types::simple::object_ids::{bytes_of, oid_of};
use quorate_types::{PgType, Reg, RowType};

use super::renumbering::Renumbering;
use crate::roles::role_oid;
use crate::tables::TableDef;

/// The oids of copied objects, by those of their originals. Any other oid stays as it is.
#[derive(Debug, Default)]
pub struct NewOids {
    objects: HashMap<u32, u32>,
    /// The array types, whose oids are no object's.
    arrays: HashMap<u32, u32>,
    roles: HashMap<u32, u32>,
}

impl Renumbering {
    /// The new oids of the objects, and of the indexes of these copied tables.
    pub fn oids<'t>(&self, originals: impl IntoIterator<Item = &'t TableDef>) -> NewOids {
        let mut oids = NewOids::default();
        for (old, new) in &self.objects {
            oids.objects.insert(old.oid(), new.oid());
            oids.arrays.insert(old.row_type_oids().1, new.row_type_oids().1);
        }
        oids.arrays.extend(self.types.iter().map(|(old, new)| (old + 1, new.id.oid() + 1)));
        oids.roles.extend(self.roles.iter().map(|(old, new)| (role_oid(*old), role_oid(*new))));
        for old in originals {
            let Some(&id) = self.objects.get(&old.id) else { continue };
            let new = TableDef { id, ..old.clone() };
            let both = |index| (old.index_oid(index), new.index_oid(index));
            oids.objects.extend(old.indexes.iter().map(both));
        }
        oids
    }
}

impl NewOids {
    fn oid(&self, kind: Named, old: u32) -> u32 {
        let new = match kind {
            Named::Object(Reg::Role) => self.roles.get(&old),
            Named::Type => self.arrays.get(&old).or_else(|| self.objects.get(&old)),
            _ => self.objects.get(&old),
        };
        new.copied().unwrap_or(old)
    }

    /// Renumbers the oids in a value.
    ///
    /// # Errors
    /// The value is damaged.
    pub fn apply(&self, value: &mut Datum<'static>, ty: PgType) -> SqlResult<()> {
        if value.is_null() || !Named::is_within(ty) {
            return Ok(());
        }
        if let Some(element) = element_of(ty) {
            let mut array = PgArray::from_bytes(value.bytes()?, element)?;
            array.items.iter_mut().try_for_each(|item| self.apply(item, element))?;
            *value = array.datum(element)?;
        } else if let Some(row) = RowType::in_type(ty) {
            let mut fields = row.unpack(value.bytes()?)?;
            fields.iter_mut().zip(row.types()).try_for_each(|(field, ty)| self.apply(field, ty))?;
            *value = row.pack(&fields)?.into();
        } else if let Some(kind) = Named::of(ty) {
            *value = match value {
                Datum::Int(old) => Datum::Int(self.oid(kind, *old as u32).into()),
                _ => bytes_of(self.oid(kind, oid_of(value.bytes()?)?)).into(),
            };
        }
        Ok(())
    }
}
