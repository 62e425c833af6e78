//! Packs the rows of the spans that a transaction has reserved (rule I6).

use std::iter::Peekable;

use bytes::Bytes;
use quorate_proto::pb;
use quorate_txn::keys::KeySpan;
use quorate_txn::sorted_rows;
use quorate_types::error::{SqlError, SqlResult};

use super::parts::Writes;

/// A second pass over the sorted writes of a transaction.
pub(super) struct Files {
    writes: Peekable<Writes>,
    file_bytes: usize,
}

impl Files {
    pub fn new(writes: Writes, file_bytes: usize) -> Self {
        Self { writes: writes.peekable(), file_bytes }
    }

    /// The rows of a span, which lies above the earlier ones.
    pub fn pack(&mut self, span: &KeySpan) -> SqlResult<Bytes> {
        let mut rows = Vec::with_capacity(self.file_bytes + self.file_bytes / 8);
        let is_due =
            |next: &SqlResult<pb::Write>| !next.as_ref().is_ok_and(|write| write.key >= span.end);
        while let Some(write) = self.writes.next_if(is_due).transpose()? {
            if write.key >= span.start {
                sorted_rows::push(&mut rows, &write.key, &write.value);
            }
        }
        match rows.is_empty() {
            true => Err(SqlError::internal("a reserved span has no rows")),
            false => Ok(rows.into()),
        }
    }
}
