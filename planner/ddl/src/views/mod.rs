//! Views, and tables that are made of a query.

pub(crate) mod bind;
pub(crate) mod change;
pub(crate) mod options;
mod rights;
mod row_functions;
pub mod syntax;

use quorate_catalog::ObjectId;
use quorate_catalog::views::{Reads, Uses};
use quorate_types::PgType;
use quorate_types::names::QualifiedName;

use self::options::ViewOptions;
use crate::names::Name;
use crate::tables::options::{OnCommit, TableOptions};

/// The query of a statement that makes something of it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewQuery {
    /// The query's text.
    pub sql: String,
    /// The query's columns, found out when the statement is planned.
    pub columns: Vec<(String, PgType)>,
    /// The domain of each column, found out likewise.
    pub domains: Vec<Option<ObjectId>>,
    /// The collation of each column, found out likewise.
    pub collations: Vec<quorate_types::collation::CollationId>,
    /// The relations that the query reads, determined when the statement is planned.
    pub reads: Reads,
    /// What the query needs of them, determined likewise.
    pub uses: Option<Uses>,
}

impl NewQuery {
    /// A query that is not planned yet.
    pub fn of(sql: &str) -> Self {
        let (columns, domains, collations, reads, uses) = Default::default();
        Self { sql: sql.trim().to_owned(), columns, domains, collations, reads, uses }
    }
}

/// What a query makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RelationKind {
    /// `CREATE TABLE AS`
    Table,
    /// `CREATE VIEW`
    View,
    /// `CREATE MATERIALIZED VIEW`
    Materialized,
}

/// What decides the schema of a new relation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaChoice {
    /// The statement names it, or says `TEMPORARY`.
    Written,
    /// The search path.
    Path,
    /// The query of a view, which reads a temporary relation.
    TemporaryReads,
}

impl SchemaChoice {
    fn of(written: &QualifiedName) -> Self {
        if written.is_unqualified() { Self::Path } else { Self::Written }
    }
}

/// A statement that makes something of a query.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewRelation {
    /// The relation's name.
    pub name: QualifiedName,
    /// Where the schema of that name comes from.
    pub schema_choice: SchemaChoice,
    /// What is made.
    pub kind: RelationKind,
    /// Whether the statement is `SELECT … INTO`.
    pub is_select: bool,
    /// `OR REPLACE`
    pub replace: bool,
    /// `IF NOT EXISTS`
    pub if_not_exists: bool,
    /// Names of its columns; the query has those of the rest.
    pub columns: Vec<String>,
    /// The query.
    pub query: NewQuery,
    /// Unless `WITH NO DATA`.
    pub with_data: bool,
    /// The `ON COMMIT` action of a temporary table.
    pub on_commit: Option<OnCommit>,
    /// The options of a view.
    pub options: ViewOptions,
    /// The storage parameters of a table.
    pub storage: TableOptions,
}

/// A statement on views.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(clippy::large_enum_variant, reason = "a statement has one")]
pub enum ViewOp {
    /// `CREATE VIEW`, `CREATE TABLE AS` and so on
    Create(NewRelation),
    /// `DROP VIEW`, `DROP MATERIALIZED VIEW`
    Drop {
        /// Names of the views.
        names: Vec<QualifiedName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
        /// `MATERIALIZED`
        materialized: bool,
    },
    /// `REFRESH MATERIALIZED VIEW`
    Refresh {
        /// The view's name.
        name: QualifiedName,
        /// `CONCURRENTLY`
        concurrently: bool,
        /// Unless `WITH NO DATA`.
        with_data: bool,
    },
}

impl ViewOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Create(new) => vec![Name::New(&mut new.name)],
            Self::Drop { names, if_exists, .. } => Name::each(names, *if_exists),
            Self::Refresh { name, .. } => vec![Name::required(name)],
        }
    }

    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Create(new) => match new.kind {
                RelationKind::Table if new.is_select => "SELECT INTO",
                RelationKind::Table => "CREATE TABLE AS",
                RelationKind::View => "CREATE VIEW",
                RelationKind::Materialized => "CREATE MATERIALIZED VIEW",
            },
            Self::Drop { materialized: true, .. } => "DROP MATERIALIZED VIEW",
            Self::Drop { .. } => "DROP VIEW",
            Self::Refresh { .. } => "REFRESH MATERIALIZED VIEW",
        }
    }
}
