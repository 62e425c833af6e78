//! A *part*: many writes of a large transaction under one lock (rule B2).
//!
//! The lock stands at the part's first key, so it moves with its range and is found and resolved
//! like any other lock. Only the leader knows that it also covers the other keys.

use bytes::Bytes;
use prost::Message as _;
use quorate_proto::pb;

use crate::apply::ViewError;
use crate::state::DecodeError;

/// Packs ascending writes. `known_absent` says of each that its key has no row.
pub fn pack(writes: Vec<pb::LoggedWrite>) -> pb::Part {
    let last_key = writes.last().map(|write| write.key.clone()).unwrap_or_default();
    let writes = pb::PartWrites { writes }.encode_to_vec().into();
    pb::Part { last_key, writes, reserved_bytes: 0 }
}

/// The writes of a part, which share its memory.
///
/// # Errors
/// [`ViewError::Damaged`].
pub fn unpack(part: &pb::Part) -> Result<Vec<pb::LoggedWrite>, ViewError> {
    let decoded = pb::PartWrites::decode(Bytes::clone(&part.writes));
    decoded.map(|all| all.writes).map_err(|error| ViewError::Damaged {
        family: "locks",
        source: DecodeError::Value { what: "part", why: error.to_string() },
    })
}
