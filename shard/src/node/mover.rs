//! The mover runs at the leader of the meta range. It gets moves from `placement`, requests them
//! from the leaders of the ranges, and records their outcomes.
//!
//! Its state beyond the meta range's rows (sizes, full disks, past moves) is not replicated: a new
//! leader starts without it, and all nodes report theirs again within seconds, a former leader also
//! its past moves. An interrupted move is detected from the range's replicas and completed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::moves_request::Pause;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::pb::range_move::State;
use quorate_proto::{NodeId, Placements, RangeId, pb};
use tokio::time::Instant;

use super::config::{
    LEAVING_REST, LEAVING_REST_MAX, LIVE_FOR, LOADS_KEPT, MOVE_TIMEOUT, MOVED_REMEMBERED,
    MOVES_LISTED_MAX, MOVES_PER_NODE, STEP_TIMEOUT,
};
use super::placement::{self, Gone, Health, Move, NodeView, RangeView, View, Why};
use super::reporter::digest_of;
use super::{Node, runtime};
use crate::engine::KeySpan;
use crate::range::{META_RANGE, Replica, errors, meta};

/// What the leader of the meta range knows of moves.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// Since when this node leads the meta range.
    since: Option<Duration>,
    /// When this node admitted each of the nodes that have joined since.
    joined: BTreeMap<NodeId, Duration>,
    sizes: HashMap<RangeId, pb::RangeSize>,
    /// Since when each node has reported a full disk.
    full: BTreeMap<NodeId, Duration>,
    /// The time of each node's last report, if that asked to delay its removal.
    delays: BTreeMap<NodeId, Option<Duration>>,
    running: BTreeMap<RangeId, (Move, pb::RangeMove)>,
    /// Ranges that are merging others, with the move reported for each.
    merging: BTreeMap<RangeId, pb::RangeMove>,
    merged_until: BTreeMap<RangeId, Duration>,
    past: VecDeque<pb::RangeMove>,
    /// Until when each node takes no more replicas from leaving nodes.
    resting: BTreeMap<NodeId, Instant>,
    /// The span of a running `REBALANCE`, until nothing is left to move.
    rebalancing: Option<KeySpan>,
    /// The stored routes, and the index of the meta range at which they were read.
    routes: Option<(u64, Arc<[pb::RangeRoute]>)>,
    sums: Option<Sums>,
}

/// What each node has, summed up from the routes and the sizes.
#[derive(Debug)]
struct Sums {
    of: Arc<[pb::RangeRoute]>,
    at: Duration,
    /// Sizes have been reported since.
    is_stale: bool,
    loads: Vec<pb::NodeLoad>,
    digests: BTreeMap<u64, u64>,
}

impl Moves {
    /// Whether no replica moves, and no rebalancing was asked for.
    pub fn is_idle(&self) -> bool {
        self.running.is_empty() && self.rebalancing.is_none()
    }

    /// Notes that a node has just been admitted.
    pub fn record_join(&mut self, node: NodeId, now: Duration) {
        self.joined.insert(node, now);
    }

    /// Since when a node could have answered this leader.
    fn awaited_since(&self, node: NodeId) -> Option<Duration> {
        self.since.max(self.joined.get(&node).copied())
    }

    /// Takes a node's report. `full_at` is the current time, if the node's disk is full.
    pub fn record_report(
        &mut self,
        node: NodeId,
        sizes: &[pb::RangeSize],
        full_at: Option<Duration>,
    ) {
        let known = self.sizes.len();
        self.sizes.extend(sizes.iter().map(|size| (RangeId(size.range_id), *size)));
        self.sums.take_if(|_| self.sizes.len() != known);
        self.sums.iter_mut().for_each(|sums| sums.is_stale |= !sizes.is_empty());
        if let Some(now) = full_at {
            self.full.entry(node).or_insert(now);
        } else {
            self.full.remove(&node);
        }
    }

    /// Notes whether a node's report asks to delay its removal, with the current time if so.
    pub fn record_delay(&mut self, node: NodeId, at: Option<Duration>) {
        self.delays.insert(node, at);
    }

