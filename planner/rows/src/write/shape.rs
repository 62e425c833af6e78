//! The expressions that a table computes and checks for each row.

use std::sync::Arc;

use quorate_bind::tree::{CheckKind, Expr, Kind, RowShape};
use quorate_catalog::{ColumnDef, IndexDef, IndexId, TableDef};
use quorate_functions::vectors::Quantizer;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::float_arrays::is_float_array;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::text::to_text;

use super::entries::{Entry, Row, check_float_keys};
use crate::eval::Program;
use crate::ops::{Builder, Reset, slots};
use crate::undecoded::Undecoded;
use crate::{Frame, Slot, quantizers};

/// The compiled expressions of a table.
pub struct Shape {
    def: Arc<TableDef>,
    row: Vec<Slot>,
    generated: (Program, Vec<usize>),
    checks: Vec<(Program, Slot, String, CheckKind)>,
    parts: (Program, Vec<Slot>),
    /// The same without the expressions of stale indexes, if the table has any.
    fresh_parts: Option<(Program, Vec<Slot>)>,
    stale_keys: Vec<IndexId>,
    /// The indexes that have an array of floats.
    float_keys: Vec<IndexId>,
    bound: Option<(Program, Slot)>,
    /// Keeps the quantizers of the vector indexes loaded, once a row has needed them.
    quantizers: Option<Vec<Arc<Quantizer>>>,
    /// The columns that its rows lack.
    pub(super) untouched: Option<Arc<Undecoded>>,
}

/// The expressions of a table's indexes. One that only partial indexes have is NULL for the rows
/// outside them, on which it might fail.
fn guarded_parts(RowShape { def, parts, .. }: &RowShape) -> Vec<Expr> {
    let guarded = |(part, value): (&ColumnDef, &Expr)| {
        let predicate_of = |index: &IndexDef| {
            let id = index.predicate.filter(|id| *id != part.id)?;
            parts.get(def.computed.iter().position(|known| known.id == id)?).cloned()
        };
        let users = def.indexes.iter().filter(|index| index.uses_part(part.id));
        match users.map(predicate_of).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) {
            Some(all) => {
                let args = vec![Expr::any(all), value.clone(), Expr::null(value.ty)];
                Expr::new(Kind::Case, value.ty, args)
            }
            None => value.clone(),
        }
    };
    def.computed.iter().zip(parts).map(guarded).collect()
}

/// The same with NULL for those that only stale indexes have; `None` if there are none.
fn fresh_parts(shape: &RowShape) -> Option<Vec<Expr>> {
    let is_stale = |part: &ColumnDef| {
        let mut users = shape.def.indexes.iter().filter(|index| index.uses_part(part.id));
        users.all(|index| index.stale && !index.is_filled)
    };
    let fresh = |(part, value): (&ColumnDef, Expr)| match is_stale(part) {
        true => Expr::null(value.ty),
        false => value,
    };
    let parts = &shape.def.computed;
    parts.iter().any(is_stale).then(|| parts.iter().zip(guarded_parts(shape)).map(fresh).collect())
}

fn float_keys(table: &TableDef) -> Vec<IndexId> {
    let has_floats = |index: &&IndexDef| {
        let mut columns = index.columns.iter().filter_map(|part| table.part(part.column));
        columns.any(|column| is_float_array(column.ty))
    };
    table.indexes.iter().filter(has_floats).map(|index| index.id).collect()
}

impl Shape {
    /// Compiles the expressions.
    pub fn new(builder: &mut Builder<'_>, shape: &RowShape) -> SqlResult<Self> {
        let mut single = |expr| builder.program([expr]).map(|(program, slots)| (program, slots[0]));
        let checks = shape.checks.iter().map(|check| {
            single(&check.condition)
                .map(|(program, slot)| (program, slot, check.name.clone(), check.kind.clone()))
        });
        let checks = checks.collect::<SqlResult<_>>()?;
        let bound = shape.bound.as_ref().map(single).transpose()?;
        let generated = builder
            .assignments(shape.generated.iter().map(|(place, value)| (shape.row[*place], value)))?;
        Ok(Self {
            def: Arc::clone(&shape.def),
            row: slots(&shape.row),
            generated: (generated, shape.generated.iter().map(|(place, _)| *place).collect()),
            checks,
            parts: builder.program(&guarded_parts(shape))?,
            fresh_parts: fresh_parts(shape).map(|parts| builder.program(&parts)).transpose()?,
            stale_keys: shape.stale_keys.clone(),
            float_keys: float_keys(&shape.def),
            quantizers: None,
            bound,
            untouched: None,
        })
    }

