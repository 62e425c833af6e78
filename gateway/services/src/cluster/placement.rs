//! Lists ranges, and changes the placement of replicas and the standing of nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::runtime;
use quorate_kvclient::sender::Outgoing;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::health::{Census, Replication};
use quorate_proto::locality::{Locality, total_nearness};
use quorate_proto::pb::{self, node_request, node_response, range_request};

use super::Cluster;
use crate::config::RELOCATE_TIMEOUT;

/// The number of ranges per lookup.
const LOCATED_MAX: u32 = 1_000;
/// How long attempts to place a leader are repeated, and the pause between two.
const PLACING_RETRIES: Duration = Duration::from_secs(30);
const PLACING_PAUSE: Duration = Duration::from_millis(100);
/// How long a listing waits for the meta range to catch up with the leaders.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// A range as its leader reports it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PlacedRange {
    /// Bounds and replicas.
    pub descriptor: pb::RangeDescriptor,
    /// The leader's node; 0 if unknown.
    pub leader: u64,
    /// Which of its voters have its data.
    pub replication: Replication,
    /// The size of the range's rows.
    pub bytes: u64,
    /// Client requests per second.
    pub requests: u64,
    /// The range was split from its predecessor manually.
    pub apart: bool,
    /// The leader has other bounds: the meta range does not know of a split or a merge yet.
    pub is_outdated: bool,
}

impl PlacedRange {
    /// The range as one of its replicas knows it.
    fn of_status(status: pb::RangeStatus) -> Option<Self> {
        let leader = status.leader_node_id;
        Some(Self { descriptor: status.descriptor?, leader, ..Self::default() })
    }
}

/// The status of each range, from its latest leader.
fn by_leaders(answers: Vec<pb::StatusResponse>) -> BTreeMap<u64, pb::RangeStatus> {
    let replicas = answers.into_iter().flat_map(|answer| answer.ranges);
    let mut led = Vec::from_iter(replicas.filter(|status| status.leader));
    led.sort_by_key(|status| status.term);
    let id = |range: &pb::RangeStatus| range.descriptor.as_ref().map_or(0, |d| d.range_id);
    led.into_iter().map(|range| (id(&range), range)).collect()
}

fn in_the_way(obstacles: &[String]) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the node cannot leave now")
        .with_detail(format!("{}.", obstacles.join("; ")))
        .with_hint("Add a node first, or bring back one that is silent.")
}

fn not_changed(range: u64, why: String) -> SqlError {
    let message = format!("range {range} was not changed");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(why)
}

fn wrong_answer() -> SqlError {
    SqlError::internal("the leader of the meta range gave another answer")
}

pub(super) fn locality(node: &pb::NodeInfo) -> Locality {
    node.locality.parse().unwrap_or_default()
}

/// A warning if moving a range's replicas to these nodes reduces its fault tolerance.
fn relocation_warning(
    report: &pb::ReportResponse,
    range: &pb::RangeDescriptor,
    to: &[u64],
) -> Option<String> {
    let voters = range.replicas.iter().filter(|replica| replica.votes());
    let from: BTreeSet<u64> = voters.map(|replica| replica.node_id).collect();
    let to: BTreeSet<u64> = to.iter().copied().collect();
    let id = range.range_id;
    // A move that is half done leaves an even number, which survives no more than one fewer.
    let drops_surplus = from.len() == to.len() + 1 && to.len() % 2 == 1 && to.len() > 1;
    if to.len() < from.len() && !drops_surplus {
        return Some(format!(
            "range {id} now has fewer replicas ({} instead of {}) and survives fewer failures; \
             the cluster adds replicas again if the table asks for more",
            to.len(),
            from.len()
        ));
    }
    let nearness = |ids: &BTreeSet<u64>| {
        let nodes = report.nodes.iter().filter(|node| ids.contains(&node.node_id));
        let localities: Vec<Locality> = nodes.map(locality).collect();
        total_nearness(&localities.iter().collect::<Vec<_>>())
    };
    (to.len() == from.len() && nearness(&to) > nearness(&from)).then(|| {
        format!(
            "range {id} now has more than one replica in the same zone or region, and may not \
             survive its failure"
        )
    })
}

