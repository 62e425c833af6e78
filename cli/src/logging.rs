//! The log on standard error.

use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};

use quorate_shard::raft::config::HUNG_AFTER;
use serde::Deserialize;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

use crate::traces::{self, TraceConfig};

/// How log lines look.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Lines for people, in colour on a terminal
    #[default]
    Text,
    /// One JSON object in each line
    Json,
}

/// The lines that are kept while the output is stuck.
const QUEUED_LINES_MAX: usize = 4_096;

/// Writes lines on a thread of its own, because the output may be a file on a disk that hangs, or a
/// pipe that nobody reads. A caller waits for its line, so that a crash does not lose it. Once one
/// has waited in vain, nobody waits until the output takes a line again.
struct Lines {
    /// Each line's sender is dropped when it is written.
    queue: SyncSender<(Vec<u8>, SyncSender<()>)>,
    backlog: Arc<Backlog>,
}

#[derive(Default)]
struct Backlog {
    is_stuck: AtomicBool,
    lost_lines: AtomicU64,
}

impl Lines {
    fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (queue, lines) = sync_channel::<(Vec<u8>, SyncSender<()>)>(QUEUED_LINES_MAX);
        let backlog = Arc::<Backlog>::default();
        let shared = backlog.clone();
        std::thread::Builder::new().name(String::from("log")).spawn(move || {
            for (line, _written) in lines {
                // There is no other place to report a failure.
                let _ = output.write_all(&line);
                let lost = shared.lost_lines.swap(0, Ordering::Relaxed);
                // This thread must not wait for its own line.
                shared.is_stuck.store(lost > 0, Ordering::Relaxed);
                if lost > 0 {
                    tracing::warn!(lost, "lines were lost while the log could not be written");
                }
            }
        })?;
        Ok(Self { queue, backlog })
    }
}

impl Write for &Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (written, wait) = sync_channel(0);
        if self.queue.try_send((line.to_vec(), written)).is_err() {
            self.backlog.lost_lines.fetch_add(1, Ordering::Relaxed);
        } else if !self.backlog.is_stuck.load(Ordering::Relaxed)
            && wait.recv_timeout(HUNG_AFTER) == Err(RecvTimeoutError::Timeout)
        {
            self.backlog.is_stuck.store(true, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the log of the process, and the export of its spans.
///
/// # Errors
/// The filter or the endpoint does not parse.
pub fn start(
    filter: Option<&str>,
    format: LogFormat,
    traces: Option<&TraceConfig>,
) -> Result<(), String> {
    let filter = format!("{},{}=off", filter.unwrap_or("warn"), quorate_proto::trace::TARGET);
    let filter = EnvFilter::try_new(filter).map_err(|e| format!("--log: {e}"))?;
    let spans = traces.map(traces::start).transpose()?;
    let has_colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let output = Lines::start(io::stderr()).map_err(|e| format!("no thread for the log: {e}"))?;
    let lines = tracing_subscriber::fmt::layer().with_writer(Arc::new(output));
    let lines = match format {
        LogFormat::Text => lines.with_ansi(has_colour).boxed(),
        LogFormat::Json => lines.with_ansi(false).json().flatten_event(true).boxed(),
    };
    tracing_subscriber::registry().with(spans).with(lines.with_filter(filter)).init();
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn an_output_that_is_stuck_holds_nobody_up_and_keeps_the_first_lines() {
        let (mut reader, writer) = io::pipe().unwrap();
        let lines = Lines::start(writer).unwrap();
        // More than a pipe holds.
        let long = vec![b'a'; 4 << 20];
        (&lines).write_all(&long).unwrap();
        reader.read_exact(&mut [0]).unwrap();
        for _ in 0..QUEUED_LINES_MAX + 5 {
            (&lines).write_all(b"b").unwrap();
        }
        assert_eq!(lines.backlog.lost_lines.load(Ordering::Relaxed), 5);
        drop(lines);
        let rest = reader.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(rest, long.len() - 1 + QUEUED_LINES_MAX);
    }
}
