//! Tables and columns that can be named, and PostgreSQL's way to look them up.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{Expr, Ident};

use super::output::{Origin, Output};

/// A column that an expression can read.
#[derive(Debug, Clone)]
pub(super) struct Column {
    /// What the client calls it.
    pub name: String,
    /// The expression that reads it.
    pub read: Expr,
    /// The column's type, as far as it is known before planning.
    pub ty: Option<PgType>,
    /// Where it is stored.
    pub origin: Option<Origin>,
}

/// A table of a FROM list.
#[derive(Debug, Clone)]
pub(super) struct Relation {
    /// What the client calls it.
    pub name: String,
    /// The table's schema, if it has no alias: it can be named with it.
    pub schema: Option<String>,
    /// The name that an alias hides.
    pub hidden: Option<String>,
    /// The table's columns.
    pub columns: Vec<Column>,
    /// A column that no stored row has NULL in.
    pub never_null: Option<usize>,
    /// What reads the columns of its primary key.
    pub key: Vec<Expr>,
    /// What its column `tableoid` is, which a star leaves out.
    pub tableoid: Option<Expr>,
    /// Whether the rows are plain values, as those of a function: the table's name then stands for
    /// its first column.
    pub of_values: bool,
}

impl Relation {
    /// A relation of columns that are qualified with `qualifier`.
    pub fn new(name: String, qualifier: &str, columns: &[Output]) -> Self {
        let column = |column: &Output| Column {
            name: column.name.clone(),
            read: Expr::CompoundIdentifier(vec![ident(qualifier), ident(&column.inner)]),
            ty: column.ty,
            origin: column.origin,
        };
        let columns = columns.iter().map(column).collect();
        Self {
            name,
            schema: None,
            hidden: None,
            columns,
            never_null: None,
            key: Vec::new(),
            tableoid: None,
            of_values: false,
        }
    }
}

/// A name as it stands, whatever its letters.
pub(super) fn ident(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

/// What a FROM list, or a part of it, lets expressions name.
#[derive(Debug, Clone, Default)]
pub(super) struct Tables {
    /// For names with a qualifier.
    pub relations: Vec<Relation>,
    /// For names without, and for a star, in its order.
    pub columns: Vec<Column>,
    /// There is an outer join: a table may have a row of NULLs.
    pub outer: bool,
}

impl Tables {
    /// One relation.
    pub fn of(relation: Relation) -> Self {
        let columns = relation.columns.clone();
        Self { relations: vec![relation], columns, outer: false }
    }

    /// Whether a bound column is one of these tables'.
    pub fn reads(&self, column: &Expr) -> bool {
        let columns = self.relations.iter().flat_map(|relation| &relation.columns);
        columns.into_iter().any(|own| own.read == *column)
    }

    /// Adds the tables that follow.
    pub fn add(&mut self, more: Tables) -> SqlResult<()> {
        for relation in &more.relations {
            // Tables of two schemas can share a name.
            let same = |known: &&Relation| {
                known.name == relation.name
                    && (known.schema.is_none()
                        || relation.schema.is_none()
                        || known.schema == relation.schema)
            };
            if self.relations.iter().any(|known| same(&known)) {
                let message = format!("table name \"{}\" specified more than once", relation.name);
                return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        self.relations.extend(more.relations);
        self.columns.extend(more.columns);
        self.outer |= more.outer;
        Ok(())
    }
}

/// The names of one query, and those of the queries around it.
#[derive(Debug, Default)]
pub(super) struct Level<'a> {
    /// The query this one stands in.
    pub around: Option<&'a Level<'a>>,
    /// The queries of its WITH, in their order.
    pub with: Vec<(String, Vec<Output>)>,
    /// The scope's tables.
    pub tables: Tables,
}

impl<'a> Level<'a> {
    /// A level inside of another.
    pub fn within(around: &'a Level<'a>) -> Self {
        Self { around: Some(around), ..Self::default() }
    }

    /// This level and those around it, from the inside.
    pub fn outward(&self) -> impl Iterator<Item = &Level<'a>> {
        std::iter::successors(Some(self), |level| level.around.map(|around| around as _))
    }

    /// The columns of a query of a WITH.
    pub fn with_query(&self, name: &str) -> Option<&[Output]> {
        let found = |level: &Level<'a>| level.with.iter().rposition(|(known, _)| known == name);
        let (level, at) = self.outward().find_map(|level| Some((level, found(level)?)))?;
        Some(&level.with[at].1)
    }

    /// The column of a name without qualifier, from the innermost query that has one.
    pub fn column(&self, name: &str) -> SqlResult<Option<&Column>> {
        for level in self.outward() {
            if let Some(column) = only(&level.tables.columns, name)? {
                return Ok(Some(column));
            }
        }
        Ok(None)
    }

    /// The column of this query alone.
    pub fn own_column(&self, name: &str) -> SqlResult<Option<&Column>> {
        only(&self.tables.columns, name)
    }

    /// The innermost table of a name; with a schema, one that has no alias.
    pub fn relation(&self, schema: Option<&str>, name: &str) -> SqlResult<Option<&Relation>> {
        for level in self.outward() {
            let fits = |relation: &&Relation| {
                relation.name == name && (schema.is_none() || relation.schema.as_deref() == schema)
            };
            let mut found = level.tables.relations.iter().filter(fits);
            if let Some(relation) = found.next() {
                if found.next().is_some() {
                    let message = format!("table reference \"{name}\" is ambiguous");
                    return Err(SqlError::new(SqlState::AMBIGUOUS_ALIAS, message));
                }
                return Ok(Some(relation));
            }
        }
        Ok(None)
    }

    /// Whether an alias hides a table of this name.
    pub fn hides(&self, table: &str) -> bool {
        let hides = |relation: &Relation| relation.hidden.as_deref() == Some(table);
        self.outward().any(|level| level.tables.relations.iter().any(hides))
    }

    /// Whether a row of NULLs may stand for a row of one of the tables that can be named.
    pub fn has_outer_joins(&self) -> bool {
        self.outward().any(|level| level.tables.outer)
    }
}

/// The column of a name.
pub(super) fn only<'c>(columns: &'c [Column], name: &str) -> SqlResult<Option<&'c Column>> {
    let mut found = columns.iter().filter(|column| column.name == name);
    let first = found.next();
    if found.next().is_some() {
        let message = format!("column reference \"{name}\" is ambiguous");
        return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message));
    }
    Ok(first)
}
