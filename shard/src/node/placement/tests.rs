//! A model cluster, in which decided moves happen at once, until nothing moves any more.

use std::collections::BTreeMap;

use super::*;

const MIB: u64 = 1 << 20;

/// A cluster in which every move that was decided happens at once.
#[derive(Default)]
struct World {
    view: View,
    moved: Vec<Move>,
}

impl World {
    fn empty(per_node: usize) -> Self {
        Self { view: View { per_node, ..View::default() }, moved: Vec::new() }
    }

    fn with_nodes(nodes: std::ops::RangeInclusive<u64>) -> Self {
        let mut world = Self::empty(2);
        nodes.for_each(|node| world.join(node, ""));
        world
    }

    fn join(&mut self, node: u64, locality: &str) {
        let locality = locality.parse().expect("a locality");
        self.view.nodes.insert(NodeId(node), NodeView { locality, health: Health::Open });
    }

    fn set(&mut self, node: u64, health: Health) {
        self.view.nodes.get_mut(&NodeId(node)).expect("it is there").health = health;
    }

    fn range(&mut self, bytes: u64, nodes: &[u64]) {
        let range = RangeId(self.view.ranges.len() as u64 + 1);
        let replicas: Vec<_> = nodes.iter().map(|node| (NodeId(*node), true)).collect();
        let leader = replicas[0].0;
        let placement = Placement::default();
        let (conf, copies) = (1, 3);
        self.view.ranges.push(RangeView {
            range,
            replicas,
            conf,
            leader,
            bytes,
            copies,
            placement,
        });
    }

    /// One round; whether anything moved.
    fn round(&mut self) -> bool {
        let moves = decide(&self.view);
        for moved in &moves {
            let at = usize::try_from(moved.range.0 - 1).expect("few");
            let range = &mut self.view.ranges[at];
            assert_eq!(range.range, moved.range);
            let voters = |r: &RangeView| {
                r.replicas.iter().filter(|(n, _)| self.view.nodes[n].health == Health::Open).count()
            };
            let before = voters(range);
            range.replicas = moved.wanted.iter().map(|node| (*node, true)).collect();
            assert!(voters(range) >= before.min(range.copies), "{moved:?}");
            if !moved.wanted.contains(&range.leader) {
                range.leader = moved.wanted[0];
            }
        }
        let any = !moves.is_empty();
        self.moved.extend(moves);
        any
    }

    /// Until nothing moves any more.
    fn settle(&mut self, rounds_max: usize) -> usize {
        let rounds = (0..rounds_max).find(|_| !self.round());
        rounds.unwrap_or_else(|| panic!("still moving: {:?}", self.moved.last()))
    }

    fn weights(&self) -> BTreeMap<NodeId, u64> {
        let mut weights = self.view.nodes.keys().map(|node| (*node, 0)).collect::<BTreeMap<_, _>>();
        for range in &self.view.ranges {
            for (node, _) in &range.replicas {
                *weights.get_mut(node).expect("it is there") += weight(range.bytes);
            }
        }
        weights
    }

    /// The lightest and the heaviest open node, in percent of the mean.
    fn spread(&self) -> (u64, u64) {
        let open = |node: &NodeId| self.view.nodes[node].health == Health::Open;
        let weights: Vec<u64> =
            self.weights().into_iter().filter(|(n, _)| open(n)).map(|(_, weight)| weight).collect();
        let mean = weights.iter().sum::<u64>() / weights.len() as u64;
        let percent = |weight: Option<&u64>| weight.expect("a node") * 100 / mean;
        (percent(weights.iter().min()), percent(weights.iter().max()))
    }
}

#[test]
fn a_node_that_joins_gets_its_share_and_then_all_is_quiet() {
    let mut world = World::with_nodes(1..=3);
    (0..64).for_each(|_| world.range(16 * MIB, &[1, 2, 3]));
    assert!(!world.round(), "there is nobody else");
    world.join(4, "");
    world.settle(100);
    world.join(5, "");
    world.settle(100);
    let (least, most) = world.spread();
    assert!(least >= 90 && most <= 110, "{least} % to {most} %");
    assert!(world.moved.iter().all(|moved| moved.why == Why::Balance));
    // Not one more than the new nodes have.
    assert!(world.moved.len() <= 64 * 3 / 4 + 64 * 3 / 5, "{}", world.moved.len());
}

