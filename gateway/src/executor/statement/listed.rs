//! The rows of `pg_prepared_statements`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_planner::session::settings::PreparedRow;
use quorate_txn::clock::NodeClock;

use crate::executor::PreparedStatement;

/// The named statements of a session.
pub(crate) struct Listed {
    clock: Arc<NodeClock>,
    rows: Mutex<BTreeMap<String, PreparedRow>>,
}

impl fmt::Debug for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows.fmt(f)
    }
}

impl Listed {
    pub fn new(clock: Arc<NodeClock>) -> Arc<Self> {
        Arc::new(Self { clock, rows: Mutex::default() })
    }

    /// Lists a statement unless it is the unnamed one. `by` is the `PREPARE` that made it.
    pub fn add(&self, name: &str, prepared: &PreparedStatement, by: Option<&PreparedStatement>) {
        if name.is_empty() {
            return;
        }
        let row = PreparedRow {
            name: name.to_owned(),
            statement: by.unwrap_or(prepared).statement.text.clone(),
            prepared_us: self.clock.physical().to_micros(),
            parameters: prepared.parameters().to_vec(),
            parameter_oids: prepared.parameter_oids(true),
            is_from_sql: by.is_some(),
        };
        self.rows.lock().insert(name.to_owned(), row);
    }

    /// Removes one statement, or all.
    pub fn remove(&self, name: Option<&str>) {
        match name {
            Some(name) => drop(self.rows.lock().remove(name)),
            None => self.rows.lock().clear(),
        }
    }

    pub fn rows(&self) -> Vec<PreparedRow> {
        self.rows.lock().values().cloned().collect()
    }
}
