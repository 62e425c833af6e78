//! What a locking clause (`FOR UPDATE` and related clauses) asks for.

/// The four row locks of Postgres, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LockStrength {
    /// `FOR KEY SHARE`
    KeyShare,
    /// `FOR SHARE`
    Share,
    /// `FOR NO KEY UPDATE`
    NoKeyUpdate,
    /// `FOR UPDATE`
    Update,
}

impl LockStrength {
    /// The clause that asks for it: `FOR UPDATE`.
    pub fn clause(self) -> &'static str {
        match self {
            Self::KeyShare => "FOR KEY SHARE",
            Self::Share => "FOR SHARE",
            Self::NoKeyUpdate => "FOR NO KEY UPDATE",
            Self::Update => "FOR UPDATE",
        }
    }
}

/// What to do about rows that others have locked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LockWait {
    /// Wait for the locks.
    #[default]
    Block,
    /// `NOWAIT`: an error.
    NoWait,
    /// `SKIP LOCKED`: skip the locked rows.
    SkipLocked,
}
