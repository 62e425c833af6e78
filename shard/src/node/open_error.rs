//! The errors of opening a node.

use std::path::PathBuf;
use std::time::Duration;

use quorate_proto::NodeId;

use super::data_dir::SECURE;
use crate::engine::EngineError;
use crate::log::LogError;

/// Why a node could not be opened. The text says what to do about it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// Another process has locked the folder.
    #[error("the data folder {0} is in use by another process")]
    Locked(PathBuf),
    /// The folder is empty, and neither bootstrap nor join was requested.
    #[error("the data folder {0} holds no node: say --bootstrap to begin a cluster or --join")]
    NoNode(String),
    /// The node has run with certificates, and has none now.
    #[error(
        "the data folder {} belongs to a secure cluster: start the node with --certs-dir. To run \
         it without certificates, delete the file `{SECURE}` in that folder",
        .0.display()
    )]
    NeedsCertificates(PathBuf),
    /// The folder was written by a newer release.
    #[error(
        "the data folder has format {found}, this release reads up to format {known}: \
         start it with the newer release"
    )]
    NewerFormat {
        /// In the folder.
        found: u32,
        /// The newest this release knows.
        known: u32,
    },
    /// The format cannot be held, because it has already risen.
    #[error(
        "the data folder has format {found}, so --max-format {held} comes too late: a release of \
         format {held} cannot open it any more. Leave the setting out, or say {found}"
    )]
    FormatPassed {
        /// In the folder.
        found: u32,
        /// The value that the node was started with.
        held: u32,
    },
    /// The format cannot be held, because the cluster would never serve.
    #[error(
        "the data has format {found}, and this release serves it only after a rise to format \
         {}, which --max-format {held} would prevent. Leave the setting out",
        quorate_proto::JUMP_FORMAT
    )]
    JumpHeld {
        /// In the folder, or in the cluster that the node would join.
        found: u32,
        /// The value that the node was started with.
        held: u32,
    },
    /// Another process already runs as this node: one of the two folders is a copy.
    #[error(
        "{node} runs already, at {addr}: one of the two folders is a copy of the other. Stop one \
         of them; to add a node, start it with an empty folder and --join"
    )]
    RunsElsewhere {
        /// The node's id.
        node: NodeId,
        /// The address of the other process.
        addr: String,
    },
    /// No node has begun in the folder, and it is not empty.
    #[error(
        "the data folder {} is neither empty nor a node's: it contains `{name}`", dir.display()
    )]
    ForeignFiles {
        /// The folder.
        dir: PathBuf,
        /// One of the files.
        name: String,
    },
    /// The folder belongs to another cluster than the one to join.
    #[error(
        "the data folder {dir} belongs to cluster {folder}, the nodes of --join are of cluster \
         {others}: start it without --join to go on in its own, or join with an empty folder"
    )]
    OtherCluster {
        /// The folder.
        dir: String,
        /// In the folder.
        folder: String,
        /// Of the seeds.
        others: String,
    },
    /// `max_clock_offset` is the cluster's, not a node's.
    #[error(
        "this node was started with max-clock-offset {asked:?}, its cluster was begun with \
         {cluster:?}: leave the setting out, or say {cluster:?}"
    )]
    OtherClockOffset {
        /// The value that the node was started with.
        asked: Duration,
        /// What the cluster has.
        cluster: Duration,
    },
    /// No cluster may have this `max_clock_offset`.
    #[error("max-clock-offset: {0}")]
    ClockOffset(String),
    /// No seed admitted the node.
    #[error("no node of the cluster could be joined: {0}")]
    NotJoined(String),
    /// What is on disk does not fit together.
    #[error("the data folder is damaged: {0}")]
    Damaged(String),
    /// The storage engine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The Raft log.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An operating system error.
    #[error("{0}")]
    System(String),
}
