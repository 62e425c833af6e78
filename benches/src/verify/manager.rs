//! A transaction manager: it prepares each block of a client, often crashes, and then commits
//! through another server. A prepared transaction counts as acknowledged, so its loss is a finding.

use std::time::{Duration, Instant};

use super::session::{Attempt, ClientOutcome, Failure, Link, Session};
use crate::runtime::{now, pause};

/// The names of the prepared transactions begin with this.
pub const PREFIX: &str = "quorate_verify_";
/// One in this many transactions is committed through another server.
const CRASH_OF: u64 = 4;
/// How long a manager repeats a decision, and how long it looks for an unanswered `PREPARE`.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const CODE_NOT_PREPARED: &str = "42704";

/// Commits a prepared transaction, unless that has happened.
struct Commit<'a>(&'a str);

impl Attempt for Commit<'_> {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        match link.run(&format!("COMMIT PREPARED '{}'", self.0)).await {
            Err(failure) if failure.0.as_deref() != Some(CODE_NOT_PREPARED) => Err(failure),
            _ => Ok(()),
        }
    }
}

/// The query for the prepared transactions whose names have a prefix.
pub fn listing(prefix: &str) -> String {
    format!(
        "SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts \
         WHERE starts_with(gid, '{prefix}') AND database = current_database()"
    )
}

/// Rolls back the prepared transactions whose names have a prefix.
struct Recovery<'a>(&'a str);

impl Attempt for Recovery<'_> {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        for rollback in link.run(&listing(self.0)).await?.0.concat() {
            link.run(&rollback).await?;
        }
        Ok(())
    }
}

/// The manager of one client.
pub struct Manager {
    prefix: String,
    count: u64,
    /// Until then, a transaction may turn out to be prepared that the manager has given up.
    in_doubt_until: Option<Instant>,
}

impl Manager {
    /// A manager whose names differ from those of other clients and runs.
    pub fn new(mark: &str, client: u32) -> Self {
        Self { prefix: format!("{PREFIX}{mark}_{client}_"), count: 0, in_doubt_until: None }
    }

    /// Runs a transaction. One that is a single statement commits in one phase.
    pub async fn run(
        &mut self,
        session: &mut Session,
        attempt: &mut impl Attempt,
    ) -> ClientOutcome {
        self.recover(session).await;
        self.count += 1;
        let name = format!("{}{}", self.prefix, self.count);
        match session.run_as(attempt, Some(&name)).await {
            (ClientOutcome::Acknowledged, true) => self.commit(session, &name).await,
            (ClientOutcome::Unknown(why), true) => {
                self.in_doubt_until = Some(now() + PATIENCE);
                ClientOutcome::Refused(why)
            }
            (outcome, _) => outcome,
        }
    }

    /// Rolls back what the manager has prepared without learning of it.
    pub async fn recover(&mut self, session: &mut Session) {
        if let Some(until) = self.in_doubt_until
            && session.run(&mut Recovery(&self.prefix)).await == ClientOutcome::Acknowledged
            && now() > until
        {
            self.in_doubt_until = None;
        }
    }

    async fn commit(&mut self, session: &mut Session, name: &str) -> ClientOutcome {
        if self.count.is_multiple_of(CRASH_OF) {
            session.move_on();
        }
        let deadline = now() + PATIENCE;
        while now() < deadline {
            if session.ready().await {
                if session.run(&mut Commit(name)).await == ClientOutcome::Acknowledged {
                    return ClientOutcome::Acknowledged;
                }
                pause(RETRY_PAUSE).await;
            }
        }
        self.in_doubt_until = Some(now() + PATIENCE);
        ClientOutcome::Unknown(String::from("left prepared"))
    }
}
