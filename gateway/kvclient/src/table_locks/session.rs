//! How a session acquires table locks, and commits under them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::Timestamp;
use quorate_proto::pb::{self, TableLockWait};
use quorate_syntax::table_modes::TableMode;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::watchdog::Interrupt;

use super::owner::{Commit, LocalLocks, Owner};
use super::queues::Request;
use super::round::{Obstacle, Round, give_up_on, wait_for_grantor};
use super::{TableLock, excludes_writers};
use crate::advisory_keys::row_of_table;
use crate::config::{
    LOCK_RELEASE_TIMEOUT, POLITE_ATTEMPT_MAX, POLITE_ATTEMPT_MIN, SETTLING_POLL_INTERVAL,
    TABLE_LOCK_INTERRUPT_INTERVAL, TABLE_LOCK_YIELD,
};
use crate::deadlocks::can_yield;
use crate::intent::Intent;
use crate::locks::{Locks, until};
use crate::prepared::description::Prepared;
use crate::statement_info::StatementInfo;
use crate::{KvClient, errors, runtime};

/// Withdraws the requests that are still pending when it is dropped.
struct Pending<'a>(&'a Owner);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let pending = std::mem::take(&mut self.0.state.lock().pending);
        self.0.give_up(&pending);
    }
}

/// What a lock is taken for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// The session relies on it.
    Exclusion,
    /// The lock only spares other sessions an error. A barrier proves what is needed (rule D4).
    Courtesy,
}

/// The table locks of a session.
pub struct TableLocks {
    owner: Arc<Owner>,
    interrupt: Option<Arc<dyn Interrupt>>,
    /// Stands for the session in deadlock detection.
    waiter: Locks,
    /// The table that the session waits for, and the prepared transaction that has it.
    held_up: Mutex<Option<(ObjectId, String)>>,
}

impl fmt::Debug for TableLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TableLocks")
    }
}

impl Drop for TableLocks {
    fn drop(&mut self) {
        self.back_to(0);
    }
}

impl TableLocks {
    /// Creates the empty set of a session, whose waits end if it is interrupted.
    pub fn new(
        kv: &Arc<KvClient>,
        session: u64,
        interrupt: Option<Arc<dyn Interrupt>>,
    ) -> Arc<Self> {
        let (state, releases) = (Mutex::default(), Arc::default());
        let owner = Arc::new(Owner { kv: kv.clone(), session, state, releases });
        Arc::new(Self { owner, interrupt, waiter: Locks::new(kv), held_up: Mutex::default() })
    }

    /// The id by which the owners of locks name the session.
    pub fn session(&self) -> u64 {
        self.owner.session
    }

    /// Creates an empty set for work that has no session.
    pub fn in_background(kv: &Arc<KvClient>) -> Arc<Self> {
        Self::interruptible(kv, None)
    }

    /// The same for work whose waits end if it is interrupted.
    pub fn interruptible(kv: &Arc<KvClient>, interrupt: Option<Arc<dyn Interrupt>>) -> Arc<Self> {
        let session = u64::try_from(runtime::random_u128() >> 64).unwrap_or_default().max(1);
        Self::new(kv, session, interrupt)
    }

    /// Takes locks in order as long as they need neither a call nor a wait. Returns whether the
    /// session has them all.
    pub fn try_lock(&self, wanted: &[TableLock]) -> bool {
        let (mut state, service) = (self.owner.state.lock(), &self.owner.kv.table_locks);
        if state.order.is_empty() {
            state.epoch = service.epoch();
        }
        Bug::TablesUnlocked.is_injected()
            || wanted.iter().all(|&(tag, mode)| {
                let request =
                    Request { session: self.session(), tag, mode, held: state.modes(tag) };
                let is_new = !request.held.has(mode);
                let is_local = is_new && mode.is_weak() && state.lingering.is_empty();
                let is_granted = is_local && service.try_lock(request);
                if is_granted {
                    state.add((tag, mode));
                }
                is_granted || !is_new
            })
    }

    /// Takes locks, and waits for them.
    ///
    /// # Errors
    /// `55P03` after `lock_timeout`, `40P01` for a deadlock, `40001` if an earlier lock is lost,
    /// `57P03` if a gateway neither answers nor can be fenced off, or the session's interrupt.
    pub async fn lock(&self, wanted: &[TableLock], info: &StatementInfo) -> Result<(), SqlError> {
        match self.try_lock(wanted) {
            true => Ok(()),
            false => {
                let how = (TableLockWait::Queue, Purpose::Exclusion);
                self.limited(info, self.acquire(wanted, how, info)).await?
            }
        }
    }

