//! The state of one call.

use std::sync::Arc;

use quorate_bind::tree::OutColumn;
use quorate_catalog::kv::KvTxn;
use quorate_rows::{Nesting, RowBuffer, Rows, Run};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::memory::Charge;

use crate::domains::Origin;
use crate::loops::Portions;
use crate::plans::{Lent, Plan, Plans};
use crate::program::VariableId;
use crate::values::{Content, Typed, Value};
use crate::{Compiled, Host, Request, Response};

pub(crate) struct Activation {
    pub host: Arc<dyn Host>,
    /// The caller's handle of the transaction.
    pub txn: Arc<dyn KvTxn>,
    /// The nesting of the routine's statements.
    pub nesting: Nesting,
    /// For a trigger: the rows of its transition tables.
    pub transition: Option<Arc<quorate_rows::Transition>>,
    pub compiled: Arc<Compiled>,
    pub plans: Arc<Plans>,
    pub values: Vec<Value>,
    /// The records that have a field with a domain.
    pub origins: Vec<(VariableId, Origin)>,
    /// The instance of each expression that has been evaluated.
    pub lent: Vec<Option<Box<Lent>>>,
    /// The instances of some conversions that need no session, each with its two types.
    pub conversions: Vec<((PgType, PgType), Box<Lent>)>,
    /// Some plans that have their table locks and have been admitted by this host (rule R12).
    pub passed: Vec<Arc<Plan>>,
    /// The next instruction.
    pub at: usize,
    pub loops: Vec<Option<Loop>>,
    /// The instructions that began the open blocks with handlers, the innermost last.
    pub guarded: Vec<usize>,
    pub caught: Vec<Option<SqlError>>,
    /// `ROW_COUNT`
    pub row_count: u64,
    /// Whether the last plan was not run, because one of its relations has changed.
    pub is_outdated: bool,
    /// The memory of the variables, once one of them is large.
    pub charge: Option<Charge>,
    /// The result of a routine that returns one value, or a set.
    pub result: Value,
    pub set: RowBuffer,
}

/// A loop that is running.
pub(crate) struct Loop {
    pub rest: Rest,
    pub has_run: bool,
}

/// The values that a loop has yet to go over.
pub(crate) enum Rest {
    Range { next: i64, last: i64, step: i64 },
    Rows(Box<Portions>),
    Elements { elements: std::vec::IntoIter<Datum<'static>>, ty: PgType, _charge: Charge },
}

/// The result of a statement.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The number of rows that a command has written.
    pub written: Option<u64>,
    /// The columns, if the statement returns rows.
    pub columns: Option<Arc<[OutColumn]>>,
    pub rows: Option<Rows>,
}

impl Outcome {
    pub fn columns(&self) -> Arc<[OutColumn]> {
        self.columns.clone().unwrap_or_default()
    }

    /// The values of the next row, with their types.
    pub async fn next(&mut self) -> SqlResult<Option<Vec<Typed>>> {
        let (Some(rows), Some(columns)) = (&mut self.rows, &self.columns) else { return Ok(None) };
        Ok(rows
            .next()
            .await?
            .then(|| rows.values().cloned().zip(columns.iter().map(|column| column.ty)).collect()))
    }

    /// Computes all rows, and returns the number of rows that were written or returned.
    pub async fn count(&mut self) -> SqlResult<u64> {
        let mut count = 0;
        while let Some(rows) = &mut self.rows
            && rows.next().await?
        {
            count += 1;
        }
        Ok(self.written.unwrap_or(count))
    }
}

impl Activation {
    /// The handle for the next statement. That of a volatile routine sees all earlier writes.
    pub fn next_txn(&self) -> Arc<dyn KvTxn> {
        if self.nesting.is_read_only { Arc::clone(&self.txn) } else { self.txn.nested() }
    }

    pub fn run_with(&self, txn: Arc<dyn KvTxn>) -> Run {
        let catalog = Arc::clone(self.host.context().catalog);
        Run {
            txn,
            session: self.host.clone(),
            catalog,
            nesting: self.nesting,
            transition: self.transition.clone(),
        }
    }

    /// Follows the session, if this routine or one that it called has changed it.
    pub fn refresh(&mut self) {
        if let Some((host, txn)) = self.host.refreshed() {
            self.move_to(host);
            if !self.nesting.is_read_only {
                self.txn = txn;
            }
        }
        if let Some(host) = self.host.reconfigured() {
            self.move_to(host);
        }
    }

    fn move_to(&mut self, host: Arc<dyn Host>) {
        let (old, new) = (self.host.context(), host.context());
        if old.catalog.stamp() != new.catalog.stamp()
            || old.path != new.path
            || self.host.style() != host.style()
        {
            self.plans = Plans::new(&self.compiled.program);
            self.lent.fill_with(|| None);
            self.conversions.clear();
        }
        self.passed.clear();
        self.host = host;
    }

    pub async fn request(&mut self, request: Request) -> SqlResult<Response> {
        let response = self.host.request(request, self.nesting).await;
        // A rollback or a commit has released table locks.
        self.passed.clear();
        self.refresh();
        response
    }

    /// Sets `FOUND` and `ROW_COUNT`.
    pub fn set_count(&mut self, count: u64) {
        self.row_count = count;
        self.set_found(count > 0);
    }

    pub fn set_found(&mut self, is_found: bool) {
        if let Some(found) = self.compiled.program.found {
            self.values[found].content = Content::Scalar(Datum::Bool(is_found));
        }
    }
}
