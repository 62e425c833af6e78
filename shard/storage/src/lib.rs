//! A node's rows on its disk: the key-value [`engine`], and the versions that [`mvcc`] keeps in it.
//! Knows nothing of replication or of the network.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod engine;
pub mod mvcc;
