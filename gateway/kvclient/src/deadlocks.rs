//! The owners of row locks at this gateway: their registry for inquiries, and deadlock detection.
//!
//! When a transaction has waited for more than a short time, its gateway collects the waits from
//! all nodes and searches for a cycle through its own transactions. Every request for a row in a
//! cycle queues behind it, so detection starts early. The youngest transaction of a cycle is the
//! victim: all gateways pick the same one, and only the victim's gateway ends its wait. The
//! collected waits may be stale; a transaction is then aborted needlessly, which is safe. A
//! transaction that has sent a prepare waits for no row lock, so it is never the victim (P13).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::epochs::Registered;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_syntax::table_modes::{TableMode, TableModes};

use super::KvClient;
use super::listing::Silent;
use super::locks::Owner;
use super::statement_info::GIVES_WAY;
use crate::config::{DEADLOCK_CHECK_AFTER, DEADLOCK_CHECK_INTERVAL_MAX, LOCK_OWNER_TICK};
use crate::runtime;

/// The pause after a deadlock check, as a multiple of its duration, so that a large number of
/// waiters is not listed continuously.
const REST: u32 = 9;
/// The owners of row locks at this gateway.
#[derive(Debug, Default)]
pub struct LockOwners {
    owners: Mutex<Owners>,
    /// Waits ended because of a deadlock.
    pub deadlocks: AtomicU64,
    /// How often the advisory locks were reported to a new leader.
    pub(super) reports: AtomicU64,
    /// A deadlock check is running.
    checking: AtomicBool,
    /// Nodes for which a check uses the short timeout.
    pub(super) silent: Silent,
}

#[derive(Debug, Default)]
struct Owners {
    by_id: BTreeMap<TxnId, (Arc<Owner>, Registered)>,
    watched: bool,
}

