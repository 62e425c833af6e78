//! The promises under delays, losses, restarts and drifting clocks.

use std::time::Duration;

use proptest::prelude::*;
use quorate_proto::epochs::Silence;
use quorate_proto::pb::epoch_request::Step;
use quorate_proto::pb::liveness::Body;
use quorate_proto::{NodeId, Timestamp, pb};

use super::{Asking, Grantor, Now, Rounds};
use crate::config::{
    EPOCH_LEASE, EPOCH_WAIT, LEASE_WAIT, MAX_CLOCK_OFFSET, RAFT_TICK, ROUND_INTERVAL,
};

const HOLDER: NodeId = NodeId(1);
const SUPPORTER: NodeId = NodeId(2);
const LIFE: u64 = 77;
const WELL: Asking = Asking { is_well: true, epoch: 5, digest: 0, admit_until: 0 };

fn round_in(message: pb::Liveness) -> pb::Round {
    let Some(Body::Round(round)) = message.body else { panic!("not a round") };
    round
}

#[derive(Debug, Clone)]
enum Event {
    Pass(u64),
    Send,
    /// The round or the answer at this place arrives. It may arrive again.
    Arrive(prop::sample::Index),
    Return(prop::sample::Index),
    Vote,
    RestartHolder,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => (0..350_u64).prop_map(Event::Pass),
        4 => Just(Event::Send),
        4 => any::<prop::sample::Index>().prop_map(Event::Arrive),
        4 => any::<prop::sample::Index>().prop_map(Event::Return),
        4 => Just(Event::Vote),
        1 => Just(Event::RestartHolder),
    ]
}

/// One of the last three messages.
fn recent<T>(messages: &[T], place: prop::sample::Index) -> Option<&T> {
    messages.iter().rev().nth(place.index(3))
}

proptest! {
    /// The holders' clock is a tenth slower, and an earlier incarnation may still run.
    #[test]
    fn a_promise_is_kept_for_as_long_as_it_is_trusted(
        events in prop::collection::vec(event(), 0..300),
    ) {
        let mut now = Duration::ZERO;
        let mut holders = vec![Rounds::new(HOLDER, LIFE, now)];
        let mut supporter = Rounds::new(SUPPORTER, 1000, now);
        let mut rounds = Vec::new();
        let mut answers = Vec::new();
        for event in events {
            let slow = now * 9 / 10;
            match event {
                Event::Pass(millis) => {
                    now += Duration::from_millis(millis);
                    supporter.look(now, false);
                }
                Event::Send => {
                    let holder = holders.last_mut().unwrap();
                    holder.add_peer(SUPPORTER);
                    rounds.push(round_in(holder.begin(WELL, slow).remove(0).1));
                }
                Event::Arrive(place) => {
                    let answer = |round| supporter.answer(HOLDER, round, true, now);
                    answers.extend(recent(&rounds, place).map(answer));
                }
                Event::Return(place) => {
                    let Some(answer) = recent(&answers, place) else { continue };
                    for holder in &mut holders {
                        holder.note_answer(SUPPORTER, answer, true, slow);
                    }
                }
                Event::Vote => _ = supporter.revoke(HOLDER),
                Event::RestartHolder => {
                    holders.push(Rounds::new(HOLDER, LIFE + holders.len() as u64, slow));
                }
            }
            for holder in &holders {
                let support = holder.support_from(SUPPORTER).unwrap_or_default();
                let is_trusted = now * 9 / 10 < holder.trusted_until(SUPPORTER, support);
                prop_assert!(!is_trusted || supporter.is_promised(HOLDER, support));
            }
        }
    }
}

/// Three nodes, whose messages arrive at once.
struct Trio {
    nodes: Vec<Rounds>,
    now: Duration,
    /// The epochs that the second node was asked to renew for the first.
    asked: Vec<u64>,
}

impl Trio {
    fn new() -> Self {
        let ids = [1, 2, 3].map(NodeId);
        let mut nodes = Vec::from_iter(ids.map(|id| Rounds::new(id, id.0 << 20, Duration::ZERO)));
        for node in &mut nodes {
            node.set_members(&ids);
            node.expect_rounds_of_all();
        }
        let mut trio = Self { nodes, now: Duration::ZERO, asked: Vec::new() };
        trio.run(LEASE_WAIT, |_, _| true);
        trio
    }

