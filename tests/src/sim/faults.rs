//! Faults drawn from the seed: cut links (one way too), network delay and loss, crashes in the
//! middle of what a node is doing, leadership transfers, clocks that jump, slow disks, ranges that
//! split and merge under the load, replicas that move.

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::NodeId;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_shard::disk::{RESERVE_BYTES_MIN, SetSpace};
use quorate_shard::incarnations;
use quorate_shard::range::META_RANGE;
use quorate_txn::before_epochs::ADVISORY_LOCK_LIFETIME;
use quorate_txn::keys::has_advisory_keys;
use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::bank::Bank;
use super::clock::OFFSET_MAX;
use super::filter::Filter;
use super::machine::{Machine, Up};
use super::net::{Net, Weather};
use super::scenario::Fault;
use super::trace::Trace;
use super::{runtime, system};

/// Longest time between two faults.
const GAP_MAX_MS: u64 = 900;
/// Now and then nothing happens for a while.
const CALM: Duration = Duration::from_secs(2);
/// Longest time the bank rests.
const REST_MAX_MS: u64 = 5_000;
/// The duration of a short link cut.
const CUT_SHORT_MS: u64 = 600;
/// The longest duration of a long link cut.
const CUT_LONG_MS: u64 = 6_000;
/// The others have elected a leader by then, and the old one has not stepped down.
const ELECTION_MS: std::ops::Range<u64> = 1_000..1_500;
/// The duration of a pause, and of a cut that outlasts leases.
const OUTAGE_MS: std::ops::Range<u64> = 2_000..10_000;
/// How far a clock leaves the bound: up to a second no new leader begins below what was read;
/// beyond five nothing is served.
const WILD_MS: [i64; 6] = [300, 1_000, 1_500, 2_000, 3_000, 10_000];
/// A clock is beyond the bound for up to this long.
const WILD_MAX_MS: u64 = 4_000;
/// Longest sync of a slow disk.
const SLOW_SYNC_MS: [u64; 4] = [10, 60, 400, 2_000];
/// A disk is slow for up to this long.
const SLOW_MAX_MS: u64 = 5_000;
/// A disk is full for up to this long, and as long passes at most before the next one fills up.
const FULL_MAX_MS: u64 = 6_000;
/// Splits stop at this many ranges.
const RANGES_MAX: usize = 12;
/// The limit of ranges in runs that stress splits.
const RANGES_IN_A_STORM_MAX: usize = 40;
/// Longest pause between two splits then.
const STORM_GAP_MAX_MS: u64 = 300;
/// Longest time that a change of a range may take.
const ASKED_MAX: Duration = Duration::from_secs(20);
/// Longest age of a copy of a disk that is put back.
const COPY_AGE_MAX_MS: u64 = 5_000;
/// A crash that is set strikes within this many operations of disk and network.
const OPERATIONS_MAX: u64 = 120;

/// What goes wrong in a run.
pub struct Faults {
    /// The machines that suffer faults.
    pub machines: Vec<Arc<Machine>>,
    /// The network between them.
    pub net: Arc<Net>,
    /// The workload.
    pub bank: Arc<Bank>,
    /// The trace that records the faults.
    pub trace: Arc<Trace>,
    /// The generator that draws the faults.
    pub rng: StdRng,
}

impl Faults {
    /// Injects faults until that time, each as often as its weight says.
    pub async fn inject(&mut self, weights: &[(Fault, u32)], until: Duration) {
        while system::now() < until {
            let gap = self.rng.random_range(1..GAP_MAX_MS);
            runtime::pause(Duration::from_millis(gap)).await;
            if let Ok((fault, _)) = weights.choose_weighted(&mut self.rng, |(_, weight)| *weight) {
                self.strike(*fault).await;
            }
        }
    }

