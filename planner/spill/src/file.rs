//! Files without names, whose blocks have checksums.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use quorate_types::error::{SqlError, SqlResult, SqlState};

fn failed(error: &io::Error) -> SqlError {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let state = if is_full { SqlState::DISK_FULL } else { SqlState::IO_ERROR };
    SqlError::new(state, format!("could not use a temporary file of the transaction: {error}"))
}

pub(crate) fn damaged() -> SqlError {
    SqlError::corrupt("a temporary file of the transaction is damaged")
}

pub(crate) fn create() -> SqlResult<File> {
    crate::check_open_files()?;
    let folder = quorate_types::memory::spill_folder();
    folder.map_or_else(tempfile::tempfile, tempfile::tempfile_in).map_err(|error| failed(&error))
}

/// Where a block is.
#[derive(Debug, Clone)]
pub(crate) struct Extent {
    offset: u64,
    pub len: usize,
    checksum: u32,
}

impl Extent {
    /// Writes a block, unless the disk would fall below its reserve.
    pub fn write(file: &File, offset: u64, block: &[u8]) -> SqlResult<Self> {
        crate::check_disk(block.len() as u64)?;
        // Not `blocking`: a task that changes threads at each block fills the heap of every one.
        file.write_all_at(block, offset).map_err(|error| failed(&error))?;
        Ok(Self { offset, len: block.len(), checksum: crc32fast::hash(block) })
    }

    pub fn read(&self, file: &File) -> SqlResult<Vec<u8>> {
        let mut block = vec![0; self.len];
        file.read_exact_at(&mut block, self.offset).map_err(|error| failed(&error))?;
        if crc32fast::hash(&block) == self.checksum { Ok(block) } else { Err(damaged()) }
    }
}
