//! The types that keys can have, and how a column of a foreign key is compared with the column
//! that it references.
//!
//! As in PostgreSQL, the parent's type decides what is equal. Both values are converted to a
//! *common type*, which is of the parent's kind and can hold the values of both columns.

use quorate_functions::cast::convert;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;

use super::{ForeignKeyDef, TableDef};

/// Refuses a type that no key can have.
pub fn check_type(ty: PgType) -> SqlResult<()> {
    match quorate_types::keyenc::can_be_key(ty) {
        true => Ok(()),
        false => Err(SqlError::unsupported(format_args!("a key of type {ty}"))),
    }
}

/// The types of one column of a foreign key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyTypes {
    /// The type of the referencing column.
    pub child: PgType,
    /// The type of the referenced column.
    pub parent: PgType,
    /// The type in which they are compared.
    pub common: PgType,
}

/// The common type of two types that store equal values alike, apart from their modifiers.
fn common_of_one_kind(child: PgType, parent: PgType) -> Option<PgType> {
    use PgType::{Text, Varchar};
    match (child, parent) {
        _ if child == parent => Some(parent),
        _ if child.without_modifier() == parent.without_modifier() => {
            Some(parent.without_modifier())
        }
        _ if child.is_integer() && parent.is_integer() => Some(PgType::Int8),
        (Text | Varchar(_), Text | Varchar(_)) => Some(Text),
        _ => None,
    }
}

fn common_of_two_kinds(child: PgType, parent: PgType) -> Option<PgType> {
    use PgType::{Char, Date, Float4, Float8, Numeric, Text, Timestamp, Varchar};
    match (child.plain(), parent.plain()) {
        (Text | Varchar(_), Char(_)) => Some(Char(None)),
        (Char(_), Text | Varchar(_)) => Some(Text),
        (Date, Timestamp) | (Timestamp, Date) => Some(Timestamp),
        (Float4, Float8) | (Float8, Float4) => Some(Float8),
        (Numeric(_), Float4 | Float8) => Some(parent),
        (_, Numeric(_) | Float4 | Float8) if child.is_integer() => Some(parent.without_modifier()),
        _ => None,
    }
}

impl KeyTypes {
    /// The types of a column; `None` if the child's type cannot reference the parent's.
    pub fn new(child: PgType, parent: PgType) -> Option<Self> {
        let common = common_of_one_kind(child, parent).or(common_of_two_kinds(child, parent))?;
        Some(Self { child, parent, common })
    }

    /// The types of each column of a foreign key.
    pub fn of(key: &ForeignKeyDef, child: &TableDef, parent: &TableDef) -> SqlResult<Vec<Self>> {
        let pairs = key.columns.iter().zip(&key.parent_columns);
        let types = pairs.map(|(referencing, referenced)| {
            Self::new(child.column(*referencing)?.ty, parent.column(*referenced)?.ty)
        });
        let types = types.collect::<Option<_>>();
        types.ok_or_else(|| SqlError::internal("the columns of a foreign key do not match"))
    }

    /// Whether the two types are of different kinds, such as `integer` and `numeric`.
    pub fn crosses_kinds(self) -> bool {
        common_of_one_kind(self.child, self.parent).is_none()
    }

    /// The type in which children are searched. It is their column's, so that an index can be used,
    /// unless different values of it equal one parent: `'a'` and `'a '` both equal a `char(n)`.
    pub fn searched(self) -> PgType {
        let merges_values = match self.common {
            PgType::Char(_) => true,
            PgType::Float4 | PgType::Float8 => {
                !matches!(self.child, PgType::Float4 | PgType::Float8)
            }
            _ => false,
        };
        if merges_values && self.crosses_kinds() { self.common } else { self.child }
    }

    /// Converts a value of either column to the common type.
    pub fn widen(self, value: &Datum<'static>, from: PgType) -> SqlResult<Datum<'static>> {
        if from == self.common {
            Ok(value.clone())
        } else {
            convert(value, from, self.common, false)
        }
    }

    /// The value of type `to` that equals a value of the common type; `None` if there is none.
    pub fn narrow(self, value: &Datum<'static>, to: PgType) -> SqlResult<Option<Datum<'static>>> {
        if to == self.common {
            return Ok(Some(value.clone()));
        }
        // The conversion fails if the value is too large, and rounds if it is too precise.
        let Ok(narrowed) = convert(value, self.common, to, false) else { return Ok(None) };
        let order = Comparator::within(self.common).compare(&self.widen(&narrowed, to)?, value)?;
        Ok(order.is_eq().then_some(narrowed))
    }
}
