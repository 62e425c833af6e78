//! The threads on which large queries run: one for each core, at a low priority.
//!
//! A statement's settings and limits belong to the thread that polls it, so each task of a query
//! polls its operators through the query's [`Supervisor`].
//!
//! # Invariants
//! * The threads never stop, so a task ends only by itself or because its query has ended.
//! * Calls to other nodes belong to the node's main runtime, and keep its priority.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::RecordBatch;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use quorate_rows::guard::guarded;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::watchdog::{self, Interrupt};
use quorate_types::{FormatSettings, style};
use tokio::runtime::{Builder, EnterGuard, Handle, Runtime, RuntimeFlavor};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

/// On a core that a short statement wants too, a large query gets a tenth of the time.
const NICENESS: i32 = 10;
/// The threads evaluate expressions and poll deep plans, like those of the main runtime.
const STACK_BYTES: usize = 16 << 20;

const THREAD_NAME: &str = "report";

static PANICS: AtomicU64 = AtomicU64::new(0);

static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let priority = rustix::process::getpriority_process(None)? + NICENESS;
    let lower_priority = move || {
        if cfg!(target_os = "linux") {
            // On Linux each thread has its own priority. A query is correct at any.
            let _ = rustix::process::setpriority_process(None, priority);
        }
    };
    let report_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let is_here = std::thread::current().name() == Some(THREAD_NAME);
        PANICS.fetch_add(u64::from(is_here), Ordering::SeqCst);
        report_panic(panic);
    }));
    Builder::new_multi_thread()
        .thread_name(THREAD_NAME)
        .thread_stack_size(STACK_BYTES)
        .on_thread_start(lower_priority)
        .enable_all()
        .build()
});

/// The threads, which start at the first call. `None` if the system refuses them.
pub fn runtime() -> Option<&'static Runtime> {
    RUNTIME.as_ref().ok()
}

/// The number of panics on the threads. It grows before the task that panics drops anything.
pub fn panics() -> u64 {
    PANICS.load(Ordering::SeqCst)
}

/// Whether the caller may use other threads. The simulator has one, and must own all tasks.
pub fn are_available() -> bool {
    Handle::try_current().is_ok_and(|main| main.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Set when a query has ended, so that work in the middle of a batch stops.
#[derive(Debug, Default)]
pub struct Stop(AtomicBool);

impl Interrupt for Stop {
    fn check(&self, _is_first: bool) -> SqlResult<()> {
        match self.0.load(Ordering::Relaxed) {
            true => Err(SqlError::new(SqlState::QUERY_CANCELED, "the query has ended")),
            false => Ok(()),
        }
    }
}

/// Sets a [`Stop`] when it is dropped.
#[derive(Debug)]
pub struct StopOnDrop(Arc<Stop>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

/// What the tasks of one execution share.
#[derive(Debug)]
pub struct Supervisor {
    style: FormatSettings,
    now: i64,
    stop: Arc<Stop>,
    main_runtime: Option<Handle>,
    /// Scans share it while they read. The statement has it while it does not wait for rows.
    transaction: Arc<RwLock<()>>,
    /// Canceled when the last task has dropped its operators.
    ended: CancellationToken,
    _on_drop: DropGuard,
}

impl Supervisor {
    /// For a statement with these settings and this `now()`. Call it on the main runtime.
    pub fn new(style: FormatSettings, now: i64) -> Arc<Self> {
        let ended = CancellationToken::new();
        Arc::new(Self {
            style,
            now,
            stop: Arc::default(),
            main_runtime: Handle::try_current().ok(),
            transaction: Arc::default(),
            _on_drop: ended.clone().drop_guard(),
            ended,
        })
    }

    /// A guard that stops the execution.
    pub fn stop_on_drop(&self) -> StopOnDrop {
        StopOnDrop(Arc::clone(&self.stop))
    }

    /// Does work with the statement's settings and limits. A panic becomes an error.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> SqlResult<T> {
        let stop: Arc<dyn Interrupt> = Arc::<Stop>::clone(&self.stop);
        let work = || guarded(|| style::with(self.style, || style::at(self.now, work)));
        watchdog::watched(Some(&stop), work).flatten()
    }

    /// Until the guard is dropped, new tasks, timers and sockets belong to the main runtime.
    pub fn enter_main(&self) -> Option<EnterGuard<'_>> {
        self.main_runtime.as_ref().map(Handle::enter)
    }

    /// Reads through the transaction, at a time when the statement waits for rows.
    pub async fn read<T>(&self, reading: impl Future<Output = T>) -> T {
        // A page of a local range never waits, and other queries need their turn.
        tokio::task::yield_now().await;
        let _shared = self.transaction.read().await;
        let mut reading = pin!(reading);
        poll_fn(|cx| {
            let _main = self.enter_main();
            reading.as_mut().poll(cx)
        })
        .await
    }
}

/// The statement's end of an execution on the threads.
struct Running {
    /// `None` marks the end, so that a task which breaks down does not look finished.
    batches: mpsc::Receiver<Option<SqlResult<RecordBatch>>>,
    transaction: Arc<RwLock<()>>,
    paused: Option<OwnedRwLockWriteGuard<()>>,
    ended: CancellationToken,
    _stop: StopOnDrop,
    _task: AbortOnDropHandle<()>,
}

impl Running {
    async fn next(mut self) -> SqlResult<Option<(RecordBatch, Self)>> {
        self.paused = None;
        let broken = || Some(Err(SqlError::internal("a task of the query broke down")));
        match self.batches.recv().await.unwrap_or_else(broken) {
            None => Ok(None),
            Some(Ok(batch)) => {
                self.paused = Some(Arc::clone(&self.transaction).write_owned().await);
                Ok(Some((batch, self)))
            }
            Some(Err(error)) => {
                // Another attempt needs the memory of this one.
                let ended = self.ended.clone();
                drop(self);
                ended.cancelled().await;
                Err(error)
            }
        }
    }
}

/// Polls a stream on the threads. Between two batches of the result, no scan of the supervisor
/// touches the transaction, so that the session can run other statements beside a cursor.
pub fn run(
    runtime: &Runtime,
    supervisor: &Supervisor,
    output: impl Stream<Item = SqlResult<RecordBatch>> + Send + 'static,
) -> BoxStream<'static, SqlResult<RecordBatch>> {
    let (sender, batches) = mpsc::channel(1);
    let task = runtime.spawn(async move {
        let mut output = pin!(output);
        loop {
            let next = output.next().await;
            let is_last = !matches!(next, Some(Ok(_)));
            if sender.send(next).await.is_err() || is_last {
                return;
            }
        }
    });
    let running = Running {
        batches,
        transaction: Arc::clone(&supervisor.transaction),
        paused: None,
        ended: supervisor.ended.clone(),
        _stop: supervisor.stop_on_drop(),
        _task: AbortOnDropHandle::new(task),
    };
    stream::try_unfold(running, Running::next).boxed()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[test]
    fn large_queries_yield_to_other_threads() {
        let threads = runtime().expect("threads");
        let priority = threads.block_on(threads.spawn(async { getpriority_process(None) }));
        let lowered = (getpriority_process(None).expect("a priority") + NICENESS).min(19);
        assert_eq!(priority.expect("no panic"), Ok(lowered));
    }
}