    async fn strike(&mut self, fault: Fault) {
        match fault {
            Fault::CutLinks => self.cut_links(),
            Fault::CutOff => self.cut_off(CUT_LONG_MS).await,
            Fault::BriefCutOff => {
                let cut_ms = self.rng.random_range(ELECTION_MS);
                self.cut_off(cut_ms).await;
            }
            Fault::RestartBehindACut => self.restart_behind_a_cut(false).await,
            Fault::RestartBehindAllCuts => self.restart_behind_a_cut(true).await,
            Fault::LongCut => self.cut_for_long().await,
            Fault::Pause => self.pause_machine().await,
            Fault::Stall => {
                self.pause_machine().await;
                runtime::pause(3 * CALM).await;
            }
            Fault::PauseAndCrashLeader => self.pause_and_crash_leader().await,
            Fault::Weather => self.change_weather(),
            Fault::LateFiles => {
                self.net.set_weather(Weather { late_files_per_mille: 200, ..Weather::FAIR });
            }
            Fault::CrashSoon => self.crash_soon(),
            Fault::CrashNow => self.crash_now(),
            Fault::CrashAll => self.crash_all(),
            Fault::Restart => self.restart(),
            Fault::RestartBesideACut => self.restart_beside_a_cut(),
            Fault::Rest => self.rest(),
            Fault::MoveLead => self.move_lead(),
            Fault::JumpClock => self.jump_clock(),
            Fault::LeapClock => self.leap_clock(),
            Fault::Split => self.split(),
            Fault::Merge => self.merge(),
            Fault::MoveReplicas => self.move_replicas(),
            Fault::SlowDisk => self.slow_disk(),
            Fault::OlderCopy => self.put_an_older_copy_back().await,
            Fault::SchemaChange => drop(runtime::spawn(self.bank.clone().change_schema())),
            Fault::Play(script) => Box::pin(self.play(script)).await,
            Fault::Calm => runtime::pause(CALM).await,
        }
    }

    /// Ends all faults.
    pub fn cease(&self) {
        self.trace.event("the faults end");
        self.mend();
    }

    fn mend(&self) {
        self.net.mend_all();
        self.net.set_weather(Weather::FAIR);
        for life in self.machines.iter().filter_map(|machine| machine.life()) {
            life.slow_down(Duration::ZERO, 0);
        }
    }

    fn draw_machine(&mut self) -> Arc<Machine> {
        let at = self.rng.random_range(0..self.machines.len());
        self.machines[at].clone()
    }

    /// Cuts one machine off, or one link, in both directions or in one: briefly, or for longer than
    /// an election takes.
    fn cut_links(&mut self) {
        let one = self.draw_machine().number;
        let mut others: Vec<usize> = self.machines.iter().map(|m| m.number).collect();
        others.retain(|other| *other != one);
        if self.rng.random_range(0..2) == 0 {
            let spared = self.rng.random_range(0..others.len());
            others.remove(spared);
        }
        let direction = self.rng.random_range(0..4);
        let mut links = Vec::new();
        for other in others {
            if direction != 1 {
                links.push((one, other));
            }
            if direction != 2 {
                links.push((other, one));
            }
        }
        let cut_ms = match self.rng.random_range(0..2) {
            0 => self.rng.random_range(20..CUT_SHORT_MS),
            _ => self.rng.random_range(CUT_SHORT_MS..CUT_LONG_MS),
        };
        self.cut_for(links, cut_ms);
    }

    /// Cuts a machine off. No other fault strikes meanwhile, so that the others can elect leaders.
    async fn cut_off(&mut self, cut_ms: u64) {
        let one = self.draw_machine().number;
        self.isolate(one, cut_ms);
        runtime::pause(Duration::from_millis(cut_ms)).await;
    }

    /// Cuts all links of the machine with this number.
    pub(super) fn isolate(&self, one: usize, cut_ms: u64) {
        let others = self.machines.iter().map(|m| m.number).filter(|other| *other != one);
        self.cut_for(others.flat_map(|other| [(one, other), (other, one)]).collect(), cut_ms);
    }

