//! Replica placement: a decision over a view of the whole cluster, without any I/O. The leader of
//! the meta range decides for all ranges (`mover`), so no coordination is needed.
//!
//! # What is asked for, the first that applies to a range
//! 1. A change that was begun and not ended is ended.
//! 2. Replicas on nodes that are lost or leave are replaced, and missing ones are added. If no open
//!    node meets the table's constraints, the node that comes closest gets the replica, unless they
//!    are binding.
//! 3. Surplus replicas are removed, and so are those that violate the table's constraints.
//! 4. One replica is where leaders are preferred, and all are as far apart as the localities allow.
//! 5. Nodes have about the same weight.
//!
//! # Invariants
//! * A range never has fewer replicas that count than before: others are added first. Only a
//!   replica outside of binding constraints is removed without another.
//! * No replica is added outside of binding constraints.
//! * A move for balance takes less weight than two nodes are apart, so the sum of the squares of
//!   all weights falls with each: the moves come to an end, and none is taken back.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_proto::locality::{Locality, nearness, total_nearness};
use quorate_proto::{NodeId, Placement, RangeId};

#[cfg(test)]
mod tests;

/// What a replica weighs beyond its bytes: empty ranges are spread as well.
const REPLICA_WEIGHT: u64 = 1 << 20;
/// Nodes are left alone while the heaviest and the lightest differ by less of the mean, in percent.
const SLACK_PERCENT: u64 = 10;
/// Lightest nodes that are tried for a replica of the heaviest one.
const TARGETS_TRIED: usize = 8;

/// Why the replicas of a node go elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gone {
    /// The node has not responded for too long.
    Lost,
    /// The node is being decommissioned.
    Leaves,
    /// The node's disk has been full for too long.
    Full,
}

/// Whether a node can hold replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// The node accepts replicas.
    Open,
    /// The node keeps its replicas but gets no new ones: it is not responding, is drained, or its
    /// disk is full.
    Closed,
    /// The node's replicas no longer count.
    Gone(Gone),
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// The node's location.
    pub locality: Locality,
    /// Whether the node can hold replicas.
    pub health: Health,
}

/// A range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    /// The range's id.
    pub range: RangeId,
    /// The nodes with a replica, and whether each votes.
    pub replicas: Vec<(NodeId, bool)>,
    /// The configuration epoch, raised by every change of replicas.
    pub conf: u64,
    /// The range's leader.
    pub leader: NodeId,
    /// Bytes of its rows.
    pub bytes: u64,
    /// The wanted number of replicas.
    pub copies: usize,
    /// Where the replicas and the leader belong.
    pub placement: Placement,
}

/// The cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// All nodes that were not removed.
    pub nodes: BTreeMap<NodeId, NodeView>,
    /// All ranges that have a leader.
    pub ranges: Vec<RangeView>,
    /// Moves in progress; their ranges are left alone.
    pub running: Vec<Move>,
    /// Replicas that one node gets at a time.
    pub per_node: usize,
    /// Balance the nodes as exactly as the ranges allow, without slack.
    pub exactly: bool,
    /// Only lost, leaving and missing replicas move.
    pub paused: bool,
}

/// Why replicas move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The range's last change was interrupted.
    Unfinished,
    /// The range has too few replicas.
    TooFew,
    /// The range has too many replicas.
    TooMany,
    /// A replica is on a node that is gone.
    Gone(Gone),
    /// The table's constraints require other locations.
    Misplaced,
    /// No replica is where the leader is preferred.
    Unpreferred,
    /// Other nodes are further apart.
    TooNear,
    /// One node has more than another.
    Balance,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unfinished => "a change that was cut off is ended",
            Self::TooFew => "the range has too few replicas",
            Self::TooMany => "the range has too many replicas",
            Self::Gone(Gone::Lost) => "the node has not answered for too long",
            Self::Gone(Gone::Leaves) => "the node leaves the cluster",
            Self::Gone(Gone::Full) => "the node's disk has been full for too long",
            Self::Misplaced => "the table asks for other places",
            Self::Unpreferred => "no replica is where the leader is preferred",
            Self::TooNear => "replicas stand in the same place",
            Self::Balance => "the node has more than others",
        })
    }
}

