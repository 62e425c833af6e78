//! The budget of compactions: how many threads they have, and their share of a busy core.

#![expect(clippy::disallowed_methods, reason = "runtime module: it starts RocksDB's threads")]

use std::sync::Once;

/// Threads for flushes and compactions of a process. One of them flushes.
pub const BACKGROUND_JOBS: i32 = 3;
/// On a core that a client's request wants too, this leaves a compaction a quarter of the time. A
/// lower priority would let level 0 grow without bound under a steady load.
const NICENESS: i32 = 5;

/// Starts the compaction threads of the process. Flushes keep their priority, since writers wait
/// for them.
pub(super) fn start_compaction_threads() {
    static STARTED: Once = Once::new();
    // On Linux each thread has its own priority, which the threads that it starts inherit.
    let start = || {
        if cfg!(target_os = "linux")
            && rustix::process::nice(NICENESS).is_ok()
            && let Ok(mut threads) = rocksdb::Env::new()
        {
            threads.set_low_priority_background_threads(BACKGROUND_JOBS - 1);
        }
    };
    // Otherwise RocksDB starts them itself, at the usual priority.
    STARTED.call_once(|| drop(std::thread::spawn(start).join()));
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::{Pid, getpriority_process};

    use super::*;

    #[test]
    fn compactions_yield_to_other_threads() {
        start_compaction_threads();
        let lowered = (getpriority_process(None).expect("a priority") + NICENESS).min(19);
        let threads = std::fs::read_dir("/proc/self/task").expect("a list of threads");
        let priority_of_compaction = |thread: std::io::Result<std::fs::DirEntry>| {
            let thread = thread.ok()?;
            let name = std::fs::read_to_string(thread.path().join("comm")).ok()?;
            let id = Pid::from_raw(thread.file_name().to_str()?.parse().ok()?);
            name.starts_with("rocksdb:low").then(|| getpriority_process(id).ok())?
        };
        assert!(
            threads
                .filter_map(priority_of_compaction)
                .filter(|priority| *priority == lowered)
                .count()
                >= 2
        );
    }
}
