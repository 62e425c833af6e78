//! How Raft traffic and calls get from node to node: the trait, an in-process router for tests and
//! the one-process cluster ([`local`]), and the network ([`remote`], `calls`).
//!
//! # The life of a frame
//! 1. A worker or a caller gives it to the `outlet` of a `connection`, and so writes it to the
//!    socket itself, in the format of `codec`.
//! 2. At the other node, the `port` has given that connection to a worker if it carries entries,
//!    and otherwise to a task.
//! 3. The reader passes a frame of Raft to [`RaftHandle::receive`], or runs a call in place.
//!
//! Raft's frames are delivered with best effort, and in order for each worker, peer and lane while
//! nothing is lost: queues are bounded and drop when full, since Raft sends again.

use std::path::PathBuf;

use quorate_proto::client::Lane;
use quorate_proto::{NodeId, pb};

use crate::raft::RaftHandle;

pub(crate) mod calls;
mod codec;
mod connection;
pub mod local;
mod outlet;
mod pace;
pub(crate) mod port;
pub mod remote;
#[cfg(test)]
mod tests;

/// One SST file of a range snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The column family's name, as the engine calls it.
    pub column_family: String,
    /// The file.
    pub path: PathBuf,
}

/// A callback that receives whether a snapshot arrived.
pub type SnapshotDone = Box<dyn FnOnce(bool) + Send + Sync>;

/// A snapshot that is ready to leave. Dropping it without `finish` counts as failed.
pub struct OutgoingSnapshot {
    /// The `MsgSnapshot` in its envelope.
    pub message: pb::RaftMessage,
    /// The snapshot's files; removed when this value is dropped.
    pub files: Vec<SnapshotFile>,
    done: Option<SnapshotDone>,
}

impl OutgoingSnapshot {
    /// `done` is called exactly once, with whether the snapshot arrived whole.
    pub fn new(message: pb::RaftMessage, files: Vec<SnapshotFile>, done: SnapshotDone) -> Self {
        Self { message, files, done: Some(done) }
    }

    /// Reports whether the snapshot arrived.
    pub fn finish(mut self, arrived: bool) {
        remove_files(&self.files);
        if let Some(done) = self.done.take() {
            done(arrived);
        }
    }
}

impl Drop for OutgoingSnapshot {
    fn drop(&mut self) {
        remove_files(&self.files);
        if let Some(done) = self.done.take() {
            done(false);
        }
    }
}

/// The size of a snapshot's files.
///
/// # Errors
/// A file is gone.
pub fn bytes_of(files: &[SnapshotFile]) -> std::io::Result<u64> {
    files.iter().map(|file| Ok(std::fs::metadata(&file.path)?.len())).sum()
}

/// Removes files that are no longer needed; leftovers are removed at the next start.
pub fn remove_files(files: &[SnapshotFile]) {
    for file in files {
        if let Err(error) = std::fs::remove_file(&file.path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(path = %file.path.display(), %error, "a snapshot file stays behind");
        }
    }
}

/// The way to other nodes. Called by the workers: must not block.
pub trait RaftTransport: Send + Sync {
    /// Sends a frame, or drops it.
    fn send(&self, node: NodeId, lane: Lane, frame: pb::RaftFrame);

    /// Streams a snapshot, rate limited, and reports whether it arrived.
    fn send_snapshot(&self, node: NodeId, snapshot: OutgoingSnapshot);

    /// Called once with the handle that received frames go to.
    fn attach(&self, handle: RaftHandle);
}

/// Where nodes are reached.
pub trait Resolver: Send + Sync {
    /// `host:port` of a node's RPC server, if known.
    fn rpc_addr(&self, node: NodeId) -> Option<String>;
}
