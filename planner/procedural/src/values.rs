//! The value of a variable. A row is kept as its fields, so that one field is cheap to read or set.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::composite::RowDef;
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

/// A value with its type.
pub(crate) type Typed = (Datum<'static>, PgType);

/// The type of a record with these columns.
pub(crate) fn record_of(columns: &[quorate_bind::tree::OutColumn]) -> SqlResult<RowType> {
    let fields: Vec<_> = columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
    RowType::check(&fields)?;
    let collations = columns.iter().map(|column| column.collation.bytewise());
    Ok(RowType::of(RowDef::anonymous(fields).with_collations(collations)))
}

/// The place and the type of a field in a record of some name.
pub(crate) fn field_of(row: RowType, field: &str, record: &str) -> SqlResult<(usize, PgType)> {
    let def = row.def();
    let found = def.fields.iter().enumerate().find(|(_, (name, _))| name == field);
    found.map(|(place, (_, ty))| (place, *ty)).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("record \"{record}\" has no field \"{field}\""),
        )
    })
}

impl Value {
    pub fn bytes(&self) -> usize {
        match &self.content {
            Content::Scalar(value) => value.length(),
            Content::Fields(fields) => fields.iter().map(Datum::length).sum(),
        }
    }

    /// The fields of a row. NULL becomes a row of NULLs.
    pub fn fields_mut(&mut self, row: RowType) -> &mut [Datum<'static>] {
        if let Content::Scalar(_) = self.content {
            self.content = Content::Fields(vec![Datum::Null; row.types().len()]);
        }
        match &mut self.content {
            Content::Fields(fields) => fields,
            Content::Scalar(_) => &mut [],
        }
    }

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
            (Content::Scalar(Datum::Int(value)), _) => *to = Datum::Int(*value),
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
