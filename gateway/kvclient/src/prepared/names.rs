//! The names of prepared transactions, and their keys (rule P18).

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_proto::pb;
use quorate_txn::keys::{self, SystemClass};
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// The longest name in bytes, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 199;

/// The anchor of the transaction with this name.
pub(super) fn anchor_of(name: &str) -> Bytes {
    keys::system_key(SystemClass::PreparedTransactions, name.as_bytes())
}

pub(super) fn all_anchors() -> Span {
    Span::of_prefix(keys::system_prefix(SystemClass::PreparedTransactions))
}

/// The name of the transaction with this anchor.
pub(crate) fn name_of(anchor: &[u8]) -> Option<String> {
    let name = anchor.strip_prefix(&all_anchors().start[..])?;
    Some(String::from_utf8_lossy(name).into_owned())
}

/// The name of the transaction that holds a lock, if its client prepares it.
pub(crate) fn holder_of(lock: &pb::Locked) -> Option<String> {
    name_of(&lock.txn.as_ref().filter(|_| lock.is_pushable)?.anchor)
}

/// Checks the length of a name.
///
/// # Errors
/// `22023`
pub fn check_name(name: &str) -> SqlResult<()> {
    if name.len() > NAME_BYTES_MAX {
        let message = format!("transaction identifier \"{name}\" is too long");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// `42704` for a name that no prepared transaction has.
pub fn missing(name: &str) -> SqlError {
    let message = format!("prepared transaction with identifier \"{name}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}
