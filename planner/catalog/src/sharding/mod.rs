//! Shard groups (rule G1): tables whose rows and indexes lie together by the value of a shard key.
//!
//! * `advice`: suggests shard keys.
//! * `group`: the buckets of a group, and the bucket of a value.
//! * `keys`: where the keys and spans of a table are stored. No other code adds a bucket to a key.
//! * `options`: the storage parameters that put a table into a group.
//! * `reference`: small tables that every gateway keeps in memory (rule G2).

pub mod advice;
pub mod group;
mod keys;
pub mod options;
mod reference;

pub use quorate_txn::keys::Bucket;
use serde::{Deserialize, Serialize};

pub use self::group::{Buckets, ShardGroup};
pub use self::options::rejoin;
use crate::ids::ColumnId;

/// A table's place in a group. It does not change while the table keeps its storage.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sharding {
    /// The shard key.
    pub key: ColumnId,
    /// The group. Each member has a copy, and the group exists as long as it has members.
    pub group: ShardGroup,
}

/// The state of a table that is or has been a reference table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reference {
    /// The table has the parameter `reference`.
    pub is_wanted: bool,
    /// Gateways may keep copies, and no transaction may commit a write.
    pub is_frozen: bool,
    /// The table's version after the last freeze was ended; 0 if there has been none. Writers need
    /// a barrier after each thaw.
    pub thawed_at: u64,
}