    /// Whether a node may still be ending its sessions (rule N12). That is assumed until its first
    /// report, but not of a node whose reports have ceased.
    fn delays_removal(&self, node: NodeId, now: Duration) -> bool {
        let at = self.delays.get(&node).copied().unwrap_or(self.awaited_since(node));
        at.is_some_and(|at| now < at + STEP_TIMEOUT)
    }

    /// Removes the past moves, which go to the next leader of the meta range.
    pub fn take_past(&mut self) -> Vec<pb::RangeMove> {
        std::mem::take(&mut self.past).into()
    }

    /// Adds the past moves of a former leader. A report that timed out may bring them twice.
    pub fn add_past(&mut self, moves: Vec<pb::RangeMove>) {
        if moves.is_empty() {
            return;
        }
        let mut all = Vec::from_iter(self.past.drain(..).chain(moves));
        all.sort_by_key(|moved| (Reverse(moved.began), moved.range_id));
        all.dedup();
        all.truncate(MOVED_REMEMBERED);
        self.past = all.into();
    }

    /// The load of each node. It is summed up again only after a change.
    fn loads(
        &mut self,
        nodes: &[pb::NodeInfo],
        routes: Arc<[pb::RangeRoute]>,
        now: Duration,
    ) -> Vec<pb::NodeLoad> {
        let holds = |sums: &&Sums| {
            Arc::ptr_eq(&sums.of, &routes)
                && sums.loads.len() == nodes.len()
                && !(sums.is_stale && now > sums.at + LOADS_KEPT)
        };
        if let Some(sums) = self.sums.as_ref().filter(holds) {
            return sums.loads.clone();
        }
        let loads = meta::loads(nodes, &routes, |range| self.bytes(range));
        let mut digests = BTreeMap::new();
        for route in routes.iter() {
            let sized = route
                .descriptor
                .iter()
                .filter(|range| self.sizes.contains_key(&RangeId(range.range_id)));
            let digest: &mut u64 = digests.entry(route.leader_node_id).or_default();
            *digest = sized.map(digest_of).fold(*digest, u64::wrapping_add);
        }
        self.sums =
            Some(Sums { of: routes, at: now, is_stale: false, loads: loads.clone(), digests });
        loads
    }

    /// The digest of the ranges that a node leads, as of the last sum of the loads.
    pub fn led_digest(&self, node: u64) -> u64 {
        self.sums.as_ref().and_then(|sums| sums.digests.get(&node).copied()).unwrap_or(0)
    }

    /// The bytes of a range, as reported by its leader.
    pub fn bytes(&self, range: RangeId) -> u64 {
        self.sizes.get(&range).map_or(0, |size| size.bytes)
    }

    /// The last size report of a range's leader.
    pub fn size(&self, range: RangeId) -> Option<pb::RangeSize> {
        self.sizes.get(&range).copied()
    }

    /// Whether a new leader is still waiting for size reports; without them it would treat ranges
    /// as empty.
    fn awaits_sizes(&self, ranges: &[RangeView], now: Duration) -> bool {
        self.since.is_none_or(|since| now < since + LIVE_FOR)
            && ranges.iter().any(|range| !self.sizes.contains_key(&range.range))
    }

    /// Forgets the ranges that no longer exist.
    pub fn forget_all_but(&mut self, stored: &[pb::RangeRoute], now: Duration) {
        let ids = stored.iter().filter_map(|route| route.descriptor.as_ref());
        let ids: BTreeSet<RangeId> = ids.map(|d| RangeId(d.range_id)).collect();
        self.sizes.retain(|range, _| ids.contains(range));
        self.merged_until.retain(|_, until| *until > now);
    }

    /// Whether the range is being moved or merged, or recently failed to merge.
    pub fn is_busy(&self, range: RangeId, now: Duration) -> bool {
        self.running.contains_key(&range)
            || self.merging.contains_key(&range)
            || self.merged_until.get(&range).is_some_and(|until| *until > now)
    }

    /// Records that a merge begins. If it fails, it is not retried before `until`.
    pub fn begin_merge(&mut self, left: RangeId, record: pb::RangeMove, until: Duration) {
        self.merged_until.insert(RangeId(record.range_id), until);
        self.merging.insert(left, record);
    }

