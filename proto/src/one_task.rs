//! Runs all the futures of a connection in one task.
//!
//! tonic spawns a task for the socket, one for each request body, and more. A message then passes
//! from task to task, and each step may wake another thread.

#![expect(clippy::disallowed_methods, reason = "runtime module: it owns the connection's task")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::task::AtomicWaker;
use tokio::sync::mpsc;

/// After so many passes over its futures, the task lets others run.
const PASSES_MAX: usize = 16;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// An executor whose futures share a task. The task ends after its futures and all clones of this.
#[derive(Clone)]
pub(crate) struct OneTask(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

/// The waker of the futures. One that wakes another does not go through the scheduler.
#[derive(Default)]
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == IDLE {
            self.task.wake();
        }
    }
}

impl OneTask {
    pub fn start() -> Self {
        let (sender, mut added) = mpsc::unbounded_channel();
        let (signal, mut running) = (Arc::new(Signal::default()), FuturesUnordered::new());
        let waker = Waker::from(signal.clone());
        tokio::spawn(std::future::poll_fn(move |task| {
            signal.task.register(task.waker());
            let context = &mut Context::from_waker(&waker);
            for _ in 0..PASSES_MAX {
                signal.state.swap(POLLING, Ordering::AcqRel);
                let is_closed = loop {
                    match added.poll_recv(context) {
                        Poll::Ready(Some(future)) => running.push(future),
                        other => break other.is_ready(),
                    }
                };
                while let Poll::Ready(Some(())) = running.poll_next_unpin(context) {}
                if is_closed && running.is_empty() {
                    return Poll::Ready(());
                }
                let state = &signal.state;
                if state
                    .compare_exchange(POLLING, IDLE, Ordering::AcqRel, Ordering::Acquire)
                    .is_ok()
                {
                    return Poll::Pending;
                }
            }
            task.waker().wake_by_ref();
            Poll::Pending
        }));
        Self(sender)
    }
}

impl hyper::rt::Executor<BoxFuture<'static, ()>> for OneTask {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        // The task only ends early with the runtime.
        let _ = self.0.send(future);
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Executor as _;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn futures_share_a_task_and_no_wake_up_is_lost() {
        let (executor, (first, mut last)) = (OneTask::start(), mpsc::channel(1));
        for _ in 0..3 {
            let (sender, receiver) = mpsc::channel(1);
            let mut before: mpsc::Receiver<Vec<_>> = std::mem::replace(&mut last, receiver);
            executor.execute(Box::pin(async move {
                while let Some(mut tasks) = before.recv().await {
                    tasks.push(tokio::task::id());
                    sender.send(tasks).await.expect("the next one listens");
                }
            }));
        }
        drop(executor);
        tokio::spawn(async move {
            for _ in 0..10_000 {
                first.send(Vec::new()).await.expect("the first one listens");
            }
        });
        let mut count = 0;
        while let Some(tasks) = last.recv().await {
            assert_eq!(tasks, [tasks[0]; 3]);
            count += 1;
        }
        assert_eq!(count, 10_000);
    }
}
