//! A leaf of DataFusion's plan that reads spans of a table's rows through a scan program.

mod morsels;

use std::sync::Arc;

use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, SchemaRef};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use quorate_catalog::kv::{ScanPage, ScanProgram, ScanRequest, Span};
use quorate_rows::ops::pages::Pages;
use quorate_types::error::SqlResult;

use self::morsels::Morsels;
use crate::context::{BATCH_ROWS, Context};
use crate::counters::Figure;
use crate::program::{Reader, SharedFilter};
use crate::values;

/// The rows of some spans, or the states of aggregates over them.
#[derive(Debug, Clone)]
pub struct TableScan {
    pub spans: Vec<Span>,
    pub reader: Arc<Reader>,
    /// The number of the scan's counter.
    pub counter: usize,
    /// Whether the last column has the number of rows in each group, for the counter.
    pub counts_groups: bool,
    /// The filters of joins above: a place among the reader's columns, and the filter's number.
    pub key_filters: Vec<(usize, usize)>,
}

/// One execution of a scan.
pub struct Scanning {
    scan: Arc<TableScan>,
    context: Arc<Context>,
    /// The reader's columns under the plan's names.
    schema: SchemaRef,
    key_filters: Vec<(usize, SharedFilter)>,
    /// `None` for a single partition.
    morsels: Option<Morsels>,
}

/// The state of one partition.
struct Progress {
    scanning: Arc<Scanning>,
    pages: Pages,
    program: Option<Arc<ScanProgram>>,
}

impl Scanning {
    pub fn new(
        scan: Arc<TableScan>,
        context: Arc<Context>,
        schema: SchemaRef,
        key_filters: Vec<(usize, SharedFilter)>,
    ) -> Arc<Self> {
        let morsels =
            (context.partitions > 1).then(|| Morsels::new(scan.spans.clone(), context.partitions));
        Arc::new(Self { scan, context, schema, key_filters, morsels })
    }

    /// The batches of one more partition.
    pub fn partition(self: Arc<Self>) -> BoxStream<'static, SqlResult<RecordBatch>> {
        // A page is cut up only if wide rows have made the execution's batches smaller.
        let rows = self.context.batch_rows.current();
        let rows = if rows < BATCH_ROWS { rows } else { usize::MAX };
        let parts = move |page: RecordBatch| {
            let starts = (0..page.num_rows()).step_by(rows);
            stream::iter(starts.map(move |at| Ok(page.slice(at, rows.min(page.num_rows() - at)))))
        };
        let spans = if self.morsels.is_some() { Vec::new() } else { self.scan.spans.clone() };
        let start = Progress { scanning: self, pages: Pages::new(spans), program: None };
        stream::try_unfold(start, Progress::next).map_ok(parts).try_flatten().boxed()
    }

    fn batch_of(&self, page: &ScanPage) -> SqlResult<RecordBatch> {
        let batch = self.scan.reader.page(page)?;
        let add = |figure, count| self.context.counters.add(figure, self.scan.counter, count);
        add(Figure::Examined, page.rows_read);
        add(Figure::Cached, page.rows_cached);
        if let Some(counts) = batch.columns().last().filter(|_| self.scan.counts_groups) {
            let rows: i64 = counts.as_primitive::<Int64Type>().values().iter().sum();
            add(Figure::Returned, rows as u64);
        }
        values::renamed(&self.schema, &batch)
    }
}

impl Progress {
    async fn next(mut self) -> SqlResult<Option<(RecordBatch, Self)>> {
        let Scanning { scan, context, key_filters, morsels, .. } = &*self.scanning;
        // A join asks for the first rows when its hash table is complete.
        if self.program.is_none() {
            let ready = key_filters
                .iter()
                .filter_map(|(place, filter)| Some((*place, filter.get()?.clone())));
            self.program = Some(scan.reader.program_for_joins(ready)?);
        }
        let request =
            |span| ScanRequest { program: self.program.clone(), ..ScanRequest::all(span) };
        loop {
            let reading = async {
                match morsels {
                    Some(morsels) => morsels.next(&context.txn, request, &mut self.pages).await,
                    None => self.pages.next(&context.txn, request, true).await,
                }
            };
            let page = match &context.supervisor {
                Some(supervisor) => supervisor.read(reading).await?,
                None => reading.await?,
            };
            let Some(page) = page else { return Ok(None) };
            let batch = self.scanning.batch_of(&page)?;
            if batch.num_rows() > 0 {
                return Ok(Some((batch, self)));
            }
        }
    }
}
