//! The checks that every plan passes before it runs, whether it is a client's statement or runs
//! inside one: read-only mode, held tables, privileges, and the locking mode.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::ddl::messages;
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn;
use quorate_planner::rows::Demands;
use quorate_planner::session::nested::Admit;

use super::contention::Contention;
use super::past_rights::PastCatalog;
use super::privileges::Privileges;
use super::temporary::SessionNumber;
use super::transaction::Restrictions;
use super::transaction::usage::{NestedUsage, is_closed};

/// The state of a session that decides which plans may run, as of the start of a statement.
#[derive(Debug, Clone)]
pub(super) struct Admission {
    pub privileges: Privileges,
    pub restrictions: Restrictions,
    pub session: SessionNumber,
    /// Whether the transaction reads a historical timestamp.
    pub is_historical: bool,
    /// The catalog at that timestamp, unless a superuser runs the statement.
    pub past: Option<Arc<PastCatalog>>,
    /// Whether users' views are refused.
    pub restricts_views: bool,
    pub contention: Arc<Contention>,
    /// The statement is being retried after a conflict.
    pub had_conflict: bool,
    /// The monotonic time.
    pub now: Duration,
    /// Set if other statements may run inside this one.
    pub nested: Option<Arc<NestedUsage>>,
}

impl Admission {
    fn written<'a>(&'a self, demands: &'a Demands) -> impl Iterator<Item = &'a Arc<TableDef>> {
        demands.tables.iter().filter_map(|id| self.privileges.catalog.table_by_id(*id))
    }

    /// As in PostgreSQL, a read-only transaction may write to temporary tables.
    fn check_read_only(&self, demands: &Demands) -> Result<(), SqlError> {
        let is_permanent = |table: &Arc<TableDef>| !is_temporary(table.name.schema());
        if !self.restrictions.read_only {
            return Ok(());
        }
        if let Some(command) = demands.command
            && (self.is_historical || self.written(demands).any(is_permanent))
        {
            self.restrictions.check_may_write(command)?;
        }
        let locks = demands.locks.map(|strength| format!("SELECT {}", strength.clause()));
        locks.map_or(Ok(()), |command| self.restrictions.check_may_write(&command))
    }

    /// Checks that a plan may run.
    pub(super) fn check(&self, demands: &Demands) -> Result<(), SqlError> {
        self.check_read_only(demands)?;
        if self.restricts_views {
            demands.check_views(&self.privileges.catalog, || true)?;
        }
        // A statement has waited for such a table when it took its relations.
        if let Some(table) = self.written(demands).find(|table| is_closed(table)) {
            return Err(messages::under_way(&table.name));
        }
        self.privileges.check_demands(demands)?;
        self.session.check(&self.privileges, demands)?;
        if self.is_historical {
            self.privileges.check_same_rules(&demands.needs)?;
        }
        if let Some(past) = self.past.as_ref().filter(|_| !self.privileges.is_superuser()) {
            past.check(&self.privileges.catalog, self.privileges.role, &demands.needs)?;
        }
        Ok(())
    }

    /// An autocommit statement locks no rows, because its commit follows at once. It locks from the
    /// first table on that has had a conflict recently.
    fn choose_locking(&self, demands: &Demands, txn: &dyn KvTxn) {
        for table in &demands.tables {
            if self.had_conflict {
                self.contention.note(*table, self.now);
            }
            if self.contention.is(*table, self.now) {
                txn.lock_before_writing();
            }
        }
    }
}

impl Admit for Admission {
    fn redact(&self, error: &SqlError) -> SqlError {
        self.privileges.redact(error)
    }

    fn as_role(&self, role: ObjectId) -> Arc<dyn Admit> {
        let mut admission = self.clone();
        admission.privileges.role = role;
        Arc::new(admission)
    }

    fn needs_newer_catalog(&self) -> bool {
        self.nested.as_ref().is_some_and(|nested| nested.needs_newer_catalog())
    }

    fn has_newest_catalog(&self) -> bool {
        self.nested.as_ref().is_some_and(|nested| nested.usage.is_newest(&nested.view))
    }

    fn as_read_only(&self) -> Arc<dyn Admit> {
        let mut admission = self.clone();
        admission.restrictions.read_only = true;
        Arc::new(admission)
    }

    fn enter<'a>(
        &'a self,
        demands: &'a Demands,
        outer: Option<&'a dyn KvTxn>,
    ) -> BoxFuture<'a, Result<bool, SqlError>> {
        Box::pin(async move {
            match &self.nested {
                Some(nested) => nested.enter(&demands.relations, outer).await,
                None => Ok(true),
            }
        })
    }

    fn admit(&self, demands: &Demands, txn: &dyn KvTxn) -> Result<(), SqlError> {
        self.check(demands)?;
        self.choose_locking(demands, txn);
        Ok(())
    }
}
