//! A program that returns the stored rows without the columns that its sender does not need. An
//! index build uses it, so that a wide table is not sent to the builder whole.

use bytes::Bytes;
use quorate_catalog::ColumnId;
use quorate_catalog::kv::ScanProgram;
use quorate_catalog::row::append_narrowed;
use quorate_txn::sorted_rows::{self, Rows};
use quorate_types::error::{SqlError, SqlResult};

/// The first byte of such a program. The ids of the columns follow.
pub(super) const KIND: u8 = 2;

/// The program that keeps these columns.
pub fn program(columns: &[ColumnId]) -> ScanProgram {
    let ids = columns.iter().flat_map(|id| id.0.to_le_bytes());
    ScanProgram::from_bytes(Vec::from_iter([KIND].into_iter().chain(ids)))
}

/// The keys and values in the output of such a program.
pub fn rows_in(output: &Bytes) -> Vec<(Bytes, Bytes)> {
    Rows(output).map(|(key, value)| (output.slice_ref(key), output.slice_ref(value))).collect()
}

/// Such a program at work on the rows of one page.
pub struct Narrowing {
    kept: Vec<ColumnId>,
    value: Vec<u8>,
    output: Vec<u8>,
}

impl Narrowing {
    pub(super) fn new(body: &[u8]) -> SqlResult<Self> {
        let (ids, []) = body.as_chunks() else {
            return Err(SqlError::corrupt("a scan program is damaged: it ends within an id"));
        };
        let mut kept = Vec::from_iter(ids.iter().map(|id| ColumnId(u32::from_le_bytes(*id))));
        kept.sort_unstable();
        Ok(Self { kept, value: Vec::new(), output: Vec::new() })
    }

    pub(super) fn row(&mut self, key: &[u8], value: &[u8]) -> SqlResult<()> {
        self.value.clear();
        append_narrowed(value, &self.kept, &mut self.value)?;
        sorted_rows::push(&mut self.output, key, &self.value);
        Ok(())
    }

    pub(super) fn output(&mut self) -> Bytes {
        std::mem::take(&mut self.output).into()
    }
}