    /// Records the outcome of a merge.
    pub fn merge_over(&mut self, left: RangeId, took: Duration, error: Option<String>) {
        if let Some(record) = self.merging.remove(&left) {
            self.remember(record, took, error);
        }
    }

    /// Whether a node is copying a replica, or just has.
    fn is_taking(&self, node: NodeId) -> bool {
        self.running.values().any(|(moved, _)| moved.to == Some(node))
            || self.resting.get(&node).is_some_and(|until| Instant::now() < *until)
    }

    fn over(&mut self, range: RangeId, took: Duration, error: Option<String>) {
        if let Some((_, record)) = self.running.remove(&range) {
            self.remember(record, took, error);
        }
    }

    fn remember(&mut self, mut record: pb::RangeMove, took: Duration, error: Option<String>) {
        record.took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        record.state = if error.is_some() { State::Failed } else { State::Done } as i32;
        record.error = error.unwrap_or_default();
        self.past.push_front(record);
        self.past.truncate(MOVED_REMEMBERED);
    }
}

fn move_record(moved: &Move, state: State) -> pb::RangeMove {
    pb::RangeMove {
        range_id: moved.range.0,
        from_node: moved.from.map_or(0, |node| node.0),
        to_node: moved.to.map_or(0, |node| node.0),
        bytes: moved.bytes,
        reason: match moved.breaks_constraints {
            true => format!("{}; no free node meets the table's constraints", moved.why),
            false => moved.why.to_string(),
        },
        state: state as i32,
        ..pb::RangeMove::default()
    }
}

impl Node {
    /// One round: begins what is to be moved now, if this node leads the meta range.
    pub(super) async fn move_replicas(self: &Arc<Self>) {
        if self.meta_leader_here().is_none() {
            let mut moves = self.moves.lock();
            moves.since = None;
            moves.joined.clear();
            moves.sizes.clear();
            moves.sums = None;
            moves.full.clear();
            moves.delays.clear();
            return;
        }
        self.moves.lock().since.get_or_insert(self.ranges.clock.monotonic());
        self.remove_departed().await;
        let node = self.clone();
        let decided = runtime::blocking(self.config.workers_as_tasks, move || node.decide());
        let decided = match decided.await {
            Some(Ok(decided)) => decided,
            Some(Err(why)) => return tracing::debug!(why = why.message, "nothing is placed"),
            None => return self.fail("the placement panicked"),
        };
        if decided.is_empty() {
            let mut moves = self.moves.lock();
            if moves.running.is_empty() {
                moves.rebalancing = None;
            }
        }
        for moved in decided {
            if self.paced_target(&moved).is_some_and(|to| self.moves.lock().is_taking(to)) {
                continue;
            }
            let mut now = move_record(&moved, State::Running);
            now.began = self.ranges.clock.now().0;
            self.moves.lock().running.insert(moved.range, (moved.clone(), now));
            let node = self.clone();
            runtime::spawn(async move { node.carry_out(moved).await });
        }
    }

    /// The target of a move from a leaving node that still responds. No data is at risk then, so
    /// the move yields to clients.
    fn paced_target(&self, moved: &Move) -> Option<NodeId> {
        let answers = |from| self.silent_for(from) < LIVE_FOR;
        moved.to.filter(|_| moved.why == Why::Gone(Gone::Leaves) && moved.from.is_some_and(answers))
    }

    async fn carry_out(self: Arc<Self>, moved: Move) {
        let began = Instant::now();
        let ended = self.ask_for(&moved).await;
        let (range, why) = (moved.range, moved.why);
        match &ended {
            Ok(()) if moved.breaks_constraints => tracing::warn!(
                %range, from = ?moved.from, to = ?moved.to, %why,
                "placed a replica outside its table's constraints: no free node meets them"
            ),
            Ok(()) => tracing::info!(%range, from = ?moved.from, to = ?moved.to, %why, "moved"),
            Err(error) => tracing::debug!(%range, ?moved, %error, "a replica was not moved"),
        }
        if let Some(to) = self.paced_target(&moved)
            && ended.is_ok()
        {
            let rest = (began.elapsed() * LEAVING_REST).min(LEAVING_REST_MAX);
            self.moves.lock().resting.insert(to, Instant::now() + rest);
        }
        self.moves.lock().over(range, began.elapsed(), ended.err());
    }

