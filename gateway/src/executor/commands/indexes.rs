//! The statements on indexes that a session derives: for `REINDEX`, and for a new partition.

use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::roles::On;
use quorate_planner::ddl::indexes::reindex;
use quorate_planner::ddl::partitions::attach::missing_indexes;
use quorate_planner::ddl::rights::check_owner;
use quorate_planner::ddl::{BoundDdl, Origin};
use quorate_planner::error::SqlError;
use quorate_planner::parse::Reindex;

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};

impl Executor {
    /// Gives tables that have become partitions the indexes of their parents that are not unique.
    /// This follows the commit, so that a table of any size can be attached and stays writable.
    pub(super) async fn index_partitions(&mut self, attached: &[ObjectId]) -> Result<(), SqlError> {
        for id in attached {
            let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
            for (table, op) in missing_indexes(&catalog, *id) {
                let role = catalog.access().owner(On::Object(table));
                let bound = BoundDdl::with_origin(op, Origin::Derived, &catalog, role);
                let home = Some(&self.client.home);
                let locker = self.locker("ATTACH PARTITION");
                let author = self.author(&bound);
                if let Err(error) =
                    self.gateway.schema.change_for(bound, home, author, &locker).await
                {
                    let message = format!("a new partition lacks an index: {}", error.message);
                    self.notices.warn(error.sqlstate, message);
                }
            }
        }
        Ok(())
    }

    /// `REINDEX`. As in PostgreSQL, tables of other owners are skipped unless they are named.
    pub(crate) async fn reindex(&mut self, asked: &Reindex) -> Result<Outcome, SqlError> {
        let catalog = self.txn.catalog();
        let role = self.privileges().role;
        let is_named = matches!(asked, Reindex::Index(_) | Reindex::Table(_));
        if let Reindex::Index(name) | Reindex::Table(name) = asked {
            check_owner(&catalog, role, name)?;
        }
        for (table, op) in reindex::builds(asked, &catalog)? {
            if is_named
                || catalog
                    .access()
                    .has_rights_of(role, catalog.access().owner(On::Object(table.id)))
            {
                let planner = self.gateway.planner();
                let settle = || planner.settle_ddl(&op, &catalog, &self.planner_settings, None);
                let op = self.client.watched(settle)?;
                while self.lock_for(&op, Origin::Derived, &[], "REINDEX").await? {}
                self.ddl(&op, Origin::Derived).await?;
                if let Some(op) = reindex::clean_up(&self.txn.catalog(), table.id) {
                    while self.lock_for(&op, Origin::Derived, &[], "REINDEX").await? {}
                    self.ddl(&op, Origin::Derived).await?;
                }
            }
        }
        Ok(tag("REINDEX"))
    }
}
