//! The maintenance tasks of a node, which run as long as it does.
//!
//! * *timekeeper*: the clock's bound (T3). Nothing else may hold it up (`timekeeper`).
//! * *keeper*: the disk (S5) and the addresses.
//! * *reporter*: reports the ranges led here to the meta range (`reporter`).
//! * *pinger*: asks the other nodes for their clocks (`pinger`).
//! * *holder* and *grantor*: begin and end liveness epochs (`epochs`).
//! * *inquirer*: frees the row locks of owners that run no more (`inquiries`).
//! * *compactor*: frees the disk space of dropped tables and old versions (`compactions`).
//! * *collector*: asks the gateways for their advisory locks after an election (`before_epochs`).
//! * *watcher*: logs silent nodes and ranges without a majority (`outages`).
//! * *settler*: cleans up after merges (`merges`).
//! * *placer*: for the ranges led here: leadership transfers (`leads`), floors, splits by size and
//!   load. Each leader decides for its own ranges. Where replicas are is decided by the leader of
//!   the meta range (`mover`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_proto::{Placements, RangeId, pb};
use quorate_txn::apply::ViewError;
use quorate_txn::config::RAFT_TICK;
use quorate_txn::recovery::AbandonedTxn;
use tokio::time::Instant;

use super::config::*;
use super::leads::Leads;
use super::{Node, identity, runtime};
use crate::engine::{beside_bucket, find_split_key, is_one_bucket};
use crate::range::{META_RANGE, Replica, SweepCursor};

/// Rounds of something, one at a time.
#[derive(Debug, Default, Clone)]
pub(crate) struct Rounds(Arc<AtomicBool>);

impl Rounds {
    /// Begins a round, unless another is running.
    fn begin(&self) -> Option<Round> {
        (!self.0.swap(true, Ordering::SeqCst)).then(|| Round(self.clone()))
    }
}

/// One round: over when it is dropped, however it ends.
struct Round(Rounds);

impl Drop for Round {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::SeqCst);
    }
}

/// Something done every so often.
pub(super) struct Every {
    period: Duration,
    due: Option<Instant>,
}

impl Every {
    pub fn new(period: Duration) -> Self {
        Self { period, due: None }
    }

    /// Whether it is due; the first time after one period.
    pub fn due(&mut self, now: Instant) -> bool {
        let due = *self.due.get_or_insert(now + self.period);
        if now >= due {
            self.due = Some(now + self.period);
        }
        now >= due
    }

    /// Postpones the next time, because a look at so many ranges has found nothing to do.
    pub fn rest(&mut self, ranges: usize) {
        let pause = IDLE_PAUSE_PER_RANGE.saturating_mul(u32::try_from(ranges).unwrap_or(u32::MAX));
        if pause > self.period {
            self.due = Some(Instant::now() + pause.min(IDLE_PAUSE_MAX));
        }
    }
}

/// What is known of a range that has too many requests.
#[derive(Debug, Default)]
pub(super) struct Busy {
    /// The number of checks in a row that have found that.
    pub looks: u32,
    /// The range's requests and commits up to the last check.
    counts: [u64; 2],
}

impl Node {
    pub(super) fn start_house_keeping(self: &Arc<Self>) -> Vec<tokio::task::JoinHandle<()>> {
        let (keeper, reporter) = (self.clone(), self.clone());
        let (pinger, placer, asker) = (self.clone(), self.clone(), self.clone());
        let (rejoiner, settler, compactor) = (self.clone(), self.clone(), self.clone());
        let successor = self.clone();
        let collector = self.clone();
        let watcher = self.clone();
        let starter = self.clone();
        let holder = self.clone();
        let grantor = self.clone();
        let timekeeper = self.clone();
        let inquirer = self.clone();
        let mut tasks = vec![
            runtime::spawn(async move { holder.hold_epochs().await }),
            runtime::spawn(async move { grantor.watch_epochs().await }),
            runtime::spawn(async move { inquirer.free_locks_on().await }),
            runtime::spawn(async move { watcher.watch_outages().await }),
            runtime::spawn(async move { starter.get_ready().await }),
            runtime::spawn(async move { collector.keep_old_locks().await }),
            runtime::spawn(async move { successor.replace_predecessors().await }),
            runtime::spawn(async move { timekeeper.keep_time().await }),
            runtime::spawn(async move { keeper.keep().await }),
            runtime::spawn(async move { reporter.report_on().await }),
            runtime::spawn(async move { pinger.ping_on().await }),
            runtime::spawn(async move { placer.place_on().await }),
            runtime::spawn(async move { asker.ask_on().await }),
            runtime::spawn(async move { rejoiner.rejoin_loop().await }),
            runtime::spawn(async move { settler.settle_on().await }),
            runtime::spawn(async move { compactor.compact_on().await }),
        ];
        tasks.extend(self.finishing().map(runtime::spawn));
        tasks
    }

