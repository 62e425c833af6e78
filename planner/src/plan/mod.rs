//! Statements that are planned once, cached, and executed many times.
//!
//! 1. [`crate::parse`] cuts a text into statements and lifts their literals into parameters.
//! 2. [`Planner::prepare`] finds a statement in the [`cache`](crate::cache). Otherwise sqlparser
//!    parses it, [`quorate_bind`] binds it, and [`quorate_rows`] plans it.
//! 3. [`Prepared::execute`] runs it in a transaction.

mod bodies;
mod explain;
pub mod home;
mod prepare;
pub mod reach;

use std::borrow::Cow;
use std::sync::Arc;

pub use prepare::{Planner, PlannerConfig, Settings};
use quorate_bind::tree::Command;
pub use quorate_bind::tree::{BoundTrigger, OutColumn};
use quorate_catalog::kv::KvTxn;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_rows::explain::{Options, Report};
use quorate_rows::plan::Variants;
use quorate_rows::statistics::Basis;
use quorate_rows::{Demands, KeyReads, KeyResult, Rows, Run, Supervision};
use quorate_syntax::fingerprint::Literal;
use quorate_syntax::locking::LockStrength;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{FormatSettings, PgType, style};

use crate::session::SessionValues;

/// A planned statement.
#[derive(Debug)]
pub struct Prepared {
    /// The types of the client's parameters.
    pub param_types: Vec<PgType>,
    /// The oids of the domains from which parameters have got their types, by their places.
    pub param_domains: std::collections::BTreeMap<usize, u32>,
    /// The result columns; `None` if the statement returns no rows.
    pub columns: Option<Arc<[OutColumn]>>,
    /// The types of the lifted literals; none if the literals are part of the plan.
    lifted_types: Vec<PgType>,
    /// Whether the statement calls `pg_advisory_lock` or a related function.
    advisory: bool,
    /// The command tag of `CALL` or `DO`.
    tag: Option<&'static str>,
    plans: Variants,
    explain: Option<Options>,
    /// Whether the result depends on the statistics of tables.
    pub shows_statistics: bool,
    /// The privileges that the statement needs, and what it writes and locks.
    pub demands: Demands,
    /// For a cursor's query: the table whose row's key follows the result columns.
    pub keyed_by: Option<ObjectId>,
    /// `WHERE CURRENT OF`: the cursor and the table. The key of its row follows the parameters.
    pub current_of: Option<(String, Arc<TableDef>)>,
    home: home::Home,
    /// The tables that the plan itself uses, once they were asked for.
    reach: std::sync::OnceLock<reach::Known>,
}

/// What one execution brings with it.
#[derive(Debug)]
pub struct ExecContext {
    /// The transaction.
    pub txn: Arc<dyn KvTxn>,
    /// The values of the parameters, in the types of [`Prepared::param_types`].
    pub params: Vec<Datum<'static>>,
    /// The session.
    pub session: Arc<SessionValues>,
    /// The catalog that the statement is planned for.
    pub catalog: Arc<CatalogSnapshot>,
    /// The routines for which the session runs the statement.
    pub nesting: quorate_rows::Nesting,
}

impl ExecContext {
    /// The surroundings, without the parameters.
    pub fn into_run(self) -> Run {
        Run { nesting: self.nesting, ..Run::new(self.txn, self.session, self.catalog) }
    }
}

/// What an execution gives.
pub enum Execution {
    /// Rows. The tag is `SELECT n`, n being how many were taken.
    Rows(Rows),
    /// A command.
    Command {
        /// `INSERT 0 3`
        tag: String,
        /// The rows of `RETURNING`.
        returning: Option<Rows>,
    },
    /// The result of `EXPLAIN`.
    Explained(Box<Report>),
}

impl Prepared {
    /// Whether the statistics that the plan used still hold. If not, another plan may be faster.
    pub fn is_current(&self) -> bool {
        self.plans.first().planned().bases.iter().all(Basis::holds)
    }

    /// False for `EXPLAIN` without `ANALYZE`.
    fn runs(&self) -> bool {
        self.explain.is_none_or(|explain| explain.analyze)
    }

