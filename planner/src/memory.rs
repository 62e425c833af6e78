//! The memory of a process's queries, and of its open transactions.
//!
//! Each execution of a plan has an [`Account`] in one [`Ledger`]. What can spill to disk is told to
//! before memory runs out. If it runs out all the same, the largest query ends with `53200`, and
//! the one that asked goes on.
//!
//! # Invariants
//!
//! * The ledger grants nothing beyond its limit but what canceled queries are about to give back,
//!   and of that a quarter of the limit at most: a cursor learns of its end only when it is read.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use parking_lot::Mutex;

use crate::error::{SqlError, SqlResult, SqlState};

/// Memory of all queries where nobody set it: in tests.
const BYTES_DEFAULT: usize = 1 << 30;
/// Transactions may hold this together, however little queries get: several of the largest.
const TRANSACTIONS_BYTES_MIN: usize = 256 << 20;
/// Transactions are charged in whole steps, so small ones are never refused.
const CHARGE_STEP: usize = 64 << 10;

static LEDGER: OnceLock<Ledger> = OnceLock::new();

/// Sets how many bytes all queries of this process may use, and one of them. Only the first call
/// counts, and only before the first statement.
pub fn limit_memory(all: usize, each: Option<usize>) {
    LEDGER.get_or_init(|| Ledger::new(all, each));
}

/// Who holds how much.
#[derive(Debug)]
pub struct Ledger {
    all: usize,
    each: usize,
    /// Queries that hold anything. Their bytes change under this lock.
    holders: Mutex<Vec<Arc<Held>>>,
    transactions: AtomicUsize,
}

#[derive(Debug, Default)]
struct Held {
    bytes: AtomicUsize,
    canceled: AtomicBool,
}

impl Ledger {
    fn new(all: usize, each: Option<usize>) -> Self {
        let each = each.map_or(all, |each| each.min(all));
        Self { all, each, holders: Mutex::default(), transactions: AtomicUsize::new(0) }
    }

    /// That of this process.
    pub fn shared() -> &'static Self {
        LEDGER.get_or_init(|| Self::new(BYTES_DEFAULT, None))
    }

    /// For a query.
    pub fn account(&'static self) -> Arc<Account> {
        Arc::new(Account { ledger: self, held: Arc::default() })
    }

    /// For a transaction.
    pub fn charge(&'static self) -> Charge {
        Charge { ledger: self, bytes: 0 }
    }
}

/// The memory of one query's joins, sorts and groups.
#[derive(Debug)]
pub struct Account {
    ledger: &'static Ledger,
    held: Arc<Held>,
}

fn exhausted<T>(why: &str) -> DfResult<T> {
    Err(DataFusionError::ResourcesExhausted(format!("out of memory: {why}")))
}

impl Account {
    /// Whether the query may go on.
    ///
    /// # Errors
    /// `53200` once it has had to make room for others.
    pub fn check(&self) -> DfResult<()> {
        match self.held.canceled.load(Relaxed) {
            true => exhausted("this query was the node's largest, and was canceled for others"),
            false => Ok(()),
        }
    }

    fn add(&self, holders: &mut Vec<Arc<Held>>, more: usize) {
        if more > 0 && self.held.bytes.fetch_add(more, Relaxed) == 0 {
            holders.push(Arc::clone(&self.held));
        }
    }

    /// Cancels larger queries until they give back what is lacking; whether they will.
    fn make_room(holders: &[Arc<Held>], wanted: usize, lacking: usize) -> bool {
        let bytes = |held: &&Arc<Held>| held.bytes.load(Relaxed);
        let (ending, running): (Vec<_>, Vec<_>) =
            holders.iter().partition(|held| held.canceled.load(Relaxed));
        if ending.iter().map(bytes).sum::<usize>() >= lacking {
            return true;
        }
        let largest = running.into_iter().max_by_key(bytes).filter(|held| bytes(held) > wanted);
        largest.inspect(|held| held.canceled.store(true, Relaxed)).is_some()
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.reserved())
    }
}