    // ------------------------------------------------------------ keeper

    async fn keep(&self) {
        let mut disk_full = false;
        loop {
            tokio::time::sleep(DISK_EVERY).await;
            disk_full = self.check_disk(disk_full).await;
            // The addresses that the gateway has learnt.
            self.save_addresses().await;
        }
    }

    pub(super) fn fail(&self, why: &str) {
        crate::range::RangeEvents::failed(&*self.events, None, why);
    }

    /// Adopts addresses and persists new ones: a node that restarts without addresses cannot reply
    /// to vote requests.
    pub(super) async fn learn(&self, nodes: &[pb::NodeInfo]) {
        let others = nodes.iter().filter(|node| node.node_id != self.id().0);
        self.connector.adopt(&others.cloned().collect::<Vec<_>>());
        self.save_addresses().await;
    }

    pub(super) async fn save_addresses(&self) {
        let _one_at_a_time = self.saving.lock().await;
        let Some(book) = self.connector.take_unsaved() else { return };
        let log = self.log.clone();
        if let Some(Err(error)) = runtime::blocking(self.config.workers_as_tasks, move || {
            identity::store_addresses(&*log, book)
        })
        .await
        {
            self.fail(&error.to_string());
        }
    }

    // ------------------------------------------------------------ placer

    async fn place_on(self: &Arc<Self>) {
        let mut spread = Every::new(SPREAD_EVERY);
        let mut leads = Leads::default();
        let mut floors = Every::new(FLOORS_EVERY);
        let mut sizes = Every::new(SIZES_EVERY);
        let mut sweeps = Every::new(SWEEP_EVERY);
        let mut formats = Every::new(FORMATS_EVERY);
        let mut merges = Every::new(MERGES_EVERY);
        let mut move_again = Instant::now();
        let mut busy = HashMap::new();
        let mut format_of_all = 0;
        let mut split_for = Arc::default();
        let mut splits_until = Instant::now();
        let mut postponed = HashMap::new();
        let mut activity = HashMap::new();
        let mut cursors = HashMap::new();
        loop {
            tokio::time::sleep(PLACE_EVERY).await;
            let now = Instant::now();
            if now >= move_again {
                self.move_replicas().await;
                // A cluster with very many ranges is checked less often.
                let mut pause = now.elapsed() * MOVES_SHARE;
                if self.moves.lock().is_idle() {
                    pause = pause.max(IDLE_MOVES_PAUSE_MAX.min(now.elapsed() * IDLE_MOVES_SHARE));
                }
                move_again = Instant::now() + pause;
            }
            if self.leaves() {
                self.hand_over_all().await;
            }
            if spread.due(now) && !self.place_leads(&mut leads).await {
                spread.rest(self.ranges.replica_count());
            }
            if floors.due(now) {
                self.follow_slots().await;
                self.raise_floors(&mut activity).await;
            }
            if formats.due(now) {
                self.raise_formats(&mut format_of_all).await;
            }
            let checks_sizes = sizes.due(now);
            if let Some(placements) = self.placements() {
                // A range that was just split off serves a moment later, and may need more splits.
                if !Arc::ptr_eq(&placements, &split_for)
                    || (checks_sizes || now < splits_until) && self.split_unlike(&placements).await
                {
                    splits_until = now + SIZES_EVERY;
                }
                split_for = placements;
            }
            if checks_sizes {
                self.split_large(&mut postponed).await;
                self.split_busy(&mut busy).await;
            }
            if merges.due(now) {
                merges.rest(self.merge_small());
            }
            if sweeps.due(now) {
                self.sweep(SWEEP_AGE, &mut cursors);
            }
        }
    }

    /// Looks more often while a node has just failed. Readers pass its hinted locks, and so do not
    /// start their recovery (rule P11).
    async fn ask_on(self: &Arc<Self>) {
        let mut changes = self.epochs().changes();
        loop {
            let pause = if self.has_silent_epoch() { RAFT_TICK } else { LOCKS_ASKED_EVERY };
            drop(tokio::time::timeout(pause, changes.changed()).await);
            self.ask_about_locks(LOCKS_ASKED_AGE);
        }
    }

