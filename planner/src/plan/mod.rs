//! Plans: made once for a statement, cached, executed many times.
//!
//! # From text to rows
//!
//! 1. [`crate::parse`] makes statements of a text and lifts literals into parameters.
//! 2. [`Planner::prepare`] finds the statement in the [`cache`](crate::cache) or plans it:
//! 3. names get their meaning ([`crate::names`]), parameters their types ([`build`]),
//! 4. DataFusion's analyzer, PostgreSQL's meaning ([`crate::semantics`]) and DataFusion's optimizer
//!    make the logical plan of a [`instance::Template`],
//! 5. which builds physical plans with our scans and lookup joins ([`quorate_batch::exec`]).
//! 6. [`Prepared::execute`] binds parameters to an instance and streams its rows.

mod around;
pub mod build;
mod calls;
pub mod correlated;
mod current;
pub mod ddl;
pub mod engine;
pub mod explain;
mod informed;
pub mod instance;
mod locks;
pub mod meaning;
mod merge;
mod nodes;
mod outward;
mod partitioned;
mod partitions;
mod prepare;
mod privileges;
mod qualified;

mod regclass;
pub mod rewrite;
mod shapes;
mod views;
mod with;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;

pub use build::OutColumn;
pub use prepare::{Planner, PlannerConfig, Settings};

use crate::dml::DmlPlan;
use crate::dml::run::{DmlContext, run};
use instance::{PlanStream, Template};
use quorate_batch::exec::{RunState, SessionValues};
use quorate_batch::statistics::Basis;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::privileges::Need;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_syntax::fingerprint::Literal;
use quorate_syntax::locking::LockStrength;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, style};

/// What a prepared statement does.
#[derive(Debug)]
pub(crate) enum Body {
    Query(Arc<Template>),
    Dml(Box<DmlPlan>),
    With(with::With),
    Explain { inner: Box<Body>, analyze: bool, verbose: bool },
}

/// A statement that is planned.
#[derive(Debug)]
pub struct Prepared {
    /// Types of its parameters.
    pub param_types: Vec<PgType>,
    /// The statement's result columns; `None` if it gives no rows.
    pub columns: Option<Arc<[OutColumn]>>,
    /// Types of all parameters, lifted literals included.
    all_types: Vec<PgType>,
    /// The literals are in the plan: none are bound.
    literal: bool,
    /// The statement's strongest locking clause.
    locks: Option<LockStrength>,
    /// Whether the statement calls `pg_advisory_lock` or a related function.
    advisory: bool,
    pub(crate) body: Body,
    /// What its role must be allowed to do.
    pub needs: Vec<Need>,
    /// Of a cursor's query: the table whose primary key follows the columns of its rows.
    pub keyed_by: Option<ObjectId>,
    /// `WHERE CURRENT OF`: the cursor and the table. The key of its row follows the parameters.
    pub current_of: Option<(String, Arc<TableDef>)>,
    /// The statistics that it was made by.
    bases: Vec<Basis>,
}

/// What one execution brings with it.
#[derive(Debug)]
pub struct ExecContext {
    /// The transaction.
    pub txn: Arc<dyn KvTxn>,
    /// Values of the parameters, in the types of [`Prepared::param_types`].
    pub params: Vec<ScalarValue>,
    /// The literals of the statement that is executed ([`quorate_bind::Statement::lifted`]).
    pub lifted: Vec<Literal>,
    /// The session.
    pub session: SessionValues,
    /// For the names of keys in errors.
    pub catalog: Arc<CatalogSnapshot>,
}

/// What an execution gives.
pub enum Execution {
    /// Rows. The tag is `SELECT n`, n being how many were taken.
    Rows(SendableRecordBatchStream),
    /// A command.
    Command {
        /// `INSERT 0 3`
        tag: String,
        /// The rows of RETURNING.
        returning: Option<SendableRecordBatchStream>,
    },
}

