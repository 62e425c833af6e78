//! Keeps the threads of the async runtime free while a call waits for a disk.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs a call that may wait for a disk. On a worker of the runtime, the worker's other tasks move
/// to another thread first. Elsewhere, and in a simulation, it is a plain call.
pub fn blocking<T>(call: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(call),
        _ => call(),
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the test is about tasks")]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_the_only_worker_waits() {
        let waiting = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(7) });
            blocking(|| receiver.recv_timeout(std::time::Duration::from_secs(120)))
        });
        assert_eq!(waiting.await.unwrap(), Ok(7));
    }

    #[tokio::test]
    async fn a_runtime_with_one_thread_makes_the_call_itself() {
        assert_eq!(blocking(|| 7), 7);
    }
}