    /// Rule E5: one node restarts, or all but one, and they get no frames of that one when they
    /// look for votes. After a crash or behind a whole cut, the start would wait for longer than
    /// any promise (rules T3 and N1).
    async fn restart_behind_a_cut(&mut self, restarts_all: bool) {
        let far = self.draw_machine().number;
        let only = Some(self.draw_machine().number).filter(|_| !restarts_all);
        let lives = self.machines.iter().filter_map(|machine| machine.life());
        let mut lives = Vec::from_iter(lives.filter(|life| life.machine != far));
        lives.retain(|life| only.is_none_or(|only| only == life.machine));
        lives.iter().for_each(|life| life.leave.cancel());
        for life in lives {
            life.over.cancelled().await;
        }
        self.net.set_filter(Some(Filter::Frames { of: far, only }));
        runtime::pause(CALM).await;
        self.net.set_filter(None);
        runtime::pause(CALM).await;
    }

    /// Cuts one link, or all of a machine, for longer than the leases of locks last.
    async fn cut_for_long(&mut self) {
        let (one, spared) = (self.draw_machine().number, self.draw_machine().number);
        let others = self.machines.iter().map(|m| m.number).filter(|m| *m != one && *m != spared);
        let links = others.flat_map(|other| [(one, other), (other, one)]).collect();
        let cut_ms = self.rng.random_range(OUTAGE_MS);
        self.cut_for(links, cut_ms);
        runtime::pause(Duration::from_millis(cut_ms)).await;
    }

    /// Suspends a machine for its peers and its clients. Nothing is lost, and everything is late.
    async fn pause_machine(&mut self) {
        let lasts = Duration::from_millis(self.rng.random_range(OUTAGE_MS));
        let machine = self.draw_machine();
        self.suspend(&machine, lasts).await;
    }

    /// Rule W8: the holder returns to a new leader, which knows nothing of the holders in between.
    async fn pause_and_crash_leader(&mut self) {
        let leads_locks = |up: &Up| {
            let mut led = up.node.ranges().led().into_iter().map(|replica| replica.descriptor());
            led.any(|range| has_advisory_keys(&range.start, &range.end))
        };
        let holds = |up: &Up| up.gateway.kv().holds_advisory_locks();
        let is_holder =
            |m: &&Arc<Machine>| m.up().is_some_and(|up| holds(&up) && !leads_locks(&up));
        let Some(holder) = self.machines.iter().find(is_holder) else { return };
        let lasts =
            ADVISORY_LOCK_LIFETIME + Duration::from_millis(self.rng.random_range(OUTAGE_MS));
        self.suspend(holder, lasts + 3 * CALM).await;
        let mut ups = self.machines.iter().filter_map(|machine| machine.up());
        if let Some(leader) = ups.find(leads_locks) {
            leader.life.end(&self.trace, "with the advisory locks");
        }
        runtime::pause(3 * CALM).await;
    }

    async fn suspend(&self, machine: &Machine, lasts: Duration) {
        let until = system::now() + lasts;
        self.trace.event(format_args!("m{} pauses for {lasts:?}", machine.number));
        self.net.pause(machine.number, until);
        machine.life().inspect(|life| life.pause_until(until));
        runtime::pause(lasts).await;
    }

    fn cut_for(&self, links: Vec<(usize, usize)>, cut_ms: u64) {
        self.trace.event(format_args!("cut for {cut_ms} ms: {links:?}"));
        links.iter().for_each(|(from, to)| self.net.cut(*from, *to));
        let (net, trace) = (self.net.clone(), self.trace.clone());
        runtime::spawn(async move {
            runtime::pause(Duration::from_millis(cut_ms)).await;
            links.iter().for_each(|(from, to)| net.mend(*from, *to));
            trace.event(format_args!("mended: {links:?}"));
        });
    }

    fn change_weather(&mut self) {
        let rng = &mut self.rng;
        let weather = match rng.random_range(0..3) {
            0 => Weather::FAIR,
            _ => {
                let delay_max = [3, 10, 60, 250][rng.random_range(0..4)];
                Weather {
                    delay_min: Duration::from_millis(1),
                    delay_max: Duration::from_millis(delay_max),
                    loss_per_mille: [0, 5, 30, 150][rng.random_range(0..4)],
                    late_per_mille: [0, 5, 20, 60][rng.random_range(0..4)],
                    disorder_per_mille: [0, 0, 10, 50][rng.random_range(0..4)],
                    twice_per_mille: [0, 0, 10, 50][rng.random_range(0..4)],
                    ..Weather::FAIR
                }
            }
        };
        self.trace.event(format_args!("{weather:?}"));
        self.net.set_weather(weather);
    }

