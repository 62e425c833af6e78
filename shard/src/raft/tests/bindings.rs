//! Rules E5 and E6: leases that rest on bindings. `Cluster::settle` fails if two nodes hold one.

use quorate_txn::clock::PhysicalClock as _;
use quorate_txn::injected_bugs::assert_found;

use super::*;

/// A range that has been written and is quiet everywhere: its leader, and the two followers.
fn at_rest(seed: u64) -> (Cluster, u64, [u64; 2]) {
    let mut cluster = Cluster::new(3, seed);
    cluster.write(RANGE, "k", "v");
    cluster.wait("all are quiet", |c| (1..=3).all(|node| c.quiet(node, RANGE)));
    let leader = cluster.leader(RANGE).unwrap();
    (cluster, leader, [1 + leader % 3, 1 + (leader + 1) % 3])
}

fn term(cluster: &Cluster, node: u64) -> u64 {
    cluster.nodes[&node].handle().lease(RANGE).unwrap().term
}

fn has_other_leader(cluster: &Cluster, old: u64) -> bool {
    (1..=3).any(|node| node != old && cluster.nodes[&node].serves(RANGE))
}

#[test]
fn a_range_sends_only_its_entries_and_their_commit() {
    let (mut cluster, leader, followers) = at_rest(1);
    let before = cluster.sum("messages_sent");
    cluster.run(5 * SECOND);
    assert_eq!(cluster.sum("messages_sent"), before);
    cluster.write(RANGE, "k", "once");
    cluster.run(5 * SECOND);
    assert_eq!(cluster.sum("messages_sent"), before + 8);
    assert!(followers.iter().all(|node| cluster.nodes[node].value("k").unwrap() == "once"));
    for _ in 0..40 {
        cluster.write(RANGE, "k", "often");
        cluster.run(TICK / 2);
    }
    cluster.run(SECOND);
    assert_eq!(cluster.sum("messages_sent"), before + 8 + 40 * 4 + 4);
    assert_eq!(cluster.leader(RANGE), Some(leader));
}

#[test]
fn a_successor_serves_once_the_promises_have_expired() {
    for seed in 0..6 {
        let (mut cluster, old, _) = at_rest(seed);
        if seed % 2 == 0 {
            // One follower lacks this entry, and must not hold up the other.
            cluster.write(RANGE, "k", "last");
            cluster.write(RANGE, "k", "very last");
        }
        cluster.kill(old);
        let gap = cluster.wait("another serves", |c| c.leader(RANGE).is_some());
        assert!(gap <= LEADER_WAIT + TICK / 2, "{gap:?}");
        let new = cluster.leader(RANGE).unwrap();
        assert_eq!(cluster.propose(new, RANGE, "a=1"), Err(ProposeError::NotYet));
        cluster.write(RANGE, "a", "1");
    }
}

#[test]
fn a_broken_link_starts_no_election() {
    let (mut cluster, leader, [cut, other]) = at_rest(2);
    let campaigns = cluster.sum("campaigns");
    cluster.router.cut(NodeId(leader), NodeId(cut));
    cluster.run(5 * SECOND);
    cluster.write(RANGE, "k", "meanwhile");
    cluster.run(5 * SECOND);
    cluster.router.heal();
    cluster.wait_value(cut, "k", "meanwhile");
    assert_eq!(cluster.sum("campaigns"), campaigns);
    cluster.kill(other);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(RANGE), Some(leader));
}

#[test]
fn a_leader_that_restarts_at_once_is_replaced() {
    let (mut cluster, leader, _) = at_rest(3);
    let before = term(&cluster, leader);
    cluster.kill(leader);
    cluster.start(leader);
    let gap = cluster.wait("somebody serves", |c| c.leader(RANGE).is_some());
    assert!(gap <= LEADER_WAIT + 3 * TICK, "{gap:?}");
    assert_eq!(term(&cluster, cluster.leader(RANGE).unwrap()), before + 1);
}

/// The leader's node goes on sending rounds, so only a release frees its followers.
#[test]
fn followers_find_out_that_their_leader_is_gone_although_its_release_was_lost() {
    let (mut cluster, leader, followers) = at_rest(4);
    followers.iter().for_each(|node| cluster.router.cut(NodeId(leader), NodeId(*node)));
    cluster.nodes[&leader].handle().remove(RANGE, PeerId(100 * RANGE.0 + leader));
    cluster.settle();
    cluster.router.heal();
    cluster.run(3 * SECOND);
    assert_eq!(cluster.leader(RANGE), None);
    cluster.wait("another serves", |c| c.leader(RANGE).is_some());
}

#[test]
fn a_range_that_gets_epochs_keeps_its_leader_and_stops_its_heartbeats() {
    let mut cluster = Cluster::before_epochs(3, 5);
    let leader = cluster.wait_writable(RANGE);
    (1..=3).for_each(|node| cluster.nodes[&node].handle().note_folder_format(FORMATS[0]));
    cluster.propose(leader, RANGE, "rise").unwrap();
    for _ in 0..50 {
        cluster.run(TICK);
        assert_eq!(cluster.leader(RANGE), Some(leader));
    }
    let frames = cluster.sum("frames_sent");
    cluster.run(5 * SECOND);
    assert_eq!((cluster.leader(RANGE), cluster.sum("frames_sent")), (Some(leader), frames));
}

