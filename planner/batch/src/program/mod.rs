//! Scan programs: the part of a scan that runs beside the data (filter, projection, limit, partial
//! aggregates), as bytes that a gateway sends with a scan and a node runs over its rows.
//!
//! A program is the layout of the rows, a filter over the columns decoded, the columns to put out
//! and a limit. The filter has the messages of `wire`, with parameters replaced by their values.
//! Functions travel by name, must be ones every node has, and run with the default settings. The
//! output is an Arrow IPC stream.

mod bounds;
mod codec;
mod codes;
mod columns;
mod filter;
mod functions;
mod key_filter;
pub mod narrowing;
mod nearest;
mod reader;
mod summary;
mod wire;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use codes::CodeSearch;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{and, filter_record_batch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::ScalarValue;
use datafusion::common::cast::as_boolean_array;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
pub(crate) use key_filter::{KeyFilter, SharedFilter};
use narrowing::Narrowing;
use nearest::NearestFilter;
pub(crate) use nearest::NearestRows;
use quorate_bind::tree::Table;
use quorate_catalog::kv::ScanProgram;
use quorate_catalog::row::{Decoding, RowLayout, TableDecoder};
use quorate_proto::programs::{ColumnReader, ScanEngine, ScanRun};
use quorate_rows::ops::candidates;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::watchdog::watched;
pub(crate) use reader::{Reader, Rows};
use serde::{Deserialize, Serialize};
pub(crate) use summary::Aggregates;
use summary::Summary;

use crate::error::OrSql as _;

/// In the metadata of an output that has states of aggregates. Gateways up to 0.15 look for it.
const STATES: &str = "quorate.states";

/// Rows that are decoded before the filter looks at them.
const BATCH_ROWS: usize = 1024;

/// The first byte of the program of a query.
const VERSION: u8 = 1;

/// Bytes a program may have.
const PROGRAM_BYTES_MAX: usize = 1 << 20;

/// Bytes of defaults that a program may carry for the rows that are older than their columns.
/// Each of those rows gets a copy, and a page of short rows has tens of thousands of them.
pub(crate) const DEFAULTS_BYTES_MAX: usize = 1 << 10;

/// Whether a program can read these columns. If not, the row executor reads them without one.
pub(crate) fn can_read(Table { def, columns, .. }: &Table) -> bool {
    let defaults = columns.iter().filter_map(|(at, _)| def.columns.get(*at)?.missing.as_ref());
    let key = def.key_columns(def.primary());
    let read = columns.iter().filter_map(|(at, _)| def.columns.get(*at));
    let in_key = read.filter(|column| key.iter().any(|(id, _)| *id == column.id));
    // A key is stored without the blanks of a `char(n)`, which each decoded row gets back.
    let blanks = in_key.filter_map(|column| match column.ty {
        quorate_types::PgType::Char(Some(length)) => Some(length as usize),
        _ => None,
    });
    defaults.map(Vec::len).chain(blanks).sum::<usize>() <= DEFAULTS_BYTES_MAX
}

/// What a program's bytes hold, after the version.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Parts {
    layout: RowLayout,
    filter: Vec<u8>,
    projection: Vec<usize>,
    limit: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    aggregates: Option<Aggregates>,
    #[serde(default)]
    halvings: u32,
    /// Each with the place of its column in the layout.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    key_filters: Vec<(usize, KeyFilter)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nearest: Option<NearestRows>,
}

impl Parts {
    fn program(&self) -> SqlResult<Arc<ScanProgram>> {
        let mut bytes = vec![VERSION];
        serde_json::to_writer(&mut bytes, self)
            .map_err(|error| SqlError::internal(format!("a scan program: {error}")))?;
        Ok(Arc::new(ScanProgram::from_bytes(bytes)))
    }
}

/// Runs programs. Whatever the bytes, it returns an error and never panics.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProgramEngine;

impl ProgramEngine {
    /// An engine.
    pub fn new() -> Self {
        Self
    }

