//! Serves the requests of routines while their statement waits: commands, the savepoints of blocks
//! with handlers, cursors, and the end of a transaction within a procedure.
//!
//! A timeout drops the statement at any point. [`Executor::fail`] then restores the session.

use std::pin::pin;
use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::parse::{ChannelCommand, Statement, StatementKind};
use quorate_planner::rows::{Demands, Nesting};
use quorate_planner::session::context::Restriction;
use quorate_planner::session::link::{Overrides, Posted, Request, Requests, Response, nested};
use quorate_planner::session::nested::NoticeSink as _;
use quorate_planner::session::settings::CursorRow;

use crate::executor::outcome::Outcome;
use crate::executor::rows::RowSource;
use crate::executor::settings::chosen::with_id;
use crate::executor::settings::defs::{ROLE, SESSION_USER};
use crate::executor::transaction::{Savepoint, State};
use crate::executor::{Executor, Situation};

/// The calls that a command counts as. Its own routines need much memory to nest further.
const COMMAND_DEPTH: u16 = 20;

/// What the session keeps for the routines of one statement.
#[derive(Default)]
pub(crate) struct Serving {
    pub requests: Requests,
    savepoints: Vec<Savepoint>,
    /// The transaction is a block only because a command has run in it.
    has_begun_block: bool,
}

fn cannot_end(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_TRANSACTION_TERMINATION, message)
}

fn check_allowed(
    kind: &StatementKind,
    overrides: &Overrides,
    restriction: Restriction,
) -> Result<(), SqlError> {
    use StatementKind as Kind;
    match kind {
        Kind::Begin(_)
        | Kind::Commit(_)
        | Kind::Rollback(_)
        | Kind::PrepareTransaction(_)
        | Kind::FinishPrepared { .. }
        | Kind::Savepoint(_)
        | Kind::RollbackTo(_)
        | Kind::Release(_) => Err(SqlError::unsupported("this transaction command in a routine")),
        Kind::Prepare { .. } | Kind::Execute { .. } | Kind::Copy(_) => {
            Err(SqlError::unsupported("PREPARE, EXECUTE or COPY in a routine"))
        }
        Kind::Set(name, ..) | Kind::Reset(Some(name)) => {
            restriction.check_setting(name).and_then(|()| overrides.check_change(name))
        }
        Kind::Declare(declare) if declare.holds => {
            restriction.check_lasting("create a cursor WITH HOLD")
        }
        Kind::Channel(ChannelCommand::Listen(_) | ChannelCommand::Unlisten(_)) => {
            restriction.check_lasting("execute LISTEN or UNLISTEN")
        }
        Kind::DiscardAll | Kind::DiscardSequences | Kind::DiscardTemporary => {
            restriction.check_lasting("execute DISCARD")
        }
        Kind::Deallocate(_) => restriction.check_lasting("execute DEALLOCATE"),
        Kind::CloseCursor(None) => restriction.check_lasting("execute CLOSE ALL"),
        Kind::SetConstraints { .. } => restriction.check_lasting("execute SET CONSTRAINTS"),
        _ => Ok(()),
    }
}

impl Executor {
    /// Runs work that may call routines and has these demands.
    pub(crate) async fn serving<T>(
        &mut self,
        serving: &mut Serving,
        demands: &Demands,
        work: impl Future<Output = Result<T, SqlError>>,
    ) -> Result<T, SqlError> {
        let (catalog, mut work) = (self.txn.catalog(), pin!(work));
        let done = loop {
            tokio::select! {
                biased;
                done = &mut work => break done,
                posted = serving.requests.next() => self.serve(serving, posted).await,
            }
            // A request that is served at once would otherwise keep the timeout from being seen.
            tokio::task::coop::consume_budget().await;
        };
        if std::mem::take(&mut serving.has_begun_block) {
            self.txn.leave_implicit_block();
        }
        done.and_then(|value| {
            let commands = serving.requests.link.commands_run();
            demands.check_undisturbed(&catalog, &self.txn.catalog(), commands).map(|()| value)
        })
    }

