//! Result rows, streamed a batch at a time.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray, new_empty_array};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::EmptyRecordBatchStream;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use quorate_planner::batch::error::OrSql as _;
use quorate_planner::batch::memory::KeptRows;
use quorate_planner::error::SqlError;
use quorate_planner::plan::OutColumn;
use quorate_planner::types::relations::{self, Names};
use quorate_planner::types::{FormatSettings, PgType, style};
use quorate_proto::Timestamp;

/// The most bytes of rows that are fetched before the first is returned.
const TAKEN_BYTES_MAX: usize = 64 << 20;

/// A result that is fetched as the client takes it.
pub struct RowSource {
    /// The result columns.
    pub columns: Arc<[OutColumn]>,
    stream: SendableRecordBatchStream,
    batch: Option<RecordBatch>,
    next_row: usize,
}

impl RowSource {
    /// Wraps a stream.
    pub fn new(columns: Arc<[OutColumn]>, stream: SendableRecordBatchStream) -> Self {
        Self { columns, stream, batch: None, next_row: 0 }
    }

    /// Fetches the rows of a stream eagerly, up to a memory limit; the rest is fetched on demand.
    pub async fn taken(
        columns: Arc<[OutColumn]>,
        mut stream: SendableRecordBatchStream,
    ) -> Result<Self, SqlError> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while bytes < TAKEN_BYTES_MAX {
            let Some(batch) = stream.next().await.transpose().or_sql()? else { break };
            bytes += batch.get_array_memory_size();
            batches.push(Ok(batch));
        }
        let schema = stream.schema();
        let rest = futures::stream::iter(batches).chain(stream);
        Ok(Self::new(columns, Box::pin(RecordBatchStreamAdapter::new(schema, rest))))
    }

    /// A result of text values, with one column for each name.
    pub fn of_texts(names: &[&str], rows: Vec<Vec<String>>) -> Result<Self, SqlError> {
        let fields: Vec<_> = names.iter().map(|n| PgType::Text.field(*n, false)).collect();
        let schema = Arc::new(Schema::new(fields));
        let column = |i: usize| -> ArrayRef {
            Arc::new(rows.iter().map(|row| row.get(i).cloned()).collect::<StringArray>())
        };
        let batch = RecordBatch::try_new(schema.clone(), (0..names.len()).map(column).collect())?;
        let stream = MemoryStream::try_new(vec![batch], schema, None).or_sql()?;
        Ok(Self::new(text_columns(names), Box::pin(stream)))
    }

    /// A result of typed values.
    pub fn of_values(
        columns: &[(&str, PgType)],
        rows: &[Vec<ScalarValue>],
    ) -> Result<Self, SqlError> {
        let fields: Vec<_> = columns.iter().map(|(name, ty)| ty.field(*name, true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let column = |i: usize| match rows {
            [] => Ok(new_empty_array(schema.field(i).data_type())),
            _ => ScalarValue::iter_to_array(rows.iter().map(|row| row[i].clone())),
        };
        let arrays = (0..columns.len()).map(column).collect::<Result<Vec<_>, _>>().or_sql()?;
        let batch = RecordBatch::try_new(schema.clone(), arrays)?;
        let stream = MemoryStream::try_new(vec![batch], schema, None).or_sql()?;
        Ok(Self::new(typed_columns(columns), Box::pin(stream)))
    }

    /// A result of one number, or NULL.
    pub fn of_number(name: &str, number: Option<i64>) -> Result<Self, SqlError> {
        let schema = Arc::new(Schema::new(vec![PgType::Int8.field(name, true)]));
        let column: ArrayRef = Arc::new(Int64Array::from(vec![number]));
        let batch = RecordBatch::try_new(schema.clone(), vec![column])?;
        let stream = MemoryStream::try_new(vec![batch], schema, None).or_sql()?;
        Ok(Self::new(columns_of(&[name], PgType::Int8), Box::pin(stream)))
    }

    /// A result of existing batches.
    pub fn of_batches(
        columns: Arc<[OutColumn]>,
        batches: Vec<RecordBatch>,
        schema: SchemaRef,
    ) -> Self {
        let batches = futures::stream::iter(batches.into_iter().map(Ok));
        Self::new(columns, Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    /// The Arrow schema of the rows.
    pub fn schema(&self) -> SchemaRef {
        self.stream.schema()
    }

    /// Takes up to `limit` rows.
    pub async fn take(&mut self, limit: usize) -> Result<Vec<RecordBatch>, SqlError> {
        let (mut taken, mut left, mut kept) = (Vec::new(), limit, KeptRows::default());
        while left > 0 && self.fill().await? {
            let Some(batch) = &self.batch else { break };
            let count = left.min(batch.num_rows() - self.next_row);
            let rows = batch.slice(self.next_row, count);
            // The last batch was in memory already.
            if count < left {
                kept.add(&rows)?;
            }
            taken.push(rows);
            self.next_row += count;
            left -= count;
        }
        Ok(taken)
    }

    /// The next batch from the stream, ignoring any partly consumed one.
    pub async fn next_batch(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        self.stream.next().await.transpose().or_sql()
    }

    /// Makes sure the current batch has a row left; `false` at the end.
    async fn fill(&mut self) -> Result<bool, SqlError> {
        loop {
            if self.batch.as_ref().is_some_and(|b| self.next_row < b.num_rows()) {
                return Ok(true);
            }
            match self.stream.next().await {
                Some(batch) => {
                    self.batch = Some(batch.or_sql()?);
                    self.next_row = 0;
                }
                None => {
                    self.batch = None;
                    // Drop the source, so that a long-lived portal does not keep it alive.
                    let schema = self.stream.schema();
                    self.stream = Box::pin(EmptyRecordBatchStream::new(schema));
                    return Ok(false);
                }
            }
        }
    }

    /// The next row, as a batch and an index into it.
    pub async fn next(&mut self) -> Result<Option<(&RecordBatch, usize)>, SqlError> {
        if !self.fill().await? {
            return Ok(None);
        }
        let row = self.next_row;
        self.next_row += 1;
        Ok(self.batch.as_ref().map(|batch| (batch, row)))
    }

    /// Whether every row was taken. May fetch a batch to know.
    pub async fn is_exhausted(&mut self) -> Result<bool, SqlError> {
        Ok(!self.fill().await?)
    }
}

/// Columns of text.
pub fn text_columns(names: &[&str]) -> Arc<[OutColumn]> {
    columns_of(names, PgType::Text)
}

/// Columns of one type.
pub fn columns_of(names: &[&str], ty: PgType) -> Arc<[OutColumn]> {
    typed_columns(&names.iter().map(|name| (*name, ty)).collect::<Vec<_>>())
}

/// Converts a count to a `bigint`.
pub fn int8(n: u64) -> ScalarValue {
    ScalarValue::Int64(Some(i64::try_from(n).unwrap_or(i64::MAX)))
}

/// Converts a timestamp to a `timestamptz`.
pub fn timestamptz(at: Option<Timestamp>) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(at.map(micros), Some(Arc::from("+00:00")))
}

/// Columns of these types.
pub fn typed_columns(columns: &[(&str, PgType)]) -> Arc<[OutColumn]> {
    let column = |(name, ty): &(&str, PgType)| OutColumn {
        name: (*name).to_string(),
        ty: *ty,
        table_oid: 0,
        column_no: 0,
    };
    columns.iter().map(column).collect()
}

/// The settings for formatting values as text.
pub struct TextFormat {
    pub(super) style: FormatSettings,
    /// The names of relations, if a column needs them.
    pub(super) names: Option<Names>,
}

impl TextFormat {
    /// Calls `write` with this format in effect.
    pub fn with<T>(&self, write: impl FnOnce() -> T) -> T {
        match &self.names {
            None => style::with(self.style, write),
            Some(names) => relations::with(names.clone(), || style::with(self.style, write)),
        }
    }
}

/// Values bound to a statement's parameters.
pub type Params = Vec<ScalarValue>;

/// Microseconds since 1970.
pub(crate) fn micros(ts: Timestamp) -> i64 {
    i64::try_from(ts.to_duration().as_micros()).unwrap_or(i64::MAX)
}
