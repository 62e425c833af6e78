//! From a sample of rows to statistics.
//!
//! Whenever the sample is full, half of it is dropped and half as many rows are drawn from then on,
//! so each row has the same chance.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use quorate_catalog::{ColumnDef, ColumnId, TableDef};
use quorate_functions::terms::Scheme;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{self, Datum};
use quorate_types::text::to_text;

use super::table::{ColumnStatistics, TableStatistics, TermStatistics, Value};

/// The most rows in a sample.
const ROWS_MAX: usize = 40_000;
/// The most values in a sample.
const VALUES_MAX: usize = 600_000;
/// Of a longer value only a hash is kept.
const VALUE_BYTES_MAX: usize = 256;
/// The most frequent values and buckets of a column: PostgreSQL's default.
const TARGET: usize = 100;
/// The most terms of a column that are counted at once, and that are kept.
const TERMS_COUNTED_MAX: usize = 100_000;
const TERMS_KEPT_MAX: usize = 500;

enum Drawn {
    Value(Datum<'static>),
    /// The hash and the length.
    Long(u64, usize),
}

struct Column {
    id: ColumnId,
    ty: PgType,
    drawn: Vec<Drawn>,
    /// For each term, the rows that the drawn rows with it stand for.
    terms: Option<(Scheme, HashMap<Vec<u8>, f64>)>,
}

/// A sample that is being gathered.
pub struct Gatherer {
    columns: Vec<Column>,
    halvings: u32,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Gatherer {
    /// An empty sample of a table.
    pub fn new(table: &TableDef) -> Self {
        let column = |column: &ColumnDef| {
            let indexes = table.indexes.iter().filter(|index| index.inverted.is_some());
            let parts =
                indexes.flat_map(|index| &index.columns).filter(|part| part.column == column.id);
            let schemes = parts.filter_map(|part| Some(table.scheme(part)?.0));
            let scheme = schemes.min_by_key(|scheme| *scheme as u8);
            let terms = scheme.map(|scheme| (scheme, HashMap::new()));
            Column { id: column.id, ty: column.ty, drawn: Vec::new(), terms }
        };
        Self {
            columns: table.columns.iter().chain(&table.computed).map(column).collect(),
            halvings: 0,
        }
    }

    /// One row in 2 to this power is to be drawn from now on.
    pub fn halvings(&self) -> u32 {
        self.halvings
    }

    /// Adds rows that have the table's columns, and then the expressions of its indexes.
    pub fn add(&mut self, rows: Vec<Vec<Datum<'static>>>) -> SqlResult<()> {
        let weight = f64::from(self.halvings).exp2();
        for row in rows {
            self.columns
                .iter_mut()
                .zip(row)
                .try_for_each(|(column, value)| column.add(value, weight))?;
        }
        let most = ROWS_MAX.min(VALUES_MAX / self.columns.len().max(1));
        while self.columns.first().is_some_and(|column| column.drawn.len() > most) {
            self.halvings += 1;
            for column in &mut self.columns {
                // Keep the same rows in each column, but not every other row: values may alternate.
                let mut lots = (u64::from(self.halvings) << 32..).map(hash);
                column.drawn.retain(|_| lots.next().is_some_and(|lot| lot % 2 == 0));
            }
        }
        Ok(())
    }

    /// The statistics of a table that has so many rows, and took so many calls to read.
    pub fn finish(self, rows: f64, calls: f64) -> SqlResult<TableStatistics> {
        let columns = self.columns.into_iter().map(|column| Ok((column.id, column.finish(rows)?)));
        Ok(TableStatistics { rows, calls, columns: columns.collect::<SqlResult<_>>()? })
    }
}

/// The rows of a sample that have one value.
struct Run<'v> {
    key: &'v [u8],
    /// The value, unless it is long or has no order.
    value: Option<&'v Datum<'static>>,
    count: usize,
}

impl Column {
    fn add(&mut self, value: Datum<'static>, weight: f64) -> SqlResult<()> {
        if let Some((scheme, counts)) = &mut self.terms {
            for term in scheme.terms(&value, self.ty)? {
                *counts.entry(term).or_default() += weight;
            }
            let mut least = weight;
            while counts.len() > TERMS_COUNTED_MAX {
                counts.retain(|_, count| *count > least);
                least *= 2.0;
            }
        }
        self.drawn.push(match &value {
            Datum::Bytes(bytes) if bytes.len() > VALUE_BYTES_MAX => {
                Drawn::Long(hash(bytes), bytes.len())
            }
            _ => Drawn::Value(value),
        });
        Ok(())
    }