impl Cluster {
    /// The ranges that overlap `[start, end)`, in the order of their keys.
    ///
    /// # Errors
    /// The meta range cannot be read.
    pub async fn placed_ranges(
        &self,
        start: &Bytes,
        end: &Bytes,
    ) -> Result<Vec<PlacedRange>, SqlError> {
        let answers = self.node_status().await?;
        let census = Census::of(&answers);
        let known = by_leaders(answers);
        let mut found = Vec::new();
        let mut from = start.clone();
        loop {
            let request = pb::LocateRequest {
                start: from,
                end: end.clone(),
                limit: LOCATED_MAX,
                exact: false,
            };
            let answer = self.ask_any_node(node_request::Body::Locate(request)).await?;
            let node_response::Body::Locate(located) = answer else { return Err(wrong_answer()) };
            let last = located.routes.last().and_then(|route| route.descriptor.clone());
            let full = located.routes.len() >= LOCATED_MAX as usize;
            found.extend(located.routes.into_iter().filter_map(|route| {
                let descriptor = route.descriptor?;
                // A range without a leader, for example just after a split, has no status.
                let leader = route.leader_node_id;
                let apart = true;
                let mut placed = PlacedRange { leader, apart, ..PlacedRange::default() };
                if let Some(status) = known.get(&descriptor.range_id) {
                    let bounds = (&descriptor.start, &descriptor.end);
                    let led = status.descriptor.as_ref();
                    placed.is_outdated = led.is_some_and(|led| (&led.start, &led.end) != bounds);
                    placed.leader = status.leader_node_id;
                    (placed.bytes, placed.requests) = (status.bytes, status.requests);
                    (placed.apart, placed.replication) = (status.apart, census.replication(status));
                }
                Some(PlacedRange { descriptor, ..placed })
            }));
            match last {
                Some(last) if full && !last.end.is_empty() => from = last.end,
                _ => return Ok(found),
            }
        }
    }

    /// Like [`Self::placed_ranges`], after a short wait for the meta range to learn of recent
    /// splits. Until then it lists the keys of a new range under the id of the old one.
    ///
    /// # Errors
    /// The meta range cannot be read.
    pub async fn settled_ranges(
        &self,
        start: &Bytes,
        end: &Bytes,
    ) -> Result<Vec<PlacedRange>, SqlError> {
        let deadline = self.kv.clock().monotonic() + SETTLING_TIME;
        loop {
            let placed = self.placed_ranges(start, end).await?;
            let is_settled = placed.iter().all(|range| !range.is_outdated);
            if is_settled || self.kv.clock().monotonic() >= deadline {
                return Ok(placed);
            }
            runtime::pause(PLACING_PAUSE).await;
        }
    }

    /// The ranges as each replica knows them, with the leaders last.
    async fn replicas(&self) -> Result<impl Iterator<Item = PlacedRange>, SqlError> {
        let answers = self.node_status().await?.into_iter();
        let mut replicas = Vec::from_iter(answers.flat_map(|answer| answer.ranges));
        replicas.sort_by_key(|status| status.leader);
        Ok(replicas.into_iter().filter_map(PlacedRange::of_status))
    }

    /// The ranges as their leaders know them. The list of the meta range lags behind a split.
    async fn led_ranges(&self) -> Result<impl Iterator<Item = PlacedRange>, SqlError> {
        Ok(by_leaders(self.node_status().await?).into_values().filter_map(PlacedRange::of_status))
    }

