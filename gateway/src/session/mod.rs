//! A client's session: the single entry point for its requests, whatever the transport.
//!
//! [`Session::execute`] takes a [`Request`] and puts the answers into an [`Output`]. The session
//! holds prepared statements and [`portals`], runs statements with the [`crate::executor`], commits
//! implicit transactions, and retries after conflicts ([`retry`], `statement_retry`,
//! `transaction_retry`).
//!
//! It gives two guarantees:
//! * **No false success.** Outside a transaction block the completion of a statement is held in the
//!   output until its implicit transaction has committed; if the commit fails, the error replaces
//!   it. The exception is a pipeline with more answers before its `Sync` than the output holds:
//!   there the `Sync` reports the error.
//! * **A slow client waits, the node does not grow.** Rows go to the output as batches arrive, and
//!   the next batch is asked for when they are written out.

pub(crate) mod applying;
mod by_key;
mod copying;
mod extended;
pub mod guests;
pub mod local;
pub mod output;
mod pipeline;
mod portal_cursors;
pub mod portals;
pub mod queue;
pub(crate) mod queueing;
mod replication;
pub mod retry;
mod row_ids;
mod sending;
mod simple;
mod spans;
mod statement_retry;
mod transaction_retry;

use std::borrow::Cow;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use output::{Answer, Mark, Output};
use portals::{Binding, Failure, Portals};
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::types::style;
use quorate_proto::trace::{self, Instrument as _};
use quorate_txn::clock::NodeClock;
use statement_retry::Replay;
use tokio::sync::Notify;
use transaction_retry::ReplayLog;

use crate::Gateway;
use crate::executor::CtidOutput;
use crate::executor::interrupt::{Interrupts, timed_out};
pub use crate::executor::interrupt::{ended_by_another, node_stops};
use crate::executor::{
    Destination, Executor, Hello, Outcome, Params, PreparedStatement, Situation, Status,
};
use crate::monitor::activity::Activity;
use crate::monitor::cancel::Registration;
use crate::notifications::Listener;
use crate::shutdown::{Stage, Stopping};

/// The setting by which libpq recognizes a server that takes no writes.
const STANDBY: &str = "in_hot_standby";

