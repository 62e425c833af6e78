//! Shows on standard error how far a long piece of work is, and the time left.

use std::io::{IsTerminal as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::{output, process};

/// What is counted.
#[derive(Debug, Clone, Copy)]
pub enum Unit {
    /// Bytes, of which the total is an estimate.
    Bytes,
    /// Objects.
    Objects,
    /// Something that means nothing to the operator, such as positions of a log.
    Share,
}

/// The amount that is done.
pub type Counter = Arc<AtomicU64>;

/// A line of progress, which is shown until this is dropped.
pub struct Progress {
    /// The amount that is done.
    pub done: Counter,
    showing: JoinHandle<()>,
}

/// A duration for people.
pub fn duration(seconds: f64) -> String {
    match seconds as u64 {
        ..10 => format!("{seconds:.1} s"),
        whole @ ..120 => format!("{whole} s"),
        whole @ ..7200 => format!("{} min", whole / 60),
        whole => format!("{} h {} min", whole / 3600, whole % 3600 / 60),
    }
}

/// The line for `done` of `total`, of which `recent` was done in the time given.
fn line((done, total): (u64, u64), (recent, elapsed): (u64, Duration), unit: Unit) -> String {
    let amounts = match unit {
        Unit::Bytes => {
            format!("{} of about {}", output::bytes(done), output::bytes(total.max(done)))
        }
        Unit::Objects => format!("{done} of {total}"),
        Unit::Share => format!("{} %", u128::from(done) * 100 / u128::from(total.max(1))),
    };
    match total.checked_sub(done).filter(|left| *left > 0 && recent > 0) {
        Some(left) => {
            let seconds = elapsed.as_secs_f64() * left as f64 / recent as f64;
            format!("{amounts}, {} left", duration(seconds))
        }
        None => amounts,
    }
}

fn show(text: &str) {
    // Progress that cannot be shown is no reason to stop.
    let _ = std::io::stderr().write_all(text.as_bytes());
}

impl Progress {
    /// Begins to show some work.
    pub fn begin(what: &str, total: u64, unit: Unit) -> Self {
        let done = Counter::default();
        let counter = done.clone();
        let what = what.to_owned();
        let is_terminal = std::io::stderr().is_terminal();
        let showing = process::spawn(async move {
            let mut began = Instant::now();
            let mut first = 0;
            loop {
                tokio::time::sleep(Duration::from_secs(if is_terminal { 1 } else { 5 })).await;
                let done = counter.load(Ordering::Relaxed);
                // Work that was lost with a node starts the estimate anew.
                if done < first {
                    (began, first) = (Instant::now(), done);
                }
                let text = line((done, total), (done - first, began.elapsed()), unit);
                let (start, end) = if is_terminal { ("\x1b[K", "\r") } else { ("", "\n") };
                show(&format!("{start}{what}: {text}{end}"));
            }
        });
        Self { done, showing }
    }

    /// Sets the amount that is done.
    pub fn set(&self, done: u64) {
        self.done.store(done, Ordering::Relaxed);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.showing.abort();
        if std::io::stderr().is_terminal() {
            show("\x1b[K");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate() {
        let minute = Duration::from_secs(60);
        assert_eq!(line((10, 40), (10, minute), Unit::Objects), "10 of 40, 3 min left");
        assert_eq!(line((50, 40), (50, minute), Unit::Bytes), "50 B of about 50 B");
        assert_eq!(line((0, 40), (0, minute), Unit::Share), "0 %");
    }
}
