//! Execution: the physical nodes that read through a [`quorate_catalog::kv::KvTxn`].
//!
//! * [`run`]: what one execution of a cached plan brings with it.
//! * [`access`]: which keys a scan reads, computed from parameter values.
//! * [`ways`]: through which index a table is read, and what is left to filter.
//! * [`lazy`]: conditions whose right side is computed only where it counts.
//! * [`scan`]: the scan of a table through one of its indexes.
//! * `pages`: the pages of a scan, several at a time.
//! * [`partial`]: aggregates beside the data.
//! * [`estimates`]: the rows that statistics expect of a node.
//! * [`fetch`]: reading rows and decoding them, shared by scans and joins.
//! * [`lookup`]: the join that looks its inner rows up by key.
//! * [`index_order`]: ORDER BY with LIMIT by an index.
//! * [`ordered`]: ORDER BY in subqueries.
//! * [`mod@concat`]: several inputs one after another, without tasks.
//! * [`correlated`]: a query for each row of another.
//! * [`values`]: rows handed to a plan at execution.
//! * [`rows`]: VALUES with parameters.
//! * `session_calls`: functions that access the session, for its [`settings`], [`sequences`] and
//!   [`advisory`] locks.
//! * [`series`] makes `generate_series`.
//! * [`steps`]: filters and projections.
//! * [`limit`]: LIMIT and OFFSET by parameters.
//! * [`wide_rows`]: joins of rows with long values.
//! * [`lock`]: the row locks of a query.
//! * `adaptive`: joins that choose between lookups and hashing at execution.
//! * `filter`: evaluates a condition over a batch.
//! * `outer`, `window_order`: work around DataFusion's assumptions about constants and orders.
//! * `deferred`: constraint checks that wait for the commit.
//! * `activity`, `notify`, `relations`, `rights`: further functions called by `session_calls`.
//! * `yielding`: lets other tasks run during long computations.

pub mod access;
pub mod activity;
mod adaptive;
pub mod advisory;
pub mod concat;
pub mod correlated;
pub mod deferred;
pub mod estimates;
pub mod fetch;
pub mod filter;
pub mod index_order;
pub mod lazy;
pub mod limit;
pub mod lock;
pub mod lookup;
pub mod notify;
pub mod ordered;
pub mod outer;
mod pages;
pub mod partial;
mod relations;
mod rights;
pub mod rows;
pub mod run;
pub mod scan;
pub mod sequences;
pub mod series;
mod session_calls;
pub mod settings;
pub mod steps;
pub mod values;
pub mod ways;
pub mod wide_rows;
pub mod window_order;
pub mod yielding;

pub use run::{RunCell, RunState, SessionValues, Slot};
pub use session_calls::bound as bound_to_session;
