//! A leaf of DataFusion's plan that reads spans of a table's rows through a scan program.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, SchemaRef};
use datafusion::common::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{TryStreamExt as _, stream};
use quorate_catalog::kv::{KvTxn, ScanProgram, ScanRequest, Span};
use quorate_rows::actual::Meter;
use quorate_rows::ops::pages::Pages;
use quorate_rows::statistics::usage::ScanUsage;
use quorate_types::error::SqlResult;

use crate::engine::BATCH_ROWS;
use crate::error::OrDf as _;
use crate::physical::SharedFilter;
use crate::program::Reader;
use crate::values;

/// The rows of some spans, or the states of aggregates over them.
#[derive(Debug, Clone)]
pub struct TableScan {
    pub txn: Arc<dyn KvTxn>,
    pub spans: Vec<Span>,
    pub reader: Arc<Reader>,
    /// The reader's columns under the plan's names.
    pub schema: SchemaRef,
    /// The meter of `EXPLAIN ANALYZE`, and whether the last column counts the rows of each group.
    pub meter: Option<(Arc<Meter>, bool)>,
    pub usage: ScanUsage,
    /// The filters of joins above, each with its place among the reader's columns.
    pub key_filters: Vec<(usize, SharedFilter)>,
}

/// One execution of a scan.
struct Progress {
    pages: Pages,
    program: Option<Arc<ScanProgram>>,
}

impl TableScan {
    async fn next(&self, progress: &mut Progress) -> SqlResult<Option<RecordBatch>> {
        let Progress { pages, program } = progress;
        // A join asks for the first rows when its hash table is complete.
        if program.is_none() {
            let ready = self
                .key_filters
                .iter()
                .filter_map(|(place, filter)| Some((*place, filter.lock().clone()?)));
            *program = Some(self.reader.program_for_joins(ready)?);
        }
        let request = |span| ScanRequest { program: program.clone(), ..ScanRequest::all(span) };
        while let Some(page) = pages.next(&self.txn, request, true).await? {
            let batch = self.reader.page(&page)?;
            self.usage.read(page.rows_read as usize);
            if let Some((meter, is_summary)) = &self.meter {
                meter.examined(&page);
                if let Some(counts) = batch.columns().last().filter(|_| *is_summary) {
                    meter.returned(
                        counts.as_primitive::<Int64Type>().values().iter().sum::<i64>() as u64
                    );
                }
            }
            if batch.num_rows() > 0 {
                return values::batch(&self.schema, batch.columns().to_vec(), batch.num_rows())
                    .map(Some);
            }
        }
        Ok(None)
    }
}

impl PartitionStream for TableScan {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        self.usage.began();
        let start =
            (self.clone(), Progress { pages: Pages::new(self.spans.clone()), program: None });
        let batches = stream::try_unfold(start, |(scan, mut progress)| async move {
            Ok::<_, DataFusionError>(
                scan.next(&mut progress).await.or_df()?.map(|batch| (batch, (scan, progress))),
            )
        });
        // A page is cut up only if wide rows have made the execution's batches smaller.
        let rows = context.session_config().batch_size();
        let rows = if rows < BATCH_ROWS { rows } else { usize::MAX };
        let parts = move |page: RecordBatch| {
            let starts = (0..page.num_rows()).step_by(rows);
            let part = move |at: usize| page.slice(at, rows.min(page.num_rows() - at));
            stream::iter(starts.map(part).map(Ok::<_, DataFusionError>))
        };
        let batches = batches.map_ok(parts).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
