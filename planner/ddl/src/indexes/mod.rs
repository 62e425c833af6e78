//! Indexes: `CREATE INDEX`, `DROP INDEX` and `REINDEX`.

pub(crate) mod bind;
pub(crate) mod change;
pub mod print;
pub(crate) mod rebuilds;
pub mod reindex;
mod rights;
pub mod shape;
pub(crate) mod syntax;

use quorate_catalog::expressions::with_columns_renamed;
use quorate_catalog::indexes::Method;
use quorate_catalog::tables::recorded::Parameters;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef, collations};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, Simple};

use crate::names::Name;

/// An expression over the columns of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewExpression {
    /// The expression's text.
    pub sql: String,
    /// The columns it names.
    pub columns: Vec<String>,
    /// The expression's type, found out when the statement is planned.
    pub ty: Option<PgType>,
}

/// What a part of an index is.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum PartOf {
    /// A column.
    Column(String),
    /// An expression, and the name that it gives to an index.
    Expression(NewExpression, String),
}

/// A part of a `CREATE INDEX`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewPart {
    /// The column or expression.
    pub of: PartOf,
    /// `DESC`
    pub descending: bool,
    /// `NULLS FIRST`, `NULLS LAST`
    pub nulls_first: Option<bool>,
    /// An operator class.
    pub class: Option<String>,
    /// A collation that orders by bytes.
    pub collation: Option<String>,
}

impl NewPart {
    /// The type of the column or expression, if it is known.
    fn ty(&self, table: &TableDef) -> Option<PgType> {
        match &self.of {
            PartOf::Column(name) => table.column_named(name).map(|column| column.ty),
            PartOf::Expression(expression, _) => expression.ty,
        }
    }

    /// Refuses an operator class that has another equality than the type, which keys always use.
    pub(crate) fn check_class(&self, table: &TableDef) -> SqlResult<()> {
        let (Some(class), Some(ty)) = (&self.class, self.ty(table)) else { return Ok(()) };
        let class = class.rsplit('.').next().unwrap_or_default().trim_matches('"').to_lowercase();
        let family = class.trim_end_matches("_ops").trim_end_matches("_pattern");
        match (ty.uncollated(), family) {
            (PgType::Text | PgType::Varchar(_), "bpchar")
            | (PgType::Simple(Simple::Citext), "text" | "varchar") => {
                let ty = ty.sql_name();
                Err(SqlError::unsupported(format_args!("{class} in a key of type {ty}")))
            }
            _ => Ok(()),
        }
    }

    /// Makes a plain column of `column COLLATE name`, if that is the column's collation anyway.
    pub fn drop_idle_collation(
        &mut self,
        catalog: &CatalogSnapshot,
        table: &TableDef,
    ) -> SqlResult<()> {
        if let PartOf::Expression(NewExpression { sql, .. }, _) = &self.of
            && let Some((column, collation)) = catalog.idly_collated(table, sql)?
        {
            self.collation = collations::bytewise(&collation);
            self.of = PartOf::Column(column.to_owned());
        }
        Ok(())
    }
}

/// A `CREATE INDEX`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewIndex {
    /// The index's name, if it was given one. Its schema is that of the table.
    pub name: Option<String>,
    /// `IF NOT EXISTS`
    pub if_not_exists: bool,
    /// `UNIQUE`
    pub unique: bool,
    /// The table.
    pub table: QualifiedName,
    /// The indexed columns and expressions.
    pub parts: Vec<NewPart>,
    /// `INCLUDE`
    pub include: Vec<String>,
    /// `WHERE`
    pub predicate: Option<NewExpression>,
    /// `NULLS NOT DISTINCT`
    pub nulls_equal: bool,
    /// `WITH (…)`
    pub parameters: Parameters,
    /// `USING hash`
    pub hash: bool,
    /// What follows the table's name, unless the method is `btree` or `hash`. If such an index
    /// cannot be built, this is recorded.
    pub noted: Option<String>,
    /// The method, if an index can be built for it.
    pub inverted: Option<Method>,
    /// `REINDEX`: the index takes the place of the recorded one of its name.
    pub rebuilds: bool,
    /// Others write to the table meanwhile (rule D1).
    pub online: bool,
    /// `ON ONLY`: do not index the partitions.
    pub only: bool,
    /// The partitions that a client's `ON ONLY` leaves out, found when the statement is planned.
    pub unattached: Box<[ObjectId]>,
}