    /// Takes locks that are free.
    ///
    /// # Errors
    /// `55P03` if one is not.
    pub async fn lock_without_waiting(
        &self,
        wanted: &[TableLock],
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        // A transaction that has ended here may still be releasing its locks.
        runtime::within(LOCK_RELEASE_TIMEOUT, self.owner.kv.releases.done()).await;
        match self.try_lock(wanted) {
            true => Ok(()),
            false => self.acquire(wanted, (TableLockWait::Try, Purpose::Exclusion), info).await,
        }
    }

    /// Takes locks without keeping other statements waiting behind a long transaction: it first
    /// waits for the present holders, and then queues only for a short time. Such locks have no
    /// lease, and silent gateways are left out.
    ///
    /// # Errors
    /// As for [`Self::lock`].
    pub async fn lock_politely(
        &self,
        wanted: &[TableLock],
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        let attempts = async {
            let mut limit = POLITE_ATTEMPT_MIN;
            while !self.try_lock(wanted) {
                let acquire = |wait| self.acquire(wanted, (wait, Purpose::Courtesy), info);
                acquire(TableLockWait::Drain).await?;
                runtime::within(limit, acquire(TableLockWait::Queue)).await.transpose()?;
                limit = (limit * 2).min(POLITE_ATTEMPT_MAX);
            }
            Ok(())
        };
        self.limited(info, attempts).await?
    }

    /// Runs a wait until `lock_timeout` or an interrupt ends it.
    ///
    /// # Errors
    /// `55P03`, or the session's interrupt.
    pub async fn limited<T>(
        &self,
        info: &StatementInfo,
        wait: impl Future<Output = T>,
    ) -> Result<T, SqlError> {
        let interrupted = async {
            loop {
                runtime::pause(TABLE_LOCK_INTERRUPT_INTERVAL).await;
                if let Some(Err(error)) =
                    self.interrupt.as_ref().map(|interrupt| interrupt.check(true))
                {
                    break error;
                }
            }
        };
        let mut wait = std::pin::pin!(wait);
        *self.held_up.lock() = None;
        let error = tokio::select! {
            biased;
            done = &mut wait => return Ok(done),
            error = interrupted => error,
            () = until(info.lock_timeout, Duration::ZERO) => {
                let message = "canceling statement due to lock timeout";
                SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
            }
        };
        if self.held_up.lock().is_some() {
            return Err(self.with_prepared(error));
        }
        let names = self.owner.state.lock().pending.first().map(|(tag, _)| row_of_table(*tag));
        Err(match names {
            Some(key) => {
                error.with_detail(format!("{} was to be locked.", self.owner.kv.name(&key)))
            }
            None => error,
        })
    }

