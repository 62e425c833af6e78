//! Compares the rows of a table on two servers, in any order and with bounded memory.
//!
//! The first pass sums the hashes of the rows in buckets, by the hash of their key. If sums differ,
//! a second pass keeps the rows of some of those buckets, to name their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use sha2::{Digest as _, Sha256};

use super::error::Outcome;
use super::inventory::Table;
use super::progress::Counter;
use super::servers::Session;

/// The fewest and the most buckets. Between those, a bucket has about a thousand rows.
const BUCKETS: [u64; 2] = [4_096, 1 << 20];
/// The number of buckets whose keys are named.
const NAMED_BUCKETS: usize = 20;
/// The length at which a key is cut off.
const KEY_CHARACTERS: usize = 200;

/// The number of some rows, and the sum of their hashes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Sum {
    rows: u64,
    hashes: u128,
}

/// How a key differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    /// The first side has a row that the second lacks.
    OnlyFirst,
    /// The reverse.
    OnlySecond,
    /// Both have the key, with other values.
    Values,
}

/// The result for one table.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The number of rows on each side.
    pub rows: [u64; 2],
    /// Keys that differ. Without a primary key, the whole row is the key.
    pub keys: Vec<(String, Difference)>,
    /// Whether further keys differ.
    pub has_more: bool,
}

impl Comparison {
    /// Whether both sides have the same rows.
    pub fn is_equal(&self) -> bool {
        self.keys.is_empty() && !self.has_more
    }
}

fn hash(bytes: &[u8]) -> u128 {
    u128::from_le_bytes(Sha256::digest(bytes).first_chunk().copied().unwrap_or_default())
}

impl Sum {
    fn add(&mut self, line: &[u8]) {
        self.rows += 1;
        self.hashes = self.hashes.wrapping_add(hash(line));
    }
}

/// Reads a table with its key first, and passes on each row's key and line.
async fn read(session: &mut Session, table: &Table, mut take: impl FnMut(&[u8], &[u8])) -> Outcome {
    let width = table.columns.iter().filter(|column| column.is_key).count();
    let mut lists = vec![table.names(|column| column.is_key), table.names(|column| !column.is_key)];
    lists.retain(|list| !list.is_empty());
    let query = format!("SELECT {} FROM ONLY {}", lists.join(", "), table.sql);
    session.begin_reading(&format!("COPY ({query}) TO STDOUT")).await?;
    while let Some(line) = session.line().await? {
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        let mut tabs = (0..line.len()).filter(|at| line[*at] == b'\t');
        let end = width.checked_sub(1).and_then(|last| tabs.nth(last));
        take(&line[..end.unwrap_or(line.len())], line);
    }
    Ok(())
}

/// Compares a table in two sessions, each of which reads one snapshot throughout.
pub async fn compare(
    [first, second]: [&mut Session; 2],
    table: &Table,
    done: &Counter,
) -> Outcome<Comparison> {
    let buckets = (table.rows / 1_000).clamp(BUCKETS[0], BUCKETS[1]) as usize;
    let bucket_of = |key: &[u8]| hash(key) as usize % buckets;
    let [mut ours, mut theirs] = [(); 2].map(|()| vec![Sum::default(); buckets]);
    let counting = |key: &[u8], line: &[u8]| {
        theirs[bucket_of(key)].add(line);
        done.fetch_add(line.len() as u64 + 1, Ordering::Relaxed);
    };
    futures::try_join!(
        read(first, table, |key, line| ours[bucket_of(key)].add(line)),
        read(second, table, counting)
    )?;
    let rows = [&ours, &theirs].map(|sums| sums.iter().map(|sum| sum.rows).sum());
    let mut differing = (0..buckets).filter(|bucket| ours[*bucket] != theirs[*bucket]);
    let named = BTreeSet::from_iter(differing.by_ref().take(NAMED_BUCKETS));
    let mut comparison =
        Comparison { rows, keys: Vec::new(), has_more: differing.next().is_some() };
    if named.is_empty() {
        return Ok(comparison);
    }
    let mut found = BTreeMap::<_, [Sum; 2]>::new();
    for (side, session) in [first, second].into_iter().enumerate() {
        let keep = |key: &[u8], line: &[u8]| {
            if named.contains(&bucket_of(key)) {
                let shown =
                    String::from_iter(String::from_utf8_lossy(key).chars().take(KEY_CHARACTERS));
                found.entry((shown, hash(key))).or_default()[side].add(line);
            }
        };
        read(session, table, keep).await?;
    }
    found.retain(|_, [ours, theirs]| ours != theirs);
    comparison.has_more |= found.len() > NAMED_BUCKETS || found.is_empty();
    for ((key, _), [ours, theirs]) in found.into_iter().take(NAMED_BUCKETS) {
        let difference = match ours.rows.cmp(&theirs.rows) {
            std::cmp::Ordering::Greater => Difference::OnlyFirst,
            std::cmp::Ordering::Less => Difference::OnlySecond,
            std::cmp::Ordering::Equal => Difference::Values,
        };
        comparison.keys.push((key.replace('\t', ", "), difference));
    }
    Ok(comparison)
}