    /// Refuses a new key in an index that cannot show whether the key is taken. `before` is empty
    /// for a new row.
    pub(super) fn check_new_keys(
        &self,
        row: &Row,
        before: &[Entry],
        after: &[Entry],
    ) -> SqlResult<()> {
        fn key_in(entries: &[Entry], index: IndexId) -> Option<&[u8]> {
            let entry = entries.iter().find(|entry| entry.index == index)?;
            entry.pair.as_ref().map(|(key, _)| &key[..])
        }
        let has_new_key = |id: &&IndexId| {
            key_in(after, **id).is_some_and(|key| key_in(before, **id) != Some(key))
        };
        for index in self.float_keys.iter().filter(has_new_key).filter_map(|id| self.def.index(*id))
        {
            check_float_keys(&self.def, index, row)?;
        }
        let Some(id) = self.stale_keys.iter().find(has_new_key) else { return Ok(()) };
        let index = self.def.indexes.iter().find(|index| index.id == *id);
        let name = index.map_or("", |index| index.name.local());
        let message = format!("index \"{name}\" cannot check new keys until it is rebuilt");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("An upgrade has changed the values of its expression.")
            .with_hint(
                "Finish the upgrade. If the rebuild fails, correct the rows and run REINDEX.",
            ))
    }

    /// Moves a row into the slots, or back.
    fn swap(&self, row: &mut Row, frame: &mut Frame) {
        row.iter_mut()
            .zip(&self.row)
            .for_each(|(value, slot)| std::mem::swap(value, &mut frame[*slot]));
    }

    /// Whether a row is within the bounds of the table, if that is a partition.
    pub async fn holds(&mut self, row: &mut Row, frame: &mut Frame) -> SqlResult<bool> {
        if self.bound.is_none() {
            return Ok(true);
        }
        self.swap(row, frame);
        let (program, result) = self.bound.as_mut().expect("it was just seen");
        program.run(frame).await?;
        let holds = frame[*result] != Datum::Bool(false);
        self.swap(row, frame);
        Ok(holds)
    }

    /// Computes the generated columns of a row.
    pub async fn generate(&mut self, row: &mut Row, frame: &mut Frame) -> SqlResult<()> {
        if !self.generated.1.is_empty() {
            self.swap(row, frame);
            self.generated.0.run(frame).await?;
            self.swap(row, frame);
        }
        Ok(())
    }

    /// Whether a row has a NULL where its column may not allow one.
    fn may_refuse_null(&self, row: &Row) -> bool {
        let is_known = |place: usize| {
            self.untouched.as_ref().is_none_or(|undecoded| !undecoded.by_place[place])
        };
        self.def.columns.iter().zip(row).enumerate().any(|(place, (column, value))| {
            value.is_null() && is_known(place) && (!column.nullable || column.domain.is_some())
        })
    }

    /// Decodes the columns that a row lacks.
    fn complete(&self, row: &mut Row, frame: &Frame) -> SqlResult<()> {
        let Some(untouched) = &self.untouched else { return Ok(()) };
        untouched.decode_into(row, frame[Slot::from(untouched.stored)].bytes()?)
    }

    /// Refuses a row that violates `NOT NULL` or a `CHECK`.
    pub async fn check(&mut self, row: &mut Row, frame: &mut Frame) -> SqlResult<()> {
        if self.may_refuse_null(row) {
            self.complete(row, frame)?;
            check_not_null(&self.def, row)?;
        }
        if self.checks.is_empty() {
            return Ok(());
        }
        self.swap(row, frame);
        let mut failed = None;
        for (program, result, name, kind) in &mut self.checks {
            program.run(frame).await?;
            if frame[*result] == Datum::Bool(false) {
                failed = Some((name.clone(), kind.clone()));
                break;
            }
        }
        self.swap(row, frame);
        let error = |message| SqlError::new(SqlState::CHECK_VIOLATION, message);
        match failed {
            None => Ok(()),
            Some((name, CheckKind::Domain(domain))) if name.is_empty() => Err(null_in(&domain)),
            Some((name, CheckKind::Domain(domain))) => Err(error(format!(
                "value for domain {domain} violates check constraint \"{name}\""
            ))
            .on_constraint(name)
            .on_type(&domain)),
            Some((name, CheckKind::Table)) => {
                let message = format!(
                    "new row for relation \"{}\" violates check constraint \"{name}\"",
                    self.def.name
                );
                self.complete(row, frame)?;
                Err(failing(error(message), &self.def, row)?.on_constraint(name))
            }
        }
    }

    /// Prepares a row for its entries: appends the expressions of the table's indexes, and loads
    /// the lists of its vector indexes.
    pub async fn add_parts(&mut self, row: &mut Row, frame: &mut Frame) -> SqlResult<()> {
        if self.quantizers.is_none() {
            let mut loaded = Vec::new();
            for index in self.def.vector_indexes() {
                loaded.push(Box::pin(quantizers::load(&index, &*frame.run()?.txn)).await?);
            }
            self.quantizers = Some(loaded);
        }
        if !self.parts.1.is_empty() {
            self.swap(row, frame);
            let slots = match (self.parts.0.run(frame).await, &mut self.fresh_parts) {
                // A changed function may refuse a stored row, which must stay open to correction.
                (Err(error), Some((program, slots))) if error.sqlstate.code().starts_with("22") => {
                    Box::pin(program.run(frame)).await?;
                    &*slots
                }
                (done, _) => done.map(|()| &self.parts.1)?,
            };
            let parts: Row = slots.iter().map(|slot| frame[*slot].clone()).collect();
            self.swap(row, frame);
            row.extend(parts);
        }
        Ok(())
    }

    pub(super) fn release(&mut self) {
        self.quantizers = None;
        let checks = self
            .checks
            .iter_mut()
            .map(|(program, ..)| program)
            .chain(self.bound.iter_mut().map(|(program, _)| program));
        checks
            .chain([&mut self.generated.0, &mut self.parts.0])
            .chain(self.fresh_parts.iter_mut().map(|(program, _)| program))
            .for_each(|program| program.reset(Reset::Release));
    }
}

