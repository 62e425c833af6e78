//! Advisory locks: numbers that programs lock by agreement, by `pg_advisory_lock` and related
//! functions.

use std::fmt;

pub use quorate_functions::advisory::Asked;
use quorate_types::error::SqlResult;

/// What is locked. One number and two are different locks, whatever they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdvisoryKey {
    /// A `bigint`.
    One(i64),
    /// Two `integer`s.
    Two(i32, i32),
}

impl fmt::Display for AdvisoryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(key) => write!(f, "{key}"),
            Self::Two(first, second) => write!(f, "({first}, {second})"),
        }
    }
}

/// The advisory locks of a session.
pub trait AdvisoryAccess: fmt::Debug + Send + Sync {
    /// Acquires a lock. Returns whether the session now holds it.
    ///
    /// # Errors
    /// `55P03` after `lock_timeout`, `40P01` for a deadlock, and any error of a read.
    fn lock(&self, key: AdvisoryKey, asked: Asked) -> SqlResult<bool>;

    /// Releases one lock. Returns whether the session held it.
    ///
    /// # Errors
    /// Any error from reading the session's state.
    fn unlock(&self, key: AdvisoryKey, shared: bool) -> SqlResult<bool>;

    /// Releases all locks of the session.
    fn unlock_all(&self);

    /// Sleeps for this many microseconds.
    ///
    /// # Errors
    /// Any error of a read.
    fn sleep(&self, micros: i64) -> SqlResult<()>;
}
