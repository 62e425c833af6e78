//! What a process needs around its nodes: signals, runtime, limits.

#![expect(clippy::disallowed_methods, reason = "runtime module: it owns the process's tasks")]

use std::ffi::OsString;
use std::future::Future;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::{JoinHandle, JoinSet};

/// Spawns a background task.
pub fn spawn<F>(task: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(task)
}

/// Spawns tasks that end when the result is dropped.
pub fn spawn_all<F>(tasks: Vec<F>) -> JoinSet<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    JoinSet::from_iter(tasks)
}

/// Replaces the process by a new run of the same command, with one more variable. Returns only if
/// that fails.
pub fn restart(variable: (&str, &str)) -> std::io::Error {
    restart_as(std::env::args_os().skip(1).collect(), variable)
}

/// Like [`restart`], with other arguments.
pub fn restart_as(arguments: Vec<OsString>, (name, value): (&str, &str)) -> std::io::Error {
    use std::os::unix::process::CommandExt as _;
    match std::env::current_exe() {
        Ok(program) => {
            let mut command = std::process::Command::new(program);
            command.args(arguments).env(name, value).exec()
        }
        Err(error) => error,
    }
}

/// Ends the process, although some of its threads are stuck in the kernel.
///
/// Exit handlers would wait for RocksDB's threads, so none run. Files stay open until the last
/// thread has ended, so the sockets are shut down first: peers and clients then stop waiting.
#[expect(unsafe_code, reason = "no safe crate in use offers `_exit`, or calls on a bare number")]
pub fn end_at_once(code: u8) -> ! {
    let files = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    for file in files.filter_map(|file| file.file_name().to_str()?.parse::<i32>().ok()) {
        let mut domain = libc::AF_UNIX;
        let mut length = size_of_val(&domain) as libc::socklen_t;
        // SAFETY: both pointers are to live values of the stated size, and nothing is closed.
        unsafe {
            let place = (&raw mut domain).cast();
            libc::getsockopt(file, libc::SOL_SOCKET, libc::SO_DOMAIN, place, &raw mut length);
            // The runtime needs its local sockets. An inherited one lacks the flag.
            if domain != libc::AF_UNIX && libc::fcntl(file, libc::F_GETFD) == libc::FD_CLOEXEC {
                libc::shutdown(file, libc::SHUT_RDWR);
            }
        }
    }
    // SAFETY: it ends the process as a kill would, which the data survives.
    unsafe { libc::_exit(code.into()) }
}

/// A random id for a cluster.
pub fn random_id() -> Vec<u8> {
    rand::random::<[u8; 16]>().to_vec()
}

/// A random password.
pub fn random_word() -> String {
    const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyz23456789";
    const LENGTH: usize = 24;
    let bytes: [u8; LENGTH] = rand::random();
    // 256 is a multiple of 32, so all letters are equally likely.
    bytes.iter().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()])).collect()
}

/// Ignores SIGHUP from now on. A closing terminal sends it, and so do tools that want a server to
/// reopen its logs and certificates. Quorate has no log files, and reloads certificates when they
/// change.
///
/// # Errors
/// The signal handler cannot be installed.
pub fn survive_hangups() -> std::io::Result<()> {
    let mut hangups = signal(SignalKind::hangup())?;
    spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::warn!("SIGHUP: there is nothing to open again, the node goes on");
        }
    });
    Ok(())
}

/// SIGTERM and SIGINT, which no longer end the process. One that comes early is remembered.
pub struct StopSignals([Signal; 2]);

impl StopSignals {
    /// Installs the handlers.
    ///
    /// # Errors
    /// The system refuses.
    pub fn catch() -> std::io::Result<Self> {
        Ok(Self([signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?]))
    }

    /// The result of some work, or `None` if a signal came first and the work was dropped.
    pub async fn unless_stopped<T>(self, work: impl Future<Output = T>) -> Option<T> {
        let Self([mut terminate, mut interrupt]) = self;
        tokio::select! {
            biased;
            _ = terminate.recv() => None,
            _ = interrupt.recv() => None,
            done = work => Some(done),
        }
    }
}

/// Completes at the first SIGTERM or SIGINT.
pub async fn stop_signal() -> std::io::Result<()> {
    StopSignals::catch()?.unless_stopped(std::future::pending::<()>()).await;
    Ok(())
}

/// As many open files as the system lets us have: every session and every SST file is one.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // If the system refuses, the node runs with the limit that it has.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}