    fn run(&mut self, span: Duration, passes: impl Fn(u64, u64) -> bool) {
        let end = self.now + span;
        self.asked.clear();
        while self.now < end {
            self.now += RAFT_TICK;
            for from in 1..=3 {
                self.nodes[from as usize - 1].look(self.now, false);
                for (NodeId(via), message) in self.nodes[from as usize - 1].begin(WELL, self.now) {
                    let to = message.to_node;
                    if !passes(from, via) || via != to && !passes(via, to) {
                        continue;
                    }
                    let round = round_in(message);
                    self.asked.extend((from == 1 && to == 2).then_some(round.epoch));
                    let receiver = &mut self.nodes[to as usize - 1];
                    let answer = receiver.answer(NodeId(from), &round, via == to, self.now);
                    if passes(via, from) && (via == to || passes(to, via)) {
                        let sender = &mut self.nodes[from as usize - 1];
                        sender.note_answer(NodeId(to), &answer, via == to, self.now);
                    }
                }
            }
        }
    }

    fn silences_at_second(&self) -> Vec<(NodeId, Silence)> {
        self.nodes[1].silences(self.now).into_iter().collect()
    }
}

#[test]
fn a_broken_link_ends_the_short_promise_but_not_the_epoch() {
    let mut trio = Trio::new();
    assert_eq!(trio.silences_at_second(), []);
    trio.run(3 * LEASE_WAIT, |from, to| from + to != 3);
    assert_eq!(trio.silences_at_second(), [(HOLDER, Silence::ReachedBy(NodeId(3)))]);
    assert!(!trio.asked.is_empty() && trio.asked.iter().all(|epoch| *epoch == WELL.epoch));
    trio.run(LEASE_WAIT, |_, _| true);
    assert_eq!(trio.silences_at_second(), []);
}

#[test]
fn a_node_that_sends_but_receives_nothing_loses_both_promises() {
    let mut trio = Trio::new();
    trio.run(3 * LEASE_WAIT, |_, to| to != HOLDER.0);
    assert_eq!(trio.silences_at_second(), [(HOLDER, Silence::Down)]);
    assert_eq!(trio.asked.last(), Some(&0));
    assert!(!trio.nodes[0].is_answered(trio.now) && trio.nodes[1].is_answered(trio.now));
}

#[test]
fn a_stall_of_all_nodes_is_no_silence() {
    let mut trio = Trio::new();
    let changes = trio.nodes[1].changes();
    trio.now += 10 * LEASE_WAIT;
    trio.nodes[1].look(trio.now, false);
    assert_eq!(trio.nodes[1].changes(), changes);
    trio.run(RAFT_TICK, |_, _| true);
    assert!(trio.silences_at_second().is_empty() && !trio.nodes[1].revoke(HOLDER));
}

#[test]
fn a_node_of_an_older_release_is_not_silent() {
    let mut rounds = Rounds::new(SUPPORTER, LIFE, Duration::ZERO);
    // It has gone back to that release after one round.
    rounds.answer(HOLDER, &pb::Round { asks: true, ..Default::default() }, true, Duration::ZERO);
    for tick in 1..20 {
        rounds.look(RAFT_TICK * tick, false);
    }
    assert!(!rounds.is_silent(HOLDER));
    rounds.expect_rounds_of_all();
    assert!(rounds.is_silent(HOLDER));
}

/// The meta range, with the row of one node.
struct Meta {
    grantor: Grantor,
    row: Option<pb::EpochState>,
    time: Duration,
}

impl Meta {
    fn new(row: Option<pb::EpochState>) -> Self {
        let time = Duration::from_secs(100);
        let mut meta = Self { grantor: Grantor::new(1, time), row, time };
        meta.elect();
        meta
    }

    fn now(&self) -> Now {
        let clock = Timestamp::from_duration(self.time);
        Now { monotonic: self.time, clock, max_offset: MAX_CLOCK_OFFSET }
    }

    fn elect(&mut self) {
        self.grantor = Grantor::new(self.grantor.term() + 1, self.time);
        self.grantor.load(self.row.as_slice(), self.time);
    }

    fn apply(&mut self, command: Option<pb::EpochCommand>) -> pb::EpochState {
        if let Some(command) = command {
            self.row.get_or_insert_default().merge(&command.state.unwrap());
            self.grantor.load(self.row.as_slice(), self.time);
        }
        self.row.unwrap()
    }

    fn step(&mut self, step: Step) -> pb::EpochState {
        self.time += Duration::from_millis(1);
        let command = self.grantor.step(HOLDER, step, self.now());
        self.apply(command)
    }

    fn begin(&self, nonce: u64) -> Step {
        let life = Some(pb::FolderLife { nonce, batches: 0 });
        Step::Begin(pb::BeginEpoch { life, asked_at: self.now().clock.next().0 })
    }

    fn renew(&mut self, state: pb::EpochState, has_lease: bool) -> Option<Timestamp> {
        let round = pb::Round { life: state.life, epoch: state.begun, ..Default::default() };
        self.grantor.renew(HOLDER, &round, has_lease, self.now())
    }

