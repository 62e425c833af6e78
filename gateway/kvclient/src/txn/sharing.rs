//! Lets other nodes read some spans at a statement's snapshot (rule R8 in docs/protocol.md).
//!
//! # Invariants
//! * A copy only reads, and never moves its timestamp.
//! * The spans have no buffered write that the statement could see.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::kv::{SharedSnapshot, Span};
use quorate_proto::{NodeId, Timestamp, TxnId, pb};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlResult};

use super::Txn;
use crate::observed::Observed;
use crate::{KvClient, errors};

/// The rounds in which routes are tested and repaired. A wrong one costs time and changes no row.
const PROBES_MAX: usize = 3;

impl Txn {
    /// The first key of each part of the spans that lies in one range, with its known leader.
    async fn leaders_of(&self, spans: &[Span]) -> SqlResult<BTreeMap<Bytes, Option<NodeId>>> {
        let mut leaders = BTreeMap::new();
        for span in spans {
            for part in self.kv.shares_of(span.clone(), false, usize::MAX).await?.0 {
                leaders.insert(part.start.clone(), self.kv.sender().known_leader(&part.start));
            }
        }
        Ok(leaders)
    }

    /// Reads a key in each range, which repairs its route and gives a reading of its leader's
    /// clock (rule R3). Returns whether all routes were right.
    async fn probe(&self, keys: Vec<Bytes>) -> SqlResult<bool> {
        let ranges = self.kv.group_keys(&keys, (0..keys.len()).collect()).await?;
        let request =
            |(key, _): &(Bytes, _)| self.read_request(key, vec![key.clone()], self.timestamps());
        let requests = ranges.iter().map(request).collect();
        let observed = Some(&self.snapshot.observed);
        let answers = self.kv.sender().round_of(observed, requests, ATTEMPT_TIMEOUT).await;
        Ok(!answers.iter().any(|answer| answer.as_ref().is_err_and(|failure| failure.curable())))
    }

    fn may_share(&self, spans: &[Span]) -> SqlResult<bool> {
        if self.locks.is_borrowed() || self.is_assuming() || self.state.lock().has_ingested {
            return Ok(false);
        }
        let is_written = |span| self.written(|written| written.touches(span));
        spans.iter().try_fold(true, |is_clean, span| Ok(is_clean && !is_written(span)?))
    }

    /// [`KvTxn::share`](quorate_catalog::kv::KvTxn::share).
    pub(super) async fn share_spans(&self, spans: &[Span]) -> SqlResult<Option<SharedSnapshot>> {
        let connector = self.kv.sender().connector();
        let reachable = |node| Some((node, connector.address(node)?));
        let Some((this_node, address)) = connector.this_node().and_then(reachable) else {
            return Ok(None);
        };
        let mut leaders = self.leaders_of(spans).await?;
        if leaders.values().all(|leader| *leader == Some(this_node)) || !self.may_share(spans)? {
            return Ok(None);
        }
        for _ in 0..PROBES_MAX {
            let were_right = self.probe(leaders.into_keys().collect()).await?;
            leaders = self.leaders_of(spans).await?;
            if were_right {
                break;
            }
        }
        let mut nodes = vec![this_node];
        let mut addresses = vec![address];
        let mut place_of = |leader: Option<NodeId>| {
            nodes.iter().position(|node| Some(*node) == leader).or_else(|| {
                let (node, address) = reachable(leader?)?;
                nodes.push(node);
                addresses.push(address);
                Some(nodes.len() - 1)
            })
        };
        let readers = leaders.into_iter().map(|(key, leader)| (key, place_of(leader).unwrap_or(0)));
        let readers = readers.collect();
        if nodes.len() == 1 {
            return Ok(None);
        }
        let (copy, read_ts) = self.snapshot_copy(spans, &nodes).await?;
        Ok(Some(SharedSnapshot { addresses, readers, copy, read_ts }))
    }

    /// A copy of the snapshot with which some nodes can read these spans, and its timestamp.
    ///
    /// # Errors
    /// As for the first read of a snapshot.
    pub async fn snapshot_copy(
        &self,
        spans: &[Span],
        nodes: &[NodeId],
    ) -> SqlResult<(Vec<u8>, Timestamp)> {
        self.snapshot.may_be_read().await?;
        self.check_clock()?;
        if let Some(past) = self.snapshot.past {
            let starts = Vec::from_iter(spans.iter().map(|span| &span.start[..]));
            self.check_past(starts.into_iter(), past).await?;
        }
        let (read_ts, uncertain_upto) = self.timestamps();
        let observed = &self.snapshot.observed;
        let reading = |node: &NodeId| {
            Some(pb::ClockReading { node_id: node.0, clock: observed.of(*node)?.0 })
        };
        let copy = pb::SnapshotCopy {
            cluster_id: self.kv.sender().cluster_id().clone(),
            txn_id: self.id.to_bytes(),
            read_ts: read_ts.0,
            uncertain_upto: uncertain_upto.0,
            observed: nodes.iter().filter_map(reading).collect(),
            observed_floor: observed.floor().0,
        };
        Ok((copy.encode_to_vec(), read_ts))
    }

    /// [`KvTxn::accept_shared`](quorate_catalog::kv::KvTxn::accept_shared).
    pub(super) fn accept_spans(&self, spans: &[Span], read_ts: Timestamp) -> SqlResult<bool> {
        self.check_clock()?;
        self.snapshot.times.lock().is_shared = true;
        let spans = if Bug::SharedReadsDropped.is_injected() { &[] } else { spans };
        Ok(self
            .remember(read_ts, |reads| spans.iter().for_each(|span| reads.add_span(span.clone()))))
    }

    /// Opens the copy of a snapshot of another node, for reading.
    ///
    /// # Errors
    /// The copy is malformed or of another cluster, or the clocks disagree.
    pub fn of_copy(kv: Arc<KvClient>, bytes: &[u8]) -> SqlResult<Self> {
        let malformed = || SqlError::internal("a malformed snapshot, or one of another cluster");
        let copy = pb::SnapshotCopy::decode(bytes).ok();
        let copy = copy
            .filter(|copy| copy.cluster_id == kv.sender().cluster_id())
            .ok_or_else(malformed)?;
        // A reference table's copy relies on timestamps below this node's clock (rule G2).
        kv.clock().observe(Timestamp(copy.read_ts)).map_err(|error| errors::clock(&error))?;
        let id = TxnId::from_bytes(&copy.txn_id).ok_or_else(malformed)?;
        let this_node = kv.sender().connector().this_node();
        let mut txn = Self { id, ..Self::begin(kv, false) };
        let earlier =
            copy.observed.iter().find(|reading| Some(NodeId(reading.node_id)) == this_node);
        let reading = earlier.map_or(txn.timestamps().0, |reading| Timestamp(reading.clock));
        let snapshot = Arc::get_mut(&mut txn.snapshot).ok_or_else(malformed)?;
        snapshot.is_copy = true;
        snapshot.observed = Observed::since(this_node, reading);
        snapshot.observed.raise_to(Timestamp(copy.observed_floor));
        for pb::ClockReading { node_id, clock } in copy.observed {
            snapshot.observed.note(NodeId(node_id), Timestamp(clock));
        }
        let times = snapshot.times.get_mut();
        times.read_ts = Timestamp(copy.read_ts);
        times.uncertain_upto = match Bug::CopyWithoutUncertainty.is_injected() {
            true => times.read_ts,
            false => Timestamp(copy.uncertain_upto),
        };
        Ok(txn)
    }
}
