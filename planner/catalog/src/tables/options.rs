//! The names of the storage parameters of tables, and their values as text.

use quorate_types::error::{SqlError, SqlState};

use super::TableDef;
use super::places::{BINDING, LEADERS, Places, TenantPlaces};

/// How long old versions of a table's rows stay readable.
pub const GC_WINDOW: &str = "gc_window";

/// How many replicas a table's ranges have.
pub const REPLICAS: &str = "replicas";

/// Where a table's replicas are placed, for instance `region=eu`.
pub const CONSTRAINTS: &str = "constraints";

/// A table's storage parameters, as in `pg_class.reloptions`. `print` shows a stored expression.
pub fn shown(table: &TableDef, print: impl Fn(&str) -> String) -> Vec<String> {
    let window = table.gc_window_s.map(|seconds| format!("{GC_WINDOW}={seconds}"));
    let replicas = table.replicas.map(|count| format!("{REPLICAS}={count}"));
    let constraints = table.constraints.as_ref().map(|places| format!("{CONSTRAINTS}={places}"));
    let all = table.recorded.parameters.shown().into_iter().chain(window).chain(replicas);
    let all = all.chain(constraints).chain(table.places.shown()).chain(table.shard_parameters());
    all.chain(table.expiry.iter().flat_map(|expiry| expiry.shown(&print(&expiry.sql)))).collect()
}

impl Places {
    /// The parameters as in `pg_class.reloptions`.
    fn shown(&self) -> Vec<String> {
        let mut shown = Vec::from_iter(self.leaders.iter().map(|at| format!("{LEADERS}={at}")));
        shown.extend(self.is_binding.then(|| format!("{BINDING}=true")));
        for (value, TenantPlaces { leaders, constraints }) in &self.tenants {
            shown.extend(leaders.iter().map(|at| format!("{LEADERS}.{value}={at}")));
            shown.extend(constraints.iter().map(|at| format!("{CONSTRAINTS}.{value}={at}")));
        }
        shown
    }
}

/// `22023`
pub fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
