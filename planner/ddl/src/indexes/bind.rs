//! Binds the expressions of an index.

use quorate_catalog::TableDef;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::indexes::Method;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::{IndexOp, NewIndex, PartOf};
use crate::bind::{Build, INDEX, NOT_IMMUTABLE};

impl IndexOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        let Self::Create(new) = self else { return Ok(()) };
        // A missing table is reported when the statement is applied.
        let Some(table) = build.catalog.table(&new.table) else { return Ok(()) };
        if new.only && !new.rebuilds {
            new.unattached = build.catalog.partitions(table.id).map(|one| one.id).collect();
        }
        settle_index(new, table, build)?;
        new.check_classes(build.catalog, table)
    }
}

/// Resolves the expressions of an index.
fn resolve_expressions(new: &mut NewIndex, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    for part in &mut new.parts {
        if let PartOf::Expression(expression, _) = &mut part.of {
            build.resolve(&mut expression.sql, Some(table), &Role::IndexPart)?;
        }
    }
    let predicate = new.predicate.iter_mut();
    predicate.into_iter().try_for_each(|expression| {
        build.resolve(&mut expression.sql, Some(table), &Role::Predicate)
    })
}

/// Finds out the types of the expressions of an index.
pub(crate) fn settle_index(
    new: &mut NewIndex,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    match settle_index_expressions(new, table, build) {
        // An index on a function that Quorate lacks is recorded, so that a schema still loads.
        Err(error)
            if error.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE
                && (error.sqlstate != SqlState::UNDEFINED_FUNCTION
                    || new.inverted.is_some_and(Method::is_for_vectors))
                && new.inverted.take().is_some() =>
        {
            Ok(())
        }
        other => other,
    }
}

pub(crate) fn settle_index_expressions(
    new: &mut NewIndex,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    const PREDICATE: &str = "functions in index predicate must be marked IMMUTABLE";
    for part in &mut new.parts {
        part.drop_idle_collation(build.catalog, table)?;
    }
    if new.noted.is_none() || new.inverted.is_some() {
        resolve_expressions(new, table, build)?;
    }
    let condition = new.predicate.as_ref().map(|expression| expression.sql.clone());
    for expression in new.expressions() {
        let is_condition = condition.as_ref() == Some(&expression.sql);
        let message = if is_condition { PREDICATE } else { NOT_IMMUTABLE };
        let ty = build.type_of(
            table,
            (&expression.sql, if is_condition { "index predicates" } else { INDEX }),
            message,
        )?;
        if is_condition && ty != PgType::Bool {
            let message =
                format!("argument of WHERE must be type boolean, not type {}", ty.sql_name());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        expression.ty = Some(ty);
    }
    Ok(())
}
