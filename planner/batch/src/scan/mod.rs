//! A leaf of DataFusion's plan that reads spans of a table's rows through a scan program.

mod morsels;

use std::sync::Arc;

use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, SchemaRef};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use quorate_bind::tree::Col;
use quorate_catalog::kv::{ScanPage, ScanProgram, ScanRequest, Span};
use quorate_rows::ops::pages::Pages;
use quorate_types::error::SqlResult;
use serde::{Deserialize, Serialize};

use self::morsels::Morsels;
use crate::context::{BATCH_ROWS, Context};
use crate::counters::Figure;
use crate::program::{Reader, SharedFilter};
use crate::values;

/// The rows of some spans, or the states of aggregates over them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TableScan {
    /// The spans of each task, or one list that every task reads.
    #[serde(with = "shares")]
    pub shares: Vec<Vec<Span>>,
    pub reader: Reader,
    /// The column of the shard key, and the id of the table's group.
    pub shard_key: Option<(Col, u32)>,
    /// Whether the table is a reference table.
    pub is_reference: bool,
    /// The number of the scan's counter.
    pub counter: usize,
    /// Whether the last column has the number of rows in each group, for the counter.
    pub counts_groups: bool,
    /// The filters of joins above: a place among the reader's columns, and the filter's number.
    pub key_filters: Vec<(usize, usize)>,
}

mod shares {
    use quorate_catalog::kv::Span;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(shares: &[Vec<Span>], to: S) -> Result<S::Ok, S::Error> {
        let keys = |span: &Span| [span.start.to_vec(), span.end.to_vec()];
        to.collect_seq(shares.iter().map(|spans| Vec::from_iter(spans.iter().map(keys))))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<Span>>, D::Error> {
        let span = |[start, end]: [Vec<u8>; 2]| Span::new(start, end);
        let shares = Vec::<Vec<_>>::deserialize(from)?;
        Ok(shares.into_iter().map(|spans| spans.into_iter().map(span).collect()).collect())
    }
}

impl TableScan {
    fn spans_of(&self, task: usize) -> Vec<Span> {
        self.shares[if self.shares.len() == 1 { 0 } else { task }].clone()
    }
}

/// One execution of a scan.
pub struct Scanning {
    scan: TableScan,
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
        scan: TableScan,
        context: Arc<Context>,
        schema: SchemaRef,
        key_filters: Vec<(usize, SharedFilter)>,
    ) -> Arc<Self> {
        let morsels = (context.partitions > 1)
            .then(|| Morsels::new(scan.spans_of(context.task), context.partitions));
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
        let spans =
            if self.morsels.is_some() { Vec::new() } else { self.scan.spans_of(self.context.task) };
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
