//! Permits that limit how many tests use the CPU at the same time.
//!
//! Starved nodes miss their deadlines, and tests that run one at a time leave the machine idle
//! while they wait for leases and timeouts. So `scripts/tests` starts all tests at once, and each
//! test that starts a server or a simulator first takes the permit that describes its load. Light
//! tests have permits of their own and fill the gaps that the others leave.
//!
//! A test must not ask for a permit while it holds one: that can deadlock. A long test with
//! independent parts takes one permit for each part.

use std::io::Write as _;
use std::sync::LazyLock;
use std::time::Instant;

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// Names a file to which each permit appends its test and the seconds for which it was held.
const TIMES_VARIABLE: &str = "QUORATE_TEST_TIMES";

static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

static LIGHT: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*CORES));

/// One more permit than there are cores, because busy tests wait at times, too.
static BUSY: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*CORES + 1));

/// Wakes the exclusive tests when permits may have become free.
static FREED: Notify = Notify::const_new();

/// Signals [`FREED`] on drop.
struct SignalFreed;

impl Drop for SignalFreed {
    fn drop(&mut self) {
        FREED.notify_waiters();
    }
}

/// A share of the machine, returned on drop.
#[must_use = "the share is returned when the permit is dropped"]
pub struct Permit {
    _held: SemaphorePermit<'static>,
    /// Declared after the permit, so that it is dropped after it.
    _signal: SignalFreed,
    since: Instant,
}

/// For a test that runs a few statements and otherwise waits.
pub async fn light() -> Permit {
    Permit::take(&LIGHT, 1).await
}

/// For a test that keeps about one core busy.
pub async fn busy() -> Permit {
    Permit::take(&BUSY, 1).await
}

/// For a test that needs more CPU to meet a deadline, or to do enough work in a fixed time.
pub async fn heavy() -> Permit {
    Permit::take(&BUSY, 2).await
}

/// For much work within one of the product's own deadlines. Only light tests run beside it.
///
/// It does not queue: in the queue it would keep free permits from other tests until the longest
/// running test ends. So these tests run when no busy test runs or waits.
pub async fn exclusive() -> Permit {
    let all = u32::try_from(*CORES + 1).expect("a machine has few cores");
    loop {
        let freed = FREED.notified();
        if let Ok(held) = BUSY.try_acquire_many(all) {
            return Permit { _held: held, _signal: SignalFreed, since: Instant::now() };
        }
        freed.await;
    }
}

impl Permit {
    pub(crate) async fn take(from: &'static Semaphore, weight: u32) -> Permit {
        // A wait that is cancelled returns permits, too.
        let signal = SignalFreed;
        let held = from.acquire_many(weight).await.expect("the semaphore is never closed");
        Permit { _held: held, _signal: signal, since: Instant::now() }
    }
}

impl Drop for Permit {
    /// Records the time, because the harness's own figure includes the wait for the permit.
    fn drop(&mut self) {
        let Some(path) = std::env::var_os(TIMES_VARIABLE) else { return };
        // The harness names each thread after its test.
        let thread = std::thread::current();
        let seconds = self.since.elapsed().as_secs_f64();
        let line = format!("{} {seconds:.3}\n", thread.name().unwrap_or("unnamed"));
        let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
            eprintln!("{TIMES_VARIABLE}: {error}");
        }
    }
}
