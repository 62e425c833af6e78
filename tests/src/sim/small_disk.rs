//! A disk that fills up by what its engine writes (rule S10). As in RocksDB, a row that is replaced
//! or deleted keeps its space until a compaction. The Raft log is not counted.

use parking_lot::Mutex;
use quorate_shard::disk::{FreeSpace, Space};

/// The size of the disk.
pub const TOTAL_BYTES: u64 = 48 << 20;
/// The reserve of its node.
pub const RESERVE_BYTES: u64 = 16 << 20;

#[derive(Debug, Default)]
struct Used {
    files: u64,
    unflushed: u64,
}

/// The space that one incarnation of a node uses.
#[derive(Debug, Default)]
pub struct SmallDisk(Mutex<Used>);

impl SmallDisk {
    /// Counts a write to the memtable.
    pub fn write(&self, bytes: u64) {
        self.0.lock().unflushed += bytes;
    }

    /// Counts a file that is added.
    pub fn ingest(&self, bytes: u64) {
        self.0.lock().files += bytes;
    }

    /// Counts a flush.
    pub fn flush(&self) {
        let mut used = self.0.lock();
        used.files += std::mem::take(&mut used.unflushed);
    }

    /// Counts a compaction that has left so many bytes.
    pub fn compact_to(&self, bytes: u64) {
        *self.0.lock() = Used { files: bytes, unflushed: 0 };
    }

    /// What the next flush writes.
    pub fn unflushed_bytes(&self) -> u64 {
        self.0.lock().unflushed
    }

    /// Whether the next flush would fail, which stops a node.
    pub fn overflows(&self) -> bool {
        let used = self.0.lock();
        used.files + used.unflushed > TOTAL_BYTES
    }
}

impl FreeSpace for SmallDisk {
    fn space(&self) -> std::io::Result<Space> {
        Ok(Space { free: TOTAL_BYTES.saturating_sub(self.0.lock().files), total: TOTAL_BYTES })
    }
}
