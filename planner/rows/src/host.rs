//! What an execution needs from outside this crate.

use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_bind::tree::{Col, RoutineCall, SystemTable, Trigger};
use quorate_catalog::CatalogSnapshot;
use quorate_catalog::kv::{KvTxn, ScanProgram};
use quorate_catalog::triggers::TriggerEvent;
use quorate_functions::call::Call;
use quorate_functions::session::SessionValue;
use quorate_types::FormatSettings;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::notice::Notice;
use quorate_types::watchdog::Interrupt;

use crate::ops::{Builder, Operator};
use crate::plan::{Plan, Scan};
use crate::write::queue::Deferred;
use crate::{Demands, Frame, RowBuffer};

/// The surroundings of one execution.
#[derive(Debug, Clone)]
pub struct Run {
    /// The transaction.
    pub txn: Arc<dyn KvTxn>,
    /// The session.
    pub session: Arc<dyn Session>,
    /// The catalog that the statement is bound to.
    pub catalog: Arc<CatalogSnapshot>,
    /// The routines inside which the statement runs.
    pub nesting: Nesting,
    /// The transition tables of the trigger whose function runs the statement.
    pub transition: Option<Arc<Transition>>,
}

impl Run {
    /// The surroundings of a statement that runs inside no other.
    pub fn new(
        txn: Arc<dyn KvTxn>,
        session: Arc<dyn Session>,
        catalog: Arc<CatalogSnapshot>,
    ) -> Self {
        Self { txn, session, catalog, nesting: Nesting::default(), transition: None }
    }
}

/// The routines inside which a statement runs.
#[derive(Debug, Clone, Copy, Default)]
pub struct Nesting {
    /// Their number, in which the costly ones count several times.
    pub depth: u16,
    /// The number of triggers among them.
    pub triggers: u16,
    /// One of them is not volatile. The statement must not write, and sees what its caller sees.
    pub is_read_only: bool,
    /// One of them may not end the transaction, so the others may not either.
    pub is_atomic: bool,
}

/// The call of a trigger's function.
#[derive(Debug, Clone)]
pub struct Firing {
    /// The trigger.
    pub trigger: Arc<Trigger>,
    /// What has fired it.
    pub event: TriggerEvent,
    /// The visible columns of `OLD` and of `NEW`.
    pub rows: [Option<Vec<Datum<'static>>>; 2],
    /// The rows of its transition tables, if it has any.
    pub transition: Option<Arc<Transition>>,
}

/// The rows that a statement and its referential actions have inserted, updated or deleted in one
/// table. No rows are added once a trigger has been given them.
#[derive(Debug, Default)]
pub struct Transition {
    /// The visible columns of the old rows, and of the new ones.
    pub(crate) rows: parking_lot::RwLock<[RowBuffer; 2]>,
}

/// The result of a routine.
pub enum Returned {
    /// A value, which may be composite.
    Value(Datum<'static>),
    /// A set, with one value in each row.
    Set(RowBuffer),
}

/// The result of a function that may have to wait.
pub enum Reply {
    /// The value is known.
    Ready(Datum<'static>),
    /// The caller must wait for the value.
    Later(BoxFuture<'static, SqlResult<Datum<'static>>>),
}

/// The session in which a statement runs.
pub trait Session: Debug + Send + Sync {
    /// A value that is fixed for the statement.
    fn value(&self, which: SessionValue) -> Datum<'static>;

    /// Calls a function that reads or changes the session.
    fn call(&self, call: &Call<'_>, args: &[Datum<'_>]) -> SqlResult<Reply>;

    /// Calls a function of logical replication, which may write in the caller's transaction.
    fn replicate(
        &self,
        function: quorate_functions::replication::Function,
        call: (&Call<'_>, &[Datum<'_>]),
        caller: &Run,
    ) -> SqlResult<Reply>;

    /// The stamp of the rows that the transaction updates.
    fn row_version(&self) -> [u8; 4];

    /// Fails if the statement runs for a session of another node, which must then run it itself.
    fn check_is_own(&self) -> SqlResult<()>;

    /// Calls a user's routine from a statement.
    fn call_routine(
        self: Arc<Self>,
        call: Arc<RoutineCall>,
        args: Vec<Datum<'static>>,
        caller: &Run,
    ) -> BoxFuture<'static, SqlResult<Returned>>;

    /// Calls the function of a trigger, and returns its row.
    fn fire(
        self: Arc<Self>,
        firing: Firing,
        caller: &Run,
    ) -> BoxFuture<'static, SqlResult<Option<Vec<Datum<'static>>>>>;

    /// The same session with the rights of a table's owner, which its code cannot leave.
    fn as_owner(self: Arc<Self>, table: quorate_catalog::ObjectId) -> Arc<dyn Session>;

