//! Log lines for failed handshakes, with a rate limit: a rejected node retries many times a second.

#![expect(clippy::disallowed_methods, reason = "the rate of log lines is limited in real time")]

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// One failure of one peer is logged at most once in this time.
const QUIET: Duration = Duration::from_secs(60);
/// Different failures that are logged in that time.
const FAILURES_MAX: usize = 256;

/// When each failure was last logged.
struct Recent(BTreeMap<String, Instant>);

static RECENT: Mutex<Recent> = Mutex::new(Recent(BTreeMap::new()));

impl Recent {
    fn should_log(&mut self, peer: &str, reason: &str, now: Instant) -> bool {
        self.0.retain(|_, logged| now.duration_since(*logged) < QUIET);
        // The reason for an expired certificate contains the current time.
        let key = format!("{peer} {}", reason.replace(|c: char| c.is_ascii_digit(), ""));
        let is_new = self.0.len() < FAILURES_MAX && !self.0.contains_key(&key);
        if is_new {
            self.0.insert(key, now);
        }
        is_new
    }
}

/// Logs that the handshake with `peer`, such as "the node at db1:26258", has failed.
pub(super) fn log(peer: &str, error: &io::Error) {
    let reason = error.to_string();
    let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
    if recent.should_log(peer, &reason, Instant::now()) {
        drop(recent);
        tracing::warn!("the TLS handshake with {peer} failed: {reason}");
    }
}

/// The error of TLS itself, as opposed to a lost connection.
pub(super) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_failure_is_logged_once_a_minute() {
        let (mut recent, now) = (Recent(BTreeMap::new()), Instant::now());
        assert!(recent.should_log("10.0.0.1", "expired 5 seconds ago", now));
        assert!(!recent.should_log("10.0.0.1", "expired 16 seconds ago", now));
        assert!(recent.should_log("10.0.0.2", "expired 16 seconds ago", now));
        assert!(recent.should_log("10.0.0.1", "unknown issuer", now));
        assert!(recent.should_log("10.0.0.1", "unknown issuer", now + QUIET));
    }
}
