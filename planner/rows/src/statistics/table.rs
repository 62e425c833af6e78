//! The statistics of one table, as they are stored, and the shares of rows that follow from them.

use std::collections::BTreeMap;

use quorate_catalog::{ColumnId, TableDef};
use quorate_functions::terms::Query;
use serde::{Deserialize, Serialize};

/// The part of a bucket that a prefix is taken to match at least.
const PREFIX_BUCKETS_MIN: f64 = 0.1;

/// The share of rows that a span of terms is taken to have. A search for ranges reads up to 17.
const BETWEEN_SHARE: f64 = 0.000_3;

/// Values whose frequencies differ by less than this factor give the same plans, more or less.
const ALIKE: f64 = 4.0;

/// What is known of the rows of a table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TableStatistics {
    /// The number of rows when the statistics were gathered.
    pub rows: f64,
    /// The calls to ranges that reading all rows took.
    pub calls: f64,
    /// The columns, and the expressions of indexes.
    pub columns: BTreeMap<ColumnId, ColumnStatistics>,
}

/// A value of a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Value {
    /// The value as a key column.
    #[serde(with = "hexadecimal")]
    pub key: Vec<u8>,
    /// The value as `pg_stats` shows it.
    pub text: String,
}

/// The statistics of a column, estimated from a sample. Shares are those of all rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ColumnStatistics {
    /// Different values, one at least.
    pub distinct: f64,
    /// The share of NULLs.
    pub nulls: f64,
    /// The average number of bytes of a value.
    pub width: f64,
    /// The most frequent values with their shares, descending by these.
    pub frequent: Vec<(Value, f64)>,
    /// Ascending values that divide the remaining ones into equally large buckets.
    pub histogram: Vec<Value>,
    /// For a column of an inverted index: its terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<TermStatistics>,
}

/// How many rows have each term.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TermStatistics {
    /// The shares of the most frequent terms, which are written in hexadecimal.
    pub frequent: BTreeMap<String, f64>,
    /// The average share of any other term.
    pub usual: f64,
}

mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(bytes))
    }

    pub fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Vec<u8>, D::Error> {
        hex::decode(String::deserialize(from)?).map_err(de::Error::custom)
    }
}

impl TableStatistics {
    /// Whether the statistics know all that the table's indexes are made of.
    pub fn covers(&self, table: &TableDef) -> bool {
        table.indexes.iter().all(|index| {
            index.columns.iter().all(|part| {
                let gathered = self.columns.get(&part.column);
                gathered.is_some_and(|statistics| {
                    index.inverted.is_none() || index.is_for_vectors() || statistics.terms.is_some()
                })
            })
        })
    }
}

impl ColumnStatistics {
    /// The share of rows that equal a value which is not known.
    pub fn average(&self) -> f64 {
        (1.0 - self.nulls) / self.distinct
    }

    /// The share of rows whose value is neither NULL nor frequent.
    fn rest(&self) -> f64 {
        (1.0 - self.nulls - self.frequent.iter().map(|(_, share)| share).sum::<f64>()).max(0.0)
    }

    /// Whether it matters which value a column is compared with.
    pub fn is_skewed(&self) -> bool {
        let (Some((_, most)), Some((_, least))) = (self.frequent.first(), self.frequent.last())
        else {
            return false;
        };
        let is_whole = self.frequent.len() as f64 >= self.distinct;
        *most > ALIKE * if is_whole { *least } else { self.infrequent() }
    }

    fn infrequent(&self) -> f64 {
        self.rest() / (self.distinct - self.frequent.len() as f64).max(1.0)
    }

    /// The share of rows that have the value with this key.
    pub fn equal(&self, key: &[u8]) -> f64 {
        let found = self.frequent.iter().find(|(value, _)| value.key == key);
        found.map_or_else(|| self.infrequent(), |(_, share)| *share)
    }

    /// The share of rows with a key from `start` up to, but not including, `end`.
    pub fn between(&self, start: &[u8], end: &[u8]) -> f64 {
        let is_within = |entry: &&(Value, f64)| start <= &entry.0.key[..] && &entry.0.key[..] < end;
        let frequent: f64 = self.frequent.iter().filter(is_within).map(|(_, share)| share).sum();
        let part = match self.histogram.len() {
            0 | 1 => 0.5,
            _ => (self.below(end) - self.below(start)).max(0.0),
        };
        // New rows tend to lie beyond the greatest value of the sample.
        let is_open = self.histogram.last().is_some_and(|last| &last.key[..] < end);
        frequent
            + (part.max(if is_open { 0.001 } else { 0.0 }) * self.rest()).max(self.infrequent())
    }

    /// The least share of rows with the keys of a prefix. Texts crowd behind few prefixes, so a
    /// place within a bucket says little. Each bound among the keys stands for a whole bucket.
    pub fn starting(&self, start: &[u8], end: &[u8]) -> f64 {
        let Some(buckets @ 1..) = self.histogram.len().checked_sub(1) else { return 0.0 };
        let bounds = self.histogram.iter().filter(|value| (start..end).contains(&&value.key[..]));
        (bounds.count() as f64).max(PREFIX_BUCKETS_MIN) / (buckets + 1) as f64 * self.rest()
    }

    /// The part of the histogram that lies below a key.
    fn below(&self, key: &[u8]) -> f64 {
        let (bounds, buckets) = (&self.histogram, self.histogram.len() - 1);
        let place = bounds.partition_point(|value| &value.key[..] < key);
        if place == 0 || place > buckets {
            return f64::from(u8::from(place > 0));
        }
        let (low, high) = (&bounds[place - 1].key, &bounds[place].key);
        let common = low.iter().zip(high).take_while(|(a, b)| a == b).count();
        let number = |bytes: &[u8]| {
            let digit = |at: usize| f64::from(bytes.get(common + at).copied().unwrap_or(0));
            (0..7).fold(0.0, |sum, at| sum * 256.0 + digit(at))
        };
        let within = (number(key) - number(low)) / (number(high) - number(low)).max(1.0);
        ((place - 1) as f64 + within.clamp(0.0, 1.0)) / buckets as f64
    }
}

impl TermStatistics {
    /// The share of rows that a query finds.
    pub fn share(&self, query: &Query) -> f64 {
        match query {
            Query::Term(term) => *self.frequent.get(&hex::encode(term)).unwrap_or(&self.usual),
            Query::Prefix(start) => {
                let start = hex::encode(start);
                let later = self.frequent.range(start.clone()..);
                let found = later.take_while(|(term, _)| term.starts_with(&start));
                (found.map(|(_, share)| share).sum::<f64>() + 10.0 * self.usual).min(1.0)
            }
            Query::Between(..) => BETWEEN_SHARE,
            Query::AtLeast(0, _) => 1.0,
            Query::AtLeast(least, all) => {
                let mut shares: Vec<f64> = all.iter().map(|query| self.share(query)).collect();
                shares.sort_by(f64::total_cmp);
                // A row that has enough of the terms has one of the rarest ones. Terms often occur
                // together, so the others are taken to remove only some rows.
                let rarest: f64 = shares.iter().take((all.len() + 1).saturating_sub(*least)).sum();
                let next = shares.get((all.len() + 1).saturating_sub(*least));
                rarest.min(1.0) * next.map_or(1.0, |share| share.sqrt())
            }
        }
    }
}
