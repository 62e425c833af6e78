//! Indexes: `CREATE INDEX`, `DROP INDEX`, and the keys of constraints.

use bytes::Bytes;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::beside;
use quorate_types::{PgType, keyenc};
use serde::{Deserialize, Serialize};

use crate::change::{CatalogChange, Work};
use crate::ddl::{changed, exists, free_name, missing, short_name, taken};
use crate::defs::{
    ColumnDef, ColumnId, IndexColumn, IndexDef, IndexId, IndexState, Noted, TableDef,
};
use crate::kv::Span;
use crate::operations::NewKey;
use crate::snapshot::CatalogSnapshot;
use crate::{codec, partition_keys};

/// Columns an index may have (PostgreSQL's own limit).
const COLUMNS_MAX: usize = 32;

/// An expression over the columns of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewExpression {
    /// The expression's text.
    pub sql: String,
    /// The columns it names.
    pub columns: Vec<String>,
    /// The expression's type, found out when the statement is planned.
    pub ty: Option<PgType>,
}

/// What a part of an index is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PartOf {
    /// A column.
    Column(String),
    /// An expression, and the name that it gives to an index.
    Expression(NewExpression, String),
}

/// A part of a `CREATE INDEX`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewPart {
    /// The column or expression.
    pub of: PartOf,
    /// `DESC`
    pub descending: bool,
    /// `NULLS FIRST`, `NULLS LAST`
    pub nulls_first: Option<bool>,
    /// An operator class.
    pub class: Option<String>,
}

/// A `CREATE INDEX`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewIndex {
    /// The index's name, if it was given one.
    pub name: Option<String>,
    /// `IF NOT EXISTS`
    pub if_not_exists: bool,
    /// `UNIQUE`
    pub unique: bool,
    /// The table.
    pub table: String,
    /// The indexed columns and expressions.
    pub parts: Vec<NewPart>,
    /// `INCLUDE`
    pub include: Vec<String>,
    /// `WHERE`
    pub predicate: Option<NewExpression>,
    /// `NULLS NOT DISTINCT`
    pub nulls_equal: bool,
    /// `USING hash`
    pub hash: bool,
    /// What follows the table's name, if the index is of a kind that Quorate does not have.
    pub noted: Option<String>,
    /// Others write to the table meanwhile (rule D1).
    #[serde(default)]
    pub online: bool,
    /// `ON ONLY`: do not index the partitions.
    #[serde(default)]
    pub only: bool,
}

impl NewIndex {
    /// The expressions in it that have values for each row.
    pub fn expressions(&mut self) -> impl Iterator<Item = &mut NewExpression> {
        let kept = self.noted.is_none();
        let parts = self.parts.iter_mut().filter_map(|part| match &mut part.of {
            PartOf::Expression(expression, _) => Some(expression),
            PartOf::Column(_) => None,
        });
        parts.chain(&mut self.predicate).filter(move |_| kept)
    }

    /// Whether nodes of format 6 could not read its definition.
    pub fn is_new(&self) -> bool {
        let plain = |part: &NewPart| {
            matches!(part.of, PartOf::Column(_))
                && part.nulls_first.is_none()
                && part.class.is_none()
        };
        !self.parts.iter().all(plain)
            || !self.include.is_empty()
            || self.predicate.is_some()
            || self.nulls_equal
            || self.hash
            || self.noted.is_some()
    }

    fn names(&self) -> String {
        let name = |part: &NewPart| match &part.of {
            PartOf::Column(name) | PartOf::Expression(_, name) => name.clone(),
        };
        self.parts.iter().map(name).collect::<Vec<_>>().join("_")
    }

    pub(super) fn create(
        &self,
        catalog: &CatalogSnapshot,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let mut table = TableDef::clone(catalog.expect_table(&self.table)?);
        let name = match &self.name {
            Some(name) => {
                let name = beside(&table.name, &short_name(name));
                if catalog.is_taken(&name) {
                    return exists(&name, self.if_not_exists, change);
                }
                name
            }
            None => free_name(catalog, &table, &self.names(), "idx"),
        };
        let id = IndexId(table.next_index_id);
        table.next_index_id += 1;
        if let Some(noted) = self.noted(&table, &name, change)? {
            table.indexes.push(IndexDef { noted: Some(noted), ..IndexDef::of(id, name, vec![]) });
            return changed(table, change);
        }
        let columns = parts_of(&mut table, &self.parts)?;
        let by = table.partitioning.clone().filter(|_| self.unique);
        let include = self.include.iter().map(|name| column(&table, name, false).map(|c| c.id));
        let include = include.collect::<SqlResult<_>>()?;
        let predicate = self.predicate.as_ref().map(|own| compute(&mut table, own)).transpose()?;
        table.indexes.push(IndexDef {
            unique: self.unique,
            state: if self.online { IndexState::DeleteOnly } else { IndexState::Building },
            predicate,
            include,
            nulls_equal: self.nulls_equal,
            hash: self.hash,
            ..IndexDef::of(id, name, columns)
        });
        if let Some(by) = by {
            by.check(&table)?;
        }
        change.work = Some(Work::Index(table.id, id));
        changed(table, change)
    }

