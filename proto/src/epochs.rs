//! [`Epochs`]: what a process knows of its own liveness epoch, and of those of all nodes (rules E1
//! to E4). Whatever holds something for a node asks here, and has no timeout of its own.

mod state;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
pub use state::NodeEpoch;
use tokio::sync::{Notify, watch};

use crate::{NodeId, Timestamp, TxnId, pb};

/// Why an epoch of this process cannot be used now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotValid {
    /// A later round may renew the epoch.
    Lapsed,
    /// The epoch is over for good.
    Ended,
}

/// What is known of a node whose short promise has expired here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Silence {
    /// This peer still reaches the node.
    ReachedBy(NodeId),
    /// No peer is known to reach it.
    Unreached,
    /// The node answers no rounds either, and a majority misses it.
    Down,
}

/// The newest epoch of this process.
#[derive(Debug, Default)]
struct Held {
    epoch: NodeEpoch,
    is_over: bool,
    /// By the monotonic clock. `Duration::MAX` holds whatever that clock says.
    valid_until: Duration,
    admit_until: Timestamp,
    /// Set when the process wants no further epoch: whether its commits are settled.
    retired: Option<bool>,
}

#[derive(Debug, Default)]
struct Known {
    held: Held,
    states: BTreeMap<NodeId, pb::EpochState>,
    silent: BTreeMap<NodeId, Silence>,
    /// The newest epoch that each peer has named in a round, with its latest deadline.
    deadlines: BTreeMap<NodeId, (NodeEpoch, Timestamp)>,
}

impl Known {
    fn has_ended(&self, epoch: NodeEpoch) -> bool {
        let row = self.states.get(&epoch.node);
        !epoch.is_none() && row.is_some_and(|row| row.has_ended(epoch.number))
    }

    fn is_lost(&self, epoch: NodeEpoch) -> bool {
        let held = &self.held;
        held.epoch != epoch || held.is_over || held.retired.is_some() || self.has_ended(epoch)
    }
}

/// The handle of a node and its gateway. The node begins, renews and ends the epochs.
///
/// # Invariants
/// * An epoch that is lost or ended stays so.
/// * Waiters are woken when their answer may differ, and not by each renewal.
/// * They are woken in a fixed order (rule X1). One `watch` channel for all would shuffle them.
pub struct Epochs {
    node: NodeId,
    now: Box<dyn Fn() -> Duration + Send + Sync>,
    known: RwLock<Known>,
    changed: Notify,
    subscribers: Mutex<Vec<watch::Sender<()>>>,
    /// The ids that run here, each with the number of its registrations.
    running: Mutex<HashMap<u128, usize>>,
}

impl fmt::Debug for Epochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Epochs({})", self.newest())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An id counts as running until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Registered {
    epochs: Arc<Epochs>,
    id: u128,
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut running = lock(&self.epochs.running);
        if let Some(count @ 2..) = running.remove(&self.id) {
            running.insert(self.id, count - 1);
        }
    }
}

impl Epochs {
    /// A process in [`NodeEpoch::NONE`]. `now` reads its monotonic clock.
    pub fn new(node: NodeId, now: impl Fn() -> Duration + Send + Sync + 'static) -> Arc<Self> {
        let held = Held { valid_until: Duration::MAX, ..Held::default() };
        Arc::new(Self {
            node,
            now: Box::new(now),
            known: RwLock::new(Known { held, ..Known::default() }),
            changed: Notify::new(),
            subscribers: Mutex::default(),
            running: Mutex::default(),
        })
    }

    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes what is known. `change` returns whether that concerns any waiter.
    fn update(&self, change: impl FnOnce(&mut Known) -> bool) -> bool {
        let has_changed = change(&mut self.known.write().unwrap_or_else(PoisonError::into_inner));
        if has_changed {
            self.changed.notify_waiters();
            lock(&self.subscribers).retain(|subscriber| subscriber.send(()).is_ok());
        }
        has_changed
    }

