//! Stops synchronous work that was canceled, has timed out or uses too much memory.
//!
//! A session notices a timeout or a cancel request when its statement waits. Parsing, planning and
//! computing one batch of rows never wait, so they run inside [`watched`] and report their
//! [`progress`]. A report that finds a reason to stop unwinds to `watched`, which returns the
//! error. Unwinding passes through libraries and through code that ignores errors.
//!
//! The *working memory* of such work is what its thread has allocated since `watched` began
//! ([`crate::allocator`]), less what its joins, sorts and groups have reserved meanwhile. It is
//! charged to the node's [`Ledger`].

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use crate::allocator::{Mapped, balance};
use crate::error::{SqlError, SqlResult};
use crate::memory::{Charge, Ledger, reservations};

/// Steps of work between two checks. A step is a node of a tree or a row.
const STEPS_PER_CHECK: usize = 256;
/// Bytes of values that count as one more step.
const BYTES_PER_STEP: usize = 256;
/// Growth of the working memory that causes a check at once.
const GROWTH_PER_CHECK: isize = 4 << 20;

/// The session's reasons to stop a statement.
pub trait Interrupt: fmt::Debug + Send + Sync {
    /// Called often while the statement computes. `is_first`: the statement has not been checked
    /// since it last waited.
    ///
    /// # Errors
    /// Why it must stop.
    fn check(&self, is_first: bool) -> SqlResult<()>;
}

/// The work that this thread is doing.
struct Watch {
    interrupt: Option<Arc<dyn Interrupt>>,
    /// The allocator's balance when the work began.
    balance: isize,
    /// The thread's reservations when the work began.
    reservations: isize,
    charge: Charge,
    was_checked: bool,
}

thread_local! {
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
    /// The next check is due after so many steps, or at this balance.
    static DUE: Cell<(usize, isize)> = const { Cell::new((0, 0)) };
    /// The sum of all announced allocations.
    static ANNOUNCED: Cell<usize> = const { Cell::new(0) };
}

/// The payload with which stopped work unwinds.
struct Stopped(SqlError);

/// Whether a caught panic is stopped work, which must be resumed.
pub fn is_stop(panic: &(dyn Any + Send)) -> bool {
    panic.is::<Stopped>()
}

/// Does `work` unless it is stopped. Work inside other watched work counts as part of that.
///
/// # Errors
/// The error of `interrupt`; `53200` if the working memory is exhausted. What `work` has changed
/// must not be used afterwards.
pub fn watched<T>(
    interrupt: Option<&Arc<dyn Interrupt>>,
    work: impl FnOnce() -> T,
) -> SqlResult<T> {
    let is_outermost = WATCH.with_borrow(Option::is_none);
    if is_outermost {
        let (interrupt, charge) = (interrupt.cloned(), Ledger::shared().working_memory());
        WATCH.set(Some(Watch {
            interrupt,
            balance: balance(),
            reservations: reservations(),
            charge,
            was_checked: false,
        }));
        DUE.set((STEPS_PER_CHECK, balance().saturating_add(GROWTH_PER_CHECK)));
    }
    let done = catch_unwind(AssertUnwindSafe(work));
    if is_outermost {
        WATCH.take();
    }
    done.map_err(|panic| match panic.downcast::<Stopped>() {
        Ok(stopped) => stopped.0,
        Err(other) => resume_unwind(other),
    })
}

/// Reports one step of work.
pub fn step() {
    progress(0);
}

/// Reports one step of work on values of so many bytes.
pub fn progress(bytes: usize) {
    let (steps, at_balance) = DUE.get();
    match steps.checked_sub(1 + bytes / BYTES_PER_STEP) {
        Some(left) if balance() < at_balance => DUE.set((left, at_balance)),
        _ => check(0),
    }
}

/// Announces an allocation of so many bytes. The work stops here if they do not fit.
pub fn reserve(bytes: usize) {
    if bytes >= GROWTH_PER_CHECK.unsigned_abs() {
        check(bytes);
    }
    ANNOUNCED.set(ANNOUNCED.get().wrapping_add(bytes));
}

/// An empty list with room for so many items, which is announced.
pub fn with_capacity<T>(items: usize) -> Vec<T> {
    reserve(items.saturating_mul(size_of::<T>()));
    Vec::with_capacity(items)
}

/// Iterators whose length an input decides.
pub trait Reported: Iterator + Sized {
    /// Reports a step for each item. Hides the number of items, so that a collection grows with
    /// them.
    fn reported(mut self) -> impl Iterator<Item = Self::Item> {
        std::iter::from_fn(move || {
            step();
            self.next()
        })
    }
}

impl<I: Iterator> Reported for I {}

/// Does a step of a recursion whose depth an input decides. The stack grows as needed, and counts
/// as working memory.
pub fn deeper<T>(work: impl FnOnce() -> T) -> T {
    step();
    if stacker::remaining_stack().is_some_and(|left| left >= recursive::get_minimum_stack_size()) {
        return work();
    }
    let bytes = recursive::get_stack_allocation_size();
    let _segment = Mapped::new(bytes);
    check(0);
    stacker::grow(bytes, work)
}

/// The state of this thread's reports, which changes with each of them. Tests use it to find
/// memory that is allocated without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reports {
    due: (usize, isize),
    announced: usize,
}

impl Reports {
    /// The bytes that were announced since an earlier state.
    pub fn announced_since(self, earlier: Self) -> usize {
        self.announced.wrapping_sub(earlier.announced)
    }
}

/// The present state of this thread's reports. Does not allocate.
pub fn reports() -> Reports {
    Reports { due: DUE.get(), announced: ANNOUNCED.get() }
}

/// Stops watched work before a step that is too slow and could not be interrupted.
pub fn refuse(error: SqlError) {
    if WATCH.with_borrow(Option::is_some) && !std::thread::panicking() {
        resume_unwind(Box::new(Stopped(error)));
    }
}

/// Checks at once, before a step that is known to be slow.
pub fn check_now() {
    check(0);
}

#[cold]
fn check(announced: usize) {
    DUE.set((STEPS_PER_CHECK, balance().saturating_add(GROWTH_PER_CHECK)));
    let checked = WATCH.with_borrow_mut(|watch| {
        let Some(watch) = watch else { return Ok(()) };
        let growth = |now: isize, before| usize::try_from(now.wrapping_sub(before)).unwrap_or(0);
        let used = growth(balance(), watch.balance)
            .saturating_sub(growth(reservations(), watch.reservations));
        watch.charge.set(used.saturating_add(announced))?;
        let is_first = !std::mem::replace(&mut watch.was_checked, true);
        watch.interrupt.as_ref().map_or(Ok(()), |interrupt| interrupt.check(is_first))
    });
    if let Err(error) = checked
        && !std::thread::panicking()
    {
        resume_unwind(Box::new(Stopped(error)));
    }
}
