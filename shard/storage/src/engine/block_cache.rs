//! [`BlockCache`]: how the memory for caches is divided between blocks, rows and columns.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{Cache, LruCacheOptions};

use super::columns::{BLOCK_ROWS, ColumnCache, ColumnConfig};

/// The column cache takes up to one in so many bytes of the caches, from the share of the blocks.
const COLUMN_CACHE_SHARE: usize = 2;
/// The blocks keep at least one in so many bytes of their share.
const BLOCKS_KEPT_SHARE: usize = 4;
/// The row cache gets one in so many bytes of the caches.
const ROW_CACHE_SHARE: usize = 3;
/// The span cache gets one in so many bytes of the row cache's share.
const SPAN_CACHE_SHARE: usize = 4;
/// The least size of a shard of the block cache. A shard cannot hold a larger block, and RocksDB's
/// own 512 KiB is less than one large row.
const CACHE_SHARD_BYTES_MIN: usize = 4 << 20;
/// The block cache has at most 64 shards, as by RocksDB's default.
const CACHE_SHARD_BITS_MAX: u32 = 6;

/// The block cache, and the sizes of the other caches. Nodes of one process share the blocks by
/// sharing clones.
#[derive(Clone)]
pub struct BlockCache {
    pub(super) blocks: Cache,
    pub(super) row_bytes: usize,
    block_bytes: usize,
    /// What the column caches of all nodes hold.
    lent_bytes: Arc<Mutex<usize>>,
}

impl BlockCache {
    /// Caches of this many bytes together.
    pub fn new(bytes: usize) -> Self {
        let row_bytes = bytes / ROW_CACHE_SHARE;
        let block_bytes = bytes - row_bytes;
        let shards = (block_bytes / CACHE_SHARD_BYTES_MIN).max(1);
        let mut options = LruCacheOptions::default();
        options.set_capacity(block_bytes);
        options.set_num_shard_bits(shards.ilog2().min(CACHE_SHARD_BITS_MAX).cast_signed());
        let blocks = Cache::new_lru_cache_opts(&options);
        Self { blocks, row_bytes, block_bytes, lent_bytes: Arc::default() }
    }

    /// The part of `row_bytes` for whole spans.
    pub(super) fn span_bytes(&self) -> usize {
        self.row_bytes / SPAN_CACHE_SHARE
    }

    /// A column cache that takes its memory from the blocks as it grows.
    pub(super) fn column_cache(&self) -> ColumnCache {
        let bytes = (self.row_bytes + self.block_bytes) / COLUMN_CACHE_SHARE;
        let config = ColumnConfig { bytes, block_rows: BLOCK_ROWS, is_verified: false };
        let Self { blocks, block_bytes, lent_bytes, .. } = self.clone();
        ColumnCache::borrowing(config, move |before, now| {
            let mut lent = lent_bytes.lock();
            *lent = *lent + now - before;
            let kept = block_bytes.saturating_sub(*lent).max(block_bytes / BLOCKS_KEPT_SHARE);
            blocks.clone().set_capacity(kept);
        })
    }
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlockCache({} bytes used)", self.blocks.get_usage())
    }
}
