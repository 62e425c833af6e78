//! Writes the sorted files that RocksDB ingests, and converts its errors.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use bytes::Bytes;
use rocksdb::{Options, SstFileWriter};

use super::{Batch, EngineError};

/// A file with a value of this size gets [`LARGE_VALUE_LAYOUT`].
pub(super) const LARGE_VALUE_BYTES: usize = 1 << 20;
/// Each row has its own block, and the index has its key. Otherwise every seek of a lower key reads
/// the file's first block, which is too large for the cache. Such an index has no partitions.
const LARGE_VALUE_LAYOUT: &str = "block_based_table_factory={\
    index_type=kBinarySearchWithFirstKey;partition_filters=false;block_size=1}";

pub(super) fn storage(error: rocksdb::Error) -> EngineError {
    EngineError::Storage(error.into_string())
}

fn failed(path: &Path, error: &io::Error) -> EngineError {
    EngineError::Storage(format!("{}: {error}", path.display()))
}

/// Writes and syncs a file of ascending puts, with the options of their family.
pub(super) fn write(mut options: Options, rows: &Batch, path: &Path) -> Result<(), EngineError> {
    if rows.puts().any(|(_, value)| value.len() >= LARGE_VALUE_BYTES) {
        options = options.get_options_from_string(LARGE_VALUE_LAYOUT).map_err(storage)?;
    }
    let mut writer = SstFileWriter::create(&options);
    writer.open(path).map_err(storage)?;
    rows.puts().try_for_each(|(key, value)| writer.put(key, value)).map_err(storage)?;
    writer.finish().map_err(storage)
}

/// The content of such a file. RocksDB can only write to a path, so it gets one in memory.
#[cfg(target_os = "linux")]
pub(super) fn build(options: Options, rows: &Batch) -> Result<Bytes, EngineError> {
    use std::os::fd::AsRawFd as _;

    use rustix::fs::{MemfdFlags, memfd_create};

    let memory = memfd_create("sorted-rows", MemfdFlags::CLOEXEC);
    let memory = memory.map_err(|error| EngineError::Storage(format!("memfd_create: {error}")))?;
    let path = Path::new("/proc/self/fd").join(memory.as_raw_fd().to_string());
    write(options, rows, &path)?;
    std::fs::read(&path).map(Bytes::from).map_err(|error| failed(&path, &error))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn build(_: Options, _: &Batch) -> Result<Bytes, EngineError> {
    Err(EngineError::Storage(String::from("this system has no files in memory")))
}

/// Writes and syncs a file that was built.
pub(super) fn store(content: &[u8], path: &Path) -> Result<(), EngineError> {
    let stored = File::create(path).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_data()
    });
    stored.map_err(|error| failed(path, &error))
}
