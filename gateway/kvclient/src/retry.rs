//! The one way in which the gateway repeats a transaction of its own.

use std::future::Future;

use futures::FutureExt as _;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::config::{CONFLICT_ATTEMPTS_MAX, CONFLICT_DEADLINE, CONFLICT_PAUSE_MAX};
use crate::runtime;

/// Makes attempts until one ends without a conflict (`40001`). The pauses between them double, and
/// are partly random. The deadline counts from the first conflict, so a long attempt is repeated.
///
/// # Errors
/// That of the last attempt.
pub async fn retrying<T, F: Future<Output = SqlResult<T>>>(
    mut attempt: impl FnMut() -> F,
) -> SqlResult<T> {
    let mut deadline = None;
    for made in 1..CONFLICT_ATTEMPTS_MAX as u32 {
        let conflict = match attempt().await {
            Err(error) if error.sqlstate == SqlState::SERIALIZATION_FAILURE => error,
            done => return done,
        };
        let deadline = deadline.get_or_insert_with(|| Box::pin(runtime::pause(CONFLICT_DEADLINE)));
        if deadline.now_or_never().is_some() {
            return Err(conflict);
        }
        let longest = CONFLICT_PAUSE_MAX / (1 << 8u32.saturating_sub(made));
        runtime::pause(longest / 8 * (5 + runtime::random_u128() as u32 % 4)).await;
    }
    attempt().await
}

/// Like [`retrying`], for attempts that may be made again after an unknown outcome (`40003`). If
/// any outcome was unknown, so is that of a failure.
///
/// # Errors
/// That of the last attempt.
pub async fn retrying_idempotent<T, F: Future<Output = SqlResult<T>>>(
    attempt: impl Fn() -> F,
) -> SqlResult<T> {
    let unknown = parking_lot::Mutex::new(None);
    let as_conflict = |error: SqlError| {
        if error.sqlstate != SqlState::STATEMENT_COMPLETION_UNKNOWN {
            return error;
        }
        *unknown.lock() = Some(error);
        SqlError::new(SqlState::SERIALIZATION_FAILURE, "the outcome is not known")
    };
    let done = retrying(|| attempt().map(|done| done.map_err(as_conflict))).await;
    done.map_err(|error| match error.sqlstate == SqlState::SERIALIZATION_FAILURE {
        true => unknown.lock().take().unwrap_or(error),
        false => error,
    })
}