    fn crash_soon(&mut self) {
        let operations = self.rng.random_range(1..OPERATIONS_MAX);
        if let Some(life) = self.draw_machine().life() {
            self.trace.event(format_args!("m{} crashes after {operations}", life.machine));
            life.end_after(operations);
        }
    }

    fn crash_now(&mut self) {
        if let Some(life) = self.draw_machine().life() {
            life.end(&self.trace, "between two steps");
        }
    }

    fn crash_all(&mut self) {
        for life in self.machines.iter().filter_map(|machine| machine.life()) {
            life.end(&self.trace, "with all others");
        }
    }

    /// Restores an older copy of a disk while the other machines are up, one of which has seen more
    /// of the node's progress than the copy holds.
    async fn put_an_older_copy_back(&mut self) {
        let machine = self.draw_machine();
        let others = self.machines.iter().filter(|other| other.number != machine.number);
        let others: Vec<_> = others.cloned().collect();
        self.mend();
        // What was begun before has ended.
        runtime::pause(CALM * 2).await;
        let lives = || others.iter().filter_map(|other| other.up()).collect::<Vec<_>>();
        let (Some(up), before) = (machine.up(), lives()) else { return };
        before.iter().for_each(|other| other.life.spare());
        let Some(copy) = up.life.copy() else { return };
        runtime::pause(Duration::from_millis(self.rng.random_range(500..COPY_AGE_MAX_MS))).await;
        let (node, reached) = (up.node.id(), incarnations::reached(&*copy.log));
        let knows = |other: &Up| other.node.incarnations().progress_of(node) > reached;
        let all_there = before.len() == others.len() && before.iter().all(|o| !o.life.is_over());
        if up.life.is_over() || !all_there || !before.iter().any(knows) {
            return;
        }
        machine.put_back(copy);
        up.life.end(&self.trace, "and gets an older copy of its disk");
        drop(up);
        while !machine.is_on_its_own_disk() {
            runtime::pause(Duration::from_millis(100)).await;
        }
    }

    fn restart(&mut self) {
        if let Some(life) = self.draw_machine().life() {
            life.leave.cancel();
        }
    }

    fn rest(&mut self) {
        let ms = self.rng.random_range(500..REST_MAX_MS);
        self.bank.rest_for(ms);
    }

    /// Two machines lose sight of each other, and when one of them looks for votes the third has
    /// just restarted and knows of no leader: what rule L2 waits for.
    fn restart_beside_a_cut(&mut self) {
        let (one, third) = (self.draw_machine().number, self.draw_machine());
        let mut others = self.machines.iter().map(|m| m.number);
        let other = others.rfind(|m| *m != one && *m != third.number);
        let Some(other) = other.filter(|_| one != third.number) else { return };
        if self.rng.random_range(0..2) == 0 {
            // Or the one that is cut off has missed something and gets no votes.
            self.rest();
        }
        self.cut_for(vec![(one, other), (other, one)], CUT_LONG_MS);
        let soon = Duration::from_millis(self.rng.random_range(300..2_500));
        runtime::spawn(async move {
            runtime::pause(soon).await;
            if let Some(life) = third.life() {
                life.leave.cancel();
            }
        });
    }

    fn move_lead(&mut self) {
        let machine = self.draw_machine();
        let to = NodeId(self.draw_machine().number as u64);
        let pick = self.rng.random_range(0..64);
        let Some(up) = machine.up() else { return };
        let led: Vec<_> =
            up.node.ranges().replicas().into_iter().filter(|replica| replica.serves()).collect();
        if led.is_empty() || to == up.node.id() {
            return;
        }
        let range = led[pick % led.len()].range;
        let trace = self.trace.clone();
        trace.event(format_args!("the lead of {range} shall move to {to}"));
        runtime::spawn(async move {
            let moved = up.node.raft().transfer(range, to);
            match runtime::unless(up.life.over.cancelled(), moved).await {
                Some(Ok(())) => trace.event(format_args!("the lead of {range} moved to {to}")),
                Some(Err(why)) => trace.event(format_args!("the lead of {range} stays: {why}")),
                None => {}
            }
        });
    }

