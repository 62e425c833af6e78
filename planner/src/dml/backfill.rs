//! Entries for rows that are there already: those of a new index, and whole tables that are copied
//! under a newer definition.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, RecordBatch, new_null_array};
use datafusion::common::ScalarValue;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::fetch::RowReader;
use quorate_batch::exec::{RunState, SessionValues};
use quorate_batch::scalar::Scalar as _;
use quorate_catalog::kv::{KvTxn, WriteOp};
use quorate_catalog::{
    CatalogSnapshot, ColumnDef, IndexDef, TableDef, describe_key, with_types_of,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::value::value_from;

use super::Target;
use super::checks::{self, Checks};
use super::derived::{self, Derived, assigned, computed, over_rows};
use super::plan::quoted;
use super::run::row_ids;
use super::write::{check_not_null, entries_of, entry_of};
use crate::plan::Planner;
use crate::plan::build::Build;
use crate::plan::instance::Template;

/// A page of stored rows.
pub type Page = [(Bytes, Bytes)];

fn state(txn: &Arc<dyn KvTxn>, session: &SessionValues) -> RunState {
    let (txn, session) = (Arc::clone(txn), session.clone());
    RunState { txn, params: vec![], session, input: vec![], outer: vec![] }
}

/// Makes the entries of a table's indexes.
#[derive(Debug)]
pub struct Backfill {
    table: Arc<TableDef>,
    reader: RowReader,
    derived: Option<Arc<Derived>>,
}

impl Planner {
    /// What makes entries of indexes for the rows of a table.
    ///
    /// # Errors
    /// An expression of an index that has no meaning any more.
    pub fn backfill(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
    ) -> SqlResult<Backfill> {
        let derived = with_types_of(catalog, || derived::plan(&mut self.build(catalog), table))?;
        let all = (0..table.columns.len()).collect();
        let reader = RowReader::new(Arc::clone(table), all)?;
        Ok(Backfill { table: Arc::clone(table), reader, derived })
    }

    /// What copies the rows of a table that is altered. `finished`: its definition when that is
    /// done.
    ///
    /// # Errors
    /// What is wrong with the expressions of new values.
    pub fn copying(
        &self,
        table: &TableDef,
        finished: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
    ) -> SqlResult<Copying> {
        with_types_of(catalog, || Copying::plan(&mut self.build(catalog), table, finished))
    }
}

impl Backfill {
    /// The entries of an index for a page of rows. Those of a unique index must be absent: one that
    /// is there already, or twice in the page, is a violation, which `catalog` has words for.
    ///
    /// # Errors
    /// `23505`, and what computing a part says.
    pub async fn entries(
        &self,
        catalog: Option<&CatalogSnapshot>,
        index: &IndexDef,
        rows: &Page,
        txn: &Arc<dyn KvTxn>,
    ) -> SqlResult<Vec<WriteOp>> {
        let mut batch = self.reader.decode(rows)?;
        if let Some(derived) = &self.derived {
            let session = SessionValues::default();
            batch = derived.extend(&self.table, batch, state(txn, &session)).await?;
        }
        let mut seen: HashSet<Bytes> = HashSet::new();
        let mut ops = Vec::with_capacity(rows.len());
        for at in 0..batch.num_rows() {
            let entry = entry_of(&self.table, index, &batch, at)?;
            let Some((key, value)) = entry.pair else { continue };
            if entry.own && !seen.insert(key.clone()) {
                return Err(violation(catalog, index, &key));
            }
            ops.push(WriteOp { key, value: Some(value), must_be_absent: entry.own });
        }
        Ok(ops)
    }
}

/// `23505` for an index that cannot be unique, as CREATE UNIQUE INDEX says it.
pub fn violation(catalog: Option<&CatalogSnapshot>, index: &IndexDef, key: &[u8]) -> SqlError {
    let message = format!("could not create unique index \"{}\"", index.name);
    let error =
        SqlError::new(SqlState::UNIQUE_VIOLATION, message).on_constraint(index.name.clone());
    match catalog.and_then(|catalog| describe_key(catalog, key)) {
        Some(key) => error.with_detail(format!("Key {} is duplicated.", key.key())),
        None => error,
    }
}

/// Where the values of a copied column come from.
#[derive(Debug)]
enum Origin {
    /// The column at this place before.
    Column(usize),
    /// An expression.
    Computed(usize),
    /// The same for all rows.
    Constant(ScalarValue),
    /// A row id.
    RowId,
}

/// Copies the rows of a table from one definition to the next.
#[derive(Debug)]
pub struct Copying {
    before: Arc<TableDef>,
    finished: Target,
    reader: RowReader,
    origins: Vec<Origin>,
    fills: Option<Arc<Template>>,
    derived: Option<Arc<Derived>>,
    checks: Option<Checks>,
}

impl Copying {
    /// Plans the copy of `table`, which says what it was before.
    ///
    /// # Errors
    /// What is wrong with the expressions of new values.
    pub fn plan(
        build: &mut Build<'_>,
        table: &TableDef,
        finished: &Arc<TableDef>,
    ) -> SqlResult<Self> {
        let before = table.before.as_deref().cloned().map(Arc::new);
        let before = before.ok_or_else(|| SqlError::internal("nothing is copied"))?;
        let mut targets: Vec<&ColumnDef> = Vec::new();
        let mut list = Vec::new();
        let mut origins = Vec::with_capacity(table.columns.len());
        for column in &table.columns {
            let fill = table.fills.iter().find(|(id, _)| *id == column.id);
            let fill = fill.map(|(_, sql)| sql.clone()).or_else(|| {
                let old = before.column(column.id).filter(|old| old.ty != column.ty);
                old.map(|old| quoted(&old.name))
            });
            origins.push(if let Some(sql) = fill {
                targets.push(column);
                list.push(sql);
                Origin::Computed(targets.len() - 1)
            } else if let Some(place) = before.position(column.id) {
                Origin::Column(place)
            } else if column.hidden {
                Origin::RowId
            } else {
                let value = column.missing.as_ref().map(|bytes| value_from(bytes, column.ty));
                let value = value.transpose()?.unwrap_or(Datum::Null);
                Origin::Constant(value.to_scalar(column.ty)?)
            });
        }
        let fills = match targets.is_empty() {
            true => None,
            false => {
                let plan = over_rows(build, &before, &list)?;
                let plan = assigned(plan, &targets).map_err(|error| unlike(error, &targets))?;
                Some(build.template(plan)?)
            }
        };
        let all = (0..before.columns.len()).collect();
        Ok(Self {
            reader: RowReader::new(Arc::clone(&before), all)?,
            derived: derived::plan(build, finished)?,
            checks: checks::plan(build, finished)?,
            before,
            finished: Target::new(Arc::clone(finished))?,
            origins,
            fills,
        })
    }

    /// The rows of a page as they will be, with the entries of their indexes.
    ///
    /// # Errors
    /// `23502`, `23514` and `23505` for a row that cannot be, and what computing a value says.
    pub async fn entries(
        &self,
        rows: &Page,
        txn: &Arc<dyn KvTxn>,
        session: &SessionValues,
    ) -> SqlResult<Vec<WriteOp>> {
        let table = &self.finished;
        let old = self.reader.decode(rows)?;
        let count = old.num_rows();
        if count == 0 {
            return Ok(Vec::new());
        }
        let new = match &self.fills {
            Some(fills) => computed(fills, &self.before, &old, state(txn, session)).await?,
            None => Vec::new(),
        };
        let columns = self.origins.iter().zip(&table.columns).map(|(origin, column)| {
            Ok::<ArrayRef, SqlError>(match origin {
                Origin::Column(place) => Arc::clone(old.column(*place)),
                Origin::Computed(place) => Arc::clone(&new[*place]),
                Origin::Constant(value) if value.is_null() => {
                    new_null_array(&column.ty.arrow(), count)
                }
                Origin::Constant(value) => value.to_array_of_size(count).or_sql()?,
                Origin::RowId => row_ids(count, 0)?,
            })
        });
        let columns = columns.collect::<SqlResult<Vec<_>>>()?;
        let mut batch = RecordBatch::try_new(Arc::clone(&table.schema), columns)?;
        if let Some(derived) = &self.derived {
            batch = derived.generate(table, batch, state(txn, session)).await?;
        }
        check_not_null(table, &batch).map_err(|error| of_column(error, table))?;
        if let Some(checks) = &self.checks {
            checks.check(table, &batch, state(txn, session)).await?;
        }
        if let Some(derived) = &self.derived {
            batch = derived.extend(table, batch, state(txn, session)).await?;
        }
        let mut ops = Vec::with_capacity(count * (table.indexes.len() + 1));
        for at in 0..count {
            for entry in entries_of(table, &batch, at)? {
                let Some((key, value)) = entry.pair else { continue };
                ops.push(WriteOp { key, value: Some(value), must_be_absent: entry.own });
            }
        }
        Ok(ops)
    }
}

/// A NOT NULL that existing rows do not keep, as ALTER TABLE says it.
fn of_column(error: SqlError, table: &TableDef) -> SqlError {
    match &error.column {
        Some(column) => {
            let of = &table.name;
            let message = format!("column \"{column}\" of relation \"{of}\" contains null values");
            SqlError::new(SqlState::NOT_NULL_VIOLATION, message).on_table(of).on_column(column)
        }
        None => error,
    }
}

/// An expression that is of no type like its column's.
fn unlike(error: SqlError, targets: &[&ColumnDef]) -> SqlError {
    let [column] = targets else { return error };
    if error.sqlstate != SqlState::DATATYPE_MISMATCH {
        return error;
    }
    let (name, ty) = (&column.name, column.ty.sql_name());
    let message = format!("column \"{name}\" cannot be cast automatically to type {ty}");
    let hint = format!("You might need to specify \"USING {name}::{}\".", column.ty);
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint(hint)
}