    /// Starts a program over the rows of one page.
    pub fn start(&self, program: &[u8]) -> SqlResult<ProgramRun> {
        let bad = |why: String| SqlError::corrupt(format!("a scan program is damaged: {why}"));
        if program.len() > PROGRAM_BYTES_MAX {
            return Err(bad("it is too long".into()));
        }
        let body = match program.split_first() {
            Some((&VERSION, body)) => body,
            Some((&narrowing::KIND, body)) => {
                return Narrowing::new(body).map(ProgramRun::Narrowing);
            }
            Some((&candidates::PROGRAM_KIND, body)) => {
                return CodeSearch::new(body).map(ProgramRun::Codes);
            }
            _ => return Err(bad("its version is unknown".into())),
        };
        let parts: Parts = serde_json::from_slice(body).map_err(|error| bad(error.to_string()))?;
        let schema = parts.layout.schema();
        let keys = parts.key_filters.iter().map(|(place, _)| place);
        if parts.projection.iter().chain(keys).any(|i| *i >= schema.fields().len()) {
            return Err(bad("it uses a column that it does not read".into()));
        }
        let filter = guarded(|| codec::decode(&parts.filter, &schema))?;
        let projected = Arc::new(schema.project(&parts.projection)?);
        let summary =
            parts.aggregates.map(|aggregates| guarded(|| Summary::new(aggregates, &projected)));
        Ok(ProgramRun::Query(Box::new(QueryRun {
            summary: summary.transpose()?,
            halvings: parts.halvings,
            decoder: TableDecoder::new(Arc::new(Decoding::new(parts.layout)), 0)?,
            filter,
            key_filters: parts.key_filters,
            nearest: parts.nearest.map(NearestFilter::new).transpose()?,
            projection: parts.projection,
            left: parts.limit,
            schema: projected,
            done: Vec::new(),
        })))
    }
}

impl ScanEngine for ProgramEngine {
    fn start(&self, program: &[u8]) -> Result<Box<dyn ScanRun>, String> {
        Ok(Box::new(Self::start(self, program).map_err(|error| error.to_string())?))
    }

    fn row_keys(&self, layout: &[u8], entries: &[(&[u8], &[u8])]) -> Vec<Bytes> {
        quorate_catalog::row::row_keys(layout, entries)
    }
}

impl ScanRun for ProgramRun {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String> {
        Self::row(self, key, value).map_err(|error| error.to_string())
    }

    fn output(&mut self) -> Result<Bytes, String> {
        Self::output(self).map_err(|error| error.to_string())
    }

    fn column_reader(&mut self) -> Option<&mut dyn ColumnReader> {
        // A sample needs the keys, and a limit must not read the rows behind it.
        match self {
            Self::Query(run) if run.halvings == 0 && run.left.is_none() => Some(&mut **run),
            Self::Codes(run) => Some(run),
            Self::Query(_) | Self::Narrowing(_) => None,
        }
    }
}

impl ScanRun for QueryRun {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String> {
        Self::row(self, key, value).map_err(|error| error.to_string())
    }

    fn output(&mut self) -> Result<Bytes, String> {
        Self::output(self).map_err(|error| error.to_string())
    }
}

/// Limits the working memory, and turns a panic of a library into an error.
fn guarded<T>(work: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    catch_unwind(AssertUnwindSafe(|| watched(None, work).flatten()))
        .unwrap_or_else(|_| Err(SqlError::corrupt("a scan program broke down")))
}

/// A program at work on the rows of one page.
pub enum ProgramRun {
    /// A part of a query.
    Query(Box<QueryRun>),
    /// See [`narrowing`].
    Narrowing(Narrowing),
    /// A search in a vector index.
    Codes(CodeSearch),
}

/// The part of a query that runs beside the data.
pub struct QueryRun {
    decoder: TableDecoder,
    filter: Arc<dyn PhysicalExpr>,
    key_filters: Vec<(usize, KeyFilter)>,
    nearest: Option<NearestFilter>,
    projection: Vec<usize>,
    /// Rows that may still be put out.
    left: Option<u64>,
    schema: SchemaRef,
    done: Vec<RecordBatch>,
    summary: Option<Summary>,
    halvings: u32,
}