#[test]
fn replicas_of_a_node_that_is_gone_are_replaced_and_never_before_that() {
    let mut world = World::with_nodes(1..=5);
    let nodes = [[1, 2, 3], [2, 3, 4], [3, 4, 5], [4, 5, 1], [5, 1, 2]];
    (0..30).for_each(|i| world.range(MIB, &nodes[i % 5]));
    world.set(3, Health::Closed);
    assert!(!world.round(), "it may come back");
    world.set(3, Health::Gone(Gone::Lost));
    world.settle(100);
    assert_eq!(world.weights()[&NodeId(3)], 0);
    assert!(world.view.ranges.iter().all(|range| range.replicas.len() == 3));
    assert!(world.moved.iter().any(|moved| moved.why == Why::Gone(Gone::Lost)));
    // With three of five left, every node has every range.
    world.set(5, Health::Gone(Gone::Leaves));
    world.settle(100);
    assert_eq!(world.weights()[&NodeId(5)], 0);
    world.set(1, Health::Gone(Gone::Lost));
    assert!(!world.round(), "there is no third node");
}

#[test]
fn replicas_stand_in_different_zones_where_there_are_some() {
    let mut world = World::empty(2);
    for (node, zone) in (1..).zip(["a", "a", "a", "b", "b", "c"]) {
        world.join(node, &format!("region=eu,zone={zone}"));
    }
    (0..20).for_each(|_| world.range(MIB, &[1, 2, 3]));
    world.settle(200);
    for range in &world.view.ranges {
        let places: std::collections::BTreeSet<_> =
            range.replicas.iter().map(|(node, _)| &world.view.nodes[node].locality).collect();
        assert_eq!(places.len(), 3, "{range:?}");
    }
    // The zone of a lost node has no other: any node will do.
    world.set(6, Health::Gone(Gone::Lost));
    world.settle(200);
    assert_eq!(world.weights()[&NodeId(6)], 0);
}

#[test]
fn changes_that_were_cut_off_are_ended() {
    let mut world = World::with_nodes(1..=4);
    world.range(MIB, &[1, 2, 3]);
    world.view.ranges[0].replicas.push((NodeId(4), false));
    let first = decide(&world.view).remove(0);
    assert_eq!((first.why, first.wanted.len()), (Why::Unfinished, 3), "never a fourth voter");
    world.view.ranges[0].replicas[3].1 = true;
    world.range(MIB, &[1, 2, 3]);
    let then = decide(&world.view).remove(0);
    assert_eq!((then.why, then.to, then.wanted.len()), (Why::TooMany, None, 3));
    assert!(then.wanted.contains(&NodeId(4)), "the others have more");
    // What is on its way is not asked for again.
    world.view.running = vec![then];
    assert!(decide(&world.view).is_empty());
}

/// A thousand nodes, a hundred thousand ranges: some are lost, others join, and one zone had all.
#[test]
fn a_large_cluster_settles_without_taking_anything_back() {
    const NODES: u64 = 1_000;
    let mut world = World::empty(50);
    (1..=NODES).for_each(|node| world.join(node, &format!("zone={}", node % 5)));
    for range in 0..100_000_u64 {
        // Few nodes have most of the first ranges.
        let first = if range < 2_000 { range % 50 } else { range % NODES };
        let node = |i: u64| (first + i) % NODES + 1;
        world.range(16 * MIB + range % 7 * MIB, &[node(0), node(1), node(2)]);
    }
    (1..=10).for_each(|node| world.set(node * 97, Health::Gone(Gone::Lost)));
    (1..=20).for_each(|node| world.join(NODES + node, &format!("zone={}", node % 5)));
    world.settle(500);
    let (least, most) = world.spread();
    assert!(least >= 85 && most <= 115, "{least} % to {most} %");
    (1..=10).for_each(|node| assert_eq!(world.weights()[&NodeId(node * 97)], 0));
    let mut seen = BTreeMap::new();
    for moved in world.moved.iter().filter(|moved| moved.why == Why::Balance) {
        let back = (moved.range, moved.to, moved.from);
        assert!(!seen.contains_key(&back), "{moved:?} was taken back");
        seen.insert((moved.range, moved.from, moved.to), ());
    }
}

