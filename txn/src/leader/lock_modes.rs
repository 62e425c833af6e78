//! The modes of row locks, and which of them conflict.

use quorate_proto::pb;

/// How strong a row lock is, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// `FOR KEY SHARE`
    KeyShare,
    /// `FOR SHARE`
    Share,
    /// `FOR NO KEY UPDATE`, and writing a row
    NoKeyUpdate,
    /// `FOR UPDATE`, and deleting a row
    Update,
}

impl Mode {
    /// Converts from the wire form.
    pub fn from_pb(mode: pb::LockMode) -> Self {
        match mode {
            pb::LockMode::KeyShare => Self::KeyShare,
            pb::LockMode::Share => Self::Share,
            pb::LockMode::NoKeyUpdate => Self::NoKeyUpdate,
            pb::LockMode::Update => Self::Update,
        }
    }

    /// Converts to the wire form.
    pub fn to_pb(self) -> pb::LockMode {
        match self {
            Self::KeyShare => pb::LockMode::KeyShare,
            Self::Share => pb::LockMode::Share,
            Self::NoKeyUpdate => pb::LockMode::NoKeyUpdate,
            Self::Update => pb::LockMode::Update,
        }
    }

    /// What a write of a row needs.
    pub fn of_write(write: &pb::Write) -> Self {
        if write.delete { Self::Update } else { Self::NoKeyUpdate }
    }

    /// Table 13.3 of PostgreSQL's manual (Explicit Locking, Row-Level Locks).
    pub fn conflicts(self, other: Self) -> bool {
        match (self.min(other), self.max(other)) {
            (_, Self::Update) => true,
            (weaker, Self::NoKeyUpdate) => weaker >= Self::Share,
            (_, Self::KeyShare | Self::Share) => false,
        }
    }
}