    /// Rules P3 and P4 for transactions that no request runs into: one bounded step for each range
    /// led here. What is found goes to the gateway, beside this loop; the next step waits for it.
    pub(super) fn sweep(
        self: &Arc<Self>,
        age: Duration,
        cursors: &mut HashMap<RangeId, SweepCursor>,
    ) {
        let before = self.ranges.clock.now().bound_before(age);
        cursors.retain(|range, _| self.leads(*range));
        self.finish_leftovers(&self.sweeping, self.led(), |replica| {
            replica.sweep(cursors.entry(replica.range).or_default(), before)
        });
    }

    /// Like `sweep` for locks only, and sooner. A dead coordinator leaves many locks, and a reader
    /// would recover them one after the other.
    pub(super) fn ask_about_locks(self: &Arc<Self>, age: Duration) {
        let before = self.ranges.clock.now().bound_before(age);
        self.finish_leftovers(&self.asking, self.active(), |replica| Ok(replica.old_locks(before)));
    }

    /// One round of a kind at a time. The two kinds do not wait for each other: locks whose anchor
    /// cannot be reached are found again and again.
    fn finish_leftovers(
        self: &Arc<Self>,
        rounds: &Rounds,
        replicas: Vec<Arc<Replica>>,
        mut find: impl FnMut(&Replica) -> Result<Vec<AbandonedTxn>, ViewError>,
    ) {
        let Some(gateway) = self.gateway.get().cloned() else { return };
        let Some(round) = rounds.begin() else { return };
        let mut leftovers = Vec::new();
        for replica in
            replicas.iter().filter(|replica| replica.range != META_RANGE && replica.serves())
        {
            match find(replica) {
                Ok(found) => leftovers.extend(found),
                Err(error) => self.fail(&error.to_string()),
            }
        }
        if leftovers.is_empty() {
            return;
        }
        runtime::spawn(async move {
            tracing::debug!(count = leftovers.len(), "finishes what coordinators have left");
            gateway.clean_up(leftovers).await;
            drop(round);
        });
    }

    /// Splits the ranges that have outgrown the limit. A split that many commits would cross makes
    /// them slower and spreads no load, because both halves get one leader, so it may be postponed.
    /// `postponed` has the size at which each such range is examined again.
    pub(super) async fn split_large(self: &Arc<Self>, postponed: &mut HashMap<RangeId, u64>) {
        postponed.retain(|range, _| self.leads(*range));
        for replica in self.led().into_iter().filter(|replica| replica.range != META_RANGE) {
            let (span, mut bytes) = (replica.span(), replica.core.lock().state.bytes);
            // Old versions count too, while there may be any.
            if replica.newest_write() > replica.safe_point() {
                bytes = bytes.max(self.ranges.engine.approximate_bytes(&span).unwrap_or_default());
            }
            let largest = self.config.range_bytes_max.saturating_mul(POSTPONED_SIZE_FACTOR);
            let limit = match postponed.get(&replica.range) {
                _ if is_one_bucket(&span) => largest,
                Some(next_look) => largest.min(*next_look),
                None => self.config.range_bytes_max,
            };
            if bytes <= limit {
                continue;
            }
            let (ranges, crossings) = (self.ranges.clone(), replica.commit_spans.crossings());
            let found = runtime::blocking(self.config.workers_as_tasks, move || {
                let crossed =
                    |key: &Bytes| crossings.percent_at(&beside_bucket(key.clone(), &span));
                let key = find_split_key(&*ranges.engine.snapshot(), &span, &crossed).ok()??;
                Some((crossed(&key), beside_bucket(key, &span)))
            })
            .await;
            let Some(Some((crossed, key))) = found else { continue };
            if self.config.postpones_splits && crossed > CROSSED_PERCENT_MAX && bytes <= largest {
                tracing::info!(range = %replica.range, bytes, crossed, "a split is postponed");
                postponed.insert(replica.range, bytes + bytes / 2);
                continue;
            }
            postponed.remove(&replica.range);
            let answer = self.split_at(&replica, key).await;
            tracing::info!(range = %replica.range, bytes, ?answer, "split by size");
        }
    }

