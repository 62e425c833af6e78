//! Shares the process's limit of open files, so that clients cannot take those that storage needs.
//!
//! The system gives a new file the lowest free number. So nothing is counted: each purpose may keep
//! only numbers below its ceiling, and those above all ceilings are left to storage and to the
//! connections that the node makes. The limit is read anew each time, because it can be changed
//! from outside.

use std::os::fd::{AsFd as _, AsRawFd};

use rustix::process::{Resource, getrlimit};

/// What a client makes the node open, in the order in which it is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The connection of a session.
    Session,
    /// A SQL connection that has not logged in, or that of a superuser.
    Login,
    /// A temporary file of a statement.
    TemporaryFile,
    /// A connection for health, metrics or the console.
    Http,
    /// A connection from a node or an administrator.
    Rpc,
}

/// The process's limit of open files.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The files that the storage engine may keep open. That many fit above all ceilings.
pub fn engine_share() -> u64 {
    limit() / 4
}

impl Purpose {
    fn ceiling(self, limit: u64) -> u64 {
        let parts = match self {
            Self::Session => 16,
            Self::Login => 17,
            Self::TemporaryFile => 18,
            Self::Http => 20,
            Self::Rpc => 23,
        };
        limit / 32 * parts
    }

    /// Whether a file that was just opened may stay open.
    pub fn may_keep(self, file: &impl AsRawFd) -> bool {
        u64::try_from(file.as_raw_fd()).is_ok_and(|number| number < self.ceiling(limit()))
    }

    /// Whether the next file could stay open.
    pub fn has_room(self) -> bool {
        std::io::stdin().as_fd().try_clone_to_owned().is_ok_and(|next| self.may_keep(&next))
    }
}
