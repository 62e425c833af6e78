//! Points the values of `regclass` and its kin at the copies of their objects.

use std::collections::{BTreeMap, HashMap};

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::relations::Named;
use quorate_types::simple::object_ids::{bytes_of, oid_of};
use quorate_types::{PgType, Reg, RowType};

use super::renumbering::Renumbering;
use crate::roles::role_oid;
use crate::tables::TableDef;

/// The oids of copied objects, by those of their originals. Any other oid stays as it is, unless a
/// copy has taken it.
#[derive(Debug, Default)]
pub struct NewOids {
    objects: HashMap<u32, u32>,
    /// The same with the array types, whose oids are no object's.
    types: HashMap<u32, u32>,
    roles: HashMap<u32, u32>,
}

/// Gives each oid that a copy has taken one that an original has given up. So a value that names a
/// dropped object names no copy, and different values stay different.
fn evade(oids: &mut HashMap<u32, u32>) {
    let originals = BTreeMap::from_iter(oids.iter().map(|(old, new)| (*new, *old)));
    for &taken in originals.keys() {
        oids.entry(taken).or_insert_with(|| {
            let earlier = std::iter::successors(Some(taken), |oid| originals.get(oid).copied());
            earlier.take(originals.len() + 1).last().unwrap_or(taken)
        });
    }
}

impl Renumbering {
    /// The new oids of the objects, and of the indexes of these copied tables.
    pub fn oids<'t>(&self, originals: impl IntoIterator<Item = &'t TableDef>) -> NewOids {
        let mut oids = NewOids::default();
        for (old, new) in &self.objects {
            oids.objects.insert(old.oid(), new.oid());
            oids.types.insert(old.row_type_oids().1, new.row_type_oids().1);
        }
        oids.types.extend(self.types.iter().map(|(old, new)| (old + 1, new.id.oid() + 1)));
        oids.roles.extend(self.roles.iter().map(|(old, new)| (role_oid(*old), role_oid(*new))));
        for old in originals {
            let Some(&id) = self.objects.get(&old.id) else { continue };
            let new = TableDef { id, ..old.clone() };
            let both = |index| (old.index_oid(index), new.index_oid(index));
            oids.objects.extend(old.indexes.iter().map(both));
        }
        let arrays = std::mem::replace(&mut oids.types, oids.objects.clone());
        oids.types.extend(arrays);
        [&mut oids.objects, &mut oids.types, &mut oids.roles].into_iter().for_each(evade);
        oids
    }
}

impl NewOids {
    fn oid(&self, kind: Named, old: u32) -> u32 {
        let new = match kind {
            Named::Object(Reg::Role) => self.roles.get(&old),
            // Listed objects keep their oids.
            Named::Object(Reg::Oper | Reg::Operator | Reg::Dictionary) => None,
            Named::Type => self.types.get(&old),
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
