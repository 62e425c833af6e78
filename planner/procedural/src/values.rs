//! The value of a variable. A row is kept as its fields, so that one field is cheap to read or set.

use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, RowType};

#[derive(Debug, Clone)]
pub(crate) struct Value {
    /// The type; `unknown` for a record that has never had a value.
    pub ty: PgType,
    pub content: Content,
}

#[derive(Debug, Clone)]
pub(crate) enum Content {
    /// Any value but a row; NULL of any type.
    Scalar(Datum<'static>),
    Fields(Vec<Datum<'static>>),
}

impl Value {
    pub fn null(ty: PgType) -> Self {
        Self { ty, content: Content::Scalar(Datum::Null) }
    }

    pub fn new(value: Datum<'static>, ty: PgType) -> SqlResult<Self> {
        let content = match RowType::in_type(ty) {
            Some(row) if !value.is_null() => Content::Fields(row.unpack(value.bytes()?)?),
            _ => Content::Scalar(value),
        };
        Ok(Self { ty, content })
    }

    /// Copies the value, or one of its fields.
    #[inline]
    pub fn read(&self, field: Option<usize>, to: &mut Datum<'static>) -> SqlResult<()> {
        match (&self.content, field) {
            (Content::Scalar(value), _) => to.assign(value),
            (Content::Fields(fields), Some(place)) => to.assign(&fields[place]),
            (Content::Fields(fields), None) => {
                *to = RowType::in_type(self.ty)
                    .map_or(Ok(Datum::Null), |row| row.pack(fields).map(Datum::from))?
            }
        }
        Ok(())
    }

    pub fn datum(&self, field: Option<usize>) -> SqlResult<Datum<'static>> {
        let mut value = Datum::Null;
        self.read(field, &mut value).map(|()| value)
    }
}
