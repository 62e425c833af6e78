//! The advisory lock functions, identified by their names.

/// The key of a lock. A key of one number never equals a key of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdvisoryKey {
    /// A `bigint`.
    One(i64),
    /// Two `integer`s.
    Two(i32, i32),
}

impl std::fmt::Display for AdvisoryKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::One(key) => write!(f, "{key}"),
            Self::Two(first, second) => write!(f, "({first}, {second})"),
        }
    }
}

/// The options of a lock request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    /// Whether the lock is shared.
    pub shared: bool,
    /// Whether the lock lasts until the transaction ends; otherwise until the session releases it.
    pub in_txn: bool,
    /// Whether the call waits for the lock.
    pub waits: bool,
}

/// An advisory lock or sleep function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Function {
    /// `pg_advisory_lock`, `pg_try_advisory_xact_lock_shared` and so on
    Lock(Asked),
    /// `pg_advisory_unlock`
    Unlock {
        /// `pg_advisory_unlock_shared`
        shared: bool,
    },
    /// `pg_advisory_unlock_all`
    UnlockAll,
    /// `pg_sleep`, `pg_sleep_for`, `pg_sleep_until`: they wait in the same way.
    Sleep,
}

impl Function {
    /// The function of a name.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.strip_prefix("pg_")?;
        if let "sleep" | "sleep_for" | "sleep_until" = name {
            return Some(Self::Sleep);
        }
        let tried = name.strip_prefix("try_");
        let rest = tried.unwrap_or(name).strip_prefix("advisory_")?;
        let (rest, shared) = match rest.strip_suffix("_shared") {
            Some(rest) => (rest, true),
            None => (rest, false),
        };
        match (rest, tried.is_some(), shared) {
            ("lock" | "xact_lock", tries, _) => {
                Some(Self::Lock(Asked { shared, in_txn: rest == "xact_lock", waits: !tries }))
            }
            ("unlock", false, _) => Some(Self::Unlock { shared }),
            ("unlock_all", false, false) => Some(Self::UnlockAll),
            _ => None,
        }
    }

    /// Whether the function returns a value. The functions that wait return `void`.
    pub fn answers(self) -> bool {
        matches!(self, Self::Lock(Asked { waits: false, .. }) | Self::Unlock { .. })
    }
}