impl LockOwners {
    /// Removes an owner that holds no more locks.
    pub fn remove(&self, owner: &Owner) {
        if owner.lender.is_none() {
            self.owners.lock().by_id.remove(&owner.id);
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<Owner>> {
        self.owners.lock().by_id.values().map(|(owner, _)| owner.clone()).collect()
    }
}

/// The permit for the single running deadlock check, released on drop.
struct CheckPermit(Arc<KvClient>);

impl CheckPermit {
    fn begin(kv: &Arc<KvClient>) -> Option<Self> {
        let other = kv.lock_owners.checking.swap(true, Ordering::Relaxed);
        (!other).then(|| Self(kv.clone()))
    }
}

impl Drop for CheckPermit {
    fn drop(&mut self) {
        self.0.lock_owners.checking.store(false, Ordering::Relaxed);
    }
}

impl KvClient {
    /// Registers an owner for inquiries (rule E10), keepalives and deadlock checks.
    pub(super) fn watch_locks(self: &Arc<Self>, owner: &Arc<Owner>) {
        if owner.lender.is_some() {
            return;
        }
        let mut owners = self.lock_owners.owners.lock();
        let entry = || (owner.clone(), self.epochs().register(owner.id.0));
        owners.by_id.entry(owner.id).or_insert_with(entry);
        if !std::mem::replace(&mut owners.watched, true) {
            drop(owners);
            let kv = self.clone();
            runtime::spawn_if_running(async move { kv.maintain_owners().await });
        }
    }

    /// Runs keep-alives and deadlock checks for as long as there are owners.
    async fn maintain_owners(self: Arc<Self>) {
        let mut kept_at = self.clock().monotonic();
        loop {
            runtime::pause(LOCK_OWNER_TICK).await;
            {
                let mut owners = self.lock_owners.owners.lock();
                if owners.by_id.is_empty() {
                    owners.watched = false;
                    return;
                }
            }
            let now = self.clock().monotonic();
            self.send_keepalives(&mut kept_at, now);
            // Check in a separate task, so that an unresponsive node does not delay the keep-alives
            // to the others.
            if let Some(checking) = CheckPermit::begin(&self) {
                runtime::spawn_if_running(async move {
                    let kv = &checking.0;
                    if kv.find_deadlocks(now).await {
                        let took = kv.clock().monotonic().saturating_sub(now);
                        runtime::pause(took.saturating_mul(REST).min(DEADLOCK_CHECK_INTERVAL_MAX))
                            .await;
                    }
                });
            }
        }
    }

    /// Checks for deadlocks. Returns whether any owner had waited long enough to be checked.
    async fn find_deadlocks(self: &Arc<Self>, now: Duration) -> bool {
        let waits = |owner: Arc<Owner>| {
            let since = owner.waits_since()?;
            (now.saturating_sub(since) >= DEADLOCK_CHECK_AFTER).then_some((owner, since))
        };
        let waiting: Vec<_> = self.lock_owners.all().into_iter().filter_map(waits).collect();
        if waiting.is_empty() {
            return false;
        }
        let graph = Graph::of(self.list_waits().await);
        for (owner, since) in waiting {
            if let Some(lock) = graph.wait_of(owner.id) {
                owner.seen_waiting(since, lock.clone());
            }
            if let Some(cycle) = graph.cycle_through(owner.id)
                && victim_of(&cycle) == Some(owner.id)
                && owner.doom(since, cycle)
            {
                self.lock_owners.deadlocks.fetch_add(1, Ordering::Relaxed);
            }
        }
        true
    }
}

/// The id of an owner.
pub fn id_of(owner: &pb::LockOwner) -> TxnId {
    TxnId::from_bytes(&owner.id).unwrap_or_default()
}

/// The waiting party: the session if it is known, because its transaction and its advisory locks
/// have separate owner ids.
fn party_of(owner: &pb::LockOwner) -> TxnId {
    if owner.session == 0 { id_of(owner) } else { TxnId(u128::from(owner.session)) }
}

/// Whether a wait of a cycle is for a table lock, and the wait before it is behind that request
/// rather than behind a lock that its session holds. The cycle then ends if the request steps back.
pub(crate) fn can_yield(cycle: &[pb::RowLock], place: usize) -> bool {
    let (wait, behind) = (&cycle[place], &cycle[(place + cycle.len() - 1) % cycle.len()]);
    let held = TableModes(u8::try_from(wait.held_modes).unwrap_or(u8::MAX));
    let Some(mode) = TableMode::of_number(behind.table_mode) else { return false };
    wait.table_mode != 0 && wait.key == behind.key && !held.conflict_with(mode)
}

/// The victim in a cycle: work that gives way, a request that can step back, or else the youngest
/// transaction. A schema change comes last, because it is not retried.
fn victim_of(cycle: &[pb::RowLock]) -> Option<TxnId> {
    let rank = |(place, lock): (usize, &pb::RowLock)| {
        let is_ordinary = TableMode::of_number(lock.table_mode).is_none_or(TableMode::is_weak);
        let who = lock.owner.as_ref()?;
        let gives_way = who.application == GIVES_WAY;
        Some((gives_way, can_yield(cycle, place), is_ordinary, Timestamp(who.began), id_of(who)))
    };
    cycle.iter().enumerate().filter_map(rank).max().map(|(.., id)| id)
}

/// The wait-for graph.
struct Graph {
    /// For each party, the locks it waits for and the parties that block it.
    waits: BTreeMap<TxnId, Vec<(pb::RowLock, Vec<TxnId>)>>,
    /// The party of each waiting owner.
    parties: BTreeMap<TxnId, TxnId>,
}

impl Graph {
    fn of(locks: Vec<pb::RowLock>) -> Self {
        let mut waits: BTreeMap<TxnId, Vec<(pb::RowLock, Vec<TxnId>)>> = BTreeMap::new();
        let mut parties = BTreeMap::new();
        for lock in locks.into_iter().filter(|lock| !lock.granted) {
            let Some(owner) = &lock.owner else { continue };
            let id = party_of(owner);
            parties.insert(id_of(owner), id);
            let blockers = lock.blockers.iter().map(party_of).collect();
            waits.entry(id).or_default().push((lock, blockers));
        }
        Self { waits, parties }
    }

    /// The lock that an owner waits for.
    fn wait_of(&self, owner: TxnId) -> Option<&pb::RowLock> {
        let mut all = self.waits.get(self.parties.get(&owner)?)?.iter().map(|(lock, _)| lock);
        all.find(|lock| lock.owner.as_ref().map(id_of) == Some(owner))
    }

    /// The waits of a shortest cycle through an owner, starting with the owner's.
    fn cycle_through(&self, owner: TxnId) -> Option<Vec<pb::RowLock>> {
        let start = *self.parties.get(&owner)?;
        // Breadth-first search: records the predecessor and the wait by which each party was
        // reached.
        let mut reached: BTreeMap<TxnId, (TxnId, &pb::RowLock)> = BTreeMap::new();
        let mut seen = BTreeSet::from([start]);
        let mut front = VecDeque::from([start]);
        while let Some(from) = front.pop_front() {
            for (lock, blockers) in self.waits.get(&from).into_iter().flatten() {
                for to in blockers {
                    if *to == start {
                        let mut cycle = vec![lock.clone()];
                        let mut at = from;
                        while let Some((before, lock)) = reached.get(&at) {
                            cycle.push((*lock).clone());
                            at = *before;
                        }
                        cycle.reverse();
                        return Some(cycle);
                    }
                    if seen.insert(*to) {
                        reached.insert(*to, (from, lock));
                        front.push_back(*to);
                    }
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(id: u128) -> pb::LockOwner {
        pb::LockOwner {
            id: TxnId(id).to_bytes(),
            began: u64::try_from(id).expect("a small number"),
            ..pb::LockOwner::default()
        }
    }

    fn wait(id: u128, blockers: &[u128]) -> pb::RowLock {
        pb::RowLock {
            owner: Some(who(id)),
            blockers: blockers.iter().map(|id| who(*id)).collect(),
            ..pb::RowLock::default()
        }
    }

    fn ids(cycle: &[pb::RowLock]) -> Vec<u128> {
        cycle.iter().filter_map(|lock| Some(id_of(lock.owner.as_ref()?).0)).collect()
    }

    #[test]
    fn the_shortest_circle_through_an_owner_is_found_and_its_youngest_is_the_victim() {
        let waits =
            [wait(1, &[2, 5]), wait(2, &[3]), wait(3, &[4, 1]), wait(4, &[1]), wait(5, &[])];
        let graph = Graph::of(waits.to_vec());
        let cycle = graph.cycle_through(TxnId(1)).expect("1 waits for 2, 3 and itself");
        assert_eq!(ids(&cycle), [1, 2, 3]);
        assert_eq!(victim_of(&cycle), Some(TxnId(3)));
        assert_eq!(ids(&graph.cycle_through(TxnId(4)).expect("by 1, 2 and 3")), [4, 1, 2, 3]);
        assert!(graph.cycle_through(TxnId(5)).is_none());
    }

    #[test]
    fn who_only_waits_for_a_circle_is_in_none() {
        let graph = Graph::of(vec![wait(1, &[2]), wait(2, &[1]), wait(3, &[1])]);
        assert!(graph.cycle_through(TxnId(3)).is_none());
        assert!(graph.cycle_through(TxnId(9)).is_none());
    }
}