    /// Asks the range's leader to change its replicas, if they are still those that the decision
    /// saw. If the leader must remove its own replica, leadership moves first and the next round
    /// completes the change.
    async fn ask_for(&self, moved: &Move) -> Result<(), String> {
        let node_ids = moved.wanted.iter().map(|node| node.0).collect();
        let change = pb::ChangeReplicasRequest { node_ids, conf: moved.conf };
        let request = pb::RangeRequest {
            range: Some(pb::RangeRef { range_id: moved.range.0, epoch: None }),
            body: Some(pb::range_request::Body::ChangeReplicas(change)),
        };
        let leader = moved.leader;
        let answer = tokio::select! {
            answer = self.ask_range(leader, request, MOVE_TIMEOUT) => answer,
            () = self.falls_silent(leader) => {
                return Err(format!("its leader, {leader}, does not answer"));
            }
        };
        match answer {
            Ok(pb::range_response::Body::ChangeReplicas(changed)) => {
                self.adopt_changed(changed.descriptor, leader).await
            }
            Ok(_) => Err(String::from("the leader gave another answer")),
            Err(error) => Err(error.message),
        }
    }

    /// Completes when a node has not responded for [`LIVE_FOR`].
    async fn falls_silent(&self, node: NodeId) {
        while let Some(left) = LIVE_FOR.checked_sub(self.silent_for(node)).filter(|l| !l.is_zero())
        {
            tokio::time::sleep(left).await;
        }
    }

    /// Stores the new descriptor at once; until the leader's next report the range would be moved
    /// again.
    async fn adopt_changed(
        &self,
        descriptor: Option<pb::RangeDescriptor>,
        leader: NodeId,
    ) -> Result<(), String> {
        let Some(meta) = self.meta_leader_here() else { return Ok(()) };
        let route = pb::RangeRoute { descriptor, leader_node_id: leader.0 };
        let adopted = self.write_route(&meta, route, Instant::now() + STEP_TIMEOUT).await;
        adopted.map_err(|error| error.message)
    }

    /// The moves to start now.
    fn decide(&self) -> Result<Vec<Move>, pb::RangeError> {
        let view = self.view()?;
        let keys = self.moves.lock().rebalancing.clone();
        let Some(keys) = keys.filter(|keys| !keys.end.is_empty()) else {
            return Ok(placement::decide(&view));
        };
        let snapshot = self.ranges.engine.snapshot();
        let routes = meta::routes(&*snapshot, &keys.start, &keys.end, usize::MAX);
        let ranges = routes.map_err(errors::unavailable)?.into_iter();
        let ranges = ranges.filter_map(|route| Some(RangeId(route.descriptor?.range_id)));
        Ok(placement::spread(&view, &ranges.collect()))
    }

    /// All routes of the meta range. They are decoded again only after it has changed.
    pub(super) fn stored_routes(&self) -> Result<Arc<[pb::RangeRoute]>, pb::RangeError> {
        let applied = self.ranges.replica(META_RANGE).map(|meta| meta.applied_index());
        if let Some((read_at, routes)) = &self.moves.lock().routes
            && Some(*read_at) == applied
        {
            return Ok(routes.clone());
        }
        let routes = meta::routes(&*self.ranges.engine.snapshot(), b"", b"", usize::MAX);
        let routes: Arc<[_]> = routes.map_err(errors::unavailable)?.into();
        self.moves.lock().routes = applied.map(|applied| (applied, routes.clone()));
        Ok(routes)
    }

    /// The placement of all keys; `None` while the gateway does not know it.
    pub(super) fn placements(&self) -> Option<Arc<Placements>> {
        self.gateway.get().map_or_else(|| Some(Arc::default()), |gateway| gateway.placements())
    }

