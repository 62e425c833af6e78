//! The rows of a system table while they are made.

use quorate_types::array::PgArray;
use quorate_types::keyenc::Datum;
use quorate_types::simple::object_ids;
use quorate_types::{PgType, Simple};

use super::layout::Layout;

/// The value of a column, before it has the column's type.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    One(Datum<'static>),
    List(Vec<Value>),
}

/// Some columns of a row, each with its value.
macro_rules! row {
    ($($column:ident: $value:expr),* $(,)?) => {
        [$((stringify!($column), $crate::infoschema::relation::Value::from($value))),*]
    };
}
pub(super) use row;

/// A column with its value.
pub(super) type Cell = (&'static str, Value);

macro_rules! values {
    ($($ty:ty => $datum:expr,)*) => {
        $(impl From<$ty> for Value {
            fn from(value: $ty) -> Self {
                Self::One($datum(value))
            }
        })*
    };
}

values! {
    Datum<'static> => std::convert::identity,
    bool => Datum::Bool,
    i16 => |value| Datum::Int(i64::from(value)),
    i32 => |value| Datum::Int(i64::from(value)),
    i64 => Datum::Int,
    u32 => |value| Datum::Int(i64::from(value)),
    usize => |value| Datum::Int(i64::try_from(value).unwrap_or(i64::MAX)),
    f32 => Datum::Float4,
    char => |value| Datum::from(String::from(value)),
    &str => |value| Datum::from(String::from(value)),
    &String => |value| Datum::from(String::clone(value)),
    String => Datum::from,
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::One(Datum::Null), Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }
}

/// A list that is NULL if it is empty.
pub(super) fn unless_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    Some(items).filter(|items| !items.is_empty())
}

impl Value {
    /// The value in a column of a type. The views of the standard have texts for truth values.
    pub fn into_datum(self, ty: PgType) -> Datum<'static> {
        match (self, ty) {
            (Self::List(items), PgType::Array(element)) => {
                let items = items.into_iter().map(|item| item.into_datum(element.ty())).collect();
                let array =
                    if element.is_vector() { PgArray::vector(items) } else { PgArray::of(items) };
                array.datum(element.ty()).unwrap_or(Datum::Null)
            }
            (Self::List(_), _) => unreachable!("a list for a column of type {ty}"),
            (Self::One(Datum::Int(oid)), PgType::Simple(Simple::Reg(_) | Simple::Xid)) => {
                object_ids::bytes_of(oid as u32).into()
            }
            (Self::One(Datum::Int(number)), PgType::Float4) => Datum::Float4(number as f32),
            (Self::One(Datum::Int(number)), _) if ty.is_string() => number.to_string().into(),
            (Self::One(Datum::Bool(truth)), _) if ty.is_string() => {
                Datum::Bytes(if truth { "YES" } else { "NO" }.as_bytes().into())
            }
            (Self::One(value), _) => value,
        }
    }
}

/// A system table that is being built.
pub(crate) struct Relation {
    pub(super) layout: &'static Layout,
    pub rows: Vec<Vec<Datum<'static>>>,
}

impl Relation {
    pub(super) fn new(layout: &'static Layout) -> Self {
        Self { layout, rows: Vec::new() }
    }

    /// Adds a row. A column that is not named is NULL, or zero if it cannot be NULL.
    pub(super) fn add(&mut self, cells: impl IntoIterator<Item = Cell>) {
        self.rows.push(self.layout.blank.clone());
        self.amend(cells);
    }

    /// Sets more columns of the last row.
    pub(super) fn amend(&mut self, cells: impl IntoIterator<Item = Cell>) {
        let (layout, Some(row)) = (self.layout, self.rows.last_mut()) else { return };
        for (column, value) in cells {
            let place = layout.place(column);
            let place = place.unwrap_or_else(|| unreachable!("{}.{column}", layout.name));
            row[place] = value.into_datum(layout.columns[place].1);
        }
    }
}