/// A client's request.
#[derive(Debug)]
pub enum Request<'a> {
    /// A simple query: a text whose statements run in order.
    Text(&'a str),
    /// Prepares a statement under a name.
    Prepare {
        /// The name; empty for the unnamed one.
        name: String,
        /// The statement.
        text: &'a str,
        /// The OIDs of the parameter types that the client specifies.
        types: &'a [u32],
    },
    /// Creates a portal.
    Bind(Binding<'a>),
    /// Describes the parameters and columns of a statement.
    DescribeStatement(&'a str),
    /// Describes the columns of a portal.
    DescribePortal(&'a str),
    /// Runs a portal, or fetches more of it.
    Execute {
        /// The portal's name.
        portal: Cow<'a, str>,
        /// The most rows to return.
        rows_max: usize,
    },
    /// Closes a statement.
    CloseStatement(&'a str),
    /// Closes a portal.
    ClosePortal(&'a str),
    /// Ends a pipeline; outside a block, its statements are committed.
    Sync,
}

/// A client's session.
///
/// # Invariants
/// * No output after the mark `held` has been sent.
pub struct Session {
    executor: Executor,
    portals: Portals,
    /// Signals a request to cancel the running statement.
    cancelled: Arc<Notify>,
    stopping: Stopping,
    held: Option<Mark>,
    /// The extended-protocol statement that forms the open implicit transaction.
    replay: Option<Replay>,
    /// The log of the open block, if it can be retried.
    block: Option<ReplayLog>,
    /// The running statement is an autocommit statement that is retried after a conflict.
    can_repeat: bool,
    /// If the running statement has had a conflict: when the client had sent it.
    retried_since: Option<quorate_proto::Timestamp>,
    /// A simple query is running.
    is_text: bool,
    /// The simple query has several statements.
    in_list: bool,
    /// The next statement keeps the current deadline, because it was just planned or is being
    /// retried.
    keeps_deadline: bool,
    /// Statements are running whose answers may have to be retracted (see `pipeline`).
    is_tentative: bool,
    /// The message after the present one is a `Sync`.
    pub(crate) is_before_sync: bool,
    /// The client may send more statements before its `Sync`.
    pub(crate) may_be_followed: bool,
    trace: Option<Box<spans::Trace>>,
    /// Counts only for a superuser.
    pass: queue::Pass,
    /// The login has reported the node as a standby, and that is not yet taken back.
    is_reported_standby: bool,
}

impl Session {
    /// Opens a session for a client.
    ///
    /// # Errors
    /// `3D000` for a database that does not exist, `22023` and others for invalid settings.
    pub fn open(gateway: Arc<Gateway>, hello: Hello) -> Result<Self, SqlError> {
        Executor::open(gateway, hello).map(Self::of)
    }

    fn of(executor: Executor) -> Self {
        let stopping = executor.gateway().stop.stopping();
        Self {
            executor,
            portals: Portals::default(),
            cancelled: Arc::default(),
            stopping,
            held: None,
            replay: None,
            block: None,
            can_repeat: false,
            retried_since: None,
            is_text: false,
            in_list: false,
            keeps_deadline: false,
            is_tentative: false,
            is_before_sync: false,
            may_be_followed: false,
            trace: None,
            pass: queue::Pass::default(),
            is_reported_standby: false,
        }
    }

    /// Adopts the registration by which others see and cancel the session.
    pub fn registered(
        &mut self,
        registration: &Registration,
        addresses: quorate_planner::session::node::Addresses,
    ) {
        self.executor.registered(registration, addresses);
        self.cancelled = registration.cancelled.clone();
    }

    /// Whether the current role is a superuser.
    pub(crate) fn is_superuser(&self) -> bool {
        self.executor.is_superuser()
    }

    /// The session's activity, as others see it.
    pub fn activity(&self) -> &Arc<Activity> {
        &self.executor.client.activity
    }

    /// The settings that are sent to the client at startup and when they change. A node that should
    /// get no writers calls itself a standby, so that libpq tries the next host.
    pub fn reported_settings(&mut self) -> Vec<(&'static str, String)> {
        self.is_reported_standby = self.executor.gateway().is_standby();
        let mut reported = self.executor.settings.reported();
        for (name, value) in &mut reported {
            if self.is_reported_standby && *name == STANDBY {
                *value = String::from("on");
            }
        }
        reported
    }

    /// The node's clock.
    pub(crate) fn clock(&self) -> &NodeClock {
        self.executor.gateway().kv().clock()
    }

    /// Sends the next portion of the received notifications to the client.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn put_notifications(&self, out: &mut impl Output) -> io::Result<()> {
        self.executor
            .channels
            .take_notifications()
            .iter()
            .try_for_each(|queued| out.put(Answer::Notification(&queued.notification)))
    }

    /// The listener to wait on for notifications.
    pub fn listener(&self) -> Option<Arc<Listener>> {
        self.executor.channels.listener()
    }

    /// Whether a transaction is open, in a block or until the next `Sync`.
    pub fn has_transaction(&self) -> bool {
        self.executor.txn.in_block() || self.executor.txn.is_implicit()
    }

    /// Runs queries of any size in the batch engine, such as those of a simulation.
    pub fn prefer_batches(&mut self) {
        self.executor.prefer_batches();
    }

    /// Whether buffered answers may still be retracted.
    pub fn holds_back(&self, out: &impl Output) -> bool {
        self.held.is_some_and(|held| out.length_since(held).is_some())
    }

    /// How long the session may currently wait for its client, and the error on timeout.
    pub fn idle_timeout(&self) -> Option<(Duration, SqlError)> {
        let limit = self.executor.idle_timeout()?;
        Some((limit, idle_too_long(self.executor.txn.in_block())))
    }

    /// Executes a request.
    ///
    /// # Errors
    /// Errors of a simple query or `Sync` go to the output, and only those that end the session are
    /// returned. For other requests the caller reports the error with [`Session::report`] and skips
    /// everything up to `Sync`.
    pub async fn execute<O: Output>(
        &mut self,
        request: Request<'_>,
        out: &mut O,
    ) -> Result<(), Failure> {
        match trace::is_on() && !self.executor.client.is_internal {
            true => Box::pin(self.answer_in_span(request, out)).await,
            false => self.answer(request, out).await,
        }
    }

    /// Executes a query text into a buffer. The future is boxed, so that other crates do not
    /// compile the session again.
    ///
    /// # Errors
    /// The error of the statement that failed.
    pub fn execute_buffered<'a>(
        &'a mut self,
        text: &'a str,
        out: &'a mut output::Buffer,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            self.execute(Request::Text(text), out).await.map_err(|failure| match failure {
                Failure::Sql(error) => error,
                Failure::Output(error) => SqlError::internal(error.to_string()),
            })
        })
    }

    async fn answer_in_span<O: Output>(
        &mut self,
        request: Request<'_>,
        out: &mut O,
    ) -> Result<(), Failure> {
        let span = self.span_of(&request);
        let is_last = matches!(request, Request::Text(_) | Request::Sync);
        let done = self.answer(request, out).instrument(span.clone()).await;
        if let Err(Failure::Sql(error)) = &done {
            self.mark_failed(&span, error.sqlstate);
        }
        if is_last && !self.has_transaction() {
            self.trace = None;
        }
        done
    }

    async fn answer<O: Output>(
        &mut self,
        request: Request<'_>,
        out: &mut O,
    ) -> Result<(), Failure> {
        match request {
            Request::Text(text) => {
                self.forget_last()?;
                Box::pin(self.text(text, out)).await
            }
            Request::Prepare { name, text, types } => {
                self.activity().set_cancelled(false);
                Box::pin(self.parse(name, text, types, out)).await
            }
            Request::Bind(binding) => {
                self.bind(binding)?;
                Ok(out.put(Answer::Bound)?)
            }
            Request::DescribeStatement(name) => {
                let has_domains = self.executor.settings.cached().describes_domains;
                self.portals.describe_statement(name, has_domains, out)
            }
            Request::DescribePortal(name) => match self.executor.cursors.columns(name) {
                // A declared cursor is a portal too.
                Some(columns) => Ok(out.put(Answer::Columns(&columns, &[]))?),
                None => self.portals.describe_portal(name, out),
            },
            Request::Execute { portal, rows_max } => {
                self.forget_last()?;
                let is_alone = self.is_before_sync && self.executor.txn.is_idle();
                if is_alone && self.answer_portal_by_key(&portal, out) {
                    return Ok(());
                }
                self.execute_named(&portal, rows_max, out).await
            }
            Request::CloseStatement(name) => {
                self.portals.deallocate(Some(name));
                self.executor.listed.remove(Some(name));
                Ok(out.put(Answer::Closed)?)
            }
            Request::ClosePortal(name) => {
                self.portals.close_portal(name);
                Ok(out.put(Answer::Closed)?)
            }
            Request::Sync => {
                // The commit is not part of the preceding statement.
                self.activity().set_cancelled(false);
                self.restart_deadline();
                let mut done = Ok(());
                match self.executor.try_finish_implicit() {
                    true => self.replay = None,
                    false => done = Box::pin(self.end_repeatable(out)).await,
                }
                self.end_request(done, out).await
            }
        }
    }

    fn bind(&mut self, binding: Binding<'_>) -> Result<(), SqlError> {
        if self.executor.txn.status() == Status::Failed {
            let prepared = self.portals.find(&binding.statement)?;
            self.executor.txn.refuse_when_failed(&prepared.statement)?;
        }
        let savepoints = self.executor.txn.savepoints_set();
        let has_numbers = self.executor.settings.cached().ctid_output == CtidOutput::Number;
        let numbers = has_numbers.then_some(&*self.executor.row_numbers);
        let style = self.executor.settings.style();
        let txn = &mut self.executor.txn;
        let catalog = || {
            txn.use_newest_catalog();
            txn.catalog()
        };
        style::with(style, || self.portals.bind(binding, savepoints, numbers, catalog))
    }

    /// Sends an error to the client, and marks an open block as failed.
    ///
    /// # Errors
    /// The output is closed.
    pub fn report(&mut self, error: &SqlError, out: &mut impl Output) -> io::Result<()> {
        self.executor.statement_failed(error);
        self.mark_failed(&trace::current(), error.sqlstate);
        let redacted = self.executor.advised(self.executor.redact(error));
        self.put_notices(out)?;
        self.executor.fail();
        out.put(Answer::Error(&redacted))
    }

    /// Sends a fatal error. The open transaction is rolled back first, whether or not the client
    /// receives the error, and its held answers are retracted.
    ///
    /// # Errors
    /// The output is closed.
    pub async fn end<O: Output>(&mut self, why: &SqlError, out: &mut O) -> io::Result<()> {
        self.portals = Portals::default();
        self.executor.txn.leave();
        if let Some(mark) = self.held.take() {
            out.back_to(mark);
        }
        out.put(Answer::Fatal(why))?;
        out.flush().await
    }

    /// Sends the pending notices.
    fn put_notices(&mut self, out: &mut impl Output) -> io::Result<()> {
        self.executor.take_notices().iter().try_for_each(|notice| out.put(Answer::Notice(notice)))
    }

    /// Sends the pending notices and the changed settings.
    fn put_reports(&mut self, out: &mut impl Output) -> io::Result<()> {
        self.put_notices(out)?;
        if self.is_reported_standby && !self.executor.gateway().is_standby() {
            self.is_reported_standby = false;
            out.put(Answer::Setting(STANDBY.into(), "off".into()))?;
        }
        for (name, value) in self.executor.take_reported_settings() {
            out.put(Answer::Setting(name, value))?;
        }
        Ok(())
    }

    /// Commits the implicit transaction, and releases or retracts the held answers.
    async fn end_implicit(&mut self, out: &mut impl Output) -> Result<(), Failure> {
        let result = self.executor.finish_implicit().await;
        let held = self.held.take();
        if let Err(error) = result {
            if let Some(mark) = held {
                out.back_to(mark);
            }
            return Err(error.into());
        }
        Ok(())
    }

    pub(crate) async fn end_request<O: Output>(
        &mut self,
        done: Result<(), Failure>,
        out: &mut O,
    ) -> Result<(), Failure> {
        match done {
            Err(Failure::Sql(error)) if !ends_session(&error) => self.report(&error, out)?,
            other => other?,
        }
        if !self.executor.txn.in_block() {
            self.portals.drop_portals();
            self.executor.row_numbers.end_transaction();
        }
        self.executor.note_temporary();
        self.put_reports(out)?;
        self.executor.client.set_idle(self.executor.txn.status());
        if !self.executor.txn.in_block() {
            self.put_notifications(out)?;
        }
        out.put(Answer::Ready(self.executor.txn.status()))?;
        self.held = None;
        Ok(out.flush().await?)
    }

    /// Closes the statements and portals that `DEALLOCATE`, `DISCARD ALL` or `ROLLBACK TO` ended.
    fn forget_statements(&mut self) {
        if let Some(savepoint) = self.executor.txn.take_undone_since() {
            self.portals.drop_portals_since(savepoint);
        }
        for name in self.executor.take_deallocated() {
            self.portals.deallocate(name.as_deref());
            self.executor.listed.remove(name.as_deref());
        }
        if self.executor.take_discarded() {
            self.discard();
        }
    }

    /// The session's part of `DISCARD ALL`. The pattern names every field, so a new one does not
    /// compile until it has its place.
    fn discard(&mut self) {
        #[rustfmt::skip]
        let Self {
            portals, executor,
            // These end with the transaction, and none is open.
            held: _, replay: _, block: _,
            // These describe the running message.
            can_repeat: _, retried_since: _, is_text: _, in_list: _, keeps_deadline: _,
            is_tentative: _, is_before_sync: _, may_be_followed: _, trace: _,
            // These belong to the connection.
            cancelled: _, stopping: _, pass: _, is_reported_standby: _,
        } = self;
        portals.deallocate(None);
        executor.listed.remove(None);
    }

    /// Prepares a statement. An `EXECUTE` resolves to the statement it names.
    async fn prepare(
        &mut self,
        statement: Statement,
        oids: &[u32],
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        if let StatementKind::Execute { name, args, explain } = &statement.kind {
            self.executor.txn.refuse_when_failed(&statement)?;
            let mut prepared = self.portals.find(name)?.clone();
            if let Some(explain) = explain {
                prepared = self.executor.prepare_explained(explain, &prepared).await?;
            }
            return prepared.with_arguments(&statement, args);
        }
        self.executor.prepare_described(statement, oids).await
    }

    /// Stores the statement of a `PREPARE`, or checks that the one named by a `DEALLOCATE` exists.
    async fn name_statement(&mut self, prepared: &PreparedStatement) -> Result<(), SqlError> {
        match prepared.kind() {
            StatementKind::Deallocate(Some(name))
                if self.executor.txn.status() != Status::Failed =>
            {
                self.portals.find(name).map(|_| ())
            }
            StatementKind::Prepare { name, .. } => {
                if self.portals.statement(name).is_some() {
                    return Err(duplicate(name));
                }
                if let Some((name, inner)) = self.executor.prepare_named(prepared).await? {
                    self.executor.listed.add(&name, &inner, Some(prepared));
                    self.portals.put_statement(name, inner);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Restarts the statement timeout.
    fn restart_deadline(&mut self) {
        self.executor
            .client
            .interrupts
            .set_timeout(self.executor.settings.cached().statement_timeout);
    }

    /// The time until the statement timeout.
    fn time_left(&self) -> Option<Duration> {
        self.executor.client.interrupts.time_left()
    }

    /// Resets the state of the previous statement: a late cancel request, its deadline and its
    /// retry flags.
    fn forget_last(&mut self) -> Result<(), SqlError> {
        (self.keeps_deadline, self.can_repeat, self.retried_since) = (false, false, None);
        self.activity().set_cancelled(false);
        let _ = futures::FutureExt::now_or_never(self.cancelled.notified());
        // The discarded wake-up may have been for a shutdown.
        match self.stopping.has_reached(Stage::Ending) {
            true => Err(node_stops()),
            false => Ok(()),
        }
    }

    /// Runs a statement, which can be cancelled unless it decides a transaction.
    async fn run(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        params: Params,
        in_portions: bool,
        out: &impl Output,
    ) -> Result<Outcome, SqlError> {
        if !matches!(prepared.kind(), StatementKind::Plan) {
            Box::pin(self.name_statement(prepared)).await?;
            if let Some(outcome) = Box::pin(self.use_portal(prepared, out)).await? {
                return Ok(outcome);
            }
        }
        let asked_at = self.retried_since.take().filter(|_| self.can_repeat);
        let situation = Situation {
            in_list: self.in_list,
            may_be_followed: self.may_be_followed,
            is_element: false,
            can_repeat: self.can_repeat,
            had_conflict: asked_at.is_some(),
            asked_at,
            keeps_block: self.block.is_some(),
            in_portions,
            is_streamed: false,
            is_last: self.is_text && !self.in_list,
            is_text: self.is_text,
            is_tentative: self.is_tentative,
        };
        if !std::mem::take(&mut self.keeps_deadline) {
            self.restart_deadline();
        }
        let is_alone = situation.is_last || self.is_before_sync && !self.is_text;
        let is_alone = is_alone && situation.can_repeat && !situation.had_conflict;
        if let Some(destination) = self.executor.destination(prepared, &params, is_alone)
            && let Some(outcome) =
                Box::pin(self.forward(prepared, &params, destination, out)).await?
        {
            return Ok(outcome);
        }
        let interrupts = self.executor.client.interrupts.clone();
        let cancelled = &self.cancelled;
        let outcome = {
            let running = pin!(self.executor.run(prepared, params, situation));
            match prepared.decides_transaction() {
                true => running.await,
                false => interruptible(running, (&interrupts, cancelled), out).await,
            }
        };
        if !prepared.decides_transaction() {
            return outcome.map_err(|error| self.executor.txn.cut_off(error));
        }
        let outcome = outcome?;
        if let StatementKind::Commit(_)
        | StatementKind::Rollback(_)
        | StatementKind::PrepareTransaction(_) = prepared.kind()
        {
            // The portals belong to the transaction that has ended.
            self.portals.drop_portals();
        }
        if !self.executor.txn.is_implicit() {
            // The held answers are final now.
            self.held = None;
        }
        Ok(outcome)
    }

    /// Runs a statement on another node. `None` if it has to run here.
    async fn forward(
        &mut self,
        prepared: &PreparedStatement,
        params: &Params,
        destination: Destination,
        out: &impl Output,
    ) -> Result<Option<Outcome>, SqlError> {
        let interrupts = self.executor.client.interrupts.clone();
        let cancelled = &self.cancelled;
        let interruption = async {
            let never = pin!(std::future::pending::<Result<Infallible, SqlError>>());
            let Err(error) = interruptible(never, (&interrupts, cancelled), out).await;
            error
        };
        let outcome = self.executor.forward(prepared, params, destination, interruption).await?;
        if outcome.is_some() {
            // The statement has committed, so only the end of the session may keep its rows back.
            interrupts.set_timeout(None);
            self.activity().set_cancelled(false);
            let _ = futures::FutureExt::now_or_never(self.cancelled.notified());
            if self.why_cancelled().sqlstate != SqlState::QUERY_CANCELED {
                self.cancelled.notify_one();
            }
        }
        Ok(outcome)
    }

    /// Why a statement was interrupted.
    fn why_cancelled(&self) -> SqlError {
        self.executor.client.interrupts.why_cancelled()
    }
}

/// Runs work until it is canceled, times out or loses its client. Only work that has to wait pays
/// for watching these.
async fn interruptible<T>(
    mut work: Pin<&mut impl Future<Output = Result<T, SqlError>>>,
    (interrupts, cancelled): (&Interrupts, &Notify),
    out: &impl Output,
) -> Result<T, SqlError> {
    if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await {
        return done;
    }
    let mut stop = Box::pin(async {
        tokio::select! {
            biased;
            () = cancelled.notified() => interrupts.why_cancelled(),
            () = passed(interrupts.time_left()) => timed_out(),
            () = out.gone() => client_gone(),
        }
    });
    // The work has just been polled.
    let mut is_first = true;
    poll_fn(|cx| match stop.as_mut().poll(cx) {
        Poll::Ready(error) => Poll::Ready(Err(error)),
        Poll::Pending if std::mem::take(&mut is_first) => Poll::Pending,
        Poll::Pending => work.as_mut().poll(cx),
    })
    .await
}

fn duplicate(name: &str) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_PREPARED_STATEMENT,
        format!("prepared statement \"{name}\" already exists"),
    )
}

/// Waits for the timeout, or forever if there is none.
pub async fn passed(limit: Option<Duration>) {
    match limit {
        Some(limit) => runtime::pause(limit).await,
        None => std::future::pending().await,
    }
}

fn idle_too_long(in_block: bool) -> SqlError {
    let (sqlstate, which) = match in_block {
        true => (SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, "idle-in-transaction"),
        false => (SqlState::IDLE_SESSION_TIMEOUT, "idle-session"),
    };
    SqlError::new(sqlstate, format!("terminating connection due to {which} timeout"))
}

/// Whether an error terminates the session.
pub fn ends_session(error: &SqlError) -> bool {
    [SqlState::ADMIN_SHUTDOWN, SqlState::CONNECTION_FAILURE].contains(&error.sqlstate)
}

/// The I/O error for a disconnected client.
fn closed() -> io::Error {
    io::Error::from(io::ErrorKind::ConnectionReset)
}

/// The error that stops a statement whose client has disconnected, freeing what it waited for.
fn client_gone() -> SqlError {
    SqlError::new(SqlState::CONNECTION_FAILURE, "connection to client lost")
}

/// The row count in a command tag such as `INSERT 0 5`.
fn counted(tag: &str) -> usize {
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
}
