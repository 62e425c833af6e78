//! What operators can observe: [`http`] serves health and [`metrics`], [`activity`] and
//! [`statements`] back `pg_stat_activity` and `pg_stat_statements`, and [`audit`] writes the audit
//! log. [`cancel`] registers the sessions, and [`sessions`] lists and interrupts those of all
//! nodes, with their `locks`. [`samples`] backs `SHOW HOT RANGES`, and [`rates`] `SHOW RATES`;
//! `neighbours` keeps those of other nodes.

pub mod activity;
pub mod audit;
pub mod cancel;
pub mod http;
pub mod latencies;
pub(crate) mod locks;
pub mod metrics;
mod neighbours;
mod process;
pub mod rates;
pub mod samples;
pub mod sessions;
pub mod statements;
