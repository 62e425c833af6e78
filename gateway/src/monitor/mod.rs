//! What operators can observe: [`http`] serves health and [`metrics`], [`activity`] and
//! [`statements`] back `pg_stat_activity` and `pg_stat_statements`, and [`audit`] writes the audit
//! log. [`cancel`] registers the sessions, so that others can list and cancel them.

pub mod activity;
pub mod audit;
pub mod cancel;
pub mod http;
pub mod metrics;
pub mod statements;