    /// The command by which the statement writes: `UPDATE`.
    pub fn writes_by(&self) -> Option<&'static str> {
        self.demands.command
    }

    /// Whether other statements may run inside this one. It may then have to restart after it has
    /// buffered writes.
    pub fn can_nest(&self) -> bool {
        self.runs() && self.plans.first().planned().can_nest()
    }

    /// Whether the statement may call routines, also through the actions of foreign keys.
    pub fn may_call_routines(&self) -> bool {
        self.can_nest() || self.plans.first().planned().calls.has_routines
    }

    /// The statement as a write whose locks a pipeline may take later, if it is one.
    pub fn short_write(
        &self,
        catalog: &CatalogSnapshot,
    ) -> Option<quorate_rows::plan::ShortWrite<'_>> {
        let is_plain = self.explain.is_none() && !self.advisory && !self.may_call_routines();
        is_plain.then(|| self.plans.first().planned().short_write(catalog))?
    }

    /// Whether the statement is `EXPLAIN ANALYZE` of a write.
    pub fn analyzes_write(&self) -> bool {
        self.explain.is_some() && self.writes_by().is_some()
    }

    /// How the statement locks its rows. It may have to start again before it has locked the last
    /// one, so no row may be sent before that.
    pub fn locks_rows(&self) -> Option<LockStrength> {
        self.demands.locks
    }

    /// Whether the statement calls a function for advisory locks, or sleeps.
    pub fn asks_for_advisory_locks(&self) -> bool {
        self.advisory
    }

    /// The instances of the plan that have been built.
    pub fn plans_built(&self) -> u64 {
        self.plans.first().built()
    }

    /// The plans that the statement keeps for different values of its parameters.
    pub fn variants(&self) -> usize {
        self.plans.count()
    }

    /// Whether the statement is a query for the row of one primary key, and does nothing else.
    pub fn reads_by_key(&self) -> bool {
        self.plans.first().reads_by_key()
            && self.explain.is_none()
            && self.tag.is_none()
            && self.demands.locks.is_none()
    }

    /// Whether the statement writes or locks rows, and can change nothing in its session. Its
    /// attempt then needs no preparations for a restart.
    pub fn writes_flat(&self) -> bool {
        self.plans.first().is_self_contained()
            && (self.writes_by().is_some() || self.locks_rows().is_some())
            && !self.has_to_stay()
            && self.tag.is_none()
    }

    /// Whether the statement needs one call to the leader of its rows, so that it would gain
    /// nothing by running there in a block.
    pub fn needs_one_call(&self) -> bool {
        self.plans.first().needs_one_call()
    }

    /// Executes a query by key as a flat program. `None` leaves it to [`Self::execute`], which also
    /// reports any error.
    pub fn read_by_key(
        &self,
        values: (&[Datum<'static>], &[Literal]),
        supervision: Supervision<'_>,
        reads: &dyn KeyReads,
    ) -> Option<KeyResult> {
        self.reads_by_key().then_some(())?;
        let params = self.with_lifted(values, (supervision.style, supervision.now_us)).ok()?;
        self.plans.read_by_key(&params, supervision, reads)
    }

    /// Executes a statement that [writes flat](Self::writes_flat). The parameters of the context
    /// are not used.
    pub async fn write_flat(
        &self,
        context: ExecContext,
        values: (&[Datum<'static>], &[Literal]),
    ) -> SqlResult<Execution> {
        let params =
            self.with_lifted(values, (context.session.style, context.session.txn_time_us))?;
        let run = context.into_run();
        let plan = self.plans.for_values(&run, &params, false)?;
        Ok(self.tagged(plan.execute(run, params.iter().cloned(), false).await?))
    }

    /// The client's parameters, followed by the literals that the plan takes as parameters.
    fn with_lifted<'p>(
        &self,
        (params, lifted): (&'p [Datum<'static>], &[Literal]),
        style: (FormatSettings, i64),
    ) -> SqlResult<Cow<'p, [Datum<'static>]>> {
        let declared = params.get(..self.param_types.len());
        let mut params = Cow::Borrowed(declared.ok_or_else(|| self.too_few(params.len()))?);
        if !self.lifted_types.is_empty() {
            self.add_lifted(params.to_mut(), lifted, style)?;
        }
        Ok(params)
    }

    fn too_few(&self, given: usize) -> SqlError {
        let message = format!(
            "bind message supplies {given} parameters, but prepared statement requires {}",
            self.param_types.len()
        );
        SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
    }

    /// Appends the values of the literals that the plan takes as parameters.
    fn add_lifted(
        &self,
        params: &mut Vec<Datum<'static>>,
        lifted: &[Literal],
        (settings, now_us): (FormatSettings, i64),
    ) -> SqlResult<()> {
        if self.lifted_types.is_empty() {
            return Ok(());
        }
        let mut values =
            lifted.iter().zip(&self.lifted_types).map(|(literal, ty)| literal.value_as(*ty));
        let read = || values.try_for_each(|value| value.map(|value| params.push(value)));
        style::at(now_us, || style::with(settings, read))
    }

    /// Executes the statement. `lifted` are the literals of its text.
    pub async fn execute(
        &self,
        mut context: ExecContext,
        lifted: &[Literal],
    ) -> SqlResult<Execution> {
        let mut params = std::mem::take(&mut context.params);
        let declared = self.param_types.len();
        let is_generic = self.explain.is_some_and(|explain| explain.generic && !explain.analyze);
        if params.len() < declared && !is_generic {
            return Err(self.too_few(params.len()));
        }
        let key = params.pop_if(|_| self.current_of.is_some());
        params.truncate(declared);
        self.add_lifted(&mut params, lifted, (context.session.style, context.session.txn_time_us))?;
        params.extend(key);
        let run = context.into_run();
        if let Some(options) = self.explain {
            let report = Box::pin(Report::of(options, &self.plans, run, params)).await?;
            return Ok(Execution::Explained(Box::new(report)));
        }
        let plan = self.plans.for_values(&run, &params, false)?;
        Ok(self.tagged(plan.execute(run, params, false).await?))
    }

    fn tagged(&self, execution: quorate_rows::Execution) -> Execution {
        match execution {
            quorate_rows::Execution::Rows(rows) if let Some(tag) = self.tag => Execution::Command {
                tag: tag.to_owned(),
                returning: self.columns.is_some().then_some(rows),
            },
            quorate_rows::Execution::Rows(rows) => Execution::Rows(rows),
            quorate_rows::Execution::Command { command: Command::Insert, count, returning } => {
                Execution::Command { tag: format!("INSERT 0 {count}"), returning }
            }
            quorate_rows::Execution::Command { command, count, returning } => {
                Execution::Command { tag: format!("{} {count}", command.name()), returning }
            }
        }
    }
}
