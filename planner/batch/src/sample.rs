//! Gathering statistics: all rows are counted beside the data, and a sample of them travels.
//!
//! Whenever the sample is full, half of it is dropped and half as many rows are drawn from then on,
//! so each row has the same chance. Of a value only its hash is kept.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use quorate_catalog::kv::{KvTxn, ScanRequest, Span};
use quorate_catalog::{IndexId, TableDef};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::value::value_bytes;

use crate::program::Reader;
use quorate_bind::tree::{Col, Table};
use quorate_rows::ops::keys::whole_prefix;
use quorate_rows::statistics::{ColumnStatistics, TableStatistics};

/// The most rows in a sample.
const ROWS_MAX: usize = 40_000;
/// The most values in a sample.
const VALUES_MAX: usize = 2_000_000;

/// The hash that stands for NULL.
const NULL: u64 = 0;

/// A sample that is being gathered.
pub struct Sample {
    table: Arc<TableDef>,
    reader: Reader,
    left: Option<Span>,
    rows_read: u64,
    halvings: u32,
    /// For each column, the hashes of the rows that were drawn.
    drawn: Vec<Vec<u64>>,
}

impl Sample {
    /// An empty sample of a table.
    pub fn new(table: &Arc<TableDef>) -> SqlResult<Self> {
        let width = table.columns.len();
        let columns: Vec<(usize, Col)> = (0..width).zip((0..).map(Col)).collect();
        let all = Table { def: Arc::clone(table), columns, key: None, parts: Vec::new() };
        Ok(Self {
            table: Arc::clone(table),
            reader: Reader::new(&all, &[], &all.columns)?.0,
            left: Some(whole_prefix(&table.index_prefix(IndexId::PRIMARY))),
            rows_read: 0,
            halvings: 0,
            drawn: vec![Vec::new(); width],
        })
    }

    /// Reads one more page, in any transaction. Returns whether more follow.
    pub async fn read_page(&mut self, txn: &dyn KvTxn) -> SqlResult<bool> {
        let Some(span) = self.left.take() else { return Ok(false) };
        self.reader.sampling(self.halvings)?;
        let page = txn
            .scan(ScanRequest { program: Some(self.reader.program()), ..ScanRequest::all(span) })
            .await?;
        self.take(&self.reader.page(&page)?)?;
        self.rows_read += page.rows_read;
        self.left = page.resume.filter(|rest| !rest.is_empty());
        Ok(self.left.is_some())
    }

    fn take(&mut self, rows: &RecordBatch) -> SqlResult<()> {
        let mut bytes = Vec::new();
        for (array, drawn) in rows.columns().iter().zip(&mut self.drawn) {
            for row in 0..array.len() {
                bytes.clear();
                drawn.push(match Datum::of_cell(array.as_ref(), row)? {
                    Datum::Null => NULL,
                    value => {
                        value_bytes(&value, PgType::Bytea, &mut bytes)?;
                        hash(&bytes) | 1
                    }
                });
            }
        }
        let most = ROWS_MAX.min(VALUES_MAX / self.drawn.len().max(1));
        while self.drawn.first().is_some_and(|column| column.len() > most) {
            self.halvings += 1;
            for drawn in &mut self.drawn {
                // Keep the same rows in each column, but not every other row: values may alternate.
                let mut lots = (u64::from(self.halvings) << 32..).map(|n| hash(&n.to_le_bytes()));
                drawn.retain(|_| lots.next().is_some_and(|lot| lot % 2 == 0));
            }
        }
        Ok(())
    }

    /// The statistics of the rows read so far.
    pub fn finish(self) -> TableStatistics {
        let rows = self.rows_read as f64;
        let ids = self.table.columns.iter().map(|column| column.id);
        let columns = ids.zip(self.drawn).map(|(id, drawn)| (id, of_column(drawn, rows)));
        TableStatistics { rows, columns: columns.collect() }
    }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

/// The values that were drawn only once indicate how many were missed: the estimator `Duj1` of Haas
/// and Stokes, "Estimating the Number of Classes in a Finite Population" (1998).
fn of_column(mut drawn: Vec<u64>, rows: f64) -> ColumnStatistics {
    let all = drawn.len().max(1) as f64;
    drawn.retain(|hash| *hash != NULL);
    drawn.sort_unstable();
    let values = drawn.len() as f64;
    let runs = drawn.chunk_by(u64::eq);
    let once = runs.clone().filter(|run| run.len() == 1).count() as f64;
    let distinct = values * runs.count() as f64 / (values - once + once * all / rows.max(all));
    // Without values it is not a number.
    ColumnStatistics { distinct: distinct.max(1.0), nulls: 1.0 - values / all }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_the_sample_has_missed_are_reckoned() {
        const ROWS: u64 = 1_000_000;
        let drawn = |value: fn(u64) -> u64| {
            let rows = (0..ROWS).filter(|n| hash(&n.to_le_bytes()).is_multiple_of(32));
            of_column(rows.map(value).collect(), ROWS as f64)
        };
        let near = |found: f64, real: f64| (found / real - 1.0).abs() < 0.1;
        assert!(near(drawn(|n| n + 1).distinct, 1e6));
        assert!(near(drawn(|n| n / 10 + 1).distinct, 1e5));
        let few = drawn(|n| n % 4);
        assert!(few.distinct == 3.0 && near(few.nulls, 0.25), "{few:?}");
        assert_eq!(drawn(|_| NULL), ColumnStatistics { distinct: 1.0, nulls: 1.0 });
    }
}
