//! The kinds of statements, with the arguments of commands.

use std::sync::Arc;

use quorate_ddl::DdlOp;
use quorate_ddl::indexes::reindex::Reindex;
use quorate_types::error::SqlError;
use quorate_types::names::QualifiedName;

use crate::absent::LockTable;
use crate::backups::BackupCommand;
use crate::channels::ChannelCommand;
use crate::cluster::ClusterCommand;
use crate::command::TxnModes;
use crate::copy::Copy;
use crate::cursors::{Declare, Fetch};
use crate::maintenance::Maintenance;
use crate::schedules::ScheduleCommand;
use crate::sets::SetValue;
use crate::split::SplitTarget;
use crate::subscriptions::SubscriptionCommand;
use crate::txn_status::TxnStatusCall;

/// The kind of a statement, with the arguments of a command.
#[derive(Debug, Clone, PartialEq)]
pub enum StatementKind {
    /// `LISTEN`, `UNLISTEN`, `NOTIFY`
    Channel(ChannelCommand),
    /// Nothing but white space and comments.
    Empty,
    /// `SELECT`, `INSERT`, `UPDATE`, `DELETE`, `VALUES`, `EXPLAIN` and whatever else sqlparser
    /// knows: the planner parses it from its tokens.
    Plan,
    /// A change of the catalog.
    Ddl(DdlOp),
    /// `BEGIN`, `START TRANSACTION`
    Begin(TxnModes),
    /// `COMMIT`, `END`; `true`: `AND CHAIN`.
    Commit(bool),
    /// `ROLLBACK`, `ABORT`; `true`: `AND CHAIN`.
    Rollback(bool),
    /// `PREPARE TRANSACTION`, with the transaction's name.
    PrepareTransaction(String),
    /// `COMMIT PREPARED`, `ROLLBACK PREPARED`
    FinishPrepared {
        /// The transaction's name.
        name: String,
        /// The statement is `COMMIT PREPARED`.
        commits: bool,
    },
    /// `SAVEPOINT`
    Savepoint(String),
    /// `ROLLBACK TO SAVEPOINT`
    RollbackTo(String),
    /// `RELEASE SAVEPOINT`
    Release(String),
    /// `SET TRANSACTION`
    SetTransaction(TxnModes),
    /// `SET SESSION CHARACTERISTICS AS TRANSACTION`
    SetCharacteristics(TxnModes),
    /// `SET`; `true`: `LOCAL`.
    Set(String, SetValue, bool),
    /// `SELECT txn_status('token')`
    TxnStatus(TxnStatusCall),
    /// `SHOW`; `None`: `ALL`.
    Show(Option<String>),
    /// `RESET`; `None`: `ALL`.
    Reset(Option<String>),
    /// `DISCARD ALL`
    DiscardAll,
    /// `DISCARD SEQUENCES`
    DiscardSequences,
    /// `DISCARD TEMP`
    DiscardTemporary,
    /// `SET CONSTRAINTS`
    SetConstraints {
        /// The parts of each name; no names: all constraints.
        names: Vec<Vec<String>>,
        /// Whether they are checked when the transaction commits.
        deferred: bool,
    },
    /// A command about something that does not exist (cursors, listeners, temporary tables), with
    /// the tag to return.
    Nothing(&'static str),
    /// `DEALLOCATE`; `None`: `ALL`.
    Deallocate(Option<String>),
    /// `PREPARE name (types) AS body`
    Prepare {
        /// The prepared statement's name.
        name: String,
        /// The parameter types, as far as they are declared.
        types: Vec<String>,
        /// The statement.
        body: Arc<str>,
        /// The number of characters before the body in the text.
        offset: usize,
    },
    /// `EXECUTE name (arguments)`
    Execute {
        /// The prepared statement.
        name: String,
        /// The text of each argument.
        args: Vec<String>,
        /// The `EXPLAIN` before it, with its options.
        explain: Option<String>,
    },
    /// `ALTER TABLE … SPLIT AT VALUES`, `ALTER INDEX … SPLIT AT VALUES`
    SplitAt(SplitTarget, Vec<Vec<Option<String>>>),
    /// `ALTER TABLE … UNSPLIT AT VALUES …`, or `ALL`: ranges may be merged there again.
    UnsplitAt(SplitTarget, Option<Vec<Vec<Option<String>>>>),
    /// `BACKUP`, `RESTORE`, `SHOW BACKUPS`
    Backup(BackupCommand),
    /// `DO`, or a statement that a block carries out: the block's body, and the command tag.
    Do(Arc<str>, &'static str),
    /// A schedule of backups.
    Schedule(ScheduleCommand),
    /// A statement on subscriptions.
    Subscription(Box<SubscriptionCommand>),
    /// `SHOW NODES`, `ALTER RANGE`, `DECOMMISSION NODE` and so on
    Cluster(ClusterCommand),
    /// `COPY`
    Copy(Arc<Copy>),
    /// `DECLARE`
    Declare(Declare),
    /// `FETCH`, `MOVE`
    Fetch(Fetch),
    /// `CLOSE`; `None`: `ALL`.
    CloseCursor(Option<String>),
    /// `VACUUM`, `ANALYZE`
    Maintenance(Maintenance),
    /// `REINDEX`
    Reindex(Reindex),
    /// A command that only sends a notice: the tag to return, and the notice.
    Noted(String, Box<SqlError>),
    /// `CREATE STATISTICS`, which keeps nothing: the table, and the object's name if it has one.
    CreateStatistics(QualifiedName, Option<QualifiedName>),
    /// `LOCK TABLE`
    LockTable(LockTable),
}
