//! The statements on indexes that a session derives: for `REINDEX`, for a new partition, and for a
//! cluster with older nodes.

use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::indexes::Method;
use quorate_planner::catalog::roles::On;
use quorate_planner::ddl::indexes::{IndexOp, NewIndex, reindex};
use quorate_planner::ddl::partitions::attach::missing_indexes;
use quorate_planner::ddl::rights::check_owner;
use quorate_planner::ddl::{BoundDdl, DdlOp, Origin};
use quorate_planner::error::SqlError;
use quorate_planner::parse::Reindex;
use quorate_proto::Feature;

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};

impl Executor {
    /// What a `CREATE INDEX` becomes if the cluster's format lacks its kind of index.
    pub(super) async fn index_for_older_nodes(
        &self,
        op: &DdlOp,
    ) -> Result<Option<Box<DdlOp>>, SqlError> {
        let DdlOp::Index(IndexOp::Create(new)) = op else { return Ok(None) };
        let cluster = &self.gateway.cluster;
        let older = if new.inverted.is_some_and(Method::is_for_vectors)
            && !cluster.has(Feature::VectorIndexes).await?
        {
            NewIndex { inverted: None, ..new.clone() }
        } else if new.inverted.is_some() && !cluster.has(Feature::SearchTrees).await? {
            NewIndex { is_for_older_nodes: true, ..new.clone() }
        } else {
            return Ok(None);
        };
        Ok(Some(Box::new(DdlOp::Index(IndexOp::Create(older)))))
    }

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
