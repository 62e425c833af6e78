//! Stores a change as a cluster of an older format does. A statement that its release accepted must
//! work there, even if this release would store more of it.

use quorate_proto::MIXED_FORMAT_MIN;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{Moment, PgType, Simple};

use super::Feature;
use crate::meanings;
use crate::routines::BodyForm;
use crate::store::change::CatalogChange;
use crate::store::codec::{self, Definition};
use crate::types::TypeKind;

/// The digits of a second in an `interval` without a precision.
const ALL_DIGITS: u8 = 6;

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

    /// Leaves out what the releases of a format accepted and ignored, with a warning.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn lower(&mut self, format: u32) -> SqlResult<()> {
        let mut lowering = Lowering { format, ignored: Vec::new() };
        for write in &mut self.writes {
            if let Some(mut definition) = codec::definition_in(write)? {
                lowering.definition(&mut definition)?;
                *write = definition.put()?;
            }
        }
        lowering.ignored.dedup();
        self.notices.extend(lowering.ignored.into_iter().map(|(what, feature)| {
            let message =
                format!("{what} is ignored, because it needs format {}", feature.format());
            SqlError::new(SqlState::WARNING, message)
        }));
        Ok(())
    }
}

struct Lowering {
    format: u32,
    ignored: Vec<(&'static str, Feature)>,
}

impl Lowering {
    fn definition(&mut self, definition: &mut Definition) -> SqlResult<()> {
        match definition {
            Definition::Table(table) => {
                for column in &mut table.columns {
                    self.without_fields(&mut column.ty)?;
                }
            }
            Definition::View(view) => {
                for column in &mut view.columns {
                    self.without_fields(&mut column.ty)?;
                    self.as_text(&mut column.ty)?;
                }
            }
            Definition::Type(def) => {
                if let TypeKind::Domain(domain) = &mut def.kind {
                    self.without_fields(&mut domain.ty)?;
                }
            }
            Definition::Schema(schema) if !Feature::Locales.is_in(self.format) => {
                self.ignored.extend(schema.locale.take().map(|_| ("the locale", Feature::Locales)));
            }
            _ => {}
        }
        Ok(())
    }

    fn without_fields(&mut self, ty: &mut PgType) -> SqlResult<()> {
        if let PgType::Rounded(Moment::Fields(_), digits) = element_of(*ty).unwrap_or(*ty)
            && !Feature::NewerSql.is_in(self.format)
        {
            self.ignored.push(("the list of an interval's fields", Feature::NewerSql));
            let rounded = PgType::Rounded(Moment::Interval, digits);
            replace_element(ty, if digits < ALL_DIGITS { rounded } else { PgType::Interval })?;
        }
        Ok(())
    }

    /// The system tables of older releases had texts in the place of these types.
    fn as_text(&self, ty: &mut PgType) -> SqlResult<()> {
        use Simple::{AclItem, Lsn, RefCursor, Reg, Xid};
        match element_of(*ty).unwrap_or(*ty) {
            PgType::Simple(Reg(_) | AclItem | Xid | Lsn | RefCursor)
                if !Feature::CatalogTypes.is_in(self.format) =>
            {
                replace_element(ty, PgType::Text)
            }
            _ => Ok(()),
        }
    }
}

/// Replaces a type, or the type of an array's elements.
fn replace_element(ty: &mut PgType, new: PgType) -> SqlResult<()> {
    *ty = if element_of(*ty).is_some() { array_of(new)? } else { new };
    Ok(())
}
