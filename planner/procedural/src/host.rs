//! What a routine needs from the session that runs it.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use quorate_bind::tree::{OutColumn, RoutineCall};
use quorate_bind::{Context, Purpose};
use quorate_catalog::kv::KvTxn;
use quorate_catalog::routines::RoutineDef;
use quorate_commands::Statement;
use quorate_rows::plan::Planning;
use quorate_rows::{Nesting, RowBuffer, Rows, Session};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{FormatSettings, PgType};

use crate::Compiled;

/// Drops the notices, notifications and deferred checks since it was made.
pub type Undo = Box<dyn Fn() + Send + Sync>;

/// Work that only the session itself can do. The calling statement waits meanwhile.
pub enum Request {
    /// Runs a statement that has no plan, such as DDL.
    Command(Box<Statement>),
    /// Applies what `set_config` has changed.
    Refresh,
    /// Moves the transaction to the newest catalog, which a statement needs.
    CatchUp,
    /// Sets a savepoint for a block with handlers.
    Savepoint,
    /// Ends the last such savepoint, after rolling back to it unless its work is kept.
    Release {
        /// Whether its work is kept.
        keeps: bool,
    },
    /// Ends the transaction, and begins another.
    EndTransaction {
        /// `COMMIT`, or else `ROLLBACK`.
        commits: bool,
    },
    /// Makes rows available under the name of a cursor.
    OpenCursor {
        /// The name.
        name: String,
        /// The columns of the rows.
        columns: Arc<[OutColumn]>,
        /// The rows.
        rows: Rows,
        /// `SCROLL` or `NO SCROLL`
        scrolls: Option<bool>,
    },
}

/// The result of a request.
#[derive(Debug, Default)]
pub struct Response {
    /// The number in the command's tag.
    pub count: u64,
    /// The columns, if the command returns rows.
    pub columns: Option<Arc<[OutColumn]>>,
    /// The rows.
    pub rows: RowBuffer,
}

/// A session with its catalog, search path and role at some moment.
pub trait Host: Session {
    /// What names refer to.
    fn context(&self) -> Context<'_>;

    /// What statements are bound for.
    fn purpose(&self) -> Purpose;

    /// How statements are planned.
    fn planning(&self) -> Planning<'_>;

    /// The body of a routine from a cache, for this host's catalog and settings.
    fn compiled(&self, call: &RoutineCall) -> SqlResult<Arc<Compiled>>;

    /// The session during a call, with the role and the settings that the routine asks for.
    fn within(self: Arc<Self>, def: &RoutineDef) -> SqlResult<Arc<dyn Host>>;

    /// Marks the start of a statement that may be restarted.
    fn mark(&self) -> Undo;

    /// Asks the session for something.
    fn request(
        &self,
        request: Request,
        nesting: Nesting,
    ) -> BoxFuture<'static, SqlResult<Response>>;

    /// The place that gets the session's style when a routine next ends the transaction.
    fn style_at_end(&self) -> Option<Arc<OnceLock<FormatSettings>>>;

    /// How many commands the session has run for the statement. They are not undone by a restart.
    fn commands_run(&self) -> u64;

    /// Whether the next statement of a volatile routine must see a newer catalog (rule R7).
    fn needs_newer_catalog(&self) -> bool;

    /// Whether no schema change has been seen since this host's catalog.
    fn has_newest_catalog(&self) -> bool;

    /// The host and the transaction that replace these, if a request has changed the session.
    fn refreshed(&self) -> Option<(Arc<dyn Host>, Arc<dyn KvTxn>)>;

    /// The host that replaces this one, if the statement has called `set_config` since.
    fn reconfigured(&self) -> Option<Arc<dyn Host>>;

    /// An error without the row values that the role may not read.
    fn redacted(&self, error: SqlError) -> SqlError;

    /// The text that has prepared a statement of the session, and the types of its parameters.
    fn prepared(&self, name: &str) -> Option<(Arc<str>, Vec<PgType>)>;

    /// Whether `plpgsql.check_asserts` is on.
    fn checks_asserts(&self) -> bool;
}
