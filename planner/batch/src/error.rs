//! Errors on their way into DataFusion and out of it.
//!
//! A [`SqlError`] travels through DataFusion as an external error and comes out whole. Neither type
//! belongs to this crate, so `?` cannot convert them: use [`OrSql::or_sql`] and [`OrDf::or_df`].

use datafusion::arrow::error::ArrowError;
use datafusion::common::utils::datafusion_strsim::levenshtein;
use datafusion::common::{DataFusionError, Result as DfResult, SchemaError};
use quorate_syntax::tokens::parser_error;
use quorate_types::error::{SqlError, SqlResult, SqlState, regular_expression_or_internal};

/// Converts a result of DataFusion.
pub trait OrSql<T> {
    /// Converts the error to the one that the client receives.
    fn or_sql(self) -> SqlResult<T>;
}

impl<T> OrSql<T> for DfResult<T> {
    fn or_sql(self) -> SqlResult<T> {
        self.map_err(from_datafusion)
    }
}

/// Converts a result for DataFusion.
pub trait OrDf<T> {
    /// Wraps the error as an external one.
    fn or_df(self) -> DfResult<T>;
}

impl<T> OrDf<T> for SqlResult<T> {
    fn or_df(self) -> DfResult<T> {
        self.map_err(to_datafusion)
    }
}

/// Wraps an error so that [`from_datafusion`] returns it unchanged.
pub fn to_datafusion(error: SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// The error that a client receives for an error of DataFusion.
pub fn from_datafusion(error: DataFusionError) -> SqlError {
    if let Some(carried) = SqlError::carried_by(&error) {
        return carried.clone();
    }
    match error.find_root() {
        DataFusionError::SQL(inner, _) => parser_error((**inner).clone()),
        DataFusionError::SchemaError(inner, _) => schema_error(inner),
        DataFusionError::NotImplemented(m) if m.starts_with("LATERAL syntax is not") => {
            let message = "the combining JOIN type must be INNER or LEFT for a LATERAL \
                               reference";
            SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        }
        DataFusionError::NotImplemented(m) if m.starts_with(UNKNOWN_OPERATOR) => {
            unknown_operator(m)
        }
        DataFusionError::NotImplemented(message) => {
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message.clone())
        }
        DataFusionError::Plan(message) => plan_error(message),
        DataFusionError::ResourcesExhausted(message) => {
            SqlError::new(SqlState::OUT_OF_MEMORY, message.clone())
        }
        DataFusionError::ArrowError(inner, _) => match inner.as_ref() {
            ArrowError::DivideByZero => {
                SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
            }
            ArrowError::ArithmeticOverflow(message) => {
                SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message.clone())
            }
            other => regular_expression_or_internal(other.to_string()),
        },
        DataFusionError::Execution(message) if message.contains("more than one row") => {
            SqlError::new(
                SqlState::CARDINALITY_VIOLATION,
                "more than one row returned by a subquery used as an expression",
            )
        }
        other => regular_expression_or_internal(other.strip_backtrace()),
    }
}

fn schema_error(error: &SchemaError) -> SqlError {
    match error {
        SchemaError::FieldNotFound { field, valid_fields }
            if field.relation.as_ref().is_some_and(|table| {
                !valid_fields.iter().any(|c| c.relation.as_ref() == Some(table))
            }) =>
        {
            let table = field.relation.as_ref().map_or("", |table| table.table());
            SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("missing FROM-clause entry for table \"{table}\""),
            )
        }
        SchemaError::FieldNotFound { field, .. } => SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            match &field.relation {
                Some(table) => format!("column {}.{} does not exist", table.table(), field.name),
                None => format!("column \"{}\" does not exist", field.name),
            },
        ),
        // Names that the client wrote were resolved before: these are DataFusion's own.
        SchemaError::AmbiguousReference { .. } | SchemaError::DuplicateUnqualifiedField { .. } => {
            SqlError::unsupported("a query with expressions that the planner cannot tell apart")
                .with_hint("Compute them in a subquery, under names of their own.")
        }
        SchemaError::DuplicateQualifiedField { qualifier, .. } => SqlError::new(
            SqlState::DUPLICATE_ALIAS,
            format!("table name \"{}\" specified more than once", qualifier.table()),
        ),
    }
}

/// The start of DataFusion's message for an operator that it does not know.
const UNKNOWN_OPERATOR: &str = "Unsupported binary operator: Custom(";

/// The operator is in double quotes.
fn unknown_operator(message: &str) -> SqlError {
    let operator = message.split('"').nth(1).unwrap_or_default();
    let message = format!("operator does not exist: {operator}");
    let error = SqlError::new(SqlState::UNDEFINED_FUNCTION, message);
    match operator.ends_with(['+', '-']) {
        true => {
            error.with_hint(format!("Put a blank before the sign: {operator} is one operator."))
        }
        false => error,
    }
}