    async fn until(&self, holds: impl Fn(&Known) -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds(&self.known()) {
                return;
            }
            changed.await;
        }
    }

    /// Signals each begin, end and fence, the end of a lapse, and each change of silence.
    pub fn changes(&self) -> watch::Receiver<()> {
        let (subscriber, changes) = watch::channel(());
        let mut subscribers = lock(&self.subscribers);
        subscribers.retain(|subscriber| !subscriber.is_closed());
        subscribers.push(subscriber);
        changes
    }

    // ------------------------------------------------------------ the epoch of this process

    fn check(&self, known: &Known, epoch: NodeEpoch) -> Result<Timestamp, NotValid> {
        let Held { valid_until, admit_until, .. } = known.held;
        if known.is_lost(epoch) {
            Err(NotValid::Ended)
        } else if valid_until == Duration::MAX || (self.now)() < valid_until {
            Ok(admit_until)
        } else {
            Err(NotValid::Lapsed)
        }
    }

    /// The epoch that is valid now.
    pub fn current(&self) -> Option<NodeEpoch> {
        let known = self.known();
        self.check(&known, known.held.epoch).ok().map(|_| known.held.epoch)
    }

    /// Waits for a valid epoch, without a limit.
    pub async fn valid(&self) -> NodeEpoch {
        loop {
            if let Some(epoch) = self.current() {
                return epoch;
            }
            self.until(|known| self.check(known, known.held.epoch).is_ok()).await;
        }
    }

    /// The last epoch that this process has begun, valid or not.
    pub fn newest(&self) -> NodeEpoch {
        self.known().held.epoch
    }

    /// Whether this process may use an epoch now. Check before and after a read (rule E1).
    pub fn is_valid(&self, epoch: NodeEpoch) -> bool {
        self.admit_until(epoch).is_ok()
    }

    /// The deadline for one attempt of a commit (rule E3). That of [`NodeEpoch::NONE`] is zero.
    ///
    /// # Errors
    /// Nothing may be sent under this epoch now.
    pub fn admit_until(&self, epoch: NodeEpoch) -> Result<Timestamp, NotValid> {
        self.check(&self.known(), epoch)
    }

    /// Waits until an epoch of this process is over for good.
    pub async fn lost(&self, epoch: NodeEpoch) {
        self.until(|known| known.is_lost(epoch)).await;
    }

    /// Stops using epochs for good. With `is_settled`, no commit of the last one can be admitted
    /// any more, so the node marks it as fenced when it ends it.
    pub fn retire(&self, is_settled: bool) {
        self.update(|known| {
            *known.held.retired.get_or_insert_default() |= is_settled;
            true
        });
    }

    /// After [`Self::retire`]: whether the commits are settled.
    pub fn retired(&self) -> Option<bool> {
        self.known().held.retired
    }

    /// Stops using the newest epoch, before the next one is asked for.
    pub fn give_up(&self) {
        self.update(|known| !std::mem::replace(&mut known.held.is_over, true));
    }

    /// Records that this process holds a new epoch, which is valid once it is renewed.
    pub fn begin(&self, number: u64) {
        self.update(|known| {
            let epoch = NodeEpoch::new(self.node, number);
            known.held = Held { epoch, retired: known.held.retired, ..Held::default() };
            true
        });
    }

    /// Records a grant.
    pub fn renew(&self, number: u64, valid_until: Duration, admit_until: Timestamp) {
        self.update(|known| {
            let epoch = NodeEpoch::new(self.node, number);
            let before = self.check(known, epoch);
            if before != Err(NotValid::Ended) {
                known.held.valid_until = known.held.valid_until.max(valid_until);
                known.held.admit_until = known.held.admit_until.max(admit_until);
            }
            before == Err(NotValid::Lapsed)
        });
    }

    /// Distrusts all grants so far.
    pub fn lapse(&self) {
        self.update(|known| {
            known.held.valid_until = Duration::ZERO;
            false
        });
    }

    // ------------------------------------------------------------ the epochs of all nodes

    /// Whether an epoch is known to have ended. [`NodeEpoch::NONE`] never has.
    pub fn has_ended(&self, epoch: NodeEpoch) -> bool {
        self.known().has_ended(epoch)
    }

    /// Waits for [`Self::has_ended`].
    pub async fn ended(&self, epoch: NodeEpoch) {
        self.until(|known| known.has_ended(epoch)).await;
    }

    /// Records the deadline that the holder of an epoch has sent in a round.
    pub fn note_deadline(&self, epoch: NodeEpoch, admit_until: Timestamp) {
        self.update(|known| {
            let latest = known.deadlines.entry(epoch.node).or_default();
            *latest = (epoch, admit_until).max(*latest);
            false
        });
    }

    /// The latest deadline that an epoch of any node is known to have got, or zero (rule E8).
    pub fn latest_deadline(&self, epoch: NodeEpoch) -> Timestamp {
        let known = self.known();
        let here = (known.held.epoch, known.held.admit_until);
        let (of, deadline) = known.deadlines.get(&epoch.node).copied().unwrap_or(here);
        if of == epoch { deadline } else { Timestamp::ZERO }
    }

    /// The row of a node, as far as it is known here.
    pub fn state(&self, node: NodeId) -> Option<pb::EpochState> {
        self.known().states.get(&node).copied()
    }

    /// The rows that are known here. Only the leader of the meta range has a complete list, and
    /// only its rows prove a fence: these may mix in some from before a recovery (rule U1).
    pub fn states(&self) -> Vec<pb::EpochState> {
        self.known().states.values().copied().collect()
    }

    /// A number that differs between nodes that know other rows.
    pub fn digest(&self) -> u64 {
        let known = self.known();
        let rows = known.states.values();
        let numbers =
            rows.flat_map(|row| [row.begun, row.ended, row.fenced, row.has_switched.into()]);
        numbers.fold(0, |digest: u64, number| digest.wrapping_mul(31).wrapping_add(number ^ 1))
    }

    /// Adopts all rows that another node knows. Returns whether anything was new.
    pub fn learn(&self, states: &[pb::EpochState]) -> bool {
        !states.is_empty()
            && self.update(|known| {
                let mut is_new = false;
                for state in states {
                    let row = known.states.entry(NodeId(state.node_id)).or_default();
                    let before = *row;
                    row.merge(state);
                    is_new |= *row != before;
                }
                is_new
            })
    }

    /// Whether some member may still hold advisory locks from before epochs.
    pub fn has_old_holders(&self) -> bool {
        let known = self.known();
        known.states.is_empty() || known.states.values().any(|row| !row.has_switched)
    }

    // ------------------------------------------------------------ silence

    /// Replaces what is known of the silent nodes.
    pub fn set_silent(&self, silent: BTreeMap<NodeId, Silence>) {
        self.update(|known| std::mem::replace(&mut known.silent, silent) != known.silent);
    }

    /// What is known of a node if it is silent. That is a hint, and frees no lock.
    pub fn silence(&self, node: NodeId) -> Option<Silence> {
        self.known().silent.get(&node).copied()
    }

    /// Whether the short promise to a node has expired here.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silence(node).is_some()
    }

    /// Whether a node is silent, and no peer is known to reach it.
    pub fn is_unreached(&self, node: NodeId) -> bool {
        matches!(self.silence(node), Some(Silence::Unreached | Silence::Down))
    }

    /// Waits for [`Self::is_silent`].
    pub async fn silent(&self, node: NodeId) {
        self.until(|known| known.silent.contains_key(&node)).await;
    }

    /// Waits for an answer from a node. `None` if the node or its relay turns silent meanwhile.
    pub async fn while_reached<F: Future>(&self, node: NodeId, answer: F) -> Option<F::Output> {
        let before = self.silence(node);
        let turns_silent = self
            .until(|known| known.silent.get(&node).is_some_and(|silence| Some(*silence) != before));
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = turns_silent => None,
        }
    }

    // ------------------------------------------------------------ what runs here

    /// Registers a lock owner, a coordinator or a build, before its id is first sent or stored.
    pub fn register(self: &Arc<Self>, id: u128) -> Registered {
        *lock(&self.running).entry(id).or_default() += 1;
        Registered { epochs: self.clone(), id }
    }

    /// Lists the ids that may still run. Only the holder of an epoch denies any.
    pub fn answer(&self, request: &pb::InquireRequest) -> pb::InquireResponse {
        let epoch = NodeEpoch::from_pb(request.epoch);
        let is_holder = !epoch.is_none() && epoch == self.newest();
        let running = lock(&self.running);
        let may_run = |id: &&Bytes| {
            !is_holder || TxnId::from_bytes(id).is_some_and(|id| running.contains_key(&id.0))
        };
        pb::InquireResponse { running: request.ids.iter().filter(may_run).cloned().collect() }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream::FuturesUnordered;
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    const NODE: NodeId = NodeId(1);
    const FIRST: NodeEpoch = NodeEpoch { node: NODE, number: 10 };
    const NOW: Duration = Duration::from_secs(5);

    #[test]
    fn an_epoch_is_valid_only_between_a_grant_and_its_end() {
        let epochs = Epochs::new(NODE, || NOW);
        assert_eq!(epochs.admit_until(NodeEpoch::NONE), Ok(Timestamp::ZERO));
        epochs.begin(FIRST.number);
        assert_eq!(epochs.admit_until(NodeEpoch::NONE), Err(NotValid::Ended));
        let mut valid = Box::pin(epochs.valid());
        epochs.renew(FIRST.number, NOW, Timestamp(7));
        epochs.renew(FIRST.number - 1, 2 * NOW, Timestamp(9));
        assert_eq!(epochs.admit_until(FIRST), Err(NotValid::Lapsed));
        assert_eq!(valid.as_mut().now_or_never(), None);
        epochs.renew(FIRST.number, 2 * NOW, Timestamp(8));
        assert_eq!(valid.now_or_never(), Some(FIRST));
        assert_eq!(epochs.admit_until(FIRST), Ok(Timestamp(8)));

        let ended = pb::EpochState { node_id: 1, begun: 10, ended: 10, ..Default::default() };
        assert!(epochs.learn(&[ended]) && !epochs.learn(&[ended]));
        epochs.renew(FIRST.number, 3 * NOW, Timestamp(9));
        assert_eq!(epochs.current(), None);
        assert!(epochs.lost(FIRST).now_or_never().is_some());
        assert!(epochs.has_ended(FIRST));
    }

    #[tokio::test]
    async fn waiters_are_woken_in_the_order_of_their_arrival() {
        let epochs = &Epochs::new(NODE, || NOW);
        let wait = |number: u32| async move {
            epochs.silent(NODE).await;
            number
        };
        let mut waiters = FuturesUnordered::from_iter((0..32).map(wait));
        assert_eq!(waiters.next().now_or_never(), None);
        epochs.set_silent([(NODE, Silence::Down)].into());
        assert_eq!(waiters.collect::<Vec<_>>().await, Vec::from_iter(0..32));
    }

    #[test]
    fn only_the_holder_of_an_epoch_denies_an_id() {
        let epochs = Epochs::new(NODE, || NOW);
        let ids = vec![TxnId(1).to_bytes(), TxnId(2).to_bytes()];
        let request = pb::InquireRequest { epoch: FIRST.to_pb(), ids: ids.clone() };
        assert_eq!(epochs.answer(&request).running, ids);
        epochs.begin(FIRST.number);
        let registered = epochs.register(1);
        drop(epochs.register(1));
        assert_eq!(epochs.answer(&request).running, ids[..1]);
        drop(registered);
        assert!(epochs.answer(&request).running.is_empty());
    }

    #[test]
    fn a_wait_for_an_answer_ends_when_the_way_to_the_node_changes() {
        let epochs = Epochs::new(NODE, || NOW);
        let peer = NodeId(2);
        epochs.set_silent([(peer, Silence::ReachedBy(NodeId(3)))].into());
        let mut call = Box::pin(epochs.while_reached(peer, std::future::pending::<()>()));
        assert_eq!(call.as_mut().now_or_never(), None);
        epochs.set_silent([(peer, Silence::Unreached)].into());
        assert_eq!(call.now_or_never(), Some(None));
    }
}