    /// Merges a range with its right neighbour, under load.
    fn merge(&mut self) {
        runtime::spawn(merge(&self.machines, &self.trace, &mut self.rng));
    }

    /// Replicas go to other machines, where there are more than a range needs.
    fn move_replicas(&mut self) {
        let Some((up, range)) = draw_led(&self.machines, &mut self.rng) else { return };
        let members = self.machines.iter().filter(|machine| !machine.has_left());
        let mut node_ids: Vec<u64> = members.map(|m| m.number as u64).collect();
        if node_ids.len() <= range.replicas.len() {
            return;
        }
        node_ids.remove(self.rng.random_range(0..node_ids.len()));
        let change = pb::ChangeReplicasRequest { node_ids, conf: 0 };
        let change = range_request::Body::ChangeReplicas(change);
        runtime::spawn(ask(up, range.range_id, change, self.trace.clone()));
    }

    fn jump_clock(&mut self) {
        let most = i64::try_from(OFFSET_MAX.as_micros()).unwrap_or(0);
        let offset_us = self.rng.random_range(-most..=most);
        let machine = self.draw_machine();
        self.trace.event(format_args!("m{} is off by {offset_us} us", machine.number));
        machine.clock.jump(offset_us);
    }

    /// One clock leaves the bound for a while, ahead or behind; the others stay.
    fn leap_clock(&mut self) {
        let machine = self.draw_machine();
        if self.machines.iter().any(|other| other.clock.is_wild()) {
            return;
        }
        let off = WILD_MS[self.rng.random_range(0..WILD_MS.len())] * 1_000;
        let ahead = self.rng.random_range(0..2) == 0;
        let offset_us = if ahead { off } else { -off };
        let lasts = Duration::from_millis(self.rng.random_range(50..WILD_MAX_MS));
        let back_to = self.rng.random_range(-50_000..50_000);
        let trace = self.trace.clone();
        trace.event(format_args!("m{} is off by {offset_us} us for {lasts:?}", machine.number));
        machine.clock.leap(offset_us);
        if self.rng.random_range(0..2) == 0 {
            // Cut the node off, so that it does not learn of the offset for a while.
            let cut_ms = self.rng.random_range(500..CUT_SHORT_MS * 5);
            self.isolate(machine.number, cut_ms);
        }
        runtime::spawn(async move {
            runtime::pause(lasts).await;
            machine.clock.jump(back_to);
            trace.event(format_args!("m{} is off by {back_to} us again", machine.number));
        });
    }

    /// A sync takes long for a while: longer than a lease, or just longer than a message.
    fn slow_disk(&mut self) {
        let most_ms = SLOW_SYNC_MS[self.rng.random_range(0..SLOW_SYNC_MS.len())];
        let lasts = Duration::from_millis(self.rng.random_range(200..SLOW_MAX_MS));
        if let Some(life) = self.draw_machine().life() {
            let machine = life.machine;
            self.trace.event(format_args!("syncs of m{machine}: {most_ms} ms, for {lasts:?}"));
            life.slow_down(lasts, most_ms);
        }
    }

    /// Beside the other faults, one or two disks at a time fall below their reserve or have no
    /// space at all (rule S5).
    pub fn fill_disks_until(
        &self,
        mut rng: StdRng,
        until: Duration,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (machines, trace) = (self.machines.clone(), self.trace.clone());
        async move {
            loop {
                runtime::pause(Duration::from_millis(rng.random_range(1..FULL_MAX_MS))).await;
                let Some(left) = until.checked_sub(system::now()) else { return };
                for _ in 0..rng.random_range(1..=2) {
                    let machine = &machines[rng.random_range(0..machines.len())];
                    let free = [0, RESERVE_BYTES_MIN / 2][rng.random_range(0..2)];
                    trace.event(format_args!("the disk of m{} has {free} bytes", machine.number));
                    machine.space.iter().for_each(|space| space.set(free));
                }
                let lasts = Duration::from_millis(rng.random_range(1_000..FULL_MAX_MS));
                runtime::pause(lasts.min(left)).await;
                trace.event("all disks have room");
                let spaces = machines.iter().flat_map(|machine| &machine.space);
                spaces.for_each(|space| space.set(SetSpace::TOTAL_BYTES));
            }
        }
    }

