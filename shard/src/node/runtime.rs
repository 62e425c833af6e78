//! Where a node starts tasks: its maintenance, and work that blocks.

#![expect(
    clippy::disallowed_methods,
    reason = "runtime module: it owns the node's tasks, which shutdown ends"
)]

use std::future::Future;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

/// A task that lives until it is aborted.
pub(super) fn spawn(
    task: impl Future<Output = ()> + Send + 'static,
) -> tokio::task::JoinHandle<()> {
    tokio::spawn(task)
}

/// Runs what blocks beside the runtime's threads, or at once where everything runs as tasks (a
/// simulation: no thread may race with its clock); `None` if it panicked.
pub(super) async fn blocking<T: Send + 'static>(
    at_once: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if at_once {
        return Some(work());
    }
    tokio::task::spawn_blocking(work).await.ok()
}

/// Repeats a step until it returns `false`, with a pause before each. It runs on its own thread,
/// or as the returned task where everything runs as tasks.
pub(super) fn repeat(
    as_task: bool,
    name: &str,
    pause: Duration,
    mut step: impl FnMut() -> bool + Send + 'static,
) -> Option<tokio::task::JoinHandle<()>> {
    if as_task {
        return Some(spawn(async move {
            tokio::time::sleep(pause).await;
            while step() {
                tokio::time::sleep(pause).await;
            }
        }));
    }
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        std::thread::sleep(pause);
        while step() {
            std::thread::sleep(pause);
        }
    });
    if let Err(error) = started {
        tracing::error!(%error, name, "a thread could not be started");
    }
    None
}

/// Seeds from the system, unless one is given.
pub(super) fn seed(given: Option<u64>) -> u64 {
    given.unwrap_or_else(|| StdRng::from_os_rng().random())
}

/// 16 bytes for a new cluster.
pub(super) fn cluster_id(seed: Option<u64>) -> [u8; 16] {
    let mut rng = match seed {
        Some(seed) => StdRng::seed_from_u64(seed),
        None => StdRng::from_os_rng(),
    };
    rng.random()
}
