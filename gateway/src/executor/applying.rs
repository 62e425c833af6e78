//! What a session needs to write rows as the owner of their table: for a subscription or a move.

use std::sync::Arc;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::SqlResult;
use quorate_planner::kv::KvTxn;
use quorate_planner::names::QualifiedName;
use quorate_planner::session::context::Restriction;
use quorate_replication::incoming::table::local;

use super::owner::BeforeOwner;
use super::settings::defs::{LOAD_AS, ROLE};
use super::{Executor, Hello};

/// Turns the startup parameter [`LOAD_AS`] into the session's role. Returns whether it was there.
pub(super) fn take_load_as(hello: &mut Hello) -> bool {
    let found = hello.settings.iter().position(|(name, _)| name.eq_ignore_ascii_case(LOAD_AS));
    let Some((_, role)) = found.map(|at| hello.settings.remove(at)) else { return false };
    hello.settings.push((ROLE.to_owned(), role));
    true
}

impl Executor {
    /// Keeps all code that the session ever runs from taking another role. A superuser's session
    /// also writes as a subscription does.
    pub(super) fn confine(&mut self) -> SqlResult<()> {
        self.restriction = Restriction::OwnersCode;
        self.client.restriction = self.restriction;
        if self.newest_catalog().access().is_superuser(self.privileges().login) {
            self.apply_changes();
            self.settings.set_at_start("session_replication_role", "replica")?;
        }
        Ok(())
    }

    /// Keeps the code of other roles from leaving anything behind that the session's role runs.
    pub(crate) fn restrict_to_upkeep(&mut self) {
        self.restriction = Restriction::Upkeep;
        self.client.restriction = self.restriction;
    }

    /// Lets the session set identity columns, and write tables that force policies on their owners.
    pub(crate) fn apply_changes(&mut self) {
        self.planner_settings.replicates = true;
    }

    /// As in PostgreSQL, a replicated change fires only row triggers.
    pub(crate) fn fire_only_for_rows(&mut self) {
        self.planner_settings.fires_only_for_rows = true;
    }

    /// Lets checks and triggers find the names that they find in the database's other sessions. No
    /// schema can hide a built-in name.
    pub(crate) fn search_as_applications_do(&mut self) -> SqlResult<()> {
        let usual = self.settings.get("search_path")?;
        let parts = ["pg_catalog", usual.trim(), "public"].into_iter().filter(|of| !of.is_empty());
        self.settings.set_at_start("search_path", &Vec::from_iter(parts).join(", "))
    }

    /// The newest catalog of the session's database that this node has.
    pub(crate) fn newest_catalog(&self) -> Arc<CatalogSnapshot> {
        self.gateway.catalog().current().of(&self.client.home)
    }

    /// The catalog that the session's statements see now.
    pub(crate) fn seen_catalog(&self) -> Arc<CatalogSnapshot> {
        self.txn.catalog()
    }

    /// The open transaction, for writes that commit with its rows.
    pub(crate) fn open_transaction(&self) -> SqlResult<Arc<dyn KvTxn>> {
        Ok(self.txn.running()?.txn.clone())
    }

    /// Takes the role of the owner of a subscribed table, until [`Self::leave_owner`].
    pub(crate) fn become_owner(&mut self, table: &QualifiedName) -> SqlResult<BeforeOwner> {
        let catalog = self.newest_catalog();
        self.act_as_owner(&catalog, local(&catalog, table)?.id)
    }
}
