//! The functions of advisory locks, told apart by their names.

/// How a lock is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    /// Others may share it.
    pub shared: bool,
    /// Until the transaction ends; else until the session gives it up.
    pub in_txn: bool,
    /// Waits for it.
    pub waits: bool,
}

/// One of the functions.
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

    /// Whether it answers: those that wait have nothing to say.
    pub fn answers(self) -> bool {
        matches!(self, Self::Lock(Asked { waits: false, .. }) | Self::Unlock { .. })
    }
}
