//! Statements from text.
//!
//! [`parse`] cuts a text into tokens once. Commands that sqlparser lacks, or that need no plan, are
//! read from the tokens, and [`quorate_ddl`] parses schema changes at once. Any other statement is
//! parsed only when it is planned, which a known fingerprint spares.

mod absent;
mod backups;
mod channels;
mod cluster;
mod command;
pub mod copy;
mod copying;
mod cursors;
mod invalidation;
mod kind;
mod large_objects;
mod maintenance;
mod names;
pub mod reports;
mod schedules;
mod sets;
mod split;
mod statement;
pub mod subscriptions;
mod txn_status;

pub use absent::LockTable;
pub use backups::{BackupCommand, Differences, Restored};
pub use channels::ChannelCommand;
pub use cluster::{Checked, ClusterCommand, JobAction};
pub use command::TxnModes;
pub use cursors::{Declare, Direction, Fetch};
pub use kind::StatementKind;
pub use maintenance::Maintenance;
pub use quorate_ddl::indexes::reindex::Reindex;
pub use quorate_syntax::locking::IsolationLevel;
pub use schedules::ScheduleCommand;
pub use sets::SetValue;
pub use split::{SplitTarget, bucket_of, group_of, key_span, split_keys};
pub use statement::{Statement, parse};
pub use txn_status::{TokenSource, TxnStatusCall};
