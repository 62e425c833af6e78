//! Turns rows into the result of a routine.

use std::sync::Arc;

use quorate_bind::tree::OutColumn;
use quorate_catalog::routines::RoutineType;
use quorate_functions::cast::{Context, allowed};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, RowType};

use crate::Compiled;
use crate::activation::Activation;
use crate::program::{QueryId, Source, VariableId};
use crate::values::{Typed, Value, record_of};

/// Checks the columns of an SQL function's last statement. Returns the type of the row that they
/// form; `None` if the only column is the result.
pub(crate) fn check_columns(
    compiled: &Compiled,
    columns: Option<&[OutColumn]>,
) -> SqlResult<Option<RowType>> {
    let wanted = compiled.result.ty;
    let mismatch = |detail: String| {
        let message = format!(
            "return type mismatch in function declared to return {}",
            RowType::in_type(wanted).map_or(wanted.sql_name(), |_| wanted.typname())
        );
        Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
    };
    let fits = |from, to| allowed(from, to).is_some_and(|context| context <= Context::Assignment);
    let Some(columns) = columns else {
        return mismatch(
            "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.".into(),
        );
    };
    let is_record = compiled.def.result == RoutineType::Pseudo(Pseudo::Record);
    match (RowType::in_type(wanted), columns) {
        (None, _) if is_record => record_of(columns).map(Some),
        (None, [only]) if fits(only.ty, wanted) => Ok(None),
        (None, [only]) => mismatch(format!("Actual return type is {}.", only.ty.sql_name())),
        (None, _) => mismatch("Final statement must return exactly one column.".into()),
        (Some(row), [only])
            if RowType::in_type(only.ty).is_some_and(|found| {
                found == row || found.is_anonymous() && found.types().len() == row.types().len()
            }) =>
        {
            Ok(None)
        }
        (Some(row), _) if columns.len() != row.types().len() => {
            let amount = if columns.len() < row.types().len() { "few" } else { "many" };
            mismatch(format!("Final statement returns too {amount} columns."))
        }
        (Some(row), _) => match (1..)
            .zip(columns.iter().zip(row.types()))
            .find(|(_, (column, ty))| !fits(column.ty, *ty))
        {
            Some((number, (column, ty))) => mismatch(format!(
                "Final statement returns {} instead of {} at column {number}.",
                column.ty.sql_name(),
                ty.sql_name()
            )),
            None => Ok(Some(row)),
        },
    }
}