    /// The cluster as it is known here.
    fn view(&self) -> Result<View, pb::RangeError> {
        let nodes = self.stored_nodes()?;
        // What is over by now is in the rows that are read after this.
        let running: Vec<Move> =
            self.moves.lock().running.values().map(|(moved, _)| moved.clone()).collect();
        let stored = self.stored_routes()?;
        let nodes = nodes.iter().filter(|node| node.standing() != pb::NodeStanding::Removed);
        let nodes = nodes.map(|node| {
            let locality = node.locality.parse().unwrap_or_default();
            (NodeId(node.node_id), NodeView { locality, health: self.health(node) })
        });
        let nodes: BTreeMap<_, _> = nodes.collect();
        let staying = nodes.values().filter(|node| !matches!(node.health, Health::Gone(_))).count();
        let usual = self.config.replication_factor;
        let format = self.format();
        let bytes = |range| self.moves.lock().bytes(range);
        // Falling back to the cluster's settings would remove replicas that a table requires.
        let placements = self.placements();
        let placements =
            placements.ok_or_else(|| errors::unavailable("the tables' settings are not known"))?;
        let range = |route: &pb::RangeRoute| {
            let descriptor = route.descriptor.as_ref()?;
            if awaits_split(descriptor, &placements) {
                return None;
            }
            let placement = placements.of(&descriptor.start, &descriptor.end);
            let range = RangeId(descriptor.range_id);
            Some(RangeView {
                range,
                conf: descriptor.epoch.map_or(0, |epoch| epoch.conf),
                replicas: descriptor
                    .replicas
                    .iter()
                    .map(|r| (NodeId(r.node_id), r.votes()))
                    .collect(),
                // A leader that does not respond will be replaced.
                leader: Some(NodeId(route.leader_node_id))
                    .filter(|leader| leader.0 != 0 && self.silent_for(*leader) < LIVE_FOR)?,
                bytes: bytes(range),
                copies: placements.copies(descriptor, usual, format, staying),
                placement: placement.clone(),
            })
        };
        let ranges: Vec<_> = stored.iter().filter_map(range).collect();
        let awaits_sizes = self.moves.lock().awaits_sizes(&ranges, self.ranges.clock.monotonic());
        Ok(View {
            nodes,
            ranges,
            running,
            per_node: MOVES_PER_NODE,
            exactly: self.moves.lock().rebalancing.is_some(),
            paused: awaits_sizes || self.settings()?.moves_paused,
        })
    }

    fn health(&self, node: &pb::NodeInfo) -> Health {
        let id = NodeId(node.node_id);
        let closed = match node.standing() {
            pb::NodeStanding::Leaving | pb::NodeStanding::Removed => {
                return Health::Gone(Gone::Leaves);
            }
            pb::NodeStanding::Drained => true,
            pb::NodeStanding::Member => false,
        };
        if self.silent_for(id) > self.config.replace_after {
            return Health::Gone(Gone::Lost);
        }
        let full_since = self.moves.lock().full.get(&id).copied();
        let now = self.ranges.clock.monotonic();
        if full_since.is_some_and(|since| now.saturating_sub(since) > self.config.replace_after) {
            // The node's replicas have received no entries since then.
            return Health::Gone(Gone::Full);
        }
        match closed || !self.is_up(id) || full_since.is_some() {
            true => Health::Closed,
            false => Health::Open,
        }
    }

    /// Whether a node answers, agrees on the time and may lead.
    fn is_up(&self, node: NodeId) -> bool {
        let clock = &self.ranges.clock;
        if node == self.id() {
            return clock.standing().leads() && !self.leaves();
        }
        let seen = self.seen.lock();
        seen.get(&node).is_some_and(|seen| seen.usable(clock.monotonic(), clock.max_offset()))
    }

    /// For how long a node has not answered this one. One that never did counts from when this node
    /// began to lead the meta range, or from when it joined.
    pub(super) fn silent_for(&self, node: NodeId) -> Duration {
        if node == self.id() {
            return Duration::ZERO;
        }
        let now = self.ranges.clock.monotonic();
        let last_reply = self.seen.lock().get(&node).map(|seen| seen.at);
        now.saturating_sub(last_reply.or(self.moves.lock().awaited_since(node)).unwrap_or(now))
    }

