//! The gateway's side of a scan program: what to send, and how to read the pages that come back.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::physical_expr::expressions::lit;
use quorate_bind::tree::{Col, Expr, Table};
use quorate_catalog::kv::{ScanPage, ScanProgram};
use quorate_catalog::row::RowLayout;
use quorate_functions::vectors::Metric;
use quorate_rows::plan::nearest::Distance;
use quorate_rows::{Pushed, RowBuffer};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::owned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    Aggregates, KeyFilter, NearestRows, PROGRAM_BYTES_MAX, Parts, ProgramEngine, Summary, codec,
    filter,
};
use crate::values;

/// The most filters of joins that one program carries.
const KEY_FILTERS_MAX: usize = 3;

/// A scan program with the columns that it returns.
#[derive(Debug, Clone)]
pub struct Reader {
    parts: Parts,
    program: Arc<ScanProgram>,
    columns: Vec<(usize, Col)>,
    schema: SchemaRef,
}

impl Serialize for Reader {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (&self.parts, &self.columns).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Reader {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (parts, columns) = Deserialize::deserialize(from)?;
        Self::of(parts, columns).map_err(serde::de::Error::custom)
    }
}

impl Reader {
    fn of(parts: Parts, columns: Vec<(usize, Col)>) -> SqlResult<Self> {
        let rows = Arc::new(parts.layout.schema().project(&parts.projection)?);
        let summary =
            parts.aggregates.clone().map(|calls| Summary::new(calls, &rows)).transpose()?;
        let schema = summary.map_or(rows, |summary| Arc::clone(summary.schema()));
        Ok(Self { program: parts.program()?, parts, columns, schema })
    }

    /// A program that returns at least the `wanted` columns of the rows that meet some conditions.
    /// If not all of these can travel, the rest is returned, and the program returns all columns.
    pub fn new(
        table: &Table,
        conditions: &[Expr],
        wanted: &[(usize, Col)],
    ) -> SqlResult<(Self, Vec<Expr>)> {
        let ids: Vec<_> =
            table.columns.iter().map(|(place, _)| table.def.columns[*place].id).collect();
        let layout = RowLayout::new(&table.def, &ids)?;
        let (table_columns, schema) =
            (Vec::from_iter(table.columns.iter().map(|(_, col)| *col)), layout.schema());
        let (filter, rest) = filter::travelling(conditions, &table_columns, &schema);
        // JSON takes up to four characters for a byte.
        let encoded = codec::encode(&filter).filter(|bytes| bytes.len() <= PROGRAM_BYTES_MAX / 8);
        let rest = if encoded.is_some() { rest } else { conditions.to_vec() };
        let filter = encoded.or_else(|| codec::encode(&lit(true)));
        let filter = filter.ok_or_else(|| SqlError::internal("a constant cannot be encoded"))?;
        let columns = if rest.is_empty() { wanted.to_vec() } else { table.columns.clone() };
        let projection: Vec<usize> = columns
            .iter()
            .filter_map(|(_, col)| table_columns.iter().position(|other| other == col))
            .collect();
        let parts = Parts {
            layout,
            filter,
            projection,
            limit: None,
            aggregates: None,
            halvings: 0,
            key_filters: Vec::new(),
            nearest: None,
        };
        Ok((Self::of(parts, columns)?, rest))
    }

    /// The program returns the states of aggregates instead of rows.
    pub fn summarizing(self, aggregates: Aggregates) -> SqlResult<Self> {
        Self::of(Parts { aggregates: Some(aggregates), ..self.parts }, self.columns)
    }

    /// The program may drop the rows that are not among so many nearest to a stored vector.
    pub fn keep_nearest(
        &mut self,
        Distance { metric, precision, .. }: Distance<'_>,
        (col, query): (Col, &[u8]),
        count: usize,
    ) -> SqlResult<()> {
        let column = self.columns.iter().position(|(_, known)| *known == col);
        let metric = Metric::ALL.iter().position(|known| *known == metric);
        let Some((column, metric)) = column.zip(metric) else { return Ok(()) };
        let query = precision.widened(query).into_owned();
        self.parts.nearest = Some(NearestRows { column, metric, precision, query, count });
        self.parts.program().map(|program| self.program = program)
    }

    /// The program keeps one row in 2^`halvings`.
    pub fn sampling(&mut self, halvings: u32) -> SqlResult<()> {
        self.parts.halvings = halvings;
        self.parts.program().map(|program| self.program = program)
    }

    /// The bytes to send.
    pub fn program(&self) -> Arc<ScanProgram> {
        Arc::clone(&self.program)
    }

    /// The bytes of a program that may also drop the rows which join with nothing. Each filter is
    /// for a place in [`Self::columns`].
    pub(crate) fn program_for_joins(
        &self,
        filters: impl Iterator<Item = (usize, KeyFilter)>,
    ) -> SqlResult<Arc<ScanProgram>> {
        let located = |(place, filter): (usize, _)| (self.parts.projection[place], filter);
        let key_filters = Vec::from_iter(filters.take(KEY_FILTERS_MAX).map(located));
        if key_filters.is_empty() {
            return Ok(self.program());
        }
        let program = Parts { key_filters, ..self.parts.clone() }.program()?;
        Ok(if program.bytes().len() <= PROGRAM_BYTES_MAX { program } else { self.program() })
    }

    /// The columns of the rows, each with its place in the table.
    pub fn columns(&self) -> &[(usize, Col)] {
        &self.columns
    }

    /// The columns of [`Reader::page`].
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The output for a page. What the page's source has left undone is done here.
    pub fn page(&self, page: &ScanPage) -> SqlResult<RecordBatch> {
        if let Some(output) = &page.output {
            return self.decode(output);
        }
        let mut run = ProgramEngine.start(self.program.bytes())?;
        page.rows.iter().try_for_each(|(key, value)| run.row(key, value).map(drop))?;
        self.decode(&run.output()?)
    }

    fn decode(&self, output: &[u8]) -> SqlResult<RecordBatch> {
        if output.is_empty() {
            return Ok(RecordBatch::new_empty(Arc::clone(self.schema())));
        }
        let reader = StreamReader::try_new(output, None)?;
        let schema = self.schema();
        let batches = reader.map(|batch| {
            batch
                .map_err(Into::into)
                .and_then(|batch| values::batch(schema, batch.columns().to_vec(), batch.num_rows()))
        });
        Ok(concat_batches(schema, &batches.collect::<SqlResult<Vec<_>>>()?)?)
    }
}

/// A program for the row executor's scan.
pub struct Rows {
    pub reader: Reader,
    pub is_exact: bool,
}

impl Pushed for Rows {
    fn program(&self) -> Arc<ScanProgram> {
        self.reader.program()
    }

    fn columns(&self) -> &[(usize, Col)] {
        self.reader.columns()
    }

    fn is_exact(&self) -> bool {
        self.is_exact
    }

    fn decode(&self, output: &[u8], rows: &mut RowBuffer) -> SqlResult<()> {
        let (batch, mut cells) = (self.reader.decode(output)?, Vec::new());
        for row in 0..batch.num_rows() {
            batch.columns().iter().try_for_each(|array| {
                values::cell(array, row).map(|value| cells.push(owned(value)))
            })?;
            rows.push(cells.drain(..));
        }
        Ok(())
    }
}