impl Activation {
    /// Makes a value the result, or adds it to the set.
    async fn add_result(&mut self, (value, ty): Typed) -> SqlResult<()> {
        let compiled = Arc::clone(&self.compiled);
        if let Some(row) = RowType::in_type(compiled.result.ty).filter(|_| !value.is_null()) {
            let message = match RowType::in_type(ty) {
                None => "cannot return non-composite value from function returning composite type",
                Some(found) if found.types().len() == row.types().len() => "",
                Some(_) if compiled.def.is_trigger() => {
                    "returned row structure does not match the structure of the triggering table"
                }
                Some(_) => "returned record type does not match expected record type",
            };
            if !message.is_empty() {
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
        }
        let value = self.converted((value, ty), &compiled.result).await?;
        if !compiled.result_fields.is_empty()
            && ty != compiled.result.ty
            && let Some(row) = RowType::in_type(compiled.result.ty).filter(|_| !value.is_null())
        {
            let fields = row.unpack(value.bytes()?)?;
            Box::pin(self.check_result(&fields, &[])).await?;
        }
        match compiled.def.returns_set {
            true => self.set.keep([&value])?,
            false => self.result = Value::new(value, compiled.result.ty)?,
        }
        Ok(())
    }

    /// Adds a result: the fields of a `row`, or else the only value. They come from these columns,
    /// or else from variables, which have passed their domains.
    async fn add_row(
        &mut self,
        mut values: Vec<Typed>,
        row: Option<RowType>,
        of: &[OutColumn],
    ) -> SqlResult<()> {
        let value = match row {
            Some(row) => {
                let fields = self.fields(values, row).await?;
                if !of.is_empty() && !self.compiled.result_fields.is_empty() {
                    Box::pin(self.check_result(&fields, of)).await?;
                }
                (row.pack(&fields)?.into(), row.ty())
            }
            None => values.swap_remove(0),
        };
        self.add_result(value).await
    }

    /// Adds the value of an expression, or else those of the output arguments.
    pub async fn add_value(&mut self, value: Option<QueryId>) -> SqlResult<()> {
        let compiled = Arc::clone(&self.compiled);
        if let Some(value) = value {
            let wanted =
                Some(&compiled.result).filter(|declared| RowType::in_type(declared.ty).is_none());
            let value = self.evaluate(value, wanted).await?;
            return self.add_result(value).await;
        }
        let outputs = compiled
            .def
            .arguments
            .iter()
            .zip(&self.values)
            .filter(|(argument, _)| argument.mode.is_output());
        let outputs = outputs
            .map(|(_, value)| Ok((value.datum(None)?, value.ty)))
            .collect::<SqlResult<Vec<_>>>()?;
        let is_record = compiled.def.result == RoutineType::Pseudo(Pseudo::Record);
        if outputs.is_empty() {
            Ok(())
        } else {
            let row = RowType::in_type(compiled.result.ty).filter(|_| is_record);
            self.add_row(outputs, row, &[]).await
        }
    }

    pub async fn return_variable(&mut self, variable: VariableId) -> SqlResult<()> {
        let value = &mut self.values[variable];
        let wanted = &self.compiled.result;
        if value.ty == wanted.ty && wanted.domain.is_none() {
            std::mem::swap(value, &mut self.result);
            return Ok(());
        }
        let value = (value.datum(None)?, value.ty);
        Box::pin(self.add_result(value)).await
    }

    pub async fn return_query(&mut self, source: &Source) -> SqlResult<()> {
        let mut outcome = self.outcome(source, None, false).await?;
        let columns = outcome.columns();
        let wanted = self.compiled.result.ty;
        let is_open = self.compiled.def.result == RoutineType::Pseudo(Pseudo::Record)
            && RowType::in_type(wanted).is_none();
        let row = if is_open { Some(record_of(&columns)?) } else { RowType::in_type(wanted) };
        let types: Vec<PgType> = row.map_or(vec![wanted], |row| row.types().collect());
        let differs = (1..)
            .zip(columns.iter().zip(&types))
            .find(|(_, (column, ty))| column.ty.oid() != ty.oid());
        let detail = match differs {
            Some((number, (column, ty))) => Some(format!(
                "Returned type {} does not match expected type {} in column {number}.",
                column.ty.sql_name(),
                ty.sql_name()
            )),
            None => (columns.len() != types.len()).then(|| {
                format!(
                    "Number of returned columns ({}) does not match expected column count ({}).",
                    columns.len(),
                    types.len()
                )
            }),
        };
        if let Some(detail) = detail {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                "structure of query does not match function result type",
            )
            .with_detail(detail));
        }
        let mut count = 0;
        while let Some(values) = outcome.next().await? {
            self.add_row(values, row, &columns).await?;
            count += 1;
        }
        self.set_count(count);
        Ok(())
    }

    /// Runs the last statement of an SQL function.
    pub async fn return_rows(&mut self, query: QueryId) -> SqlResult<()> {
        let returns_set = self.compiled.def.returns_set;
        let (row, mut outcome) = loop {
            let plan = self.plan_of(query, (!returns_set).then_some(1))?;
            let row = check_columns(&self.compiled, plan.columns())?;
            let done = self.execute(&plan, None, false).await;
            if !self.has_caught_up().await {
                break (row, done?);
            }
        };
        let columns = outcome.columns();
        while let Some(values) = outcome.next().await? {
            self.add_row(values, row, &columns).await?;
            if !returns_set {
                break;
            }
        }
        Ok(())
    }
}