#[test]
fn replicas_go_where_the_table_wants_them() {
    let mut world = World::empty(2);
    for node in 1..=8 {
        world.join(node, if node <= 4 { "region=eu" } else { "region=us" });
    }
    for _ in 0..12 {
        world.range(5 * MIB, &[1, 2, 5]);
    }
    world.settle(100);
    world.view.ranges[0].placement.within = "region=us".parse().expect("a locality");
    world.view.ranges[1].copies = 5;
    world.view.ranges[2].placement.within = "region=mars".parse().expect("a locality");
    let before = world.view.ranges[2].replicas.clone();
    world.settle(100);
    let nodes = |at: usize| world.view.ranges[at].replicas.iter().map(|(node, _)| node.0);
    assert!(nodes(0).all(|node| node > 4) && nodes(0).count() == 3, "{:?}", world.view.ranges[0]);
    assert_eq!(nodes(1).count(), 5);
    assert_eq!(world.view.ranges[2].replicas, before, "there is no such place");
    world.view.ranges[1].copies = 3;
    world.settle(100);
    assert_eq!(world.view.ranges[1].replicas.len(), 3);
}

fn at(locality: &str) -> Locality {
    locality.parse().expect("a locality")
}

#[test]
fn every_range_keeps_a_replica_where_its_leader_is_preferred() {
    let mut world = World::empty(2);
    (1..=10).for_each(|node| world.join(node, &format!("region=r{}", node % 5)));
    for _ in 0..40 {
        world.range(5 * MIB, &[1, 2, 3]);
    }
    world.view.ranges.iter_mut().for_each(|range| range.placement.leaders = at("region=r0"));
    for lost in [None, Some(5)] {
        lost.into_iter().for_each(|node| world.set(node, Health::Gone(Gone::Lost)));
        world.settle(500);
        for range in 0..world.view.ranges.len() {
            let regions =
                BTreeSet::from_iter(nodes_of(&world, range).into_iter().map(|node| node % 5));
            assert!(regions.len() == 3 && regions.contains(&0), "{range:?}");
        }
    }
}

#[test]
fn binding_constraints_cost_replicas_before_they_are_broken() {
    let mut world = World::empty(2);
    (1..=5).for_each(|node| world.join(node, if node <= 3 { "country=ch" } else { "country=us" }));
    world.range(MIB, &[1, 4, 5]);
    world.view.ranges[0].placement =
        Placement { within: at("country=ch"), is_binding: true, ..Placement::default() };
    world.settle(10);
    assert_eq!(nodes_of(&world, 0), [1, 2, 3]);
    world.set(3, Health::Gone(Gone::Lost));
    assert_eq!(decide(&world.view), []);
    world.view.ranges[0].replicas[..].sort();
    world.view.ranges[0].replicas[2].0 = NodeId(4);
    let moves = decide(&world.view);
    assert_eq!(Vec::from_iter(moves.iter().map(|m| (m.from, m.to))), [(Some(NodeId(4)), None)]);
}

#[test]
fn while_moves_are_paused_only_what_is_lost_is_replaced() {
    let mut world = World::with_nodes(1..=5);
    for _ in 0..20 {
        world.range(5 * MIB, &[1, 2, 3]);
    }
    world.view.paused = true;
    assert!(!world.round(), "{:?}", world.moved);
    world.set(1, Health::Gone(Gone::Lost));
    world.settle(100);
    assert!(world.moved.iter().all(|moved| moved.why == Why::Gone(Gone::Lost)));
    world.view.paused = false;
    assert!(world.round());
}

#[test]
fn the_ranges_of_one_table_are_spread_though_the_nodes_are_even() {
    let mut world = World::with_nodes(1..=6);
    (0..4).for_each(|_| world.range(8 * MIB, &[1, 2, 3]));
    (0..4).for_each(|_| world.range(8 * MIB, &[4, 5, 6]));
    assert_eq!(decide(&world.view), []);
    let table = (1..=4).map(RangeId).collect();
    let moves = spread(&world.view, &table);
    assert_eq!(moves.len(), 4);
    assert!(moves.iter().all(|moved| table.contains(&moved.range) && moved.to > Some(NodeId(3))));
}

#[test]
fn a_move_that_is_under_way_causes_no_others() {
    let mut world = World::with_nodes(1..=4);
    for nodes in [[1, 2, 3], [1, 2, 4], [1, 3, 4], [2, 3, 4]] {
        world.range(0, &nodes);
    }
    for nodes in [[1, 2, 3], [1, 2, 3], [1, 2, 4], [1, 3, 4]] {
        world.range(64 * MIB, &nodes);
    }
    world.view.running = decide(&world.view);
    let [Move { range, to: Some(to), .. }] = world.view.running[..] else {
        panic!("one move makes them even: {:?}", world.view.running);
    };
    let moving =
        world.view.ranges.iter_mut().find(|view| view.range == range).expect("it is there");
    moving.replicas.push((to, false));
    assert_eq!(decide(&world.view), []);
    // Cut off before the old replica has gone, it is ended, and no more than that.
    world.view.running.clear();
    world
        .view
        .ranges
        .iter_mut()
        .flat_map(|view| &mut view.replicas)
        .for_each(|replica| replica.1 = true);
    let whys: Vec<Why> = decide(&world.view).iter().map(|moved| moved.why).collect();
    assert_eq!(whys, [Why::TooMany]);
}