/// `f'.` and on a line of its own `Did you mean 'g'?`
fn unknown_function(rest: &str) -> SqlError {
    let (name, like) = rest.split_once("'.").unwrap_or((rest, ""));
    if quorate_syntax::names::TXN_STATUS_FUNCTIONS.contains(&name) {
        let what = format_args!("{name}() beside anything else in its SELECT");
        return SqlError::unsupported(what).with_hint(format!("Ask alone: SELECT {name}(…)"));
    }
    let error =
        SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {name} does not exist"));
    match like.split('\'').nth(1).filter(|like| is_close(name, like)) {
        Some(like) => error.with_hint(format!("Did you mean \"{like}\"?")),
        None => error,
    }
}

/// Whether one name may be a slip of the other: at most a third of its characters are wrong.
/// DataFusion names the nearest there is, however far.
fn is_close(name: &str, like: &str) -> bool {
    let longer = name.chars().count().max(like.chars().count());
    3 * levenshtein(name, like) <= longer
}

/// DataFusion's planner reports errors only as messages. Errors with a PostgreSQL SQLSTATE are
/// recognized by their text; the rest are statements that we cannot plan: `0A000`.
fn plan_error(message: &str) -> SqlError {
    if let Some((_, rest)) = message.split_once("Invalid function '") {
        return unknown_function(rest);
    }
    let has = |part: &str| message.contains(part);
    let state = if has("must appear in the GROUP BY")
        || has("must be in GROUP BY")
        || has("aggregate functions are not allowed")
        || has("not in GROUP BY")
        || has("not in grouping columns")
        || has("Aggregate functions are not allowed")
        || has("calls cannot be nested")
    {
        SqlState::GROUPING_ERROR
    } else if has("only supports signed numeric")
        || has("No function matches")
        || has("Cannot coerce")
    {
        SqlState::UNDEFINED_FUNCTION
    } else if has("table") && has("not found") {
        SqlState::UNDEFINED_TABLE
    } else if has("ORDER BY position")
        || has("is not in select list")
        || has("Order by column out of bounds")
        || has("Cannot find column with position")
        || has("must appear in select list")
        || has("names given as column alias")
    {
        SqlState::INVALID_COLUMN_REFERENCE
    } else if has("same number of columns")
        || has("number of columns")
        || has("with no tables specified")
        || has("Inconsistent data length")
    {
        SqlState::SYNTAX_ERROR
    } else if has("non-boolean predicate") || has("requires a boolean expression") {
        SqlState::DATATYPE_MISMATCH
    } else if has("specified more than once") && has("WITH query") {
        SqlState::DUPLICATE_ALIAS
    } else if let Some(window) = message.strip_suffix(" is not defined!") {
        let name = window.trim_start_matches("The window ");
        let message = format!("window \"{name}\" does not exist");
        return SqlError::new(SqlState::UNDEFINED_OBJECT, message);
    } else if has("should only return one column") {
        return SqlError::syntax("subquery must return only one column");
    } else if has("LIMIT must be >= 0") {
        SqlState::INVALID_ROW_COUNT_IN_LIMIT
    } else if has("OFFSET must be >=0") {
        SqlState::INVALID_ROW_COUNT_IN_OFFSET
    } else {
        SqlState::FEATURE_NOT_SUPPORTED
    };
    SqlError::new(state, message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_comes_whole_out_of_datafusion_and_arrow() {
        let error = SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero").at(8);
        let arrow = ArrowError::from(error.clone());
        assert_eq!(SqlError::from(arrow), error);
        let nested = DataFusionError::ArrowError(Box::new(error.clone().into()), None)
            .context("while planning");
        assert_eq!(from_datafusion(nested), error);
        let shared = DataFusionError::Shared(std::sync::Arc::new(to_datafusion(error.clone())));
        assert_eq!(from_datafusion(shared), error);
    }

    #[test]
    fn only_names_that_are_close_are_hinted_at() {
        let hint = |name: &str, like: &str| {
            let message = format!("Invalid function '{name}'.\nDid you mean '{like}'?");
            let error = from_datafusion(DataFusionError::Plan(message));
            assert_eq!(error.sqlstate, SqlState::UNDEFINED_FUNCTION);
            assert_eq!(error.message, format!("function {name} does not exist"));
            error.hint.clone()
        };
        for (name, like) in [("lenght", "length"), ("uper", "upper"), ("date_truc", "date_trunc")] {
            assert_eq!(hint(name, like), Some(format!("Did you mean \"{like}\"?")), "{name}");
        }
        for (name, like) in [("pg_sleeps", "pg_le"), ("set_conf", "list_concat"), ("f", "pi")] {
            assert_eq!(hint(name, like), None, "{name}");
        }
    }
}