    fn split(&mut self) {
        if ranges_of(&self.machines) < RANGES_MAX {
            runtime::spawn(self.bank.clone().split_somewhere());
        }
    }

    /// Beside everything else, one split after the other.
    pub fn split_until(
        &self,
        mut rng: StdRng,
        until: Duration,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (machines, bank) = (self.machines.clone(), self.bank.clone());
        self.trace.event("ranges split all the time");
        async move {
            while system::now() < until && ranges_of(&machines) < RANGES_IN_A_STORM_MAX {
                runtime::pause(Duration::from_millis(rng.random_range(1..STORM_GAP_MAX_MS))).await;
                bank.clone().split_somewhere().await;
            }
        }
    }

    /// Beside everything else, one merge after the other.
    pub fn merge_until(
        &self,
        mut rng: StdRng,
        until: Duration,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (machines, trace) = (self.machines.clone(), self.trace.clone());
        trace.event("ranges are merged all the time");
        async move {
            while system::now() < until {
                runtime::pause(Duration::from_millis(rng.random_range(1..STORM_GAP_MAX_MS))).await;
                merge(&machines, &trace, &mut rng).await;
            }
        }
    }
}

/// A range of users that is led now, and where.
fn draw_led(machines: &[Arc<Machine>], rng: &mut StdRng) -> Option<(Up, pb::RangeDescriptor)> {
    let (machine, pick) = (rng.random_range(0..machines.len()), rng.random_range(0..64));
    let up = machines[machine].up()?;
    let replicas = up.node.ranges().replicas().into_iter();
    let led: Vec<_> = replicas.filter(|r| r.range != META_RANGE && r.serves()).collect();
    let replica = led.get(pick % led.len().max(1))?;
    Some((up, replica.descriptor()))
}

/// Merges a range with its right neighbour.
fn merge(
    machines: &[Arc<Machine>],
    trace: &Arc<Trace>,
    rng: &mut StdRng,
) -> impl Future<Output = ()> + Send + 'static {
    let drawn = draw_led(machines, rng).filter(|(_, range)| !range.end.is_empty());
    let found = drawn.and_then(|(up, range)| {
        let ups = machines.iter().filter_map(|machine| machine.up());
        let mut known = ups.flat_map(|up| up.node.ranges().replicas()).map(|r| r.descriptor());
        let next = known.find(|known| known.start == range.end)?;
        Some((up, range.range_id, next.range_id))
    });
    let trace = trace.clone();
    async move {
        let Some((up, range, right_range_id)) = found else { return };
        let merge = range_request::Body::Merge(pb::MergeRequest { right_range_id });
        ask(up, range, merge, trace).await;
    }
}

/// Sends a request to the leader of a range, and records the result.
async fn ask(up: Up, range_id: u64, body: range_request::Body, trace: Arc<Trace>) {
    trace.event(format_args!("r{range_id} at m{}: {body:?}", up.life.machine));
    let range = Some(pb::RangeRef { range_id, epoch: None });
    let request = pb::RangeRequest { range, body: Some(body) };
    let answered = up.node.ranges().serve(request, runtime::ends_after(ASKED_MAX));
    let answer = runtime::unless(up.life.over.cancelled(), answered).await;
    match answer.and_then(|answer| answer.body) {
        Some(range_response::Body::Error(error)) => {
            trace.event(format_args!("r{range_id} refuses: {}", error.message));
        }
        Some(_) => trace.event(format_args!("r{range_id} has done it")),
        None => {}
    }
}

/// Ranges of users on the machine with the most.
fn ranges_of(machines: &[Arc<Machine>]) -> usize {
    let ranges = |machine: &Arc<Machine>| {
        let up = machine.up()?;
        Some(up.node.ranges().replicas().iter().filter(|r| r.range != META_RANGE).count())
    };
    machines.iter().filter_map(ranges).max().unwrap_or(0)
}
