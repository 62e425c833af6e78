//! Lets a large `COPY` commit while nodes of older releases keep the cluster from committing in
//! parts. Its table gets new storage, whose rows are then committed ahead (rule I1).

use quorate_kvclient::large::ENTRY_BYTES_MAX;
use quorate_planner::catalog::{DdlOp, ObjectId};
use quorate_planner::error::SqlResult;

use crate::executor::Executor;
use crate::executor::transaction::{Open, State};

impl Executor {
    fn open_transaction(&mut self) -> Option<&mut Open> {
        match &mut self.txn.state {
            State::Implicit(open) | State::Block(open) => Some(open),
            State::Idle | State::Failed(_) => None,
        }
    }

    /// Notes a table into which a load has ended, if the transaction is nearing the older limit.
    pub(crate) fn note_load(&mut self, table: ObjectId) {
        if let Some(open) = self.open_transaction()
            && open.txn.written_bytes() > ENTRY_BYTES_MAX / 3
        {
            open.loaded.push(table);
        }
    }

    /// Rewrites the loaded tables, if the transaction cannot commit otherwise.
    pub(super) async fn rewrite_loaded(&mut self) -> SqlResult<()> {
        let Some(open) = self.open_transaction().filter(|it| !it.loaded.is_empty()) else {
            return Ok(());
        };
        let (txn, tables) = (open.txn.clone(), std::mem::take(&mut open.loaded));
        let bytes = txn.written_bytes();
        if bytes <= ENTRY_BYTES_MAX || self.gateway.cluster.learn_parts_format(bytes).await? {
            return Ok(());
        }
        for id in tables {
            let catalog = self.txn.catalog();
            let table = catalog.table_by_id(id).filter(|table| table.partitioning.is_none());
            let Some(table) = table.filter(|table| !txn.is_creator_of(table.storage_id)) else {
                continue;
            };
            let rewrite = DdlOp::Rewrite(id);
            while Box::pin(self.lock_for(&rewrite, &[], "COPY")).await? {}
            Box::pin(self.change_schema(&rewrite)).await?;
            txn.has_replaced(table.storage_id);
        }
        Ok(())
    }
}
