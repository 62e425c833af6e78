//! A client for the cluster in memory, without a catalog.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::KeyDescription;
use quorate_catalog::kv::ScanProgram;
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::clock::NodeClock;
use quorate_txn::config::MAX_CLOCK_OFFSET;
use quorate_types::error::SqlError;
use quorate_types::names::QualifiedName;

use super::{FakeNode, OneNode, TestClock};
use crate::sender::Sender;
use crate::{History, KvClient, SqlSide};

/// Describes every key as a row of one table.
pub struct Names;

impl SqlSide for Names {
    fn describe(&self, key: &[u8]) -> Option<KeyDescription> {
        Some(KeyDescription {
            excludes: false,
            table: QualifiedName::public("t"),
            index: QualifiedName::public("t_pkey"),
            columns: vec![String::from("k")],
            values: vec![String::from_utf8_lossy(key).into_owned()],
        })
    }

    fn history(&self, _: &[u8]) -> Option<History> {
        None
    }

    fn had_storage(&self, _: &[u8], _: Option<&[u8]>) -> Result<bool, SqlError> {
        Ok(true)
    }

    fn run_program(
        &self,
        _: &ScanProgram,
        rows: &[(Bytes, Bytes)],
    ) -> Result<(Bytes, bool), SqlError> {
        Ok((Bytes::from(rows.len().to_string()), true))
    }
}

/// A node and a client that share a clock.
pub fn cluster() -> (Arc<FakeNode>, Arc<KvClient>) {
    let clock = node_clock(TestClock::new());
    cluster_of(clock.clone(), clock)
}

/// A hybrid logical clock over a physical one.
pub fn node_clock(physical: Arc<TestClock>) -> Arc<NodeClock> {
    Arc::new(NodeClock::new(physical, Timestamp::ZERO, MAX_CLOCK_OFFSET))
}

/// A gateway and a node with clocks of their own.
pub fn cluster_of(
    gateways: Arc<NodeClock>,
    nodes: Arc<NodeClock>,
) -> (Arc<FakeNode>, Arc<KvClient>) {
    let node = FakeNode::new(nodes, Arc::new(Names));
    let kv = client_of(&node, gateways);
    (node, kv)
}

/// Like [`cluster_of`], in a cluster that has no epochs yet.
pub fn cluster_before_epochs(
    gateways: Arc<NodeClock>,
    nodes: Arc<NodeClock>,
) -> (Arc<FakeNode>, Arc<KvClient>) {
    let node = FakeNode::before_epochs(NodeId(1), nodes, Arc::new(Names));
    let kv = client_of(&node, gateways);
    (node, kv)
}

fn client_of(node: &Arc<FakeNode>, clock: Arc<NodeClock>) -> Arc<KvClient> {
    let sender = Sender::new(Arc::new(OneNode(node.clone())), clock, Bytes::new());
    Arc::new(KvClient::new(sender, Arc::new(Names)))
}
