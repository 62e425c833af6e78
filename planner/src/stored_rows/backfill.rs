//! Entries for rows that are there already: those of a new index, and whole tables that are copied
//! under a newer definition.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::Definition;
use quorate_bind::tree::{Expr, RowShape};
use quorate_catalog::kv::{KvTxn, ScanProgram, WriteOp};
use quorate_catalog::names::public_alone;
use quorate_catalog::roles::On;
use quorate_catalog::roles::privileges::check_needs;
use quorate_catalog::row::{Decoding, RowLayout};
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexDef, TableDef, describe_key};
use quorate_ddl::bind::Build;
use quorate_ddl::tables::copying::{CopyPlan, Origin};
use quorate_rows::write::entries::{Entry, Row, check_float_keys, entries_of, entry_of};
use quorate_rows::write::row_ids::row_id;
use quorate_rows::write::shape::Shape;
use quorate_rows::{Detached, Run, Slot, supervised};
use quorate_types::error::{Cause, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::infoschema::System;
use crate::plan::Planner;
use crate::program::narrowing;
use crate::session::SessionValues;

/// A page of stored rows.
pub type Page = [(Bytes, Bytes)];

/// Reads all columns of a table's rows.
#[derive(Debug)]
pub(super) struct Decoder(Decoding, usize);

impl Decoder {
    pub fn new(table: &TableDef) -> SqlResult<Self> {
        let ids: Vec<_> = table.columns.iter().map(|column| column.id).collect();
        Ok(Self(Decoding::new(RowLayout::new(table, &ids)?), ids.len()))
    }

    /// Replaces `row` by a stored one.
    pub fn read(&self, (key, value): &(Bytes, Bytes), row: &mut Row) -> SqlResult<()> {
        row.resize(self.1, Datum::Null);
        self.0.decode(key, value, |place, value| {
            row[place].assign(value);
            Ok(())
        })
    }
}

/// The expressions of a table's indexes.
pub(crate) fn index_shape(
    catalog: &Arc<CatalogSnapshot>,
    table: &Arc<TableDef>,
) -> SqlResult<Definition<RowShape>> {
    Build::stored(catalog, &public_alone(), &System).plain().indexes(table)
}

/// Checks that a table's owner may execute the functions of some of its expressions.
pub(crate) fn check_owners_calls(
    catalog: &CatalogSnapshot,
    shape: &Definition<RowShape>,
) -> SqlResult<()> {
    check_needs(catalog, catalog.access().owner(On::Object(shape.bound.def.id)), &shape.needs)
}

/// The surroundings of expressions over stored rows. Their routines cannot write.
pub(crate) fn background_run(
    txn: Arc<dyn KvTxn>,
    session: Arc<SessionValues>,
    catalog: &Arc<CatalogSnapshot>,
) -> Run {
    let mut run = Run::new(txn, session, Arc::clone(catalog));
    run.nesting.is_read_only = true;
    run
}

pub(crate) fn compiled(shape: &Definition<RowShape>, run: &Run) -> SqlResult<(Detached, Shape)> {
    let mut detached = Detached::new(shape.columns.clone());
    let shape = Shape::new(&mut detached.builder(), &shape.bound)?;
    detached.start(run.clone());
    Ok((detached, shape))
}

/// Makes the entries of a table's indexes.
#[derive(Debug)]
pub struct Backfill {
    catalog: Arc<CatalogSnapshot>,
    decoder: Decoder,
    shape: Definition<RowShape>,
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
        let shape = index_shape(catalog, table)?;
        Ok(Backfill { catalog: Arc::clone(catalog), decoder: Decoder::new(table)?, shape })
    }

    /// What copies the rows of a table that is altered. `finished` is its definition afterwards.
    ///
    /// # Errors
    /// What is wrong with the expressions of new values.
    pub fn copying(
        &self,
        table: &TableDef,
        finished: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
    ) -> SqlResult<Copying> {
        let plan =
            CopyPlan::new(&Build::stored(catalog, &public_alone(), &System), table, finished)?;
        Ok(Copying { decoder: Decoder::new(table.before.as_deref().unwrap_or(table))?, plan })
    }
}

