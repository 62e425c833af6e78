//! The memory of a process's queries, and of its open transactions.
//!
//! Each execution of a plan has an [`Account`] in one [`Ledger`]. Operators that can spill to disk
//! are asked to do so before memory runs out. If it runs out all the same, the largest query ends
//! with `53200`, and the requesting query continues. Open transactions and the working memory of
//! statements ([`crate::watchdog`]) each have a budget of the same size, from which they take a
//! [`Charge`].
//!
//! # Invariants
//!
//! * The ledger grants nothing beyond its limit but what canceled queries are about to give back,
//!   and of that a quarter of the limit at most: a cursor learns of its end only when it is read.

use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::error::{SqlError, SqlResult, SqlState};

/// The default memory limit of all queries together, used in tests.
const BYTES_DEFAULT: usize = 1 << 30;
/// The least budget of transactions, and of working memory, however little queries get.
const BUDGET_BYTES_MIN: usize = 256 << 20;
/// Transactions are charged in whole steps, so small ones are never refused.
const CHARGE_STEP: usize = 64 << 10;
/// The step in which working memory is charged.
const WORKING_STEP: usize = 4 << 20;

static LEDGER: OnceLock<Ledger> = OnceLock::new();
static SPILL_FOLDER: OnceLock<PathBuf> = OnceLock::new();

thread_local! {
    static RESERVATIONS: Cell<isize> = const { Cell::new(0) };
}

/// Bytes that this thread has reserved in accounts, less those that it has released. Only the
/// difference between two readings has a meaning.
pub(crate) fn reservations() -> isize {
    RESERVATIONS.get()
}

/// Sets how many bytes all queries of this process may use, and one of them. Only the first call
/// counts, and only before the first statement.
pub fn limit_memory(all: usize, each: Option<usize>) {
    LEDGER.get_or_init(|| Ledger::new(all, each));
}

/// Makes queries spill into this folder, and removes what an earlier process left in it. Only the
/// first call counts, and only before the first statement.
///
/// # Errors
/// The folder cannot be emptied or made.
pub fn spill_into(folder: PathBuf) -> io::Result<()> {
    if SPILL_FOLDER.get().is_some() {
        return Ok(());
    }
    match std::fs::remove_dir_all(&folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => std::fs::create_dir(&folder)?,
    }
    SPILL_FOLDER.get_or_init(|| folder);
    Ok(())
}

/// The folder for spill files; `None`: the system's temporary folder.
pub fn spill_folder() -> Option<PathBuf> {
    SPILL_FOLDER.get().cloned()
}

/// Tracks how much memory each query, transaction and statement holds.
#[derive(Debug)]
pub struct Ledger {
    all: usize,
    each: usize,
    /// Queries that hold anything. Their bytes change under this lock.
    holders: Mutex<Vec<Arc<Held>>>,
    transactions: AtomicUsize,
    working: AtomicUsize,
}

#[derive(Debug, Default)]
struct Held {
    bytes: AtomicUsize,
    canceled: AtomicBool,
}

impl Ledger {
    fn new(all: usize, each: Option<usize>) -> Self {
        let each = each.map_or(all, |each| each.min(all));
        let (transactions, working) = Default::default();
        Self { all, each, holders: Mutex::default(), transactions, working }
    }

    /// The ledger of this process.
    pub fn shared() -> &'static Self {
        LEDGER.get_or_init(|| Self::new(BYTES_DEFAULT, None))
    }

    /// Opens an account for a query.
    pub fn account(&'static self) -> Account {
        Account { ledger: self, held: Arc::default() }
    }

    /// Opens a charge for a transaction.
    pub fn charge(&'static self) -> Charge {
        Charge { ledger: self, budget: Budget::Transactions, bytes: 0 }
    }

    /// Opens a charge for a statement while it is parsed or planned, or computes a batch of rows.
    pub fn working_memory(&'static self) -> Charge {
        Charge { ledger: self, budget: Budget::Working, bytes: 0 }
    }

    /// Opens a charge for one of a session's cursors. They may be many, so none of it is free.
    pub fn cursor_memory(&'static self) -> Charge {
        Charge { ledger: self, budget: Budget::Cursor, bytes: 0 }
    }

    /// Opens a charge of working memory for one of many nested calls. Little of it is free.
    pub fn nested_memory(&'static self) -> Charge {
        Charge { ledger: self, budget: Budget::Nested, bytes: 0 }
    }
}