    /// Fails if the running code must not leave a trigger for the commit to fire.
    fn check_may_defer_trigger(&self) -> SqlResult<()>;

    /// Whether `session_replication_role` is `replica`.
    fn is_replica(&self) -> bool;

    /// What the session's settings allow for large queries.
    fn parallelism(&self) -> Parallelism;

    /// What the session's settings ask of a search in a vector index.
    fn search_effort(&self) -> SearchEffort;

    /// The current rows of a system table that shows sessions or settings.
    fn rows_of(
        self: Arc<Self>,
        table: Arc<SystemTable>,
    ) -> BoxFuture<'static, SqlResult<Vec<Vec<Datum<'static>>>>>;

    /// Checks that a plan may run inside the current statement, and sets the transaction's locking
    /// mode for it.
    fn admit(&self, demands: &Demands, txn: &dyn KvTxn) -> SqlResult<()>;

    /// Waits for the table locks of a plan that runs inside the current statement. Returns `false`
    /// if one of its relations has changed since the session's catalog. `outer` is given if the
    /// plan reads the snapshot of the statement around it.
    fn enter<'a>(
        &'a self,
        demands: &'a Demands,
        outer: Option<&'a dyn KvTxn>,
    ) -> BoxFuture<'a, SqlResult<bool>>;

    /// Sends a notice to the client, unless the statement is retried.
    fn raise(&self, notice: Notice);

    /// The time in microseconds since 1970.
    fn clock_us(&self) -> i64;

    /// How values are read and written as text.
    fn style(&self) -> FormatSettings;

    /// The same after the changes that the running statement and its routines have made.
    fn newest_style(&self) -> FormatSettings;

    /// The same session in a style that a later statement has set.
    fn in_style(&self, style: FormatSettings) -> Arc<dyn Session>;

    /// The session's timeout and cancel requests.
    fn interrupt(&self) -> Option<&Arc<dyn Interrupt>>;

    /// The transaction's deferred checks. Without them, every constraint is checked at once.
    fn deferred(&self) -> Option<&Deferred>;
}

/// Which executor runs the subtrees that both can run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Placement {
    /// The [`Engine`], once a subtree has read many rows.
    #[default]
    BySize,
    /// Always the row executor.
    Rows,
    /// Always the [`Engine`].
    Batches,
    /// Always the [`Engine`], which works in parallel however few the rows are.
    Parallel,
}

impl Placement {
    /// Whether the [`Engine`] gets subtrees of any size.
    pub fn forces_engine(self) -> bool {
        matches!(self, Self::Batches | Self::Parallel)
    }
}

/// How much of a vector index a search reads.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SearchEffort {
    /// The search reads all rows instead.
    pub is_exact: bool,
    /// For `hnsw`: `hnsw.ef_search` as a multiple of its default.
    pub scale: f64,
    /// For `ivfflat`: `ivfflat.probes`, unless that has its default.
    pub probes: Option<usize>,
}

/// Where the [`Engine`] may run a large query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parallelism {
    /// In the task of the statement.
    Off,
    /// On all cores of this node.
    Cores,
    /// On all cores of the nodes that have its data.
    Nodes,
}

/// An executor that works on batches of rows.
pub trait Engine: Debug + Send + Sync {
    /// Whether the engine can run the top operator of a plan.
    fn runs(&self, plan: &Plan) -> bool;

    /// Whether the engine would run it in this execution.
    fn takes(&self, plan: &Plan, placement: Placement) -> bool;

    /// An operator for one run of a pure plan; `None` if the row executor is better after all.
    /// `builder` makes the operators for the inputs that the engine cannot run.
    fn start(
        &self,
        plan: &Plan,
        builder: &mut Builder<'_>,
        wanted: Option<crate::ops::Wanted>,
    ) -> SqlResult<Option<Box<dyn Operator>>>;

    /// A program that filters a scan beside the data and returns these columns, if one can travel.
    fn push_down(
        &self,
        scan: &Scan,
        columns: &[(usize, Col)],
        frame: &Frame,
    ) -> SqlResult<Option<Box<dyn Pushed>>>;
}

/// The part of a scan that runs beside the data.
pub trait Pushed: Send {
    /// The program to send with each request.
    fn program(&self) -> Arc<ScanProgram>;

    /// The columns that the program returns, each with its place in the table.
    fn columns(&self) -> &[(usize, Col)];

    /// Whether the program tests all conditions. If not, it returns the columns that they read.
    fn is_exact(&self) -> bool;

    /// Appends the rows of a page's output.
    fn decode(&self, output: &[u8], rows: &mut RowBuffer) -> SqlResult<()>;
}
