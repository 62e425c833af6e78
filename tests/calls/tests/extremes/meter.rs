//! Measures what a call does between its reports to the watchdog, and caps the process.
#![expect(unsafe_code, reason = "an allocator implements an unsafe trait, and the caps need libc")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::{PipeReader, PipeWriter};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorate_types::allocator::Counting;
use quorate_types::watchdog::{self, Reports};

#[global_allocator]
static ALLOCATOR: Metering = Metering(Counting(System));

/// A call may hold this multiple of what the watchdog knows of: a copy, in a list that has doubled.
pub const FACTOR: usize = 4;

#[derive(Clone, Copy)]
struct Usage {
    /// Bytes allocated since the measurement began, less those freed.
    held: isize,
    reports: Option<Reports>,
    /// What was held at the last report, and announced by it.
    reported: isize,
    unreported_max: isize,
}

const UNUSED: Usage = Usage { held: 0, reports: None, reported: 0, unreported_max: 0 };

thread_local! {
    static USAGE: Cell<Usage> = const { Cell::new(UNUSED) };
}

fn record(allocated: usize, freed: usize) {
    let mut usage = USAGE.get();
    let reports = watchdog::reports();
    if let Some(earlier) = usage.reports.replace(reports).filter(|earlier| *earlier != reports) {
        usage.reported = usage.held.saturating_add_unsigned(reports.announced_since(earlier));
    }
    usage.held = usage.held.saturating_add_unsigned(allocated).saturating_sub_unsigned(freed);
    let unreported =
        usage.held.saturating_sub(usage.reported.max(0).saturating_mul(FACTOR as isize));
    usage.unreported_max = usage.unreported_max.max(unreported);
    USAGE.set(usage);
}

struct Metering(Counting<System>);

// SAFETY: every call is passed on unchanged, and recording neither allocates nor panics.
unsafe impl GlobalAlloc for Metering {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record(layout.size(), 0);
        // SAFETY: the caller's contract is that of the inner allocator.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        record(0, layout.size());
        // SAFETY: the block came from the inner allocator.
        unsafe { self.0.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record(size, layout.size());
        // SAFETY: as in `dealloc`.
        unsafe { self.0.realloc(block, layout, size) }
    }
}

/// Begins a measurement.
pub fn reset() {
    USAGE.set(Usage { reports: Some(watchdog::reports()), ..UNUSED });
}

/// The most bytes that were held since then without the watchdog's knowledge.
pub fn unreported_bytes() -> usize {
    USAGE.get().unreported_max.unsigned_abs()
}

/// The CPU time of this thread, which other processes do not change.
pub fn cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for the call.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Makes a signal end this process after so many more seconds of CPU time.
pub fn cap_cpu_time(seconds: libc::time_t) {
    let after = |tv_sec| libc::timeval { tv_sec, tv_usec: 0 };
    let timer = libc::itimerval { it_interval: after(0), it_value: after(seconds) };
    // SAFETY: the pointer is valid for the call, and the old timer is not asked for.
    let failed = unsafe { libc::setitimer(libc::ITIMER_PROF, &timer, std::ptr::null_mut()) };
    assert_eq!(failed, 0, "the timer is set");
}

/// Makes allocations beyond so many bytes fail, which aborts this process without a core file.
pub fn cap_address_space(bytes: libc::rlim_t) {
    for (resource, limit) in [(libc::RLIMIT_AS, bytes), (libc::RLIMIT_CORE, 0)] {
        let limit = libc::rlimit { rlim_cur: limit, rlim_max: limit };
        // SAFETY: the pointer is valid for the call.
        assert_eq!(unsafe { libc::setrlimit(resource, &limit) }, 0, "the limit is set");
    }
}

/// Does `work` in a copy of this process, and reads what it writes. Returns the signal that ended
/// the copy, if one did.
pub fn in_child(work: impl FnOnce(PipeWriter), read: impl FnOnce(PipeReader)) -> Option<i32> {
    let (reader, writer) = std::io::pipe().expect("there is a pipe");
    let mut status = 0;
    // SAFETY: the only other thread waits for this one, and holds no lock. The child never returns.
    unsafe {
        let child = libc::fork();
        assert!(child >= 0, "the child starts");
        if child == 0 {
            libc::_exit(catch_unwind(AssertUnwindSafe(|| work(writer))).is_err().into());
        }
        drop(writer);
        read(reader);
        libc::waitpid(child, &raw mut status, 0);
    }
    assert!(libc::WIFSIGNALED(status) || status == 0, "the test itself has failed in the child");
    libc::WIFSIGNALED(status).then_some(libc::WTERMSIG(status))
}