/// A batch without the bytes of the rows that a filter has dropped, which would be sent too.
fn without_spare_bytes(rows: &RecordBatch) -> SqlResult<RecordBatch> {
    let arrays = rows.columns().iter().cloned().map(columns::compact).collect();
    crate::values::batch(rows.schema_ref(), arrays, rows.num_rows())
}

/// Whether a row is among those that are left after halving all so often.
fn is_drawn(key: &[u8], halvings: u32) -> bool {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish().trailing_zeros() >= halvings
}

impl ProgramRun {
    /// Takes a row. Returns whether more are wanted.
    pub fn row(&mut self, key: &[u8], value: &[u8]) -> SqlResult<bool> {
        match self {
            Self::Query(run) => run.row(key, value),
            Self::Narrowing(run) => run.row(key, value).map(|()| true),
            Self::Codes(run) => run.add(key, value).map(|()| true),
        }
    }

    /// Ends the run and returns its output.
    pub fn output(&mut self) -> SqlResult<Bytes> {
        match self {
            Self::Query(run) => run.output(),
            Self::Narrowing(run) => Ok(run.output()),
            Self::Codes(run) => Ok(run.best()),
        }
    }
}

impl QueryRun {
    fn row(&mut self, key: &[u8], value: &[u8]) -> SqlResult<bool> {
        if self.left == Some(0) {
            return Ok(false);
        }
        if self.halvings > 0 && !is_drawn(key, self.halvings) {
            return Ok(true);
        }
        self.decoder.append(key, value)?;
        // With a limit, rows beyond the one that fills it should not be read.
        let wanted = self.left.map_or(BATCH_ROWS, |left| {
            usize::try_from(left).unwrap_or(BATCH_ROWS).clamp(1, BATCH_ROWS)
        });
        if self.decoder.rows() >= wanted {
            self.flush()?;
        }
        Ok(self.left != Some(0))
    }

    /// Filters and projects what was decoded since the last time.
    fn flush(&mut self) -> SqlResult<()> {
        if self.decoder.rows() == 0 {
            return Ok(());
        }
        let batch = self.decoder.finish()?;
        self.keep_matching(&batch)
    }

    fn keep_matching(&mut self, batch: &RecordBatch) -> SqlResult<()> {
        let mut kept = batch.project(&self.projection)?;
        let mut mask = match guarded(|| self.filter.evaluate(batch).or_sql())? {
            ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))) => None,
            mask => {
                let mask = mask.into_array(batch.num_rows()).or_sql()?;
                Some(as_boolean_array(&mask).or_sql()?.clone())
            }
        };
        for (place, filter) in &self.key_filters {
            let joins = filter.test(batch.column(*place))?;
            mask = Some(mask.map_or_else(|| Ok(joins.clone()), |mask| and(&mask, &joins))?);
        }
        if let Some(mask) = mask {
            kept = filter_record_batch(&kept, &mask)?;
        }
        if let Some(nearest) = &mut self.nearest {
            kept = without_spare_bytes(&filter_record_batch(&kept, &nearest.test(&kept)?)?)?;
        }
        if let Some(left) = &mut self.left {
            let rows = kept.num_rows().min(usize::try_from(*left).unwrap_or(usize::MAX));
            kept = kept.slice(0, rows);
            *left -= rows as u64;
        }
        if kept.num_rows() > 0 {
            self.done.push(kept);
        }
        Ok(())
    }

    fn output(&mut self) -> SqlResult<Bytes> {
        self.flush()?;
        let mut batches = std::mem::take(&mut self.done);
        if batches.is_empty() {
            return Ok(Bytes::new());
        }
        let mut schema = self.schema.as_ref().clone();
        if let Some(summary) = &self.summary {
            batches = vec![guarded(|| summary.of(batches))?];
            let mark = HashMap::from([(STATES.to_owned(), String::new())]);
            schema = summary.schema().as_ref().clone().with_metadata(mark);
        }
        let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
        for batch in &batches {
            writer.write(batch)?;
        }
        Ok(writer.into_inner()?.into())
    }
}