/// A change of the replicas of one range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The range.
    pub range: RangeId,
    /// The configuration epoch that the decision saw.
    pub conf: u64,
    /// The range's leader.
    pub leader: NodeId,
    /// The nodes that shall have replicas.
    pub wanted: Vec<NodeId>,
    /// The node that loses a replica.
    pub from: Option<NodeId>,
    /// The node that gets a replica.
    pub to: Option<NodeId>,
    /// The bytes to copy.
    pub bytes: u64,
    /// The reason for the move.
    pub why: Why,
    /// The node that gets the replica does not meet the table's constraints.
    pub breaks_constraints: bool,
}

/// The moves to start now.
pub fn decide(view: &View) -> Vec<Move> {
    let mut plan = Plan::new(view);
    for range in &view.ranges {
        plan.repair(range);
    }
    if !view.paused {
        plan.balance();
    }
    plan.moves
}

/// The moves to start now so that these ranges are spread evenly, whatever else the nodes have.
/// Repairs of any range come first.
pub fn spread(view: &View, ranges: &BTreeSet<RangeId>) -> Vec<Move> {
    let mut plan = Plan::new(view);
    view.ranges.iter().for_each(|range| plan.repair(range));
    if !plan.moves.is_empty() {
        return plan.moves;
    }
    let mut part = View { exactly: true, ..view.clone() };
    part.ranges.retain(|range| ranges.contains(&range.range));
    decide(&part)
}

/// All moves that empty a node, one round after the other.
pub fn emptying(view: &View, node: NodeId) -> Vec<Move> {
    let here = |range: &&RangeView| range.replicas.iter().any(|(at, _)| *at == node);
    let ranges: Vec<RangeView> = view.ranges.iter().filter(here).cloned().collect();
    let per_node = ranges.len();
    let mut plan = Plan::new(view);
    for load in plan.loads.values_mut().filter(|load| load.budget > 0) {
        load.budget = per_node;
    }
    ranges.iter().for_each(|range| plan.repair(range));
    plan.moves.retain(|moved| moved.from == Some(node));
    plan.moves
}

/// What the ranges lose by these moves, which empty a node.
pub fn warnings(view: &View, node: NodeId, moves: &[Move]) -> Vec<String> {
    let locality = |node: NodeId| view.nodes.get(&node).map(|node| &node.locality);
    let is_less_spread = |moved: &&Move| {
        let before = moved.wanted.iter().copied().filter(|at| Some(*at) != moved.to).chain([node]);
        let before: Vec<_> = before.filter_map(locality).collect();
        let after: Vec<_> = moved.wanted.iter().copied().filter_map(locality).collect();
        total_nearness(&after) > total_nearness(&before)
    };
    let mut warnings = Vec::new();
    let crowded = moves.iter().filter(is_less_spread).count();
    if crowded > 0 {
        let place = locality(node).map(ToString::to_string).unwrap_or_default();
        warnings.push(format!(
            "without node {} ({place}), {crowded} ranges have more than one replica in the same \
             zone or region, and may not survive its failure",
            node.0
        ));
    }
    let misplaced = moves.iter().filter(|moved| moved.breaks_constraints).count();
    if misplaced > 0 {
        warnings.push(format!(
            "without node {}, {misplaced} ranges get a replica on a node that does not meet their \
             table's constraints",
            node.0
        ));
    }
    warnings
}

/// What a node weighs, what it gets, and how much more it takes now.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    weight: u64,
    budget: usize,
}

struct Plan<'a> {
    view: &'a View,
    loads: BTreeMap<NodeId, Load>,
    /// The least possible nearness of a range's replicas, by number of replicas.
    nearness: BTreeMap<usize, u64>,
    busy: BTreeSet<RangeId>,
    moves: Vec<Move>,
}