    /// The range of a key. Just after a split, neither a leader nor the meta range knows the new
    /// range, so its followers and this node's routes count too.
    pub async fn range_of(&self, key: &Bytes) -> Result<Option<PlacedRange>, SqlError> {
        let replicas = self.replicas().await?;
        let cached = self.kv.sender().cached_route(key).map(|route| PlacedRange {
            descriptor: (*route.range).clone(),
            ..PlacedRange::default()
        });
        let known = cached.into_iter().chain(replicas);
        let with_key = known.filter(|PlacedRange { descriptor, .. }| {
            descriptor.start <= key && (descriptor.end.is_empty() || descriptor.end > key)
        });
        // Of several with the same version, the last one counts.
        match with_key.max_by_key(|range| range.descriptor.epoch.map(|epoch| epoch.version)) {
            Some(range) => Ok(Some(range)),
            None => Ok(self.placed_ranges(key, &quorate_txn::keys::next_key(key)).await?.pop()),
        }
    }

    /// The status of each node that answers, with its replicas.
    async fn node_status(&self) -> Result<Vec<pb::StatusResponse>, SqlError> {
        let nodes = self.members().await?.into_iter();
        let status = futures::future::join_all(nodes.map(|node| self.status_of(node))).await;
        Ok(status.into_iter().flatten().collect())
    }

    /// Lists or controls the running and finished moves of replicas.
    ///
    /// # Errors
    /// The leader of the meta range does not answer.
    pub async fn moves(&self, request: pb::MovesRequest) -> Result<pb::MovesResponse, SqlError> {
        match self.ask_any_node(node_request::Body::Moves(request)).await? {
            node_response::Body::Moves(answer) => Ok(answer),
            _ => Err(wrong_answer()),
        }
    }

    /// Changes the standing of a node. Returns the resulting moves, and warnings.
    ///
    /// # Errors
    /// `55000` if the cluster cannot do without the node.
    pub async fn change_standing(
        &self,
        node_id: u64,
        standing: pb::NodeStanding,
        dry_run: bool,
    ) -> Result<pb::StandingResponse, SqlError> {
        let request =
            pb::StandingRequest { node_id, standing: standing as i32, dry_run, is_lost: false };
        match self.ask_any_node(node_request::Body::Standing(request)).await? {
            node_response::Body::Standing(answer) if answer.obstacles.is_empty() => Ok(answer),
            node_response::Body::Standing(answer) => Err(in_the_way(&answer.obstacles)),
            _ => Err(wrong_answer()),
        }
    }