    /// Splits ranges that hold tables with different placements. Returns whether there were any.
    async fn split_unlike(&self, placements: &Placements) -> bool {
        let by_start = || {
            let led = self.led().into_iter().filter(|replica| replica.range != META_RANGE);
            led.map(|replica| (replica.span().start, replica)).collect::<BTreeMap<_, _>>()
        };
        let mut led = None;
        let mut has_split = false;
        for key in placements.bounds().cloned() {
            let before = led.get_or_insert_with(by_start).range(..key.clone()).next_back();
            if let Some((_, replica)) = before.filter(|(_, replica)| replica.span().contains(&key))
            {
                let answer = self.split_at(replica, key).await;
                tracing::info!(range = %replica.range, ?answer, "split between tables");
                (led, has_split) = (None, true);
            }
        }
        has_split
    }

    /// Splits ranges with more client requests than one leader should serve.
    pub(super) async fn split_busy(&self, busy: &mut HashMap<RangeId, Busy>) {
        let now = self.ranges.clock.monotonic();
        let led = self.led().into_iter().filter(|replica| replica.range != META_RANGE);
        let asked = led.map(|replica| (replica.load.a_second(now), replica));
        let asked: Vec<_> =
            asked.filter(|(requests, _)| *requests > self.config.range_requests_max).collect();
        busy.retain(|range, _| asked.iter().any(|(_, replica)| replica.range == *range));
        for (requests, replica) in asked {
            let known = busy.entry(replica.range).or_default();
            let counts = [replica.load.count(), replica.commit_spans.count()];
            let before = std::mem::replace(&mut known.counts, counts);
            known.looks += 1;
            if known.looks < BUSY_LOOKS {
                continue;
            }
            let span = replica.span();
            let middle = replica.load.middle().filter(|_| !is_one_bucket(&span));
            let Some(key) = middle.map(|key| beside_bucket(key, &span)) else { continue };
            let crossed = replica.commit_spans.crossings().percent_at(&key);
            let [asked, commits] = [0, 1].map(|at| counts[at].saturating_sub(before[at]));
            let is_costly = crossed > CROSSED_PERCENT_MAX
                && commits * crossed as u64 * CROSSED_COMMIT_REQUESTS > asked * 100;
            if self.config.postpones_load_splits && is_costly {
                if known.looks == BUSY_LOOKS {
                    tracing::info!(range = %replica.range, crossed, "a split by load is postponed");
                }
                continue;
            }
            let answer = self.split_at(&replica, key).await;
            tracing::info!(range = %replica.range, requests, ?answer, "split by load");
        }
    }

    async fn split_at(&self, replica: &Replica, key: Bytes) -> pb::RangeResponse {
        let epoch = replica.descriptor().epoch;
        let split = pb::SplitRequest { key, by_itself: true };
        let request = pb::RangeRequest {
            range: Some(pb::RangeRef { range_id: replica.range.0, epoch }),
            body: Some(pb::range_request::Body::Split(split)),
        };
        self.ranges.serve(request, Instant::now() + STEP_TIMEOUT).await
    }

    // ------------------------------------------------------------ drain

    /// Waits for the calls under way and moves the leaders away, both for a bounded time.
    pub(super) async fn drain(&self, ends: Instant) {
        loop {
            let idle = self.idle.notified();
            tokio::pin!(idle);
            idle.as_mut().enable();
            if self.in_flight.load(Ordering::SeqCst) == 0 {
                break;
            }
            if tokio::time::timeout_at(ends, idle).await.is_err() {
                break;
            }
        }
        // Leaderships that arrived meanwhile.
        self.hand_leads_on(ends).await;
    }

    /// Transfers every leadership that another node can take. A node that just failed to respond
    /// may respond now.
    pub(super) async fn hand_leads_on(&self, ends: Instant) {
        for _ in 0..HAND_ON_TRIES {
            let moves = self.moves_to(&self.live());
            let moves = moves.into_iter().map(|(range, to)| self.move_lead_to_one(range, to));
            match tokio::time::timeout_at(ends, join_all(moves)).await {
                Ok(moved) if moved.iter().all(|moved| *moved) => return,
                Ok(_) => tokio::time::sleep(HAND_ON_PAUSE).await,
                Err(_) => break,
            }
        }
        tracing::warn!(node = %self.id(), "stops before all its leaders have moved");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_is_over_however_it_ends() {
        let rounds = Rounds::default();
        let round = rounds.begin().expect("there is none");
        assert!(rounds.begin().is_none());
        drop(round);
        let dies = std::panic::AssertUnwindSafe(|| {
            let _round = rounds.begin();
            panic!("in the middle");
        });
        assert!(std::panic::catch_unwind(dies).is_err());
        assert!(rounds.begin().is_some());
    }
}
