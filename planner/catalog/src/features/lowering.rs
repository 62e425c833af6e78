//! Stores a change as a cluster of an older format does, where that changes no result.

use quorate_proto::MIXED_FORMAT_MIN;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::SqlResult;
use quorate_types::{PgType, Simple};

use super::Feature;
use crate::meanings;
use crate::routines::BodyForm;
use crate::store::change::CatalogChange;
use crate::store::codec::{self, Definition};

impl CatalogChange {
    /// Adapts what a client cannot see to a cluster's format.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn record_format(&mut self, format: u32) -> SqlResult<()> {
        for write in self.writes.iter_mut().filter(|_| format < meanings::CURRENT) {
            match codec::definition_in(write)? {
                Some(Definition::Table(mut table)) => {
                    table.recorded_formats().for_each(|recorded| *recorded = format.min(*recorded));
                    if !Feature::ColumnNumbers.is_in(format) {
                        table.recorded.dropped_columns.clear();
                    }
                    for trigger in &mut table.rules.triggers {
                        trigger.has_strangers_condition &= Feature::Corrections.is_in(format);
                    }
                    *write = codec::put_table(&table)?;
                }
                Some(Definition::Type(mut def))
                    if def.yields_name && !Feature::Corrections.is_in(format) =>
                {
                    def.yields_name = false;
                    *write = codec::put_type(&def)?;
                }
                Some(Definition::Routine(def))
                    if format <= MIXED_FORMAT_MIN && def.form == Some(BodyForm::Converted) =>
                {
                    *write = codec::put_converted_routine(&def)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Gives the columns of views the types that they have in the releases of a format.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn lower(&mut self, format: u32) -> SqlResult<()> {
        for write in self.writes.iter_mut().filter(|_| !Feature::CatalogTypes.is_in(format)) {
            if let Some(Definition::View(mut view)) = codec::definition_in(write)? {
                view.columns.iter_mut().try_for_each(|column| as_text(&mut column.ty))?;
                *write = codec::put_view(&view)?;
            }
        }
        Ok(())
    }
}

/// The system tables of older releases had texts in the place of these types.
fn as_text(ty: &mut PgType) -> SqlResult<()> {
    use Simple::{AclItem, Lsn, RefCursor, Reg, Xid};
    match element_of(*ty).unwrap_or(*ty) {
        PgType::Simple(Reg(_) | AclItem | Xid | Lsn | RefCursor) => {
            replace_element(ty, PgType::Text)
        }
        _ => Ok(()),
    }
}

/// Replaces a type, or the type of an array's elements.
fn replace_element(ty: &mut PgType, new: PgType) -> SqlResult<()> {
    *ty = if element_of(*ty).is_some() { array_of(new)? } else { new };
    Ok(())
}
