//! Sends the rows of a result to the client.

use std::pin::pin;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::Statement;
use quorate_planner::types::Format;

use super::output::Output;
use super::portals::Failure;
use super::row_ids::SentRowIds;
use super::{Session, interruptible, passed};
use crate::executor::interrupt::timed_out;
use crate::executor::{Restart, RowSource};

/// Why no more rows are put into the output for now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// There are none.
    End,
    /// The client has asked for no more.
    Limit,
    /// The output has to be sent.
    Full,
}

impl Session {
    /// Sends up to `limit` rows. Returns their number, and whether the result is exhausted. The
    /// `statement` is given if it has just returned the rows.
    pub(super) async fn send_rows<O: Output>(
        &mut self,
        (statement, rows): (Option<&Statement>, &mut RowSource),
        formats: &[Format],
        limit: usize,
        out: &mut O,
    ) -> Result<(usize, bool), Failure> {
        let mut restart = statement.zip(self.executor.take_restart(rows));
        let start = out.mark();
        let mut sent = 0;
        loop {
            let stop = self.put_rows(rows, formats, (&mut sent, limit), out).await;
            if !matches!(stop, Ok(Stop::End))
                && let Some(restart) = restart.take()
                && Box::pin(self.make_certain(restart, rows, stop.as_ref().err(), out)).await?
            {
                out.back_to(start);
                sent = 0;
                continue;
            }
            let stop = stop?;
            if stop != Stop::Full {
                self.put_notices(out)?;
                return Ok((sent, stop == Stop::End));
            }
            if self.is_tentative {
                return Err(SqlError::internal("tentative rows cannot be sent").into());
            }
            self.held = None;
            self.put_notices(out)?;
            Box::pin(self.flush_rows(out)).await?;
        }
    }

    async fn put_rows<O: Output>(
        &mut self,
        rows: &mut RowSource,
        formats: &[Format],
        (sent, limit): (&mut usize, usize),
        out: &mut O,
    ) -> Result<Stop, SqlError> {
        let text_format = self.executor.text_format(&rows.columns);
        let is_binary = |place: usize| formats.get(place) == Some(&Format::Binary);
        let row_ids = SentRowIds::of(&rows.columns, &self.executor, is_binary);
        while *sent < limit {
            let signals = (&*self.executor.client.interrupts, &*self.cancelled);
            if !interruptible(pin!(rows.next()), signals, out).await? {
                return Ok(Stop::End);
            }
            if let Some(row_ids) = &row_ids {
                let row = row_ids.row(rows.values(), &self.executor.row_numbers)?;
                text_format.with(|| out.row(row.iter(), (&rows.columns, formats)))?;
            } else {
                text_format.with(|| out.row(rows.values(), (&rows.columns, formats)))?;
            }
            *sent += 1;
            if out.is_full() {
                return Ok(Stop::Full);
            }
        }
        // A routine must see the settings of its own portion. Drivers ask for one row to get a
        // whole result, which can be retried only if it ends here.
        if limit > 1 && rows.calls_routines() {
            return Ok(Stop::Limit);
        }
        Ok(if rows.is_exhausted().await? { Stop::End } else { Stop::Limit })
    }

    /// Rule R10: prepares a query for sending its first rows while it has more to read, or handles
    /// its `error` before that. Returns `true` if the rows begin anew.
    async fn make_certain<O: Output>(
        &mut self,
        restart: (&Statement, Restart),
        rows: &mut RowSource,
        error: Option<&SqlError>,
        out: &O,
    ) -> Result<bool, SqlError> {
        if error.is_some_and(|error| error.sqlstate != SqlState::SERIALIZATION_FAILURE) {
            return Ok(false);
        }
        let interrupts = self.executor.client.interrupts.clone();
        let work = pin!(self.executor.make_certain(restart, rows, error.is_some()));
        interruptible(work, (&interrupts, &*self.cancelled), out).await
    }

    /// Flushes rows unless the statement is cancelled or has timed out. The check is needed here
    /// because rows may arrive without any wait, and a client may read slowly. A half-written
    /// message is completed before the error follows.
    pub(super) async fn flush_rows<O: Output>(&mut self, out: &mut O) -> Result<(), Failure> {
        let cancelled = self.cancelled.clone();
        let left = self.time_left();
        if left.is_some_and(|left| left.is_zero()) {
            return Err(timed_out().into());
        }
        tokio::select! {
            biased;
            () = cancelled.notified() => Err(self.why_cancelled().into()),
            done = out.flush() => Ok(done?),
            () = passed(left) => Err(timed_out().into()),
        }
    }
}