impl Execution {
    fn of_command(tag: String, returning: Option<PlanStream>) -> Self {
        let returning = returning.map(|rows| Box::pin(rows) as SendableRecordBatchStream);
        Self::Command { tag, returning }
    }
}

impl ExecContext {
    fn state(&self) -> RunState {
        RunState {
            txn: Arc::clone(&self.txn),
            params: self.params.clone(),
            session: self.session.clone(),
            input: vec![],
            outer: vec![],
        }
    }

    fn dml(self) -> DmlContext {
        let Self { txn, params, session, catalog, .. } = self;
        DmlContext::new(txn, params, session, catalog)
    }
}

impl Prepared {
    /// Whether the statistics that it was made by still hold. If not, another plan may be faster.
    pub fn is_current(&self) -> bool {
        self.bases.iter().all(Basis::holds)
    }

    /// The tables the statement writes to.
    pub fn writes_tables(&self) -> impl Iterator<Item = ObjectId> {
        self.writing().into_iter().map(|plan| plan.table.id)
    }

    /// The command by which it writes: `UPDATE`.
    pub fn writes_by(&self) -> Option<&'static str> {
        self.writing().last().map(|plan| plan.kind.command())
    }

    /// Whether it is `EXPLAIN ANALYZE` of a write.
    pub fn analyzes_write(&self) -> bool {
        matches!(self.body, Body::Explain { .. }) && !self.writing().is_empty()
    }

    fn writing(&self) -> Vec<&DmlPlan> {
        let body = match &self.body {
            Body::Explain { inner, analyze: true, .. } => inner.as_ref(),
            body => body,
        };
        match body {
            Body::Dml(plan) => vec![plan],
            Body::With(with) => with.writing().collect(),
            _ => vec![],
        }
    }

    /// How it locks the rows it gives, if it does: then it may have to be begun once more before
    /// the last is locked, and none may be given out before.
    pub fn locks_rows(&self) -> Option<LockStrength> {
        self.locks
    }

    /// Whether it asks for advisory locks: then it may have to be begun once more, too.
    pub fn asks_for_advisory_locks(&self) -> bool {
        self.advisory
    }

    /// Physical plans built so far for this statement.
    pub fn plans_built(&self) -> u64 {
        match &self.body {
            Body::Query(template) => template.built(),
            Body::Dml(plan) => plan.source.built(),
            Body::With(_) | Body::Explain { .. } => 0,
        }
    }

    /// Executes the statement.
    pub async fn execute(&self, mut context: ExecContext) -> SqlResult<Execution> {
        if context.params.len() < self.param_types.len() {
            return Err(SqlError::new(
                quorate_types::error::SqlState::PROTOCOL_VIOLATION,
                format!(
                    "bind message supplies {} parameters, but prepared statement requires {}",
                    context.params.len(),
                    self.param_types.len()
                ),
            ));
        }
        let key = context.params.split_off(self.param_types.len());
        if !self.literal {
            let types = &self.all_types[self.param_types.len()..];
            let style = context.session.style;
            for (literal, ty) in std::mem::take(&mut context.lifted).iter().zip(types) {
                let read =
                    || style::with(style, || quorate_batch::scalar::of_literal(literal, *ty));
                context.params.push(style::at(context.session.txn_time_us, read)?);
            }
        }
        if self.current_of.is_some() {
            context.params.extend(key);
        }
        match &self.body {
            Body::Query(template) => {
                Ok(Execution::Rows(Box::pin(template.execute(context.state())?)))
            }
            Body::Dml(plan) => {
                let (tag, returning) = Box::pin(run(plan, context.dml())).await?;
                Ok(Execution::of_command(tag, returning))
            }
            Body::With(with) => Box::pin(with.execute(context)).await,
            Body::Explain { inner, analyze, verbose } => {
                let lines = explain::execute(inner, *analyze, *verbose, context);
                Box::pin(lines).await.map(Execution::Rows)
            }
        }
    }
}
