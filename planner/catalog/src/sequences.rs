//! Sequences: their definitions and how they advance. A sequence's value is a separate row, which
//! is not rolled back with a transaction.

use bytes::Bytes;
use quorate_proto::pb;
pub use quorate_txn::sequence::{Run, SequenceState};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, ObjectId};

/// A sequence.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SequenceDef {
    /// The sequence's id, of the same kind as a table's.
    pub id: ObjectId,
    /// The sequence's name, distinct from those of tables and indexes.
    pub name: QualifiedName,
    /// The type of its values.
    pub ty: PgType,
    /// The first value.
    pub start: i64,
    /// The step from one value to the next.
    pub increment: i64,
    /// The least value.
    pub min: i64,
    /// The greatest value.
    pub max: i64,
    /// Whether the sequence wraps around after its last value.
    pub cycle: bool,
    /// How many values a gateway takes at once; 1: all gateways share a counter (rule Q1).
    pub cache: i64,
    /// The column that owns the sequence.
    pub owner: Option<(ObjectId, ColumnId)>,
    /// Counts the changes that end the gateways' blocks.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub generation: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// What follows the prefix of a sequence's id in the key of its value.
pub const VALUE_SUFFIX: &[u8] = b"value";

/// Decodes the position of a sequence from its row.
///
/// # Errors
/// `XX001`
pub fn decode_state(bytes: &[u8]) -> SqlResult<SequenceState> {
    SequenceState::decode(bytes)
        .ok_or_else(|| SqlError::corrupt("the value of a sequence is damaged"))
}

impl SequenceDef {
    /// The row of its value.
    pub fn key(&self) -> Bytes {
        [&quorate_txn::keys::table_prefix(self.id.0)[..], VALUE_SUFFIX].concat().into()
    }

    /// The state before the first call.
    pub fn beginning(&self) -> SequenceState {
        SequenceState { last: self.start, called: false }
    }

    /// The next values, at most `wanted`, and the sequence's new state.
    ///
    /// # Errors
    /// `2200H` past the last value.
    pub fn take(&self, state: SequenceState, wanted: i64) -> SqlResult<(Run, SequenceState)> {
        state.take(&self.rules(), wanted).ok_or_else(|| self.exhausted())
    }

    /// The options that decide the next value.
    pub fn rules(&self) -> pb::SequenceRules {
        let &Self { start, increment, min, max, cycle, .. } = self;
        pb::SequenceRules { start, increment, min, max, cycle }
    }

    /// `2200H` for a call past the last value.
    pub fn exhausted(&self) -> SqlError {
        let (end, value) =
            if self.increment > 0 { ("maximum", self.max) } else { ("minimum", self.min) };
        let message =
            format!("nextval: reached {end} value of sequence \"{}\" ({value})", self.name);
        SqlError::new(SqlState::SEQUENCE_LIMIT_EXCEEDED, message)
    }

    /// Whether a value can be its last one.
    ///
    /// # Errors
    /// `22003`
    pub fn check(&self, value: i64) -> SqlResult<()> {
        if (self.min..=self.max).contains(&value) {
            return Ok(());
        }
        let Self { name, min, max, .. } = self;
        let message = format!(
            "setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})"
        );
        Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
    }
}