impl Backfill {
    /// Checks that the table's owner may execute the functions of its indexes.
    ///
    /// # Errors
    /// `42501`
    pub fn check_calls(&self) -> SqlResult<()> {
        check_owners_calls(&self.catalog, &self.shape)
    }

    /// The scan program that keeps the columns from which the entries of an index are made.
    pub fn narrowing(&self, index: &IndexDef) -> ScanProgram {
        let RowShape { def, row, parts, .. } = &self.shape.bound;
        let is_read = |col| parts.iter().any(|part| part.columns().contains(col));
        let read = def.columns.iter().zip(row).filter(|(_, col)| is_read(col));
        let keys = index.columns.iter().chain(&def.primary().columns).map(|part| part.column);
        narrowing::program(&Vec::from_iter(keys.chain(read.map(|(column, _)| column.id))))
    }

    /// The writes that store a page of rows with the entries of all indexes. An upgrade builds the
    /// stale indexes later.
    ///
    /// # Errors
    /// As [`Self::entries`].
    pub async fn with_entries(&self, rows: &Page, txn: &Arc<dyn KvTxn>) -> SqlResult<Vec<WriteOp>> {
        let mut writes = Vec::new();
        for index in self.shape.bound.def.indexes[1..].iter().filter(|index| !index.stale) {
            writes.extend(self.entries(None, index, rows, txn).await?);
        }
        writes.extend(rows.iter().map(|(key, value)| WriteOp::put(key.clone(), value.clone())));
        Ok(writes)
    }

    /// The entries of an index for a page of rows. Those of a unique index must be absent: one that
    /// is there already, or twice in the page, is a violation, which `catalog` has words for.
    ///
    /// # Errors
    /// `23505`, and the errors of the index's expressions.
    pub async fn entries(
        &self,
        catalog: Option<&CatalogSnapshot>,
        index: &IndexDef,
        rows: &Page,
        txn: &Arc<dyn KvTxn>,
    ) -> SqlResult<Vec<WriteOp>> {
        let session = SessionValues::of_owner(&self.catalog, self.shape.bound.def.id);
        let run = background_run(Arc::clone(txn), Arc::new(session), &self.catalog);
        let (mut detached, mut shape) = compiled(&self.shape, &run)?;
        let mut seen = HashSet::new();
        let mut ops = Vec::with_capacity(rows.len());
        let work = async {
            let mut row = Row::new();
            for pair in rows {
                self.decoder.read(pair, &mut row)?;
                shape.add_parts(&mut row, &mut detached.frame).await?;
                let entry = entry_of(&self.shape.bound.def, index, &row)?;
                // A restore and a check take the rows as they are.
                if catalog.is_some() && entry.pair.is_some() {
                    check_float_keys(&self.shape.bound.def, index, &row)?;
                }
                let unique = entry.pair.as_ref().filter(|_| entry.is_unique);
                if let Some((key, _)) = unique.filter(|(key, _)| !seen.insert(key.clone())) {
                    return Err(violation(catalog, index, key));
                }
                ops.extend(entry.into_ops());
            }
            Ok(ops)
        };
        supervised(&*run.session, work).await
    }

    /// The vectors that a page of rows has in a column, or in an expression of an index.
    ///
    /// # Errors
    /// Those of the indexes' expressions.
    pub async fn vectors(
        &self,
        part: ColumnId,
        rows: &Page,
        txn: &Arc<dyn KvTxn>,
    ) -> SqlResult<Vec<Vec<u8>>> {
        let table = &self.shape.bound.def;
        let session = SessionValues::of_owner(&self.catalog, table.id);
        let run = background_run(Arc::clone(txn), Arc::new(session), &self.catalog);
        let (mut detached, mut shape) = compiled(&self.shape, &run)?;
        let place = table.part_place(part).ok_or_else(|| SqlError::internal("a part is gone"))?;
        let work = async {
            let mut row = Row::new();
            let mut vectors = Vec::new();
            for pair in rows {
                self.decoder.read(pair, &mut row)?;
                shape.add_parts(&mut row, &mut detached.frame).await?;
                if !row[place].is_null() {
                    vectors.push(row[place].bytes()?.to_vec());
                }
            }
            Ok(vectors)
        };
        supervised(&*run.session, work).await
    }
}