    fn finish(self, rows: f64) -> SqlResult<ColumnStatistics> {
        let (all, is_ordered) = (self.drawn.len().max(1) as f64, keyenc::can_be_key(self.ty));
        let (mut keyed, mut bytes) = (Vec::with_capacity(self.drawn.len()), 0);
        for drawn in &self.drawn {
            let mut key = Vec::new();
            let (value, length) = match drawn {
                Drawn::Value(Datum::Null) => continue,
                Drawn::Value(value) if is_ordered => {
                    keyenc::encode(value, self.ty, &mut key)?;
                    (
                        Some(value),
                        if value.length() > 0 { value.length() + 1 } else { key.len() - 1 },
                    )
                }
                Drawn::Value(value) => {
                    key.extend_from_slice(value.bytes().unwrap_or_default());
                    (None, value.length() + 1)
                }
                Drawn::Long(hash, length) => {
                    key.extend(hash.to_be_bytes());
                    (None, *length)
                }
            };
            bytes += length;
            keyed.push((key, value));
        }
        keyed.sort_unstable_by(|a, b| a.0.cmp(&b.0));

        let mut runs: Vec<Run<'_>> = keyed
            .chunk_by(|a, b| a.0 == b.0)
            .map(|same| Run { key: &same[0].0, value: same[0].1, count: same.len() })
            .collect();
        let values = keyed.len() as f64;
        let distinct = distinct(&runs, values, all / rows.max(all));
        runs.retain(|run| run.value.is_some());
        let frequent = take_frequent(&mut runs, values / distinct);
        let shown = |run: &Run<'_>| {
            let text = run.value.map(|value| to_text(value, self.ty)).transpose()?.flatten();
            Ok(Value { key: run.key.to_vec(), text: text.unwrap_or_default() })
        };
        let frequent = frequent.iter().map(|run| Ok((shown(run)?, run.count as f64 / all)));
        Ok(ColumnStatistics {
            distinct,
            nulls: (self.drawn.len() - keyed.len()) as f64 / all,
            width: bytes as f64 / values.max(1.0),
            frequent: frequent.collect::<SqlResult<_>>()?,
            histogram: bounds(&runs).into_iter().map(shown).collect::<SqlResult<_>>()?,
            terms: self.terms.as_ref().map(|(_, counts)| of_terms(counts, rows)),
        })
    }
}

/// The values that were drawn only once indicate how many were missed: the estimator `Duj1` of Haas
/// and Stokes, "Estimating the Number of Classes in a Finite Population" (1998).
fn distinct(runs: &[Run<'_>], values: f64, share_drawn: f64) -> f64 {
    let once = runs.iter().filter(|run| run.count == 1).count() as f64;
    // Without values it is not a number.
    (values * runs.len() as f64 / (values - once + once * share_drawn)).max(1.0).round()
}

/// Takes the values that repeat if there are few values, and otherwise those that are more frequent
/// than chance explains.
fn take_frequent<'v>(runs: &mut Vec<Run<'v>>, average: f64) -> Vec<Run<'v>> {
    let least = if runs.len() <= TARGET { 1.5 } else { average + 4.0 * average.sqrt() + 4.0 };
    let mut frequent: Vec<Run<'v>> = runs.extract_if(.., |run| run.count as f64 > least).collect();
    frequent.sort_by_key(|run| std::cmp::Reverse(run.count));
    if frequent.len() > TARGET {
        runs.extend(frequent.drain(TARGET..));
        runs.sort_by_key(|run| run.key);
    }
    frequent
}

fn bounds<'r, 'v>(runs: &'r [Run<'v>]) -> Vec<&'r Run<'v>> {
    let buckets = runs.len().saturating_sub(1).min(TARGET);
    let all: Vec<&Run<'v>> =
        runs.iter().flat_map(|run| std::iter::repeat_n(run, run.count)).collect();
    let places = (0..=buckets).filter(|_| buckets > 0);
    places.map(|place| all[place * (all.len() - 1) / buckets]).collect()
}

fn of_terms(counts: &HashMap<Vec<u8>, f64>, rows: f64) -> TermStatistics {
    let share = |count: f64| (count / rows.max(1.0)).min(1.0);
    let mut all: Vec<(&Vec<u8>, f64)> = counts.iter().map(|(term, count)| (term, *count)).collect();
    all.sort_unstable_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(b.0)));
    let (frequent, others) = all.split_at(all.len().min(TERMS_KEPT_MAX));
    let usual = others.iter().map(|(_, count)| count).sum::<f64>() / others.len().max(1) as f64;
    TermStatistics {
        frequent: frequent.iter().map(|(term, count)| (hex::encode(term), share(*count))).collect(),
        usual: share(usual.max(1.0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: u64 = 1_000_000;

    fn drawn(value: fn(i64) -> Option<i64>) -> ColumnStatistics {
        let rows = (0..ROWS).filter(|n| hash(n).is_multiple_of(32));
        let drawn = rows.map(|n| Drawn::Value(value(n as i64).map_or(Datum::Null, Datum::Int)));
        let column =
            Column { id: ColumnId(1), ty: PgType::Int8, drawn: drawn.collect(), terms: None };
        column.finish(ROWS as f64).unwrap()
    }

    fn key(value: i64) -> Vec<u8> {
        let mut key = Vec::new();
        keyenc::encode(&Datum::Int(value), PgType::Int8, &mut key).unwrap();
        key
    }

    fn is_near(found: f64, real: f64) -> bool {
        (found / real - 1.0).abs() < 0.15
    }

    #[test]
    fn values_that_the_sample_has_missed_are_estimated() {
        assert!(is_near(drawn(Some).distinct, 1e6));
        assert!(is_near(drawn(|n| Some(n / 10)).distinct, 1e5));
        let few = drawn(|n| Some(n % 4).filter(|number| *number > 0));
        assert!(few.distinct == 3.0 && is_near(few.nulls, 0.25) && !few.is_skewed(), "{few:?}");
        assert_eq!((drawn(|_| None).distinct, drawn(|_| None).nulls), (1.0, 1.0));
    }

    #[test]
    fn frequent_values_and_ranges_are_estimated() {
        let skewed = drawn(|n| Some(if n % 2 == 0 { 7 } else { n }));
        assert!(
            skewed.is_skewed()
                && skewed.frequent.len() == 1
                && skewed.histogram.len() == TARGET + 1
        );
        assert!(is_near(skewed.equal(&key(7)), 0.5) && skewed.equal(&key(9)) < 1e-4);
        assert!(is_near(skewed.between(&key(100_000), &key(300_000)), 0.1));
        assert!(is_near(skewed.between(&key(0), &key(10)), 0.5));
        assert!(skewed.between(&key(500_000), &key(500_100)) < 1e-4);
    }
}