    /// Records an index of an unsupported kind, which has no entries, and sends the client a
    /// notice.
    fn noted(
        &self,
        table: &TableDef,
        name: &str,
        change: &mut CatalogChange,
    ) -> SqlResult<Option<Noted>> {
        let Some(sql) = &self.noted else { return Ok(None) };
        let mut names: Vec<&String> = self.include.iter().collect();
        for part in &self.parts {
            match &part.of {
                PartOf::Column(name) => names.push(name),
                PartOf::Expression(expression, _) => names.extend(&expression.columns),
            }
        }
        names.extend(self.predicate.iter().flat_map(|own| &own.columns));
        let columns = names.into_iter().map(|name| column(table, name, false).map(|c| c.id));
        let columns = columns.collect::<SqlResult<_>>()?;
        let message = format!("index \"{name}\" is shown, and not used: rows are found without it");
        change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        Ok(Some(Noted { sql: sql.clone(), columns }))
    }
}

/// The computed part of a table that an expression is.
fn compute(table: &mut TableDef, new: &NewExpression) -> SqlResult<ColumnId> {
    for name in &new.columns {
        column(table, name, false)?;
    }
    let ty = new.ty.ok_or_else(|| SqlError::internal("an expression without a type"))?;
    let same = |part: &&ColumnDef| part.generated.as_ref() == Some(&new.sql) && part.ty == ty;
    if let Some(known) = table.computed.iter().find(same) {
        return Ok(known.id);
    }
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    let part = ColumnDef::of(id, new.sql.clone(), ty);
    table.computed.push(ColumnDef { generated: Some(new.sql.clone()), hidden: true, ..part });
    Ok(id)
}

fn column<'t>(table: &'t TableDef, name: &str, constraint: bool) -> SqlResult<&'t ColumnDef> {
    table.column_named(name).ok_or_else(|| {
        let message = match constraint {
            true => format!("column \"{name}\" named in key does not exist"),
            false => format!("column \"{name}\" does not exist"),
        };
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn check_count(count: usize) -> SqlResult<()> {
    match count > COLUMNS_MAX {
        true => Err(SqlError::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot use more than {COLUMNS_MAX} columns in an index"),
        )),
        false => Ok(()),
    }
}

pub(super) fn check_type(ty: PgType) -> SqlResult<()> {
    match keyenc::can_be_key(ty) {
        true => Ok(()),
        false => Err(SqlError::unsupported(format_args!("a key of type {ty}"))),
    }
}

fn parts_of(table: &mut TableDef, parts: &[NewPart]) -> SqlResult<Vec<IndexColumn>> {
    check_count(parts.len())?;
    let mut out: Vec<IndexColumn> = Vec::new();
    for part in parts {
        let id = match &part.of {
            PartOf::Column(name) => column(table, name, false)?.id,
            PartOf::Expression(expression, _) => compute(table, expression)?,
        };
        check_type(table.part(id).map_or(PgType::Unknown, |part| part.ty))?;
        if out.iter().all(|known| known.column != id) {
            let NewPart { descending, nulls_first, ref class, .. } = *part;
            out.push(IndexColumn { column: id, descending, nulls_first, class: class.clone() });
        }
    }
    Ok(out)
}

/// The columns of a constraint.
fn key_columns(table: &TableDef, names: &[String]) -> SqlResult<Vec<IndexColumn>> {
    check_count(names.len())?;
    let mut out: Vec<IndexColumn> = Vec::new();
    for name in names {
        let column = column(table, name, true)?;
        check_type(column.ty)?;
        if out.iter().any(|known| known.column == column.id) {
            let message = format!("column \"{name}\" appears twice in a key constraint");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        out.push(IndexColumn::of(column.id));
    }
    Ok(out)
}

/// The index of a PRIMARY KEY or UNIQUE constraint.
pub(super) fn add_constraint(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    key: &NewKey,
    (columns, label): (&str, &str),
) -> SqlResult<()> {
    let name = match &key.name {
        Some(name) => {
            let name = beside(&table.name, &short_name(name));
            if taken(catalog, table, &name) {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_TABLE,
                    format!("relation \"{name}\" already exists"),
                ));
            }
            name
        }
        None => free_name(catalog, table, columns, label),
    };
    let index = IndexDef::of(IndexId(table.next_index_id), name, key_columns(table, &key.columns)?);
    table.next_index_id += 1;
    let (nulls_equal, deferred, unique) = (key.nulls_equal, key.deferred, key.deferred.is_none());
    let include = key.include.iter().map(|name| column(table, name, true).map(|own| own.id));
    let index = IndexDef { include: include.collect::<SqlResult<_>>()?, ..index };
    table.indexes.push(IndexDef { unique, constraint: true, nulls_equal, deferred, ..index });
    Ok(())
}

/// `DROP INDEX`
pub(super) fn drop(
    catalog: &CatalogSnapshot,
    name: &str,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some((table, index)) = catalog.index(name) else {
        if catalog.is_taken(name) {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{name}\" is not an index"),
            ));
        }
        return missing("index", name, if_exists, change);
    };
    if index.constraint || index.id == IndexId::PRIMARY {
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!(
                "cannot drop index {name} because constraint {name} on table {} requires it",
                table.name
            ),
        )
        .with_hint(format!("You can drop constraint {name} on table {} instead.", table.name)));
    }
    partition_keys::refuse_drop(catalog, table, index)?;
    let prefix: Bytes = table.index_prefix(index.id);
    let end = quorate_txn::keys::prefix_end(&prefix);
    change.garbage.push(Span::new(prefix, end));
    // A statement may drop several indexes of one table: each drop starts from the last one's.
    let pending = change.writes.iter().rposition(|w| w.key == codec::table_key(table.id));
    let mut def = match pending {
        Some(at) => {
            let write = change.writes.remove(at);
            codec::decode_table(&write.value.unwrap_or_default())?
        }
        None => TableDef::clone(table),
    };
    let id = index.id;
    def.indexes.retain(|i| i.id != id);
    def.forget_unused_parts();
    changed(def, change)
}