fn weight(bytes: u64) -> u64 {
    bytes.saturating_add(REPLICA_WEIGHT)
}

impl<'a> Plan<'a> {
    fn new(view: &'a View) -> Self {
        let load = |node: &NodeView| {
            let budget = if node.health == Health::Open { view.per_node } else { 0 };
            Load { weight: 0, budget }
        };
        let loads = view.nodes.iter().map(|(id, node)| (*id, load(node))).collect();
        let mut plan =
            Self { view, loads, nearness: BTreeMap::new(), busy: BTreeSet::new(), moves: vec![] };
        let running: BTreeMap<_, _> =
            view.running.iter().map(|running| (running.range, running)).collect();
        for range in &view.ranges {
            // However far a move has come, it counts as if it were over.
            let weight = weight(range.bytes);
            match running.get(&range.range) {
                Some(moved) => moved.wanted.iter().for_each(|node| plan.add(*node, weight)),
                None => range.replicas.iter().for_each(|(node, _)| plan.add(*node, weight)),
            }
        }
        view.running.iter().for_each(|running| plan.count(running, 0));
        plan
    }

    fn add(&mut self, node: NodeId, weight: u64) {
        if let Some(load) = self.loads.get_mut(&node) {
            load.weight = load.weight.saturating_add(weight);
        }
    }

    /// The move takes this weight along; its target takes fewer others meanwhile.
    fn count(&mut self, moved: &Move, weight: u64) {
        self.busy.insert(moved.range);
        if let Some(load) = moved.to.and_then(|to| self.loads.get_mut(&to)) {
            load.weight = load.weight.saturating_add(weight);
            load.budget = load.budget.saturating_sub(1);
        }
        if let Some(load) = moved.from.and_then(|from| self.loads.get_mut(&from)) {
            load.weight = load.weight.saturating_sub(weight);
        }
    }

    fn begin(&mut self, range: &RangeView, from: Option<NodeId>, to: Option<NodeId>, why: Why) {
        // A learner on a node that is gone would never be promoted, and hold up the move.
        let stays = |(node, votes): &&(NodeId, bool)| *votes || self.gone(*node).is_none();
        let kept = range.replicas.iter().filter(stays).map(|(node, _)| *node);
        let kept = kept.filter(|node| Some(*node) != from);
        // If the leader is removed, the first node in the list succeeds it.
        let mut wanted: Vec<NodeId> = kept.chain(to).collect();
        wanted.sort_by_key(|node| (self.health(*node) != Health::Open, Some(*node) == to));
        let bytes = if to.is_some() { range.bytes } else { 0 };
        let (conf, leader) = (range.conf, range.leader);
        let breaks_constraints = to.is_some_and(|to| !self.fits(range, to));
        let id = range.range;
        let moved =
            Move { range: id, conf, leader, wanted, from, to, bytes, why, breaks_constraints };
        self.count(&moved, weight(range.bytes));
        self.moves.push(moved);
    }

    fn health(&self, node: NodeId) -> Health {
        // One that is not in the list was removed.
        self.view.nodes.get(&node).map_or(Health::Gone(Gone::Leaves), |node| node.health)
    }

    fn gone(&self, node: NodeId) -> Option<Gone> {
        match self.health(node) {
            Health::Gone(gone) => Some(gone),
            Health::Open | Health::Closed => None,
        }
    }

    /// How near a node is to others: the less, the better.
    fn nearness_to(&self, node: NodeId, others: impl Iterator<Item = NodeId>) -> u64 {
        let locality = |node: NodeId| self.view.nodes.get(&node).map(|node| &node.locality);
        let Some(here) = locality(node) else { return 0 };
        others
            .filter(|other| *other != node)
            .filter_map(locality)
            .map(|at| nearness(here, at))
            .sum()
    }

