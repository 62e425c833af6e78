//! Advisory locks: numbers that programs lock by agreement, by `pg_advisory_lock` and related
//! functions.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use quorate_functions::advisory::Function;
pub use quorate_functions::advisory::{AdvisoryKey, Asked};
use quorate_rows::{Reply, Session as _};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::notice::Notice;

use super::SessionValues;

/// A call that may have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdvisoryCall {
    /// Acquires a lock. The result is whether the session now holds it.
    Lock(AdvisoryKey, Asked),
    /// Releases a lock, which is shared if the flag is set. The result is whether it was held.
    Unlock(AdvisoryKey, bool),
    /// Releases all locks of the session.
    UnlockAll,
    /// Sleeps for this many microseconds.
    Sleep(i64),
}

/// The advisory locks of a session.
pub trait AdvisoryAccess: fmt::Debug + Send + Sync {
    /// Makes a call. It fails with `55P03` after `lock_timeout`, and with `40P01` for a deadlock.
    fn call(self: Arc<Self>, call: AdvisoryCall) -> BoxFuture<'static, SqlResult<bool>>;
}

pub(super) fn call(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> SqlResult<Reply> {
    let function = Function::named(name)
        .ok_or_else(|| SqlError::internal(format!("the session lacks {name}")))?;
    let access =
        session.advisory.clone().ok_or_else(|| SqlError::unsupported("an advisory lock here"))?;
    let call = match (function, args) {
        (Function::UnlockAll, _) => AdvisoryCall::UnlockAll,
        (Function::Sleep, [Datum::Float8(seconds)]) => AdvisoryCall::Sleep((seconds * 1e6) as i64),
        (Function::Sleep, [Datum::Interval(span)]) => {
            AdvisoryCall::Sleep(i64::try_from(span.order().max(0)).unwrap_or(i64::MAX))
        }
        (Function::Sleep, _) => {
            AdvisoryCall::Sleep(args[0].int()?.saturating_sub(session.clock_us()))
        }
        (Function::Lock(asked), _) => AdvisoryCall::Lock(key_of(args)?, asked),
        (Function::Unlock { shared }, _) => AdvisoryCall::Unlock(key_of(args)?, shared),
    };
    let notices = session.notices.clone();
    let value = move |done: bool| {
        if let (Function::Unlock { shared }, false, Some(notices)) = (function, done, notices) {
            let mode = if shared { "ShareLock" } else { "ExclusiveLock" };
            let message = format!("you don't own a lock of type {mode}");
            notices.raise(Notice::warning(SqlState::WARNING, message));
        }
        if function.answers() { Datum::Bool(done) } else { Datum::VOID }
    };
    Ok(Reply::Later(access.call(call).map_ok(value).boxed()))
}

fn key_of(args: &[Datum<'_>]) -> SqlResult<AdvisoryKey> {
    Ok(match args {
        [first, second] => AdvisoryKey::Two(first.int()? as i32, second.int()? as i32),
        _ => AdvisoryKey::One(args[0].int()?),
    })
}