    /// Has a node lead the ranges of a span. Where it has no replica, it takes the leader's place.
    ///
    /// # Errors
    /// As [`Self::change_range`].
    pub async fn lead_at(&self, start: &Bytes, end: &Bytes, node: u64) -> Result<(), SqlError> {
        let now = || self.kv.clock().monotonic();
        let mut key = start.clone();
        let mut began = now();
        while !key.is_empty() && key < *end {
            match self.place_leader(&key, node).await {
                Ok(Some(next)) => (key, began) = (next, now()),
                Err(error) if error.sqlstate != SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                    return Err(error);
                }
                // A split, a move or an election may be under way.
                _ if now() < began + PLACING_RETRIES => {
                    runtime::pause(PLACING_PAUSE).await;
                }
                Err(error) => return Err(error),
                Ok(None) => {
                    let message = format!("node {node} has not become the leader");
                    return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
                }
            }
        }
        Ok(())
    }

    /// One attempt to have a node lead the range that starts at `key`, and keep it. Returns the end
    /// of the range once that node has answered as its leader. The old leader answers a transfer
    /// before the election, which another replica can win.
    async fn place_leader(&self, key: &Bytes, node: u64) -> Result<Option<Bytes>, SqlError> {
        use range_request::Body::{ChangeReplicas, TransferLeader};
        let found = self.range_of(key).await?.filter(|range| range.descriptor.start == key);
        let Some(PlacedRange { descriptor, leader, .. }) = found else { return Ok(None) };
        let mut nodes = Vec::from_iter(descriptor.replicas.iter().map(|replica| replica.node_id));
        if !nodes.contains(&node) {
            let place = nodes.iter().position(|node| *node == leader).unwrap_or(0);
            nodes[place] = node;
            let request = pb::ChangeReplicasRequest { node_ids: nodes, conf: 0 };
            self.change_range(descriptor.range_id, &[node], ChangeReplicas(request)).await?;
        }
        let body = TransferLeader(pb::TransferLeaderRequest { node_id: node, stay: true });
        let request = self.addressed_to(&descriptor, leader, body);
        match self.kv.sender().settle(request, RELOCATE_TIMEOUT).await {
            Ok(pb::range_response::Body::TransferLeader(answer)) if answer.stays => {
                Ok(Some(descriptor.end))
            }
            Ok(_) => Ok(None),
            Err(failure) => Err(not_changed(descriptor.range_id, failure.to_string())),
        }
    }

    /// A request for a range as a whole. It is routed by the range's first key, so the route is
    /// renewed first: one from before a split leads to the left half.
    fn addressed_to(
        &self,
        range: &pb::RangeDescriptor,
        leader: u64,
        body: range_request::Body,
    ) -> Outgoing {
        self.kv.sender().adopt(range.clone(), leader);
        Outgoing { key: range.start.clone(), body }
    }

    /// Removes a node's replica of a range, and gives the node a new copy from the others.
    ///
    /// # Errors
    /// `42704` if the node has no replica, `55000` if it has the only one or the leader refuses.
    pub async fn replace_replica(&self, range: u64, node: u64) -> Result<(), SqlError> {
        let replicas = self.range_by_id(range).await?.descriptor.replicas;
        let all = Vec::from_iter(replicas.iter().map(|replica| replica.node_id));
        let others = Vec::from_iter(all.iter().copied().filter(|other| *other != node));
        if others.len() == all.len() {
            let message = format!("node {node} has no replica of range {range}");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        if others.is_empty() {
            return Err(not_changed(range, String::from("It has no other replica to copy.")));
        }
        for node_ids in [others, all] {
            let request = pb::ChangeReplicasRequest { node_ids, conf: 0 };
            self.change_range(range, &[node], range_request::Body::ChangeReplicas(request)).await?;
        }
        Ok(())
    }

    /// A range by its id.
    ///
    /// # Errors
    /// `42704`
    pub async fn range_by_id(&self, range: u64) -> Result<PlacedRange, SqlError> {
        let is_meant = |placed: &PlacedRange| placed.descriptor.range_id == range;
        if let Some(found) = self.led_ranges().await?.find(is_meant) {
            return Ok(found);
        }
        let listed = self.settled_ranges(&Bytes::new(), &Bytes::new()).await?;
        // Just after a split, only the replicas may know the new range.
        listed.into_iter().chain(self.replicas().await?).find(is_meant).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("range {range} does not exist"))
        })
    }

    /// Asks the leader of a range to change its replicas or transfer leadership. Returns a warning
    /// if the range survives fewer failures afterwards.
    ///
    /// # Errors
    /// `42704` for an unknown range or node, `55000` if the leader refuses.
    pub async fn change_range(
        &self,
        range: u64,
        nodes: &[u64],
        body: range_request::Body,
    ) -> Result<Option<String>, SqlError> {
        let unknown = |what: String| SqlError::new(SqlState::UNDEFINED_OBJECT, what);
        let report = self.report().await?;
        let member = |node: &&u64| {
            let known = report.nodes.iter().find(|known| known.node_id == **node);
            known.is_none_or(|known| known.standing() == pb::NodeStanding::Removed)
        };
        if let Some(node) = nodes.iter().find(member) {
            return Err(unknown(format!("node {node} does not exist")));
        }
        let found = self.range_by_id(range).await?;
        if matches!(&body, range_request::Body::TransferLeader(to) if to.node_id == found.leader) {
            return Ok(None);
        }
        let warning = match &body {
            range_request::Body::ChangeReplicas(_) => {
                relocation_warning(&report, &found.descriptor, nodes)
            }
            _ => None,
        };
        let request = self.addressed_to(&found.descriptor, found.leader, body);
        let changed = self.kv.sender().settle(request, RELOCATE_TIMEOUT).await;
        changed.map(|_| warning).map_err(|failure| not_changed(range, failure.to_string()))
    }
}