    /// Steps 1 to 4.
    fn repair(&mut self, range: &RangeView) {
        if self.busy.contains(&range.range) {
            return;
        }
        let nodes = || range.replicas.iter().map(|(node, _)| *node);
        let gone = nodes().find_map(|node| Some((node, self.gone(node)?)));
        let unfinished = range.replicas.iter().any(|(node, votes)| !votes && self.takes(*node));
        let counted = nodes().filter(|node| self.gone(*node).is_none()).count();
        if unfinished {
            // The learner takes another replica's place, or is dropped (rule L8).
            let surplus = || self.worst(range).filter(|_| counted > range.copies);
            let from = gone.map(|(node, _)| node).or_else(surplus);
            return self.begin(range, from, None, Why::Unfinished);
        }
        if let Some(node) = self.outlaw(range).filter(|_| !self.view.paused) {
            return self.begin(range, Some(node), None, Why::Misplaced);
        }
        if counted < range.copies {
            let Some(to) = self.place_for_repair(range) else { return };
            return match gone {
                Some((node, gone)) => self.begin(range, Some(node), Some(to), Why::Gone(gone)),
                None => self.begin(range, None, Some(to), Why::TooFew),
            };
        }
        if let Some((node, gone)) = gone {
            return self.begin(range, Some(node), None, Why::Gone(gone));
        }
        // With an even number of voters, a silent one leaves less room for another failure.
        let is_at_risk = counted.is_multiple_of(2) && !nodes().all(|node| self.takes(node));
        if counted > range.copies && (is_at_risk || !self.view.paused) {
            return self.begin(range, self.worst(range), None, Why::TooMany);
        }
        if self.view.paused {
            return;
        }
        if let Some((from, to)) = nodes()
            .filter(|node| !self.fits(range, *node))
            .find_map(|node| Some((node, self.place_for(range, node)?)))
        {
            return self.begin(range, Some(from), Some(to), Why::Misplaced);
        }
        if let Some((from, to)) = self.toward_leaders(range) {
            return self.begin(range, Some(from), Some(to), Why::Unpreferred);
        }
        self.part(range);
    }

    /// The node whose replica the range can do without best.
    fn worst(&self, range: &RangeView) -> Option<NodeId> {
        let nodes = || range.replicas.iter().map(|(node, _)| *node);
        nodes().max_by_key(|node| {
            (
                self.health(*node) != Health::Open,
                !self.fits(range, *node),
                !self.is_only_preferred(range, *node),
                self.nearness_to(*node, nodes()),
                self.loads.get(node).map_or(0, |load| load.weight),
                *node,
            )
        })
    }

    /// A replica outside of binding constraints, if all nodes within them have a replica and one
    /// of those can lead.
    fn outlaw(&self, range: &RangeView) -> Option<NodeId> {
        let nodes = || range.replicas.iter().map(|(node, _)| *node);
        let outside =
            nodes().find(|node| range.placement.is_binding && !self.fits(range, *node))?;
        let all = self.view.nodes.keys().copied();
        let inside =
            Vec::from_iter(all.filter(|n| self.fits(range, *n) && self.gone(*n).is_none()));
        let holds = |node: &NodeId| range.replicas.contains(&(*node, true)) && self.takes(*node);
        (!inside.is_empty() && inside.iter().all(holds)).then_some(outside)
    }

    /// Whether a node is where the range's leader is preferred, and stays.
    fn is_preferred(&self, range: &RangeView, node: NodeId) -> bool {
        let is_there = |node: &NodeView| node.locality.is_within(&range.placement.leaders);
        self.view.nodes.get(&node).is_some_and(is_there) && self.gone(node).is_none()
    }

    /// Whether no other replica is where the leader is preferred.
    fn is_only_preferred(&self, range: &RangeView, node: NodeId) -> bool {
        let mut others = range.replicas.iter().filter(|(other, _)| *other != node);
        self.is_preferred(range, node) && !others.any(|(other, _)| self.is_preferred(range, *other))
    }

