//! Advisory locks: numbers that programs lock by agreement, by `pg_advisory_lock` and its kin.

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
    /// Whether it has the lock now.
    ///
    /// # Errors
    /// `55P03` after `lock_timeout`, `40P01` for a deadlock, and what a read may end with.
    fn lock(&self, key: AdvisoryKey, asked: Asked) -> SqlResult<bool>;

    /// Gives up one lock; whether the session had it.
    ///
    /// # Errors
    /// What reading the session says.
    fn unlock(&self, key: AdvisoryKey, shared: bool) -> SqlResult<bool>;

    /// Gives up all that the session has.
    fn unlock_all(&self);

    /// Lets so many microseconds pass.
    ///
    /// # Errors
    /// What a read may end with.
    fn sleep(&self, micros: i64) -> SqlResult<()>;
}