impl MemoryPool for Account {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, _: &MemoryReservation, more: usize) {
        self.add(&mut self.ledger.holders.lock(), more);
    }

    fn shrink(&self, _: &MemoryReservation, less: usize) {
        let mut holders = self.ledger.holders.lock();
        if self.held.bytes.fetch_sub(less, Relaxed) == less {
            holders.retain(|held| !Arc::ptr_eq(held, &self.held));
        }
    }

    fn try_grow(&self, reservation: &MemoryReservation, more: usize) -> DfResult<()> {
        self.check()?;
        let Ledger { all, each, .. } = *self.ledger;
        let mut holders = self.ledger.holders.lock();
        let wanted = self.reserved().saturating_add(more);
        if wanted > each {
            return exhausted(&format!("the query needs more than {} MiB", each >> 20));
        }
        let total = more + holders.iter().map(|held| held.bytes.load(Relaxed)).sum::<usize>();
        // What holds little has nothing to spill, and fails if it is told to.
        let spills = reservation.consumer().can_spill() && reservation.size() > all / 16;
        let fits = match total.saturating_sub(all) {
            _ if spills => total <= all - all / 8,
            0 => true,
            lacking => lacking <= all / 4 && Self::make_room(&holders, wanted, lacking),
        };
        if !fits {
            return exhausted(&format!("the node's queries need more than {} MiB", all >> 20));
        }
        self.add(&mut holders, more);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.held.bytes.load(Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.ledger.each)
    }
}

/// The memory of one transaction's writes and locks; given back when it is dropped.
#[derive(Debug)]
pub struct Charge {
    ledger: &'static Ledger,
    bytes: usize,
}

impl Charge {
    /// The transaction holds so many bytes now.
    ///
    /// # Errors
    /// `53200` if it has grown, and all together hold too much.
    pub fn set(&mut self, bytes: usize) -> SqlResult<()> {
        let (before, bytes) = (self.bytes, bytes - bytes % CHARGE_STEP);
        if bytes == before {
            return Ok(());
        }
        let limit = self.ledger.all.max(TRANSACTIONS_BYTES_MIN);
        let next = |total| Some(total - before + bytes).filter(|total| *total <= limit);
        if self.ledger.transactions.fetch_update(Relaxed, Relaxed, next).is_err() {
            let message =
                format!("the node's open transactions hold more than {} MiB", limit >> 20);
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
                .with_hint("Try again when others have ended, or raise --sql-memory-bytes."));
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.ledger.transactions.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::MemoryConsumer;

    use super::*;

    fn ledger(each: Option<usize>) -> &'static Ledger {
        Box::leak(Box::new(Ledger::new(1_000, each)))
    }

    fn query(ledger: &'static Ledger, spills: bool) -> (Arc<Account>, MemoryReservation) {
        let account = ledger.account();
        let pool: Arc<dyn MemoryPool> = account.clone();
        (account, MemoryConsumer::new("test").with_can_spill(spills).register(&pool))
    }

    #[test]
    fn the_largest_query_makes_room_for_a_smaller_one() {
        let ledger = ledger(None);
        let [large, middle, small] = [(); 3].map(|()| query(ledger, false));
        large.1.try_grow(600).expect("it fits");
        middle.1.try_grow(350).expect("it fits");
        large.1.try_grow(100).expect_err("nobody makes room for the largest");
        small.1.try_grow(100).expect("the largest goes");
        small.1.try_grow(100).expect("it gives enough back");
        assert!(large.0.check().is_err() && middle.0.check().is_ok());
        small.1.try_grow(101).expect_err("too much before it has gone");
        drop(large);
        small.1.try_grow(450).expect("it has gone");
        assert!(middle.0.check().is_ok());
    }

    #[test]
    fn what_can_spill_does_so_first_and_no_query_passes_its_cap() {
        let ledger = ledger(Some(700));
        let (join, sort) = (query(ledger, false), query(ledger, true));
        join.1.try_grow(701).expect_err("over its cap");
        join.1.try_grow(700).expect("it fits");
        sort.1.try_grow(100).expect("it fits");
        sort.1.try_grow(100).expect_err("it leaves room for others");
        assert!(join.0.check().is_ok());
    }

    #[test]
    fn transactions_are_bounded_together_and_small_ones_pass() {
        let ledger = ledger(None);
        let (mut large, mut other) = (ledger.charge(), ledger.charge());
        large.set(TRANSACTIONS_BYTES_MIN).expect("it fits");
        other.set(CHARGE_STEP - 1).expect("it is small");
        assert_eq!(other.set(CHARGE_STEP).expect_err("full").sqlstate, SqlState::OUT_OF_MEMORY);
        drop(large);
        other.set(TRANSACTIONS_BYTES_MIN).expect("all was given back");
    }
}