    /// The load of each node, for the response to a report.
    pub(super) fn node_loads(&self) -> Result<Vec<pb::NodeLoad>, pb::RangeError> {
        let (nodes, routes) = (self.stored_nodes()?, self.stored_routes()?);
        let mut loads = self.moves.lock().loads(&nodes, routes, self.ranges.clock.monotonic());
        for load in &mut loads {
            let node = NodeId(load.node_id);
            let silent = self.silent_for(node).as_millis();
            load.silent_ms = u64::try_from(silent).unwrap_or(u64::MAX);
            load.up = self.is_up(node);
            load.disk_full = self.raft.disks().full.contains_key(&node);
        }
        Ok(loads)
    }

    // ------------------------------------------------------------ standings

    /// Removes the leaving nodes that have neither replicas nor sessions any more.
    async fn remove_departed(&self) {
        let Ok(nodes) = self.stored_nodes() else { return };
        let leaving = nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Leaving);
        let now = self.ranges.clock.monotonic();
        let is_awaited =
            |node| self.silent_for(node) < LIVE_FOR && self.moves.lock().delays_removal(node, now);
        let leaving: Vec<u64> =
            leaving.map(|node| node.node_id).filter(|id| !is_awaited(NodeId(*id))).collect();
        if leaving.is_empty() {
            return;
        }
        let Ok(loads) = self.node_loads() else { return };
        let Some(meta) = self.meta_leader_here() else { return };
        for load in loads.iter().filter(|l| l.replicas == 0 && leaving.contains(&l.node_id)) {
            match self.write_standing(&meta, load.node_id, pb::NodeStanding::Removed).await {
                Ok(()) => tracing::info!(node = load.node_id, "it has left the cluster"),
                Err(why) => tracing::debug!(node = load.node_id, why = why.message, "it stays"),
            }
        }
    }

    pub(super) async fn write_standing(
        &self,
        meta: &Arc<Replica>,
        node_id: u64,
        standing: pb::NodeStanding,
    ) -> Result<(), pb::RangeError> {
        let standing = standing as i32;
        let command = Command::SetStanding(pb::SetStandingCommand { node_id, standing });
        meta.replicate_own(command, Instant::now() + STEP_TIMEOUT).await.map(drop)
    }

    /// Has a node leave that a recovery has declared lost (rule U1), or that has a successor (N8).
    pub(super) async fn give_up(
        &self,
        meta: &Arc<Replica>,
        node: u64,
    ) -> Result<Answer, pb::RangeError> {
        let stays = |known: &pb::NodeInfo| {
            known.node_id == node && known.standing() != pb::NodeStanding::Removed
        };
        if self.stored_nodes()?.iter().any(stays) {
            self.write_standing(meta, node, pb::NodeStanding::Leaving).await?;
        }
        Ok(Answer::Standing(pb::StandingResponse::default()))
    }

    /// Changes a node's standing, or reports what the change would do.
    pub(super) async fn change_standing(
        &self,
        meta: &Arc<Replica>,
        request: &pb::StandingRequest,
    ) -> Result<Answer, pb::RangeError> {
        let node = NodeId(request.node_id);
        let stored = self.stored_nodes()?.into_iter().find(|n| n.node_id == node.0);
        let standing = stored.map(|stored| stored.standing());
        // A successor may have had the node removed before the operator asks for that (rule N8).
        if standing == Some(pb::NodeStanding::Removed)
            && request.standing() == pb::NodeStanding::Leaving
        {
            let warnings = vec![format!("node {} has left the cluster already", node.0)];
            return Ok(Answer::Standing(pb::StandingResponse { warnings, ..Default::default() }));
        }
        if standing.is_none_or(|standing| standing == pb::NodeStanding::Removed) {
            return Err(errors::invalid(format!("there is no {node} in the cluster")));
        }
        let mut view = self.view()?;
        let health = match request.standing() {
            pb::NodeStanding::Removed => {
                return Err(errors::invalid("a node is removed when it has left"));
            }
            pb::NodeStanding::Leaving => Health::Gone(Gone::Leaves),
            pb::NodeStanding::Drained => Health::Closed,
            pb::NodeStanding::Member => Health::Open,
        };
        if let Some(seen) = view.nodes.get_mut(&node) {
            seen.health = health;
        }
        let obstacles = match request.standing() {
            pb::NodeStanding::Leaving => obstacles(&view, node),
            _ => Vec::new(),
        };
        let moves = match request.standing() {
            pb::NodeStanding::Leaving => placement::emptying(&view, node),
            _ => Vec::new(),
        };
        if obstacles.is_empty() && !request.dry_run {
            self.write_standing(meta, node.0, request.standing()).await?;
        }
        let warnings = placement::warnings(&view, node, &moves);
        let moves = moves.iter().map(|moved| move_record(moved, State::Planned)).collect();
        Ok(Answer::Standing(pb::StandingResponse { moves, obstacles, warnings }))
    }

    // ------------------------------------------------------------ reporting

    pub(super) fn settings(&self) -> Result<pb::ClusterSettings, pb::RangeError> {
        meta::settings(&*self.ranges.engine.snapshot()).map_err(errors::unavailable)
    }

    /// Moves that run and that are over, and on request those that would be begun now.
    pub(super) async fn list_moves(
        &self,
        meta: &Arc<Replica>,
        request: &pb::MovesRequest,
    ) -> Result<Answer, pb::RangeError> {
        let settings = self.settings()?;
        let moves_paused = match request.pause() {
            Pause::AsItIs => settings.moves_paused,
            Pause::Pause => true,
            Pause::Resume => false,
        };
        if moves_paused != settings.moves_paused {
            let settings = Some(pb::ClusterSettings { moves_paused });
            let command = Command::SetCluster(pb::SetClusterCommand { settings });
            meta.replicate_own(command, Instant::now() + STEP_TIMEOUT).await?;
        }
        if request.rebalance && !moves_paused {
            let keys = KeySpan::new(request.start.clone(), request.end.clone());
            self.moves.lock().rebalancing = Some(keys);
        }
        if request.cancel {
            self.moves.lock().rebalancing = None;
        }
        let mut found = Vec::new();
        if request.planned {
            let decided = self.decide()?;
            found.extend(decided.iter().map(|moved| move_record(moved, State::Planned)));
        }
        let moves = self.moves.lock();
        found.extend(moves.running.values().map(|(_, record)| record.clone()));
        found.extend(moves.merging.values().cloned());
        found.extend(moves.past.iter().cloned());
        found.truncate(MOVES_LISTED_MAX);
        let rebalancing = moves.rebalancing.is_some();
        Ok(Answer::Moves(pb::MovesResponse { moves: found, paused: moves_paused, rebalancing }))
    }
}

