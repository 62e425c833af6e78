//! The catalog, and changes to it.
//!
//! * [`catalog`]: this gateway's copy of the catalog; [`pins`], `pin_table`: the relations that
//!   transactions use; `view`: the catalog as one transaction sees it.
//! * `reading`: reads the catalog, or its changes since an earlier copy; `deltas`: commits a
//!   change so that no gateway has to read it; `past`: the catalog at an earlier timestamp.
//! * [`changer`]: runs a schema change; `step_locks`: the table locks of its steps;
//!   `operation`: a statement or a step; `statement_commit`: the commit of each.
//! * [`in_block`]: runs one inside a transaction block; [`holds`]: the tables that the block keeps
//!   writers from; `block_commit`: checks and writes its changes.
//! * [`barrier`]: waits until no gateway commits with an older catalog; `fencing`: marks gateways
//!   that do not answer.
//! * `backfill`: builds indexes and rewrites tables; `index_load`: builds the index of a large
//!   table from a snapshot; `online_fill`: completes an index beside writers.
//! * `buckets`: gives a shard group other buckets; `group_copy`: copies its rows for that.
//! * [`training`]: finds the lists of vector indexes.
//! * [`builds`]: the work in progress on this gateway; [`abandoned`]: resumes or rolls back the
//!   work of dead gateways.
//! * [`databases`]: copies a template into a new database.
//! * `references`: freezes, copies and thaws reference tables.
//! * [`upgrade`]: stores the lifted catalog, and rebuilds stale indexes; `repair`: brings back
//!   definitions that were overwritten.

pub mod abandoned;
mod backfill;
pub mod barrier;
pub mod before_epochs;
pub mod block_commit;
mod buckets;
pub mod builds;
pub mod catalog;
pub mod changer;
pub mod databases;
mod deltas;
pub mod fencing;
mod floors;
pub mod garbage;
mod giving_way;
mod group_copy;
pub mod holds;
pub mod in_block;
mod index_load;
pub mod key_names;
mod online_fill;
mod operation;
pub mod password;
mod past;
mod pin_table;
pub mod pins;
mod placing;
mod prepared;
pub mod reading;
mod references;
mod repair;
mod statement_commit;
pub mod step_locks;
pub mod stream_steps;
mod timeline;
pub mod training;
pub mod upgrade;
pub mod view;

pub use backfill::{Author, temporary_schema};
