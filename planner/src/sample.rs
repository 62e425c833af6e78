//! Gathers the statistics of a table and of the expressions in its indexes.

use std::sync::Arc;

use quorate_batch::sample::Sampler;
use quorate_bind::Definition;
use quorate_bind::tree::RowShape;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_rows::statistics::{Gatherer, TableStatistics};
use quorate_rows::supervised;
use quorate_types::error::SqlResult;
use quorate_types::{FormatSettings, style};

use crate::session::SessionValues;
use crate::stored_rows::backfill::{self, check_owners_calls, compiled, index_shape};

/// A sample that is being gathered.
pub struct Sample {
    catalog: Arc<CatalogSnapshot>,
    shape: Definition<RowShape>,
    sampler: Sampler,
    gatherer: Gatherer,
}

impl Sample {
    /// An empty sample of a table.
    ///
    /// # Errors
    /// An expression of an index that has no meaning any more; `42501` if it calls a function that
    /// the table's owner may not execute.
    pub fn new(table: &Arc<TableDef>, catalog: &Arc<CatalogSnapshot>) -> SqlResult<Self> {
        let shape = index_shape(catalog, table)?;
        check_owners_calls(catalog, &shape)?;
        Ok(Self {
            catalog: Arc::clone(catalog),
            shape,
            sampler: Sampler::new(table)?,
            gatherer: Gatherer::new(table),
        })
    }

    /// Reads one more page, in any transaction. Returns whether more follow.
    ///
    /// # Errors
    /// Any error of the read, or of an index's expression.
    pub async fn read_page(&mut self, txn: Arc<dyn KvTxn>) -> SqlResult<bool> {
        let mut rows = self.sampler.next(&*txn, self.gatherer.halvings()).await?;
        let session = Arc::new(SessionValues::of_owner(&self.catalog, self.shape.bound.def.id));
        let run = backfill::background_run(txn, session, &self.catalog);
        let (mut detached, mut shape) = compiled(&self.shape, &run)?;
        let work = async {
            for row in &mut rows {
                shape.add_parts(row, &mut detached.frame).await?;
            }
            self.gatherer.add(rows)
        };
        supervised(&*run.session, work).await.map(|()| self.sampler.has_more())
    }

    /// The statistics of the rows read so far.
    ///
    /// # Errors
    /// A stored value is damaged.
    pub fn finish(self) -> SqlResult<TableStatistics> {
        let rows = self.sampler.rows_read as f64;
        let calls = self.sampler.pages as f64;
        style::with(FormatSettings::default(), || self.gatherer.finish(rows, calls))
    }
}