/// Whether a range has keys with binding constraints and others. It has no placement until it is
/// split, and so it stays where it is.
pub(super) fn awaits_split(range: &pb::RangeDescriptor, placements: &Placements) -> bool {
    !placements.of(&range.start, &range.end).is_binding
        && placements.overlapping(range).any(|span| span.placement.is_binding)
}

/// Why a node cannot leave.
fn obstacles(view: &View, node: NodeId) -> Vec<String> {
    let mut why = Vec::new();
    let stay = view
        .nodes
        .iter()
        .filter(|(id, seen)| **id != node && !matches!(seen.health, Health::Gone(_)));
    let stay = Vec::from_iter(stay.map(|(_, seen)| &seen.locality));
    let left = |range: &RangeView| stay.iter().filter(|at| range.placement.admits(at)).count();
    let here = |range: &&RangeView| range.replicas.iter().any(|(at, _)| *at == node);
    let held = |range: &RangeView| range.copies.min(range.replicas.len());
    let short: Vec<&RangeView> =
        view.ranges.iter().filter(here).filter(|range| held(range) > left(range)).collect();
    if let Some(range) = short.first() {
        why.push(format!(
            "{} ranges have {} replicas each, and only {} other nodes are left{}",
            short.len(),
            held(range),
            left(range),
            if range.placement.is_binding { " within their binding constraints" } else { "" }
        ));
    }
    if !view.ranges.iter().any(|range| range.range == META_RANGE) {
        why.push(String::from("the meta range has no leader"));
    }
    why
}