fn nodes_of(world: &World, range: usize) -> Vec<u64> {
    let mut nodes: Vec<u64> = world.view.ranges[range].replicas.iter().map(|(n, _)| n.0).collect();
    nodes.sort_unstable();
    nodes
}

#[test]
fn a_constraint_that_no_node_meets_does_not_stop_repair() {
    for gone in [Gone::Lost, Gone::Leaves, Gone::Full] {
        let mut world = World::with_nodes(1..=4);
        world.range(MIB, &[1, 2, 3]);
        world.range(MIB, &[1]);
        world
            .view
            .ranges
            .iter_mut()
            .for_each(|r| r.placement.within = "zone=typo".parse().expect("one"));
        world.set(3, Health::Gone(gone));
        world.settle(10);
        assert_eq!([nodes_of(&world, 0), nodes_of(&world, 1)], [[1, 2, 4], [1, 2, 4]]);
        assert!(world.moved.iter().all(|moved| moved.breaks_constraints));
    }
}

#[test]
fn a_replica_leaves_its_zone_for_the_closest_node_and_returns() {
    let mut world = World::empty(2);
    (1..=3).for_each(|node| world.join(node, "region=eu,zone=a"));
    world.join(4, "region=us,zone=c");
    world.join(5, "region=eu,zone=b");
    world.range(MIB, &[1, 2, 3]);
    world.view.ranges[0].placement.within = "region=eu,zone=a".parse().expect("a locality");
    world.set(3, Health::Gone(Gone::Lost));
    world.settle(10);
    assert_eq!(nodes_of(&world, 0), [1, 2, 5]);
    world.set(3, Health::Open);
    world.settle(10);
    assert_eq!(nodes_of(&world, 0), [1, 2, 3]);
}

#[test]
fn repair_waits_for_a_busy_node_that_meets_the_constraints() {
    let mut world = World::empty(1);
    (1..=4).for_each(|node| world.join(node, "region=eu"));
    world.join(5, "region=us");
    (0..5).for_each(|_| world.range(MIB, &[1, 2, 3]));
    world
        .view
        .ranges
        .iter_mut()
        .for_each(|r| r.placement.within = "region=eu".parse().expect("one"));
    world.set(3, Health::Gone(Gone::Lost));
    world.settle(20);
    assert!(world.moved.iter().all(|moved| moved.to == Some(NodeId(4))), "{:?}", world.moved);
}

#[test]
fn emptying_the_last_node_of_a_zone_warns() {
    let warned = |leaving: u64, within: &str| {
        let mut world = World::empty(2);
        for (node, zone) in [(1, "zone=a"), (2, "zone=b"), (3, "zone=c"), (4, "zone=a")] {
            world.join(node, zone);
        }
        world.range(MIB, &[1, 2, 3]);
        world.view.ranges[0].placement.within = within.parse().expect("a locality");
        world.set(leaving, Health::Gone(Gone::Leaves));
        warnings(&world.view, NodeId(leaving), &emptying(&world.view, NodeId(leaving)))
    };
    assert!(warned(1, "").is_empty(), "node 4 is in the same zone");
    assert!(matches!(&warned(3, "")[..], [only] if only.contains("zone=c")));
    assert!(matches!(&warned(3, "zone=c")[..], [_, second] if second.contains("constraints")));
}

#[test]
fn a_range_with_bound_keys_and_others_awaits_its_split() {
    use quorate_proto::{PlacedSpan, Placements, pb};
    let span = |start: &'static str, end: &'static str, is_binding| PlacedSpan {
        start: start.into(),
        end: end.into(),
        placement: Placement { is_binding, ..Placement::default() },
    };
    let spans = vec![span("b", "d", true), span("d", "f", true), span("m", "p", false)];
    let placements = Placements { spans, ..Placements::default() };
    let waits = |(start, end): (&'static str, &'static str)| {
        let range =
            pb::RangeDescriptor { start: start.into(), end: end.into(), ..Default::default() };
        crate::node::mover::awaits_split(&range, &placements)
    };
    assert_eq!([("b", "f"), ("a", "c"), ("e", "")].map(waits), [true; 3]);
    assert_eq!([("b", "d"), ("a", "b"), ("f", "")].map(waits), [false; 3]);
}