/// The followers restart behind a cut, while the leader still trusts their promises.
#[test]
fn restarted_followers_keep_their_promises() {
    for seed in 0..12 {
        let (mut cluster, old, followers) = at_rest(seed);
        for node in followers {
            cluster.router.cut(NodeId(old), NodeId(node));
            cluster.kill(node);
            cluster.start(node);
        }
        cluster.wait("another serves", |c| has_other_leader(c, old));
    }
}

/// A follower that cannot reach the leader restarts, and asks the bound one for its vote.
#[test]
fn a_bound_follower_gives_no_vote() {
    let (mut cluster, leader, [cut, _]) = at_rest(6);
    cluster.router.cut(NodeId(leader), NodeId(cut));
    cluster.kill(cut);
    cluster.start(cut);
    cluster.run(5 * SECOND);
    assert!(cluster.metric_of(cut, "campaigns") > 0);
    assert_eq!(cluster.leader(RANGE), Some(leader));
}

/// The followers elect another while the leader's workers stand still, and then answer its rounds.
#[test]
fn an_old_lease_does_not_return() {
    let (mut cluster, old, followers) = at_rest(7);
    followers.iter().for_each(|node| cluster.router.cut(NodeId(old), NodeId(*node)));
    for step in 0..300 {
        if step == 150 {
            cluster.router.heal();
        }
        cluster.advance(TICK / 10);
        followers.iter().for_each(|node| cluster.pass(*node));
    }
    assert!(has_other_leader(&cluster, old) && !cluster.nodes[&old].serves(RANGE));
    cluster.write(RANGE, "k", "later");
    cluster.wait_value(old, "k", "later");
}

/// A second process of the leader's node waits for long, and is admitted while the first one leads.
#[test]
fn a_second_process_outwaits_the_lease_of_the_first() {
    for seed in 0..12 {
        let (mut cluster, leader, followers) = at_rest(seed);
        let first = cluster.swap_process(leader, None).unwrap();
        let lease = first.handle().group(RANGE).unwrap();
        cluster.start(leader);
        let second = cluster.swap_process(leader, Some(first)).unwrap();
        second.handle().group(RANGE).unwrap().wait_outside();
        cluster.run(2 * SECOND);
        let _first = cluster.swap_process(leader, Some(second));
        cluster.nodes[&leader].handle().let_in(RANGE);
        assert!(lease.lease().valid_at(cluster.nodes[&leader].clock.monotonic()));
        followers.iter().for_each(|node| cluster.nodes[node].handle().want(RANGE));
        cluster.wait("another serves", |c| c.leader(RANGE).is_some());
        assert!(!lease.lease().valid_at(cluster.nodes[&leader].clock.monotonic()));
    }
}

/// The third replica is released by the transfer, and learns of the winner only much later.
#[test]
fn a_voter_leaves_the_winner_time_to_announce_itself() {
    for seed in 0..4 {
        let (mut cluster, old, [new, third]) = at_rest(seed);
        let before = term(&cluster, old);
        let (answer, _outcome) = tokio::sync::oneshot::channel();
        let transfer = Input::Transfer { range: RANGE, to: NodeId(new), answer };
        cluster.nodes[&old].handle().shared.post(RANGE, transfer);
        while term(&cluster, new) == before {
            [old, third, new].into_iter().for_each(|node| cluster.pass(node));
            cluster.advance(TICK / 10);
        }
        let campaigns = cluster.sum("campaigns");
        for _ in 0..FIRST_ELECTION_TICKS_MAX {
            [old, third].into_iter().for_each(|node| cluster.pass(node));
            cluster.advance(TICK);
        }
        cluster.wait("the winner serves", |c| c.leader(RANGE) == Some(new));
        assert_eq!((term(&cluster, new), cluster.sum("campaigns")), (before + 1, campaigns));
    }
}

/// The node still answers rounds, so the lease rests on it.
#[test]
fn a_lead_is_not_handed_to_a_node_whose_disk_hangs() {
    let (mut cluster, leader, [hung, _]) = at_rest(8);
    cluster.nodes[&hung].handle().set_disk_hangs(true);
    cluster.run(SECOND);
    let handle = cluster.nodes[&leader].handle();
    let refused = cluster.drive(async move { handle.transfer(RANGE, NodeId(hung)).await });
    assert!(matches!(refused, Err(ChangeError::NotNow(_))), "{refused:?}");
}

#[test]
fn planted_mistakes_are_found() {
    assert_found("E5", Bug::PromisesForgotten, restarted_followers_keep_their_promises);
    assert_found("E5", Bug::PromisesForgotten, a_second_process_outwaits_the_lease_of_the_first);
    assert_found("E5", Bug::BoundReplicaVotes, a_bound_follower_gives_no_vote);
    assert_found("E5", Bug::SupportUnnumbered, an_old_lease_does_not_return);
    assert_found("E6", Bug::OffsetUnawaited, a_successor_serves_once_the_promises_have_expired);
}