impl NewIndex {
    /// The expressions in it that have values for each row.
    pub fn expressions(&mut self) -> impl Iterator<Item = &mut NewExpression> {
        let kept = self.noted.is_none() || self.inverted.is_some();
        let parts = self.parts.iter_mut().filter_map(|part| match &mut part.of {
            PartOf::Expression(expression, _) => Some(expression),
            PartOf::Column(_) => None,
        });
        parts.chain(&mut self.predicate).filter(move |_| kept)
    }

    pub(crate) fn names(&self) -> String {
        let name = |part: &NewPart| match &part.of {
            PartOf::Column(name) | PartOf::Expression(_, name) => name.clone(),
        };
        let mut names = Vec::new();
        for name in self.parts.iter().map(name).chain(self.include.iter().cloned()) {
            let numbered = (1..).map(|suffix| format!("{name}{suffix}"));
            let mut candidates = [name.clone()].into_iter().chain(numbered);
            names.extend(candidates.find(|candidate| !names.contains(candidate)));
        }
        names.join("_")
    }

    /// The columns that the statement names, in the order of `Noted::columns`.
    fn column_names(&self) -> Vec<&String> {
        let mut names: Vec<&String> = self.include.iter().collect();
        for part in &self.parts {
            match &part.of {
                PartOf::Column(name) => names.push(name),
                PartOf::Expression(expression, _) => names.extend(&expression.columns),
            }
        }
        names.extend(self.predicate.iter().flat_map(|expression| &expression.columns));
        names
    }

    /// Gives the columns other names, which come in the order of `Noted::columns`.
    pub fn rename_columns(&mut self, names: &[&str]) -> SqlResult<()> {
        let old: Vec<String> = self.column_names().into_iter().cloned().collect();
        let new = |name: &str| {
            let place = old.iter().position(|known| known == name)?;
            names
                .get(place)
                .filter(|new_name| **new_name != name)
                .map(|new_name| (*new_name).to_owned())
        };
        let mut plain: Vec<&mut String> = self.include.iter_mut().collect();
        let mut expressions: Vec<&mut NewExpression> = self.predicate.iter_mut().collect();
        for part in &mut self.parts {
            match &mut part.of {
                PartOf::Column(name) => plain.push(name),
                PartOf::Expression(expression, _) => expressions.push(expression),
            }
        }
        for NewExpression { sql, columns, .. } in expressions {
            *sql = with_columns_renamed(sql, new)?;
            plain.extend(columns);
        }
        for name in plain {
            new(name).into_iter().for_each(|renamed| *name = renamed);
        }
        Ok(())
    }
}

/// A statement on indexes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum IndexOp {
    /// `CREATE INDEX`
    Create(NewIndex),
    /// `REINDEX` of one index that has entries.
    Rebuild {
        /// The index.
        index: QualifiedName,
        /// Others write to the table meanwhile (rule D1).
        online: bool,
        /// Nothing happens unless the index is stale.
        if_stale: bool,
    },
    /// `DROP INDEX`
    Drop {
        /// Names of the indexes.
        names: Vec<QualifiedName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
}

impl IndexOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Create(NewIndex { table: name, .. }) | Self::Rebuild { index: name, .. } => {
                vec![Name::required(name)]
            }
            Self::Drop { names, if_exists, .. } => Name::each(names, *if_exists),
        }
    }

    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Create(_) => "CREATE INDEX",
            Self::Rebuild { .. } => "REINDEX",
            Self::Drop { .. } => "DROP INDEX",
        }
    }
}