    /// Whether a move leaves a replica where the leader is preferred, if there was one.
    fn keeps_preferred(&self, range: &RangeView, from: NodeId, to: NodeId) -> bool {
        !self.is_only_preferred(range, from) || self.is_preferred(range, to)
    }

    /// The move that gives a range its first replica where the leader is preferred.
    fn toward_leaders(&self, range: &RangeView) -> Option<(NodeId, NodeId)> {
        let nodes = || range.replicas.iter().map(|(node, _)| *node);
        if nodes().any(|node| self.is_preferred(range, node)) {
            return None;
        }
        let from = nodes().max_by_key(|node| (self.nearness_to(*node, nodes()), *node))?;
        Some((from, self.place_for(range, from).filter(|to| self.is_preferred(range, *to))?))
    }

    /// Whether a node meets the range's locality constraints.
    fn fits(&self, range: &RangeView, node: NodeId) -> bool {
        self.view
            .nodes
            .get(&node)
            .is_none_or(|node| node.locality.is_within(&range.placement.within))
    }

    /// Whether a replica that does not vote yet is worth its promotion.
    fn takes(&self, node: NodeId) -> bool {
        self.health(node) == Health::Open
    }

    /// The best node for another replica; `without` is about to lose its own.
    fn place_for(&self, range: &RangeView, without: NodeId) -> Option<NodeId> {
        self.best_place(range, Some(without), 0)
    }

    /// The best node for a missing replica: a copy in the wrong place is better than none. Nodes
    /// that are only busy in this round count, so the range waits for them.
    fn place_for_repair(&self, range: &RangeView) -> Option<NodeId> {
        let here = |node: NodeId| range.replicas.iter().any(|(at, _)| *at == node);
        let open = self.view.nodes.iter().filter(|(id, _)| self.takes(**id) && !here(**id));
        let unmet = open.map(|(_, node)| node.locality.lacks(&range.placement.within)).min()?;
        self.best_place(range, None, if range.placement.is_binding { 0 } else { unmet })
    }

    /// The best of the nodes that fail at most `unmet` of the table's constraints.
    fn best_place(
        &self,
        range: &RangeView,
        without: Option<NodeId>,
        unmet: usize,
    ) -> Option<NodeId> {
        let meets =
            |node: &NodeId| self.view.nodes[node].locality.lacks(&range.placement.within) <= unmet;
        let others = || {
            let nodes = range.replicas.iter().map(|(node, _)| *node);
            nodes.filter(|node| Some(*node) != without && self.gone(*node).is_none())
        };
        let here = |node: NodeId| range.replicas.iter().any(|(at, _)| *at == node);
        let free = self
            .loads
            .iter()
            .filter(|(node, load)| load.budget > 0 && !here(**node) && meets(node));
        let has_preferred = others().any(|node| self.is_preferred(range, node));
        let best = free.min_by_key(|(node, load)| {
            let lacks_preferred = !has_preferred && !self.is_preferred(range, **node);
            (lacks_preferred, self.nearness_to(**node, others()), load.weight, **node)
        });
        best.map(|(node, _)| *node)
    }

    /// Step 4.
    fn part(&mut self, range: &RangeView) {
        let nodes = || range.replicas.iter().map(|(node, _)| *node);
        let total: u64 = nodes().map(|node| self.nearness_to(node, nodes())).sum();
        if total == 0 || total / 2 <= self.least_nearness(range.copies) {
            return;
        }
        let better = |from: NodeId| {
            let to = self.place_for(range, from)?;
            let rest = || nodes().filter(move |node| *node != from);
            let (old, new) = (self.nearness_to(from, rest()), self.nearness_to(to, rest()));
            (new < old && self.keeps_preferred(range, from, to)).then_some((new, from, to))
        };
        if let Some((_, from, to)) = nodes().filter_map(better).min() {
            self.begin(range, Some(from), Some(to), Why::TooNear);
        }
    }

