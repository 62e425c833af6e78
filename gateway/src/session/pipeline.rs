//! Runs the short writes of a pipeline together, so that they share their calls to other nodes.
//!
//! Their answers stay in the output until their locks are taken (rule W4). After any obstacle the
//! statements are undone and their answers retracted. They then run one by one, with the waits and
//! errors that they would have had anyway.

use std::pin::pin;

use bytes::Bytes;
use quorate_planner::error::SqlState;
use quorate_proto::trace::{self, Instrument as _, Span};

use super::output::Output;
use super::portals::Failure;
use super::{Request, Session, ends_session, interruptible};

/// The most statements that run together.
const STATEMENTS_MAX: usize = 128;

/// The first statements of a pipeline, if they can run together.
#[derive(Debug, Default)]
pub struct ShortWrites {
    /// The number of statements.
    pub statements: usize,
    /// The number of their requests.
    pub requests: usize,
    rows: Vec<Bytes>,
}

impl Session {
    /// Finds the short writes among the first requests, which start with a `Bind`.
    pub fn find_short_writes<'a>(
        &mut self,
        requests: impl Iterator<Item = Request<'a>>,
    ) -> Option<ShortWrites> {
        let (mut found, mut bound) = (ShortWrites::default(), None);
        for (place, request) in requests.enumerate() {
            match request {
                Request::Bind(binding) if binding.portal.is_empty() && bound.is_none() => {
                    let portal = self.bind(binding).and_then(|()| self.portals.take_portal(""));
                    let Ok(portal) = portal else { break };
                    bound = self.executor.remote_short_write(&portal.prepared, &portal.params);
                    if bound.is_none() || found.statements == STATEMENTS_MAX {
                        break;
                    }
                }
                Request::DescribePortal("") if bound.is_some() => {}
                Request::Execute { portal, .. } if portal.is_empty() => {
                    let Some(row) = bound.take() else { break };
                    found.rows.extend(row);
                    (found.statements, found.requests) = (found.statements + 1, place + 1);
                }
                _ => break,
            }
        }
        (found.statements > 1).then_some(found)
    }

    /// Runs the requests of short writes. Returns false if they have to run one by one instead.
    ///
    /// # Errors
    /// An error that another attempt must not hide, such as a cancellation. Nothing has been done.
    pub async fn write_together<O: Output>(
        &mut self,
        writes: ShortWrites,
        requests: Vec<Request<'_>>,
        out: &mut O,
    ) -> Result<bool, Failure> {
        let (before, held, logged) =
            (out.mark(), self.held, self.block.as_ref().map(|log| log.mark()));
        let begun = self.executor.begin_tentative(writes.rows)?;
        (self.replay, self.is_tentative) = (None, true);
        let span = if trace::is_on() { self.span_named("pipeline", "") } else { Span::none() };
        let ran = self.run_tentatively(requests, out).instrument(span).await;
        self.is_tentative = false;
        let keeps = matches!(ran, Ok(true));
        if !keeps {
            out.back_to(before);
            self.held = held;
            if let (Some(block), Some(mark)) = (&mut self.block, logged) {
                block.back_to(mark);
            }
        }
        self.executor.end_tentative(&begun, keeps)?;
        let is_final =
            |state| [SqlState::QUERY_CANCELED, SqlState::LOCK_NOT_AVAILABLE].contains(state);
        match ran {
            Err(Failure::Sql(error)) if !is_final(&error.sqlstate) && !ends_session(&error) => {
                Ok(false)
            }
            other => other,
        }
    }

    async fn run_tentatively<O: Output>(
        &mut self,
        requests: Vec<Request<'_>>,
        out: &mut O,
    ) -> Result<bool, Failure> {
        for request in requests {
            match request {
                Request::Execute { rows_max, .. } => {
                    self.forget_last()?;
                    self.execute_portal("", rows_max, out).await?;
                }
                other => Box::pin(self.execute(other, out)).await?,
            }
        }
        let txn = self.executor.current_txn()?;
        let confirming = pin!(async { Ok(txn.confirm_assumed().await) });
        let signals = (&*self.executor.client.interrupts, &*self.cancelled);
        Ok(interruptible(confirming, signals, out).await?)
    }
}
