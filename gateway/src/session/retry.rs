//! The pure decision whether a failed statement or block is retried before its client sees the
//! error.
//!
//! # Invariants
//! * Only a serialization failure (`40001`) or a deadlock (`40P01`) is retried, because nothing was
//!   committed. An unknown outcome (`40003`) never is.
//! * Nothing is retried whose answers the client may have seen.

use std::time::Duration;

use quorate_planner::error::SqlState;
use quorate_proto::Timestamp;
use quorate_txn::config::MAX_CLOCK_OFFSET_MAX;

use crate::config::{STATEMENT_RETRY_PAUSE_MAX, STATEMENT_RETRY_TIMEOUT};
use crate::executor::Checkpoint;

/// The unit of a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// An autocommit statement.
    Statement,
    /// The enclosing block.
    Block,
}

/// The action after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Retry after a random pause, so that the conflicting transactions do not collide again.
    Again {
        /// The longest pause.
        pause: Duration,
        /// False for the victim of a deadlock, which must release its locks so that the others
        /// proceed.
        keeps_locks: bool,
    },
    /// The client gets the error.
    Report,
}

/// The attempts of one statement so far.
#[derive(Debug)]
pub struct Retry {
    since: Duration,
    timeout: Duration,
    count: u32,
    /// When the last attempt began.
    attempted_at: Duration,
    /// A reading of the physical clock by which the client had sent the statement.
    pub asked_at: Option<Timestamp>,
    /// The session before a statement outside a block.
    pub checkpoint: Option<Checkpoint>,
}

impl Retry {
    /// Starts the first attempt at monotonic time `now`. `limit` is the statement timeout.
    pub fn begin(now: Duration, limit: Option<Duration>) -> Self {
        let timeout =
            limit.map_or(STATEMENT_RETRY_TIMEOUT, |limit| limit.min(STATEMENT_RETRY_TIMEOUT));
        Self { since: now, timeout, count: 0, attempted_at: now, asked_at: None, checkpoint: None }
    }

    /// Decides what follows a failed attempt. `is_unseen` means that its answers were not sent.
    pub fn failed(
        &mut self,
        state: SqlState,
        scope: Scope,
        is_unseen: bool,
        now: Duration,
    ) -> Next {
        let deadlock = state == SqlState::DEADLOCK_DETECTED;
        let lost = deadlock || state == SqlState::SERIALIZATION_FAILURE;
        let elapsed = now.saturating_sub(self.since);
        // A slow statement is retried until an attempt has begun after its uncertainty window (rule
        // R2).
        let was_uncertain = elapsed >= STATEMENT_RETRY_TIMEOUT
            && self.attempted_at <= self.since + MAX_CLOCK_OFFSET_MAX;
        let in_time = elapsed < self.timeout
            || scope == Scope::Statement && (self.count == 0 || was_uncertain);
        if !lost || !in_time || !is_unseen {
            return Next::Report;
        }
        let pause = Duration::from_millis(1 << self.count.min(10)).min(STATEMENT_RETRY_PAUSE_MAX);
        (self.count, self.attempted_at) = (self.count + 1, now);
        Next::Again { pause, keeps_locks: !deadlock }
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;
    use std::path::Path;

    use goldenscript::{Command, Context};

    use super::*;

    /// Runs `begin at=… limit=…`, and `fail state=… scope=… at=… sent=true`; times in milliseconds.
    #[derive(Default)]
    struct Runner(Option<Retry>);

    impl goldenscript::Runner for Runner {
        type Command = Command;

        fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
            let mut args = command.consume_args();
            let mut ms = |key| -> Result<Option<Duration>, Box<dyn Error>> {
                Ok(args.take_key(key).map(str::parse).transpose()?.map(Duration::from_millis))
            };
            let (at, limit) = (ms("at")?.unwrap_or_default(), ms("limit")?);
            if command.name == "begin" {
                self.0 = Some(Retry::begin(at, limit));
                args.reject_next()?;
                return Ok(String::new());
            }
            let state = match args.take_key("state") {
                Some("40001") => SqlState::SERIALIZATION_FAILURE,
                Some("40P01") => SqlState::DEADLOCK_DETECTED,
                Some("40003") => SqlState::STATEMENT_COMPLETION_UNKNOWN,
                _ => SqlState::UNIQUE_VIOLATION,
            };
            let scope = match args.take_key("scope") {
                Some("block") => Scope::Block,
                _ => Scope::Statement,
            };
            let is_unseen = args.take_key("sent").is_none();
            args.reject_next()?;
            let retry = self.0.as_mut().ok_or("begin first")?;
            Ok(format!("{:?}", retry.failed(state, scope, is_unseen, at)))
        }
    }

    #[test]
    fn scripts_of_attempts() {
        let script = Path::new("src/session/testscripts/retry");
        goldenscript::run(&mut Runner::default(), script).expect("the script agrees");
    }
}
