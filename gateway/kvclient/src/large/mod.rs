//! Large transactions: their limits, and their commit in parts (rules B2 to B5, I6 and I7 in
//! docs/protocol.md). New storage is filled by [`loading`] and [`ahead`] instead.

pub mod ahead;
mod commit;
mod files;
mod ingestion;
pub mod loading;
mod parents;
mod parts;
mod pushes;

pub use parents::Parents;
use parking_lot::Mutex;
use quorate_proto::pb;
pub use quorate_spill::check_disk;
use quorate_txn::config::{PART_KEYS_MAX, WHOLE_BYTES_MAX, WHOLE_KEYS_MAX};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::errors;

/// The most bytes that fit into one message and one log entry: the limit of a row.
pub const ENTRY_BYTES_MAX: usize = 48 << 20;
const _: () = assert!(ENTRY_BYTES_MAX <= quorate_proto::client::MESSAGE_BYTES_MAX / 4 * 3);

/// The most bytes that a transaction may spill. Its record has to list the first key of each part.
pub const SPILLED_BYTES_MAX: u64 = 64 << 30;

/// The sizes at which a transaction counts as large. Simulations make them tiny.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The memory at which the write buffer spills.
    pub buffer_bytes: usize,
    /// The most keys of a transaction that does not commit in parts.
    pub whole_keys: usize,
    /// The most keys of a part.
    pub part_keys: usize,
    /// A part of this size gets no more keys.
    pub part_bytes: usize,
    /// A load ingests files of up to so many bytes.
    pub file_bytes: usize,
    /// A commit or a load splits a range when it has sent it so many bytes.
    pub split_bytes: usize,
    /// The most memory of the locks of all prepared transactions (rule P17).
    pub prepared_lock_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            buffer_bytes: 16 << 20,
            whole_keys: WHOLE_KEYS_MAX,
            part_keys: PART_KEYS_MAX,
            part_bytes: 256 << 10,
            file_bytes: 4 << 20,
            split_bytes: 64 << 20,
            prepared_lock_bytes: 512 << 20,
        }
    }
}

/// What a gateway knows about large transactions.
#[derive(Debug, Default)]
pub struct Large {
    limits: Mutex<Limits>,
}

impl Large {
    /// The limits.
    pub fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    /// Sets the limits of future transactions.
    pub fn set_limits(&self, limits: Limits) {
        *self.limits.lock() = limits;
    }

    /// Whether a transaction should commit in parts.
    pub fn is_large(&self, intent: &crate::intent::Intent) -> bool {
        intent.spilled.is_some()
            || intent.parents.is_some()
            || intent.bytes > WHOLE_BYTES_MAX
            || intent.writes.len() > self.limits().whole_keys
    }
}

/// Makes the files of this process's transactions respect the reserve of its disk (rule S5).
/// `shortage` is asked before so many bytes are written.
pub fn guard_disk(shortage: impl Fn(u64) -> Option<pb::DiskFull> + Send + Sync + 'static) {
    let check = move |bytes| shortage(bytes).map_or(Ok(()), |full| Err(errors::disk_full(&full)));
    quorate_spill::guard_disk(Box::new(check));
}

fn too_large(message: String) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Checks the size of one write.
pub(crate) fn check_row(bytes: usize) -> SqlResult<()> {
    match bytes <= ENTRY_BYTES_MAX {
        true => Ok(()),
        false => Err(too_large(format!("a row is larger than {} MiB", ENTRY_BYTES_MAX >> 20))),
    }
}

/// Checks the size of a transaction's files.
pub(crate) fn check_spilled(bytes: u64) -> SqlResult<()> {
    let message = || format!("the transaction writes more than {} GiB", SPILLED_BYTES_MAX >> 30);
    match bytes <= SPILLED_BYTES_MAX {
        true => Ok(()),
        false => Err(too_large(message()).with_hint("Split it into several transactions.")),
    }
}

#[cfg(test)]
mod reservation_tests;
#[cfg(test)]
mod tests;
