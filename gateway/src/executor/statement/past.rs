//! Reads the catalog in which the privileges of a historical transaction are checked too.

use std::sync::Arc;

use crate::executor::Executor;
use crate::executor::past_rights::PastCatalog;
use crate::executor::transaction::State;

impl Executor {
    /// Gives a historical transaction its past catalog, unless a superuser runs the statement.
    pub(super) async fn read_past_catalog(&mut self) {
        let Some(open) = self.txn.open() else { return };
        let Some(timestamp) = open.txn.as_of() else { return };
        let is_known = |past: &PastCatalog| past.timestamp == timestamp && past.catalog.is_ok();
        if open.past.as_deref().is_some_and(is_known) {
            return;
        }
        let mut past = None;
        if !self.privileges().is_superuser() {
            let id = self.txn.database_id;
            let catalog = Box::pin(self.gateway.catalog().as_of(timestamp)).await.map(|whole| {
                // The database may have had another name.
                let name = whole.databases().find(|name| Some(whole.database_id(Some(name))) == id);
                whole.of(&name.map(Arc::from))
            });
            past = Some(Arc::new(PastCatalog { timestamp, catalog }));
        }
        if let State::Implicit(open) | State::Block(open) = &mut self.txn.state {
            open.past = past;
        }
    }
}
