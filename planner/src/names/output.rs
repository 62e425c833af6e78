//! Columns of a query's result.

use quorate_types::PgType;

/// Where the values of a column are stored, as `RowDescription` tells it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// `pg_class.oid` of the table.
    pub table_oid: u32,
    /// Which of its columns, from 1.
    pub column_no: i16,
}

/// A column of a query's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// What the client calls it.
    pub name: String,
    /// What it is called in the plan.
    pub inner: String,
    /// The column's type, as far as it is known before planning.
    pub ty: Option<PgType>,
    /// Where it is stored, if it is a plain column.
    pub origin: Option<Origin>,
}

impl Output {
    /// A column that is called the same in the plan.
    pub fn named(name: impl Into<String>) -> Self {
        let name = name.into();
        Self { inner: name.clone(), name, ty: None, origin: None }
    }
}