    /// Requests the locks that the session lacks. The requests step back and are made again in a
    /// deadlock that only the order of a queue has caused, and while a gateway is silent.
    async fn acquire(
        &self,
        wanted: &[TableLock],
        (wait, purpose): (TableLockWait, Purpose),
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        let (kv, id, session) = (&self.owner.kv, self.waiter.id().to_bytes(), self.session());
        let who = pb::LockOwner { id, session, ..kv.who(kv.clock().physical(), info) };
        let since = kv.clock().monotonic();
        while !self.owner.state.lock().lingering.is_empty() {
            runtime::pause(SETTLING_POLL_INTERVAL).await;
        }
        let mut is_at_once =
            wait == TableLockWait::Queue && wanted.iter().any(|(_, mode)| !mode.is_weak());
        loop {
            let (mut round, pending) =
                (self.begin(wanted, (wait, purpose), &who), Pending(&self.owner));
            if std::mem::take(&mut is_at_once) {
                (round.wait, round.is_at_once) = (TableLockWait::Try, true);
            }
            match self.waiter.watched(Box::pin(self.complete(&round))).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(Obstacle::Failed(error))) => return Err(error),
                Ok(Err(Obstacle::Busy(tag))) if !round.is_at_once => {
                    return Err(self.with_prepared(self.not_available(tag)));
                }
                Ok(Err(Obstacle::Busy(_) | Obstacle::Unexpected)) => {
                    // A grant that is still being withdrawn could close a false cycle of waits.
                    drop(pending);
                    self.released().await;
                    continue;
                }
                Ok(Err(Obstacle::Silent(node))) if wait == TableLockWait::Try => {
                    give_up_on(kv, node);
                    let error =
                        self.not_available(wanted.first().map(|lock| lock.0).unwrap_or_default());
                    return Err(error.with_detail(format!("Node {} does not answer.", node.0)));
                }
                Ok(Err(Obstacle::Silent(node))) => {
                    drop(pending);
                    Box::pin(wait_for_grantor(kv, node)).await?;
                    continue;
                }
                Err(cycle) if can_yield(&cycle, 0) => drop(pending),
                Err(cycle) => return Err(errors::deadlock(kv, &cycle)),
            }
            // Of several requests that step back together, the earliest returns first.
            let waited = kv.clock().monotonic().saturating_sub(since);
            let delay = TABLE_LOCK_YIELD.div_f64(1.0 + waited.as_secs_f64());
            runtime::pause(TABLE_LOCK_YIELD + delay).await;
        }
    }

    fn not_available(&self, tag: ObjectId) -> SqlError {
        let name = self.owner.kv.name(&row_of_table(tag));
        let message = format!("could not obtain lock on {}", name.replacen('R', "r", 1));
        SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
    }

    fn begin<'a>(
        &'a self,
        wanted: &[TableLock],
        (wait, purpose): (TableLockWait, Purpose),
        who: &'a pb::LockOwner,
    ) -> Round<'a> {
        let (mut state, session) = (self.owner.state.lock(), self.session());
        let request =
            |&(tag, mode): &TableLock| Request { session, tag, mode, held: state.modes(tag) };
        let requests: Vec<Request> =
            wanted.iter().map(request).filter(|request| !request.held.has(request.mode)).collect();
        state.pending = requests.iter().map(|request| (request.tag, request.mode)).collect();
        state.sequence += 1;
        if state.order.is_empty() {
            state.epoch = self.owner.kv.table_locks.epoch();
        }
        let is_guarded =
            purpose == Purpose::Exclusion && state.pending.iter().any(excludes_writers);
        let (owner, sequence) = (&self.owner, state.sequence);
        Round { owner, requests, wait, who, sequence, is_guarded, is_at_once: false }
    }

    /// Runs a round until no gateway has asked for this one's locks meanwhile, and this one has
    /// begun no epoch. The locks count as held from then on, so the next inquiry finds them.
    async fn complete(&self, round: &Round<'_>) -> Result<(), Obstacle> {
        let (kv, leases) = (&self.owner.kv, &self.owner.kv.table_locks.leases);
        loop {
            let before = (leases.inquiries(), kv.epochs().newest());
            *self.held_up.lock() = None;
            round.run().await?;
            self.outwait_prepared(round).await?;
            let mut state = self.owner.state.lock();
            if round.is_guarded && (leases.inquiries(), kv.epochs().newest()) != before {
                continue;
            }
            let granted = std::mem::take(&mut state.pending);
            for lock in granted.into_iter().filter(|_| round.wait != TableLockWait::Drain) {
                if round.is_guarded && excludes_writers(&lock) {
                    state.excluded_since.entry(lock.0).or_insert_with(|| kv.clock().now());
                }
                state.add(lock);
            }
            return Ok(());
        }
    }

    /// Waits for the prepared transactions that conflict with a round's locks. A transaction keeps
    /// its locks at its gateway until it is listed, so the list is read after the grants.
    async fn outwait_prepared(&self, round: &Round<'_>) -> Result<(), Obstacle> {
        let wanted = round.requests.iter().map(|request| (request.tag, request.mode));
        let wanted = Vec::from_iter(wanted.filter(excludes_writers));
        let host = self.owner.kv.table_locks.host().filter(|_| !wanted.is_empty());
        let Some(host) = host.filter(|_| !Bug::PreparedTablesOverlooked.is_injected()) else {
            return Ok(());
        };
        for prepared in host.prepared().await? {
            let Some((table, _)) = wanted.iter().find(|lock| prepared.excludes(**lock)) else {
                continue;
            };
            if round.wait == TableLockWait::Try {
                *self.held_up.lock() = Some((*table, prepared.name));
                return Err(Obstacle::Busy(*table));
            }
            self.wait_for_prepared(*table, &prepared).await?;
        }
        Ok(())
    }

    /// Waits for a prepared transaction that has a table. [`Self::limited`] names both.
    ///
    /// # Errors
    /// As for any read.
    pub async fn wait_for_prepared(
        &self,
        table: ObjectId,
        prepared: &Prepared,
    ) -> Result<(), SqlError> {
        *self.held_up.lock() = Some((table, prepared.name.clone()));
        self.owner.kv.wait_for_prepared(prepared).await?;
        *self.held_up.lock() = None;
        Ok(())
    }

    fn with_prepared(&self, error: SqlError) -> SqlError {
        let Some((table, name)) = self.held_up.lock().take() else { return error };
        errors::with_prepared(error, self.owner.kv.name(&row_of_table(table)).into(), &name)
    }

    /// A reading of the clock since which no other transaction has written a table.
    pub fn excludes_writers_since(&self, table: ObjectId) -> Option<Timestamp> {
        self.owner.state.lock().excluded_since.get(&table).copied()
    }

    /// Checks that this gateway was not fenced off since the session took its first lock.
    ///
    /// # Errors
    /// `40001`
    pub fn check(&self) -> Result<(), SqlError> {
        let state = self.owner.state.lock();
        match state.order.is_empty() || state.epoch == self.owner.kv.table_locks.epoch() {
            true => Ok(()),
            false => Err(errors::table_lock_lost()),
        }
    }

    /// Makes a commit validate the lease of the session's locks, and keeps them until it is settled
    /// (rule W5). It writes this version of the catalog, or none.
    pub fn guard(&self, intent: &mut Intent, catalog_version: Option<u64>) {
        let mut state = self.owner.state.lock();
        let Some(start) = state.lease.clone() else { return };
        if !Bug::TableLeaseUnchecked.is_injected() {
            let read_at = self.owner.kv.clock().now().0;
            intent.checks.push(pb::ReadCheck {
                start,
                read_at,
                present: true,
                ..Default::default()
            });
        }
        let (hold, catalog_version) = (Arc::new(()), catalog_version.unwrap_or_default());
        state.commit = Some(Commit { hold: Arc::downgrade(&hold), catalog_version });
        intent.hold = Some(Arc::new((hold, intent.hold.take())));
    }

    /// Whether the session has locks under a lease.
    pub fn has_lease(&self) -> bool {
        self.owner.state.lock().lease.is_some()
    }

    /// For a transaction that commits no write: checks that it has not lost a lock under a lease.
    ///
    /// # Errors
    /// `40001`, or the error of a read.
    pub async fn check_lease(&self) -> Result<(), SqlError> {
        let Some(lease) = self.owner.state.lock().lease.clone() else { return Ok(()) };
        match self.owner.kv.has_lease(&lease).await? {
            true => self.check(),
            false => Err(errors::table_lock_lost()),
        }
    }

    /// Waits briefly until the released locks are free for sessions on any node.
    pub async fn released(&self) {
        let releases = &self.owner.releases;
        if releases.is_any() {
            Box::pin(runtime::within(LOCK_RELEASE_TIMEOUT, releases.done())).await;
        }
    }

    /// The locks of the session, in order of acquisition.
    pub fn held(&self) -> Vec<TableLock> {
        self.owner.state.lock().order.clone()
    }

    /// A mark to roll back to.
    pub fn mark(&self) -> usize {
        self.owner.state.lock().order.len()
    }

    /// Releases the locks acquired since a mark, and returns them.
    pub fn back_to(&self, mark: usize) -> Vec<TableLock> {
        self.owner.release_if(mark, |_| true)
    }

    /// Releases all locks.
    pub fn release(&self) {
        self.owner.release();
    }

    /// Releases all locks at the other gateways, and sends them the change that was committed under
    /// them. The session must take no lock until the result is dropped. Does nothing while a
    /// commit under a lease is not settled, or not in this gateway's catalog.
    pub fn release_elsewhere(&self, delta: pb::CatalogDelta) -> Option<LocalLocks> {
        self.owner.release_elsewhere(delta)
    }

    /// Replaces the session's `ACCESS EXCLUSIVE` locks by `EXCLUSIVE` ones, which admit queries.
    ///
    /// # Errors
    /// As for [`Self::lock`], if a lock has been lost.
    pub async fn admit_queries(&self, info: &StatementInfo) -> Result<(), SqlError> {
        let is_total = |mode| mode == TableMode::AccessExclusive;
        let order = self.owner.state.lock().order.clone();
        let total = order.into_iter().filter(|(_, mode)| is_total(*mode));
        self.lock(&total.map(|(tag, _)| (tag, TableMode::Exclusive)).collect::<Vec<_>>(), info)
            .await?;
        self.owner.release_if(0, is_total);
        Ok(())
    }
}