/// `23505` for an index that cannot be unique, as `CREATE UNIQUE INDEX` reports it.
pub fn violation(catalog: Option<&CatalogSnapshot>, index: &IndexDef, key: &[u8]) -> SqlError {
    if index.exclusion.is_some() {
        return index.cannot_exclude();
    }
    let message = format!("could not create unique index \"{}\"", index.name);
    let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .on_constraint(index.name.clone())
        .caused_by(Cause::DuplicateRows);
    match catalog.and_then(|catalog| describe_key(catalog, key)) {
        Some(key) => error.with_detail(format!("Key {} is duplicated.", key.key())),
        None => error,
    }
}

/// Copies the rows of a table from one definition to the next.
#[derive(Debug)]
pub struct Copying {
    decoder: Decoder,
    plan: CopyPlan,
}

impl Copying {
    /// Whether the new rows depend on the order in which the old ones are read.
    pub fn keeps_order(&self) -> bool {
        self.plan.origins.iter().any(|origin| matches!(origin, Origin::RowId))
            || self.plan.fills.bound.1.iter().any(Expr::is_volatile)
    }

    /// The rows of a page as they will be, with the entries of their indexes.
    ///
    /// # Errors
    /// `23502` and `23514` for a row that violates a constraint, and the errors of expressions.
    pub async fn entries(
        &self,
        rows: &Page,
        txn: &Arc<dyn KvTxn>,
        session: &Arc<SessionValues>,
    ) -> SqlResult<Vec<WriteOp>> {
        self.plan.check_calls(session.context.role)?;
        let run = background_run(Arc::clone(txn), Arc::clone(session), &self.plan.catalog);
        let mut old = Detached::new(self.plan.fills.columns.clone());
        let (columns, fills) = &self.plan.fills.bound;
        let (mut program, computed) = old.builder().program(fills)?;
        old.start(run.clone());
        // The conversions are the author's code, and the table's expressions are its owner's.
        let session = Arc::clone(&run.session).as_owner(self.plan.finished.def.id);
        let (mut new, mut shape) = compiled(&self.plan.shape, &Run { session, ..run.clone() })?;
        let mut ops = Vec::with_capacity(rows.len());
        let work = async {
            let mut stored = Row::new();
            for pair in rows {
                self.decoder.read(pair, &mut stored)?;
                for (col, value) in columns.iter().zip(&mut stored) {
                    std::mem::swap(&mut old.frame[Slot::from(*col)], value);
                }
                program.run(&mut old.frame).await?;
                let value = |origin: &Origin| match origin {
                    Origin::Column(place) => old.frame[Slot::from(columns[*place])].clone(),
                    Origin::Computed(place) => old.frame[computed[*place]].clone(),
                    Origin::Constant(value) => value.clone(),
                    Origin::RowId => row_id(0),
                };
                let mut row: Row = self.plan.origins.iter().map(value).collect();
                shape.generate(&mut row, &mut new.frame).await?;
                shape
                    .check(&mut row, &mut new.frame)
                    .await
                    .map_err(|error| of_column(error, &self.plan.finished.def))?;
                shape.add_parts(&mut row, &mut new.frame).await?;
                let def = &self.plan.finished.def;
                for index in def.indexes.iter().filter(|index| index.predicate.is_none()) {
                    check_float_keys(def, index, &row)?;
                }
                ops.extend(
                    entries_of(&self.plan.finished, &row, &mut new.frame.arena)?
                        .into_iter()
                        .flat_map(Entry::into_ops),
                );
            }
            Ok(ops)
        };
        supervised(&*run.session, work).await
    }
}

/// A `NOT NULL` that existing rows violate, as `ALTER TABLE` reports it.
fn of_column(error: SqlError, table: &TableDef) -> SqlError {
    let Some(column) = &error.column else { return error };
    let message =
        format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).on_table(&table.name).on_column(column)
}
