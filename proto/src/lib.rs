//! The wire contract between Quorate's nodes: ids, messages, errors that cross nodes, and the
//! trait through which a gateway reaches a node's storage, in the same process or over tonic.
//!
//! * [`ids`]: newtypes for what travels as plain numbers and bytes.
//! * [`epochs`]: the liveness epochs of nodes, which all that a node holds names.
//! * [`features`]: what each storage format adds.
//! * [`locality`]: the locations of nodes. `voters`: the majorities of a range.
//! * [`health`]: whether the replicas of a range have its data.
//! * [`pb`]: the generated messages (`proto/*.proto`). They are plain Rust structs: a call to a
//!   node in the same process hands them over as they are, without encoding.
//! * [`NodeService`]: one call to a node; [`RemoteNode`] makes it over one tonic stream per node.
//! * [`caller`]: its connections and deadlines. `names`: its addresses. [`relay`]: its detours.
//! * [`programs`]: how a shard runs the scan programs of a SQL engine.
//! * [`tls`]: certificates, and encrypted connections. [`saslprep`]: how passwords are normalized.
//! * [`open_files`]: who may keep a file open. [`threads`]: calls that wait for a disk.
//! * [`trace`]: spans that continue across nodes.
//! * [`error`]: what can go wrong on the way, sorted by what the caller must do.

pub mod caller;
pub mod client;
pub mod epochs;
pub mod error;
pub mod features;
pub mod health;
pub mod ids;
pub mod locality;
mod names;
mod one_task;
pub mod open_files;
pub mod placement;
pub mod programs;
pub mod relay;
pub mod saslprep;
pub mod service;
pub mod threads;
pub mod tls;
pub mod trace;
mod voters;

/// Messages and tonic code generated from `proto/*.proto`.
#[allow(missing_docs, clippy::all, clippy::disallowed_methods)]
pub mod pb {
    tonic::include_proto!("quorate.v1");
}

pub use client::RemoteNode;
pub use epochs::{Epochs, NodeEpoch};
pub use error::{CallError, RetryClass};
pub use features::{
    Feature, JUMP_FORMAT, MIXED_FORMAT_MIN, NEWEST_FORMAT, OLDEST_FORMAT, must_rise,
};
pub use ids::{NodeId, PeerId, RangeId, Timestamp, TxnId};
pub use locality::{Locality, NoLocality};
pub use placement::{PlacedSpan, Placement, Placements};
pub use service::{CallServer, Connector, KeyRead, NodeService};

impl pb::StatementResponse {
    /// The answer for a statement that may have been committed.
    pub fn unknown() -> Self {
        Self { outcome: pb::statement_response::Outcome::Unknown.into(), ..Self::default() }
    }

    /// The rows that the statement has changed, or else returned.
    pub fn row_count(&self) -> usize {
        let changed = self.tag.as_deref().and_then(|tag| tag.rsplit(' ').next()?.parse().ok());
        changed.unwrap_or(self.rows.len())
    }
}

impl pb::Write {
    /// Whether this is no row, but the receipt of a forwarded statement (rule G4).
    pub fn is_receipt(&self) -> bool {
        self.delete && !self.value.is_empty()
    }
}

impl pb::LoggedWrite {
    /// The receipt of a forwarded statement, if this write carries one (rule G4).
    pub fn receipt(&self) -> Option<&bytes::Bytes> {
        (self.delete && !self.value.is_empty()).then_some(&self.value)
    }
}
