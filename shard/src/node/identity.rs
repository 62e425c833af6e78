//! A node's identity and other facts that it must not forget. They are kept in the Raft log's
//! store, which is durable before the engine is.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::config::MAX_CLOCK_OFFSET;

use super::open_error::OpenError;
use crate::incarnations::Incarnations;
use crate::log::{LogBatch, LogError, LogStore};

const IDENTITY_KEY: &[u8] = b"node/identity";
const CLOCK_KEY: &[u8] = b"node/clock-bound";
const ADDRESSES_KEY: &[u8] = b"node/addresses";

/// A node's identity.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Identity {
    /// Only releases that know this format may open the folder (rule N3).
    pub format: u32,
    /// 16 bytes.
    pub cluster_id: Vec<u8>,
    /// The node's id.
    pub node_id: NodeId,
    /// The node is creating the cluster and has not finished.
    pub bootstrapping: bool,
    /// The cluster's maximum clock offset. Folders from before it was a setting have the default.
    #[serde(default = "default_clock_offset_us")]
    pub max_clock_offset_us: u64,
}

fn default_clock_offset_us() -> u64 {
    clock_offset_us(MAX_CLOCK_OFFSET)
}

/// Converts an offset to the unit in which it is stored and sent.
pub fn clock_offset_us(offset: Duration) -> u64 {
    u64::try_from(offset.as_micros()).unwrap_or(u64::MAX)
}

impl Identity {
    /// The identity of a new node.
    pub fn new(
        format: u32,
        cluster_id: &[u8],
        node_id: NodeId,
        bootstrapping: bool,
        max_clock_offset: Duration,
    ) -> Self {
        Self {
            format,
            cluster_id: cluster_id.to_vec(),
            node_id,
            bootstrapping,
            max_clock_offset_us: clock_offset_us(max_clock_offset),
        }
    }

    /// The cluster's maximum clock offset.
    pub fn max_clock_offset(&self) -> Duration {
        Duration::from_micros(self.max_clock_offset_us)
    }

    /// Reads the identity if this release knows its format; `None` in an empty folder.
    ///
    /// # Errors
    /// Written by a newer release, or damaged.
    pub fn open(log: &dyn LogStore, newest_format: u32) -> Result<Option<Self>, OpenError> {
        #[derive(serde::Deserialize)]
        struct Format {
            format: u32,
        }
        let Some(bytes) = log.meta(IDENTITY_KEY) else { return Ok(None) };
        let damaged = |e: serde_json::Error| OpenError::Damaged(format!("its identity: {e}"));
        let Format { format: found } = serde_json::from_slice(&bytes).map_err(damaged)?;
        if found > newest_format {
            return Err(OpenError::NewerFormat { found, known: newest_format });
        }
        serde_json::from_slice(&bytes).map(Some).map_err(damaged)
    }

    /// Reads the identity of a node that has already opened its folder.
    ///
    /// # Errors
    /// Damaged.
    pub fn load(log: &dyn LogStore) -> Result<Option<Self>, OpenError> {
        Self::open(log, u32::MAX)
    }

    /// Persists the identity.
    ///
    /// # Errors
    /// [`LogError`].
    pub fn store(&self, log: &dyn LogStore) -> Result<(), LogError> {
        let bytes = serde_json::to_vec(self).map_err(|e| LogError::Failed(e.to_string()))?;
        put(log, IDENTITY_KEY, bytes.into())
    }
}

fn put(log: &dyn LogStore, key: &'static [u8], value: Bytes) -> Result<(), LogError> {
    let mut batch = LogBatch::new();
    batch.put_meta(Bytes::from_static(key), value);
    log.append(&mut batch)
}

/// The bound of the clock's readings so far (rule T3); zero in an empty folder.
pub fn load_clock_bound(log: &dyn LogStore) -> Timestamp {
    let bytes = log.meta(CLOCK_KEY);
    let number = bytes.and_then(|bytes| bytes[..].try_into().ok()).map(u64::from_be_bytes);
    Timestamp(number.unwrap_or_default())
}

/// Persists the clock bound and, with the same sync, the observed incarnations of peers (rule N1).
///
/// # Errors
/// [`LogError`].
pub fn store_clock_bound(
    log: &dyn LogStore,
    incarnations: &Incarnations,
    bound: Timestamp,
) -> Result<(), LogError> {
    let mut batch = LogBatch::new();
    batch.put_meta(CLOCK_KEY, bound.0.to_be_bytes().to_vec());
    incarnations.save(&mut batch);
    log.append(&mut batch)
}

/// The addresses of nodes known last; none if they do not decode: they are learnt again.
pub fn load_addresses(log: &dyn LogStore) -> Vec<pb::NodeInfo> {
    let bytes = log.meta(ADDRESSES_KEY).unwrap_or_default();
    <pb::JoinResponse as prost::Message>::decode(bytes).map(|m| m.nodes).unwrap_or_default()
}

/// Persists the addresses.
///
/// # Errors
/// [`LogError`].
pub fn store_addresses(log: &dyn LogStore, nodes: Vec<pb::NodeInfo>) -> Result<(), LogError> {
    let message = pb::JoinResponse { nodes, ..pb::JoinResponse::default() };
    put(log, ADDRESSES_KEY, prost::Message::encode_to_vec(&message).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::MemLog;

    #[test]
    fn identity_survives_and_a_newer_one_is_refused_by_name() {
        let log = MemLog::new();
        assert_eq!(Identity::load(&log).expect("empty"), None);
        let offset = Duration::from_millis(80);
        let mut identity = Identity::new(2, &[7; 16], NodeId(3), true, offset);
        identity.store(&log).expect("in memory");
        log.crash();
        assert_eq!(Identity::load(&log).expect("written"), Some(identity.clone()));
        assert_eq!(Identity::open(&log, 2).expect("known"), Some(identity.clone()));
        identity.format = 3;
        identity.store(&log).expect("in memory");
        let error = Identity::open(&log, 2).expect_err("newer");
        assert!(error.to_string().contains("newer release"), "{error}");
    }

    #[test]
    fn an_identity_from_before_the_setting_has_the_default_clock_offset() {
        let log = MemLog::new();
        let id = [7; 16];
        let old = serde_json::json!({
            "format": 1, "cluster_id": id, "node_id": 3, "bootstrapping": false,
        });
        put(&log, IDENTITY_KEY, old.to_string().into()).expect("in memory");
        let identity = Identity::load(&log).expect("it decodes").expect("written");
        assert_eq!(identity, Identity::new(1, &id, NodeId(3), false, MAX_CLOCK_OFFSET));
        assert_eq!(identity.max_clock_offset(), Duration::from_millis(250));
    }

    #[test]
    fn clock_bound_and_addresses_survive() {
        let log = MemLog::new();
        assert_eq!(load_clock_bound(&log), Timestamp::ZERO);
        let incarnations = Incarnations::begin(&log, 1).expect("in memory");
        store_clock_bound(&log, &incarnations, Timestamp(77)).expect("in memory");
        let node = pb::NodeInfo { node_id: 2, rpc_addr: "h:1".into(), ..Default::default() };
        store_addresses(&log, vec![node.clone()]).expect("in memory");
        log.crash();
        assert_eq!(load_clock_bound(&log), Timestamp(77));
        assert_eq!(load_addresses(&log), vec![node]);
    }
}