    /// The same for work that has no statement of its own.
    pub(crate) async fn with_routines<T, F: Future<Output = Result<T, SqlError>>>(
        &mut self,
        demands: &Demands,
        work: impl FnOnce(quorate_planner::rows::Run) -> F,
    ) -> Result<T, SqlError> {
        self.take_over_settings();
        self.in_use = Some(self.settings_in_use());
        let mut serving = Serving::default();
        let run = self.surroundings_for(Some(&serving))?.into_run();
        self.serving(&mut serving, demands, work(run)).await
    }

    /// Boxed, because a command may run a statement whose routines post requests of their own.
    fn serve<'a>(
        &'a mut self,
        serving: &'a mut Serving,
        posted: Posted,
    ) -> futures::future::BoxFuture<'a, ()> {
        nested(async move {
            let Posted { request, overrides, restriction, nesting, reply } = posted;
            self.take_over_settings();
            let changes_session =
                !matches!(request, Request::Savepoint | Request::Release { keeps: true });
            let outer = (self.in_use.clone(), self.situation, self.nesting, self.restriction);
            let depth = nesting.depth + COMMAND_DEPTH;
            self.nesting = Nesting { depth, is_atomic: true, ..nesting };
            self.restriction = restriction;
            let response = self.respond(serving, request, &overrides, outer.2).await;
            (self.in_use, self.situation, self.nesting, self.restriction) = outer;
            let published = if changes_session { self.publish(serving) } else { Ok(()) };
            // The statement is waiting for it.
            let _ = reply.send(response.and_then(|response| published.map(|()| response)));
        })
    }

    /// Gives the routines the session as it is now.
    fn publish(&mut self, serving: &Serving) -> Result<(), SqlError> {
        self.temporary.making = false;
        self.follow_settings();
        self.in_use
            .iter()
            .for_each(|in_use| in_use.replace(self.settings.clone(), self.privileges()));
        let context = self.surroundings_for(Some(serving))?;
        serving.requests.publish(context.session, context.txn);
        Ok(())
    }

    /// Refuses what a forwarded statement needs its own session for.
    fn check_guest(&self, request: &Request) -> Result<(), SqlError> {
        use Request::{Command, EndTransaction, OpenCursor};
        let needs_session =
            matches!(request, OpenCursor { .. } | EndTransaction { .. } | Command(_));
        self.guest.as_ref().filter(|_| needs_session).map_or(Ok(()), |guest| Err(guest.refusal()))
    }

    async fn respond(
        &mut self,
        serving: &mut Serving,
        request: Request,
        overrides: &Overrides,
        outer: Nesting,
    ) -> Result<Response, SqlError> {
        self.check_guest(&request)?;
        match request {
            Request::Refresh => {}
            Request::CatchUp => self.txn.catch_up(),
            Request::Savepoint => {
                serving.savepoints.push(self.txn.new_savepoint(&self.settings, "")?)
            }
            Request::Release { keeps } => {
                let savepoint = serving
                    .savepoints
                    .pop()
                    .ok_or_else(|| SqlError::internal("a block without a savepoint"))?;
                let number = self.txn.end_savepoint(&mut self.settings, &savepoint, keeps)?;
                if !keeps {
                    self.returned_to_savepoint(number);
                }
            }
            Request::OpenCursor { name, columns, rows, scrolls } => {
                if self.cursors.columns(&name).is_some() {
                    return Err(SqlError::new(
                        SqlState::DUPLICATE_CURSOR,
                        format!("cursor \"{name}\" already in use"),
                    ));
                }
                let declared_us = self.gateway.kv().clock().physical().to_micros();
                let shown = CursorRow {
                    name,
                    scrolls: scrolls == Some(true),
                    declared_us,
                    ..CursorRow::default()
                };
                self.configured = true;
                let mut rows = RowSource::new(columns, rows);
                rows.set_in_use(self.in_use.as_ref());
                self.cursors.insert(
                    shown,
                    (rows, scrolls != Some(false)),
                    None,
                    self.txn.savepoints_set(),
                )?;
            }
            Request::EndTransaction { commits } if !serving.savepoints.is_empty() => {
                return Err(cannot_end(&format!(
                    "cannot {} while a subtransaction is active",
                    if commits { "commit" } else { "roll back" }
                )));
            }
            Request::EndTransaction { commits } => {
                if outer.depth > 0
                    || self.situation.in_list
                    || !self.txn.is_implicit() && !serving.has_begun_block
                {
                    return Err(cannot_end("invalid transaction termination"));
                }
                serving.has_begun_block = false;
                self.end_within_procedure(commits).await?;
            }
            Request::Command(statement) => {
                check_allowed(&statement.kind, overrides, self.restriction)?;
                serving.has_begun_block |= self.txn.enter_implicit_block();
                return self.nested_command(*statement, overrides, Situation::default()).await;
            }
        }
        Ok(Response::default())
    }

    async fn end_within_procedure(&mut self, commits: bool) -> Result<(), SqlError> {
        self.txn.leave_implicit_block();
        let ended = if commits {
            self.finish_implicit().await
        } else {
            self.fail();
            Ok(())
        };
        self.has_committed |= commits && ended.is_ok();
        // The procedure's next statements use a newer catalog.
        self.note_temporary();
        let checked = match self.temporary.is_stored {
            true => Box::pin(self.check_temporary()).await,
            false => Ok(()),
        };
        self.begin_implicit();
        self.txn.next_statement(&self.settings, &Arc::from("CALL"));
        // The statement can no longer be retried after a conflict.
        self.txn.running()?.txn.lock_before_writing();
        checked.and(ended)
    }

    /// Runs a command inside the running statement, with the role and settings of its routines.
    pub(crate) async fn nested_command(
        &mut self,
        statement: Statement,
        overrides: &Overrides,
        situation: Situation,
    ) -> Result<Response, SqlError> {
        let (outer, notice_count) = (self.txn.running()?.txn.clone(), self.notices.count());
        outer.keep_all_locks();
        // A replay of the block would not repeat the command's effects on the session.
        self.configured = true;

        let role = overrides.role.map(|role| {
            (ROLE.to_owned(), with_id(self.txn.catalog().access().name_of(role), role))
        });
        let settings: Vec<_> = overrides
            .settings
            .iter()
            .filter(|setting| setting.0 != SESSION_USER)
            .chain(&role)
            .collect();
        let saved = (!settings.is_empty()).then(|| self.settings.saved());
        let response = match settings
            .iter()
            .try_for_each(|(name, value)| self.settings.set(name, Some(value), true, true))
        {
            Ok(()) => self.run_to_end(statement, situation).await,
            Err(error) => Err(error),
        };
        if !self.settings.wants_notice("NOTICE") && saved.is_some() {
            self.notices.truncate(notice_count);
        }
        if let Some(saved) = &saved {
            settings.iter().for_each(|(name, _)| self.settings.restore(saved, name));
        }

        if let State::Block(open) | State::Implicit(open) = &mut self.txn.state {
            open.txn = outer;
        }
        response
    }

    async fn run_to_end(
        &mut self,
        statement: Statement,
        situation: Situation,
    ) -> Result<Response, SqlError> {
        let prepared = self.prepare(statement, &[]).await?;
        let situation = Situation { in_list: true, is_text: true, ..situation };
        let (tag, rows) = match self.run(&prepared, Default::default(), situation).await? {
            Outcome::Rows(rows) => (String::new(), Some(rows)),
            Outcome::Command { tag, rows } => (tag, rows),
            Outcome::Empty | Outcome::Copy(_) => return Ok(Response::default()),
        };
        let mut response = Response::default();
        if let Some(mut rows) = rows {
            (response.rows, response.columns) =
                (rows.take(usize::MAX, usize::MAX).await?, Some(rows.columns));
        }
        response.count = tag
            .rsplit(' ')
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(response.rows.len() as u64);
        self.take_over_settings();
        Ok(response)
    }
}
