//! The gateway's only access to the runtime: tasks, timers and randomness. All other code gets time
//! and randomness from here, so that a simulator can drive it.

#![expect(
    clippy::disallowed_methods,
    reason = "runtime module: the one place of the gateway that starts tasks and timers"
)]

use std::future::Future;
use std::time::Duration;

use quorate_proto::Timestamp;
use quorate_proto::trace::{self, Instrument as _};
use quorate_txn::clock::NodeClock;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use rand::Rng;

/// Spawns a task.
pub fn spawn<F>(task: F) -> tokio::task::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(task)
}

/// Spawns a task that continues the work of the caller, and so its trace.
pub fn spawn_in_trace<F>(task: F) -> tokio::task::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(task.instrument(trace::current()))
}

/// Spawns a task unless the runtime has shut down, for clean-up when a value is dropped.
pub fn spawn_if_running<F>(task: F)
where
    F: Future<Output = ()> + Send + 'static,
{
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(task);
    }
}

/// Runs a long computation on a blocking thread, so that it delays no task. A runtime with a single
/// thread, like that of the simulator, starts no other.
///
/// # Errors
/// The computation panicked.
pub async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    match tokio::runtime::Handle::current().runtime_flavor() {
        tokio::runtime::RuntimeFlavor::CurrentThread => Ok(work()),
        _ => tokio::task::spawn_blocking(work).await,
    }
}

/// The priority of bulk work. On a core that a short statement wants too, it gets a tenth.
const BULK_NICENESS: i32 = 10;
/// Bulk work evaluates expressions, like the threads of the runtime.
const BULK_STACK_BYTES: usize = 16 << 20;

/// The number of threads that run tasks.
pub fn cores() -> usize {
    tokio::runtime::Handle::current().metrics().num_workers()
}

/// The number of threads that one statement may give its bulk work.
pub fn bulk_threads() -> usize {
    const THREADS_MAX: usize = 8;
    match tokio::runtime::Handle::current().runtime_flavor() {
        tokio::runtime::RuntimeFlavor::CurrentThread => 2,
        _ => cores().clamp(2, THREADS_MAX),
    }
}

/// Starts bulk work on a thread of its own, which gives way to all others. The work ends at its
/// next wait if the result is dropped. A runtime with a single thread starts no other.
pub fn in_background<T: Send + 'static, F: Future<Output = SqlResult<T>> + Send + 'static>(
    work: F,
) -> impl Future<Output = SqlResult<T>> + Send + use<T, F> {
    let (mut sender, result) = tokio::sync::oneshot::channel();
    let task = async move {
        let done = tokio::select! {
            biased;
            () = sender.closed() => return,
            done = work => done,
        };
        // The caller may have stopped waiting.
        let _ = sender.send(done);
    };
    let runtime = tokio::runtime::Handle::current();
    let task = Box::pin(task);
    let started = if runtime.runtime_flavor() == tokio::runtime::RuntimeFlavor::CurrentThread {
        runtime.spawn(task);
        Ok(())
    } else {
        let thread = std::thread::Builder::new().name("bulk".into()).stack_size(BULK_STACK_BYTES);
        let run = move || {
            if cfg!(target_os = "linux") {
                // On Linux each thread has its own priority. The work is correct at any.
                let _ = rustix::process::nice(BULK_NICENESS);
            }
            runtime.block_on(task);
        };
        thread.spawn(run).map(drop)
    };
    async move {
        let no_thread = |error| format!("could not start a thread: {error}");
        started.map_err(|error| SqlError::new(SqlState::OUT_OF_MEMORY, no_thread(error)))?;
        result.await.unwrap_or_else(|_| Err(SqlError::internal("bulk work broke down")))
    }
}

/// Hands the other tasks of this worker to a new thread. The current task keeps this thread until
/// it next waits.
pub fn release_worker() {
    let runtime = tokio::runtime::Handle::try_current();
    if runtime
        .is_ok_and(|handle| handle.runtime_flavor() == tokio::runtime::RuntimeFlavor::MultiThread)
    {
        // The worker returns to this thread unless the new one has taken it by then.
        tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(2)));
    }
}

/// Waits on the runtime's clock.
pub async fn pause(span: Duration) {
    tokio::time::sleep(span).await;
}

/// Waits until a node's clock has passed a timestamp.
pub async fn wait_until_passed(clock: &NodeClock, timestamp: Timestamp) {
    while let wait = clock.wait_until_passed(timestamp)
        && !wait.is_zero()
    {
        pause(wait).await;
    }
}

/// Runs a future with a timeout; `None` if it expires.
pub async fn within<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(limit, future).await.ok()
}

/// A fresh transaction id.
pub fn random_u128() -> u128 {
    rand::rng().random()
}

/// A secret for cancel requests.
pub fn random_i32() -> i32 {
    rand::rng().random()
}
