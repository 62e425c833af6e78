//! Errors on their way into DataFusion and out of it.
//!
//! A [`SqlError`] travels through DataFusion as an external error and comes out whole. Neither type
//! belongs to this crate, so `?` cannot convert them: use [`OrSql::or_sql`] and [`OrDf::or_df`].

use std::error::Error;
use std::io;
use std::iter::successors;

use datafusion::common::{DataFusionError, Result as DfResult};
use quorate_types::error::{SqlError, SqlResult, SqlState};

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
    // The source of an I/O error skips the error that it wraps.
    let causes = successors(Some::<&dyn Error>(&error), |cause| (*cause).source());
    let mut wrapped = causes.filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref());
    if let Some(carried) = wrapped.find_map(|cause| SqlError::carried_by(cause)) {
        return carried.clone();
    }
    match error.find_root() {
        DataFusionError::ResourcesExhausted(message) => {
            SqlError::new(SqlState::OUT_OF_MEMORY, message.clone())
        }
        other => quorate_types::error::regular_expression_or_internal(other.strip_backtrace()),
    }
}