    /// An estimate of the least nearness per pair that `copies` replicas can have.
    fn least_nearness(&mut self, copies: usize) -> u64 {
        if let Some(known) = self.nearness.get(&copies) {
            return *known;
        }
        let open = self.view.nodes.iter().filter(|(_, node)| node.health == Health::Open);
        let mut places: BTreeMap<&Locality, usize> = BTreeMap::new();
        open.for_each(|(_, node)| *places.entry(&node.locality).or_default() += 1);
        let (mut chosen, mut total): (Vec<&Locality>, u64) = (Vec::new(), 0);
        for _ in 0..copies {
            let cost = |at: &Locality| chosen.iter().map(|other| nearness(at, other)).sum::<u64>();
            let free = places.iter().filter(|(_, left)| **left > 0);
            let Some((cost, best)) = free.map(|(at, _)| (cost(at), *at)).min() else { break };
            chosen.push(best);
            total += cost;
            *places.entry(best).or_default() -= 1;
        }
        self.nearness.insert(copies, total);
        total
    }

    /// Step 5.
    fn balance(&mut self) {
        let stays = |node: &NodeId| self.gone(*node).is_none();
        let mut sources: BTreeSet<(u64, NodeId)> =
            self.loads.iter().filter(|(n, _)| stays(n)).map(|(n, l)| (l.weight, *n)).collect();
        let total: u64 = sources.iter().map(|(weight, _)| weight).sum();
        let mean = total / (sources.len().max(1) as u64);
        let slack = if self.view.exactly { 0 } else { mean / 100 * SLACK_PERCENT };
        let mut held: Option<BTreeMap<NodeId, Vec<&RangeView>>> = None;
        while let Some((heavy, from)) = sources.pop_last() {
            let mut targets: Vec<(u64, NodeId)> = self
                .loads
                .iter()
                .filter(|(node, load)| load.budget > 0 && **node != from)
                .map(|(node, load)| (load.weight, *node))
                .filter(|(light, _)| light + slack < heavy)
                .collect();
            if targets.is_empty() {
                return;
            }
            targets.sort_unstable();
            targets.truncate(TARGETS_TRIED);
            let held = held.get_or_insert_with(|| holders(self.view));
            let ranges = held.get(&from).map_or(&[][..], Vec::as_slice);
            let found = targets.into_iter().find_map(|(light, to)| {
                Some((self.to_even_out(ranges, (heavy, from), (light, to))?, to))
            });
            if let Some((range, to)) = found {
                self.begin(range, Some(from), Some(to), Why::Balance);
                let weight = self.loads.get(&from).map_or(0, |load| load.weight);
                sources.insert((weight, from));
            }
        }
    }

    /// The range of the heavy node that makes the two most even.
    fn to_even_out<'r>(
        &self,
        ranges: &[&'r RangeView],
        (heavy, from): (u64, NodeId),
        (light, to): (u64, NodeId),
    ) -> Option<&'r RangeView> {
        let gap = heavy - light;
        let fits = |range: &&&RangeView| {
            let nodes = || range.replicas.iter().map(|(node, _)| *node).filter(|n| *n != from);
            !self.busy.contains(&range.range)
                && range.replicas.len() == range.copies
                && weight(range.bytes) / 4 * 5 <= gap
                && nodes().all(|node| node != to)
                && self.fits(range, to)
                && self.keeps_preferred(range, from, to)
                && self.nearness_to(to, nodes()) <= self.nearness_to(from, nodes())
        };
        let best = ranges.iter().filter(fits).min_by_key(|range| {
            let off = weight(range.bytes).abs_diff(gap / 2);
            // Prefer a range that is led elsewhere, so that no leadership has to move.
            (off / REPLICA_WEIGHT, range.leader == from, range.range)
        });
        best.copied()
    }
}

fn holders(view: &View) -> BTreeMap<NodeId, Vec<&RangeView>> {
    let mut held: BTreeMap<NodeId, Vec<&RangeView>> = BTreeMap::new();
    for range in &view.ranges {
        for (node, _) in &range.replicas {
            held.entry(*node).or_default().push(range);
        }
    }
    held
}