    /// Lets time pass until the epoch has ended, and returns how much.
    fn time_to_end(&mut self) -> Duration {
        let began = self.time;
        while self.row.unwrap().live().is_some() {
            self.time += RAFT_TICK;
            let command = self.grantor.look(|_| false, true, self.now()).pop();
            self.apply(command);
        }
        self.time - began
    }
}

#[test]
fn a_new_leader_outwaits_the_grants_of_its_predecessor() {
    let mut meta = Meta::new(None);
    let state = meta.step(meta.begin(LIFE));
    assert!(state.has_switched && !state.needs_fence());
    meta.time += EPOCH_LEASE;
    assert!(meta.renew(state, true).is_some());
    assert_eq!(meta.renew(state, false), None);
    meta.elect();
    assert_eq!(meta.time_to_end(), EPOCH_WAIT);
    assert_eq!(meta.renew(state, true), None);
}

#[test]
fn a_stall_of_the_leader_does_not_count_against_a_holder() {
    for (can_renew, counted) in [(true, ROUND_INTERVAL), (false, Duration::ZERO)] {
        let mut meta = Meta::new(None);
        meta.step(meta.begin(LIFE));
        assert_eq!(meta.grantor.look(|_| false, true, meta.now()), []);
        meta.time += 2 * EPOCH_WAIT;
        assert_eq!(meta.grantor.look(|_| false, can_renew, meta.now()), []);
        assert_eq!(meta.time_to_end(), EPOCH_WAIT - counted);
    }
}

#[test]
fn a_leader_that_is_always_late_still_ends_epochs() {
    let mut meta = Meta::new(None);
    meta.step(meta.begin(LIFE));
    let looks = (1..100).find(|_| {
        meta.time += LEASE_WAIT;
        !meta.grantor.look(|_| false, true, meta.now()).is_empty()
    });
    assert_eq!(looks, Some(EPOCH_WAIT.as_millis().div_ceil(ROUND_INTERVAL.as_millis())));
}

#[test]
fn a_restart_ends_the_epoch_at_once_and_covers_its_deadlines() {
    let mut meta = Meta::new(None);
    let late_copy = meta.begin(LIFE);
    let first = meta.step(late_copy);
    assert_eq!(meta.step(meta.begin(LIFE)), first);
    let deadline = meta.renew(first, true).unwrap();
    meta.elect();
    let second = meta.step(meta.begin(LIFE + 1));
    assert!(second.has_ended(first.begun) && second.needs_fence());
    assert!(Timestamp(second.admitted_until) >= deadline.bound_after(MAX_CLOCK_OFFSET));
    assert_eq!(meta.renew(first, true), None);
    assert_eq!(meta.step(late_copy), second);
    assert_eq!(meta.step(Step::Fenced(second.ended)).fenced, first.begun);
    assert_eq!(meta.step(Step::Fenced(second.begun)).fenced, first.begun);
}

#[test]
fn an_epoch_that_is_ended_on_request_first_loses_its_grants() {
    let mut meta = Meta::new(None);
    let state = meta.step(meta.begin(LIFE));
    assert_eq!(meta.step(Step::End(state.begun)), state);
    assert_eq!(meta.renew(state, true), None);
    assert_eq!(meta.time_to_end(), EPOCH_WAIT);
}

#[test]
fn a_settled_stop_fences_no_earlier_epoch() {
    let retire = |number| Step::Retire(pb::RetireEpoch { number, is_settled: true });
    let mut meta = Meta::new(None);
    let state = meta.step(meta.begin(LIFE));
    assert_eq!(meta.step(retire(state.begun)).fenced, state.begun);

    let mut meta = Meta::new(Some(pb::EpochState { node_id: HOLDER.0, ..Default::default() }));
    let state = meta.step(meta.begin(LIFE));
    assert!(state.needs_fence() && !state.has_switched, "the time before epochs");
    let stopped = meta.step(retire(state.begun));
    assert!(stopped.live().is_none() && stopped.needs_fence());
}

#[cfg(feature = "injected-bugs")]
#[test]
fn planted_mistakes_are_found() {
    use crate::injected_bugs::{Bug, assert_found};
    let outwaits = a_new_leader_outwaits_the_grants_of_its_predecessor;
    assert_found("E2", Bug::GrantsForgotten, outwaits);
    assert_found("E2", Bug::GrantedWithoutLease, outwaits);
    let covers = a_restart_ends_the_epoch_at_once_and_covers_its_deadlines;
    assert_found("E3", Bug::DeadlinesForgotten, covers);
}
