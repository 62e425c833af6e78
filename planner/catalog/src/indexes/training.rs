//! The record of a vector index's centroids in its definition (rule V1).

use bytes::Bytes;
use quorate_functions::extensions::vector::digest;
use serde::{Deserialize, Serialize};

use crate::ids::{IndexId, ObjectId};

/// The centroids that an index has been built with.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Training {
    /// The storage that has them. A definition that gets other storage is not trained.
    pub storage: ObjectId,
    /// The same for the index.
    pub index: IndexId,
    /// The vectors that the table had.
    pub vectors: u64,
    /// The rows that hold the centroids.
    pub chunks: u8,
    /// The SHA-256 of the centroids.
    pub digest: String,
}

impl Training {
    /// Whether the values of the centroids' keys are those that were stored.
    pub fn fits(&self, chunks: &[Option<Bytes>]) -> bool {
        self.digest == digest(&Vec::from_iter(chunks.iter().flatten().cloned()).concat())
    }
}
