//! A parsed `COPY` statement: what is copied, and the format of the file.

pub mod options;

use quorate_types::names::QualifiedName;

use self::options::CopyOptions;

/// What is copied, and how.
#[derive(Debug, Clone, PartialEq)]
pub struct Copy {
    /// What is read or written.
    pub of: Of,
    /// `FROM STDIN`; else `TO STDOUT`.
    pub from: bool,
    /// The format of the file.
    pub options: CopyOptions,
    /// `WHERE`
    pub condition: Option<String>,
}

impl Copy {
    /// Rows for all columns of a table.
    pub fn into_table(name: &QualifiedName) -> Self {
        let of = Of::Table(name.to_owned(), Vec::new());
        let from = true;
        let condition = None;
        Self { of, from, options: CopyOptions::default(), condition }
    }
}

/// What a `COPY` is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Of {
    /// A table, and the columns that are named.
    Table(QualifiedName, Vec<String>),
    /// A query.
    Query(String),
}