/// The memory of one query's joins, sorts and groups.
#[derive(Debug)]
pub struct Account {
    ledger: &'static Ledger,
    held: Arc<Held>,
}

/// Why a query gets no more memory. An operator that can spill does so and goes on.
#[derive(Debug)]
pub struct Exhausted(pub String);

fn exhausted(why: &str) -> Result<(), Exhausted> {
    Err(Exhausted(format!("out of memory: {why}")))
}

impl Account {
    /// The bytes that the query holds.
    pub fn reserved(&self) -> usize {
        self.held.bytes.load(Relaxed)
    }

    /// The most that one query may hold.
    pub fn limit(&self) -> usize {
        self.ledger.each
    }

    /// Counts bytes that are already allocated.
    pub fn grow(&self, more: usize) {
        self.add(&mut self.ledger.holders.lock(), more);
    }

    /// Gives bytes back.
    pub fn shrink(&self, less: usize) {
        RESERVATIONS.set(reservations().wrapping_sub_unsigned(less));
        let mut holders = self.ledger.holders.lock();
        if self.held.bytes.fetch_sub(less, Relaxed) == less {
            holders.retain(|held| !Arc::ptr_eq(held, &self.held));
        }
    }

    /// Reserves `more` bytes for an operator that could spill `spillable` bytes instead.
    ///
    /// # Errors
    /// They do not fit.
    pub fn try_grow(&self, more: usize, spillable: usize) -> Result<(), Exhausted> {
        self.check()?;
        let Ledger { all, each, .. } = *self.ledger;
        let mut holders = self.ledger.holders.lock();
        let wanted = self.reserved().saturating_add(more);
        if wanted > each {
            return exhausted(&format!("the query needs more than {} MiB", each >> 20));
        }
        let total = more + holders.iter().map(|held| held.bytes.load(Relaxed)).sum::<usize>();
        // An operator that holds little has nothing to spill, and fails if it is asked to.
        let spills = spillable > all / 16;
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

    /// Whether the query may go on.
    ///
    /// # Errors
    /// `53200` once it has had to make room for others.
    pub fn check(&self) -> Result<(), Exhausted> {
        match self.held.canceled.load(Relaxed) {
            true => exhausted("this query was the node's largest, and was canceled for others"),
            false => Ok(()),
        }
    }

    fn add(&self, holders: &mut Vec<Arc<Held>>, more: usize) {
        RESERVATIONS.set(reservations().wrapping_add_unsigned(more));
        if more > 0 && self.held.bytes.fetch_add(more, Relaxed) == 0 {
            holders.push(Arc::clone(&self.held));
        }
    }

    /// Cancels larger queries until they cover the shortfall. Returns whether they will.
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

#[derive(Debug, Clone, Copy)]
enum Budget {
    Transactions,
    /// The same budget, byte by byte.
    Cursor,
    Working,
    /// The same budget in smaller steps.
    Nested,
}

impl Budget {
    fn exhausted(self, limit: usize) -> SqlError {
        let (what, hint) = match self {
            Self::Transactions | Self::Cursor => {
                ("the node's open transactions hold", "Try again when others have ended")
            }
            Self::Working | Self::Nested => (
                "out of memory: the node's statements need",
                "Statements are planned whole and computed in batches of rows. Use shorter \
                 statements or values",
            ),
        };
        SqlError::new(SqlState::OUT_OF_MEMORY, format!("{what} more than {} MiB", limit >> 20))
            .with_hint(format!("{hint}, or raise --sql-memory-bytes."))
    }
}

/// A share of a budget of the node. Dropping it gives the share back.
#[derive(Debug)]
pub struct Charge {
    ledger: &'static Ledger,
    budget: Budget,
    bytes: usize,
}

impl Charge {
    fn total_and_step(&self) -> (&'static AtomicUsize, usize) {
        match self.budget {
            Budget::Transactions => (&self.ledger.transactions, CHARGE_STEP),
            Budget::Cursor => (&self.ledger.transactions, 1),
            Budget::Working => (&self.ledger.working, WORKING_STEP),
            Budget::Nested => (&self.ledger.working, CHARGE_STEP),
        }
    }

    /// Sets the bytes that its owner holds now.
    ///
    /// # Errors
    /// `53200` if it has grown, and all together hold too much.
    pub fn set(&mut self, bytes: usize) -> SqlResult<()> {
        let (total, step) = self.total_and_step();
        let (before, bytes) = (self.bytes, bytes - bytes % step);
        if bytes == before {
            return Ok(());
        }
        let limit = self.ledger.all.max(BUDGET_BYTES_MIN);
        let next = |total: usize| (total - before).checked_add(bytes).filter(|sum| *sum <= limit);
        total.fetch_update(Relaxed, Relaxed, next).map_err(|_| self.budget.exhausted(limit))?;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.total_and_step().0.fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(each: Option<usize>) -> &'static Ledger {
        Box::leak(Box::new(Ledger::new(1_000, each)))
    }

    #[test]
    fn the_largest_query_makes_room_for_a_smaller_one() {
        let ledger = ledger(None);
        let [large, middle, small] = [(); 3].map(|()| ledger.account());
        large.try_grow(600, 0).expect("it fits");
        middle.try_grow(350, 0).expect("it fits");
        large.try_grow(100, 0).expect_err("nobody makes room for the largest");
        small.try_grow(100, 0).expect("the largest goes");
        small.try_grow(100, 0).expect("it gives enough back");
        assert!(large.check().is_err() && middle.check().is_ok());
        small.try_grow(101, 0).expect_err("too much before it has gone");
        large.shrink(600);
        small.try_grow(450, 0).expect("it has gone");
        assert!(middle.check().is_ok());
    }

    #[test]
    fn what_can_spill_does_so_first_and_no_query_passes_its_cap() {
        let ledger = ledger(Some(700));
        let (join, sort) = (ledger.account(), ledger.account());
        join.try_grow(701, 0).expect_err("over its cap");
        join.try_grow(700, 0).expect("it fits");
        sort.try_grow(100, sort.reserved()).expect("it fits");
        sort.try_grow(100, sort.reserved()).expect_err("it leaves room for others");
        assert!(join.check().is_ok());
    }

    #[test]
    fn nested_calls_are_charged_for_what_a_statement_gets_free() {
        let ledger = ledger(None);
        let mut large = ledger.working_memory();
        large.set(BUDGET_BYTES_MIN).expect("it fits");
        ledger.working_memory().set(WORKING_STEP - 1).expect("it is small");
        ledger.nested_memory().set(WORKING_STEP - 1).expect_err("full");
    }

    #[test]
    fn transactions_are_bounded_together_and_small_ones_pass() {
        let ledger = ledger(None);
        let (mut large, mut other) = (ledger.charge(), ledger.charge());
        large.set(BUDGET_BYTES_MIN).expect("it fits");
        other.set(CHARGE_STEP - 1).expect("it is small");
        assert_eq!(other.set(CHARGE_STEP).expect_err("full").sqlstate, SqlState::OUT_OF_MEMORY);
        drop(large);
        other.set(BUDGET_BYTES_MIN).expect("all was given back");
    }
}
