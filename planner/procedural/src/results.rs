//! Turns rows into the result of a routine.

use std::sync::Arc;

use quorate_bind::tree::OutColumn;
use quorate_catalog::routines::RoutineType;
use quorate_functions::cast::{Context, allowed};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, RowType};

use crate::Compiled;
use crate::activation::Activation;
use crate::program::QueryId;

/// Checks the columns of an SQL function's last statement. Returns the type of the row that they
/// form; `None` if the only column is the result.
pub(crate) fn check_columns(
    compiled: &Compiled,
    columns: Option<&[OutColumn]>,
) -> SqlResult<Option<RowType>> {
    let wanted = compiled.result.ty;
    let mismatch = |detail: String| {
        let message =
            format!("return type mismatch in function declared to return {}", wanted.sql_name());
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
        (None, _) if is_record => Ok(Some(RowType::anonymous(
            columns.iter().map(|it| (it.name.clone(), it.ty)).collect(),
        ))),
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
    pub async fn add_result(&mut self, value: Datum<'static>, ty: PgType) -> SqlResult<()> {
        let compiled = Arc::clone(&self.compiled);
        let value = self.converted(value, ty, &compiled.result).await?;
        match compiled.def.returns_set {
            true => self.set.keep([&value])?,
            false => self.result = value,
        }
        Ok(())
    }

    /// Adds a result: the fields of a `row`, or else the only value.
    pub async fn add_row(
        &mut self,
        mut values: Vec<(Datum<'static>, PgType)>,
        row: Option<RowType>,
    ) -> SqlResult<()> {
        let (value, ty) = match row {
            Some(row) => (row.pack(&self.fields(values, row).await?)?.into(), row.ty()),
            None => values.swap_remove(0),
        };
        self.add_result(value, ty).await
    }

    /// Runs the last statement of an SQL function.
    pub async fn return_rows(&mut self, query: QueryId) -> SqlResult<()> {
        let returns_set = self.compiled.def.returns_set;
        let plan = self.plan_of(query, (!returns_set).then_some(1))?;
        let row = check_columns(&self.compiled, plan.columns())?;
        let mut outcome = self.execute(plan).await?;
        while let Some(values) = outcome.next().await? {
            self.add_row(values, row).await?;
            if !returns_set {
                break;
            }
        }
        Ok(())
    }
}