/// Adds the table and the row at fault to an error.
pub(super) fn failing(error: SqlError, table: &TableDef, row: &Row) -> SqlResult<SqlError> {
    let visible = table.columns.iter().zip(row).filter(|(column, _)| !column.hidden);
    let cells = visible
        .map(|(column, value)| Ok(to_text(value, column.ty)?.unwrap_or_else(|| "null".into())));
    let cells = cells.collect::<SqlResult<Vec<String>>>()?.join(", ");
    Ok(error.with_detail(format!("Failing row contains ({cells}).")).on_table(&table.name))
}

fn null_in(domain: &QualifiedName) -> SqlError {
    let message = format!("domain {domain} does not allow null values");
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).on_type(domain)
}

/// `23502` if a `NOT NULL` column of a row is NULL.
pub fn check_not_null(table: &TableDef, row: &Row) -> SqlResult<()> {
    for (column, _) in
        table.columns.iter().zip(row).filter(|(column, value)| value.is_null() && !column.hidden)
    {
        if let Some(domain) = column.domain.as_ref().filter(|domain| domain.refuses_null()) {
            return Err(null_in(&domain.name));
        }
        if !column.nullable {
            let message = format!(
                "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
                column.name, table.name
            );
            return Err(failing(SqlError::new(SqlState::NOT_NULL_VIOLATION, message), table, row)?
                .on_column(&column.name));
        }
    }
    Ok(())
}
