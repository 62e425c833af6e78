//! Where to cut a range so that both halves are about equally large.

use bytes::Bytes;
use quorate_txn::keys::{Bucket, index_prefix, table_and_index};
use quorate_txn::state::decode_history_key;

use super::{Cf, EngineError, EngineSnapshot, KeySpan};

/// The bytes between two samples, which determines how exact the split point is.
const SAMPLE_BYTES: u64 = 32 << 10;
/// No row of a table lies below this index.
const FIRST_INDEX: u32 = 1;

/// Splits that cross about so many more percent of the commits are worse than others.
const CROSSED_STEP: usize = 5;

/// A user key strictly inside the span such that about half of the bytes in `latest` and
/// `history` lie below it; `None` if all rows have the same key. The start of a table is preferred
/// if each side gets a quarter. So is any such key that a smaller percentage of the commits has
/// `crossed`. Reads the whole span.
///
/// # Errors
/// [`EngineError`].
pub fn find_split_key(
    snapshot: &dyn EngineSnapshot,
    span: &KeySpan,
    crossed: &dyn Fn(&Bytes) -> usize,
) -> Result<Option<Bytes>, EngineError> {
    let mut samples = Vec::new();
    sample(snapshot, Cf::Latest, span, &mut samples)?;
    sample(snapshot, Cf::History, span, &mut samples)?;
    samples.sort();
    let total: u64 = samples.iter().map(|(_, bytes)| bytes).sum();
    let Some(middle) = middle(&samples, total, span) else { return Ok(None) };
    let has_buckets = samples.last().is_some_and(|(key, _)| Bucket::of(key).is_some());
    let ranked = cuts(&samples, total).filter(|cut| cut.key > span.start).map(|cut| {
        // The middle itself ranks between the starts of tables and other keys.
        let rank = if cut.is_inside_table || has_buckets { 2 } else { 0 };
        (crossed(&cut.key) / CROSSED_STEP, rank, cut.distance, cut.key)
    });
    let middle = (crossed(&middle) / CROSSED_STEP, 1, 0, middle);
    Ok(ranked.chain([middle]).min().map(|(.., key)| key))
}

/// The first sampled key that has half of the bytes below it, or else the last one.
fn middle(samples: &[(Bytes, u64)], total: u64, span: &KeySpan) -> Option<Bytes> {
    let (first, mut below, mut last_inside) = (&samples.first()?.0, 0, None);
    for (key, bytes) in samples {
        if key > first && *key > span.start {
            if below * 2 >= total {
                return Some(key.clone());
            }
            last_inside = Some(key.clone());
        }
        below += bytes;
    }
    last_inside
}

/// Whether a span lies within one bucket of a shard group.
pub fn is_one_bucket(span: &KeySpan) -> bool {
    Bucket::of(&span.start).is_some_and(|bucket| !span.end.is_empty() && span.end <= bucket.end())
}

/// Moves a split to an edge of its key's bucket, if one is inside the span (rule G1).
pub fn beside_bucket(key: Bytes, span: &KeySpan) -> Bytes {
    let mut edges = Bucket::of(&key).into_iter().flat_map(|bucket| [bucket.start(), bucket.end()]);
    edges.find(|edge| *edge > span.start && span.contains(edge)).unwrap_or(key)
}

/// A place between two samples.
struct Cut {
    key: Bytes,
    /// The bytes between the place and the middle.
    distance: u64,
    /// False at the start of a table. A table that shares a range with its indexes commits a row by
    /// one command.
    is_inside_table: bool,
}

/// The places that leave each side a quarter of the bytes.
fn cuts(samples: &[(Bytes, u64)], total: u64) -> impl Iterator<Item = Cut> {
    let (table_of, mut below) = (|key: &Bytes| Some(table_and_index(key)?.0), 0);
    samples.windows(2).filter_map(move |pair| {
        let ((before, bytes), key) = (&pair[0], &pair[1].0);
        below += bytes;
        let is_new = |table: &u64| table_of(before).is_some_and(|previous| previous != *table);
        let table = table_of(key).filter(|id| is_new(id) && Bucket::of(key).is_none());
        let distance = below.abs_diff(total / 2);
        (distance <= total / 4 && before < key).then(|| Cut {
            key: table.map_or_else(|| key.clone(), |table| index_prefix(table, FIRST_INDEX)),
            distance,
            is_inside_table: table.is_none(),
        })
    })
}

/// Adds (user key, bytes from it to the next sample).
fn sample(
    snapshot: &dyn EngineSnapshot,
    cf: Cf,
    span: &KeySpan,
    samples: &mut Vec<(Bytes, u64)>,
) -> Result<(), EngineError> {
    let mut iter = snapshot.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end));
    iter.seek_first();
    let mut open: Option<(Bytes, u64)> = None;
    let mut rows = 0u64;
    while let Some((key, value)) = iter.item() {
        let bytes = (key.len() + value.len()) as u64;
        rows += 1;
        match &mut open {
            // The first rows each get a sample, so that small ranges can be cut too.
            Some((_, sum)) if *sum + bytes <= SAMPLE_BYTES && rows > 64 => *sum += bytes,
            _ => {
                samples.extend(open.take());
                open = Some((user_key(cf, key)?, bytes));
            }
        }
        iter.next();
    }
    samples.extend(open);
    iter.status()
}

fn user_key(cf: Cf, key: &[u8]) -> Result<Bytes, EngineError> {
    match cf {
        Cf::History => {
            Ok(decode_history_key(key).map_err(|e| EngineError::Damaged(e.to_string()))?.0)
        }
        Cf::Latest | Cf::Locks | Cf::Txns | Cf::Local => Ok(Bytes::copy_from_slice(key)),
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::Timestamp;
    use quorate_txn::state::history_key;

    use super::super::{Batch, Engine, MemEngine};
    use super::*;

    fn split(engine: &MemEngine, span: &KeySpan) -> Option<Bytes> {
        find_split_key(&*engine.snapshot(), span, &|_| 0).expect("in memory")
    }

    #[test]
    fn split_key_halves_the_bytes_and_lies_strictly_inside() {
        let engine = MemEngine::new();
        let all = KeySpan::default();
        assert_eq!(split(&engine, &all), None);
        let mut batch = Batch::new();
        batch.put(Cf::Latest, b"a", &[0; 10]);
        engine.write(&batch).expect("in memory");
        assert_eq!(split(&engine, &all), None);
        for i in 0..2000u32 {
            batch.put(Cf::Latest, format!("k{i:05}").as_bytes(), &[0; 1000]);
        }
        engine.write(&batch).expect("in memory");
        let key = split(&engine, &all).expect("many keys");
        let at: u32 = std::str::from_utf8(&key[1..]).expect("ascii").parse().expect("digits");
        assert!((900..1100).contains(&at), "{at}");
        let inside = split(&engine, &KeySpan::new("k01990", "k01992"));
        assert_eq!(inside.as_deref(), Some(b"k01991".as_slice()));
    }

    #[test]
    fn a_split_keeps_tables_whole_if_each_side_gets_a_quarter() {
        for (first_rows, is_whole) in [(700u32, true), (300, false)] {
            let (engine, mut batch) = (MemEngine::new(), Batch::new());
            for row in 0..2000u32 {
                let prefix = index_prefix(u64::from(row >= first_rows), 1);
                batch.put(Cf::Latest, &[&prefix[..], &row.to_be_bytes()].concat(), &[0; 1000]);
            }
            engine.write(&batch).expect("in memory");
            assert_eq!(split(&engine, &KeySpan::default()) == Some(index_prefix(1, 1)), is_whole);
        }
    }

    #[test]
    fn a_split_avoids_the_keys_that_commits_cross_if_each_side_gets_a_quarter() {
        let (engine, mut batch) = (MemEngine::new(), Batch::new());
        let key = |row: u32| Bytes::from(format!("k{row:05}"));
        (0..2000).for_each(|row| {
            batch.put(Cf::Latest, &key(row), &[0; 1000]);
        });
        engine.write(&batch).expect("in memory");
        for (crossed_from, expected) in [(700, 650..700), (300, 950..1050)] {
            let crossed = |at: &Bytes| if *at >= key(crossed_from) { 80 } else { 0 };
            let found = find_split_key(&*engine.snapshot(), &KeySpan::default(), &crossed);
            let found = found.expect("in memory").expect("many keys");
            assert!((key(expected.start)..key(expected.end)).contains(&found), "{found:?}");
        }
    }

    #[test]
    fn history_counts_and_one_key_cannot_be_cut() {
        let engine = MemEngine::new();
        let mut batch = Batch::new();
        for i in 0..100 {
            batch.put(Cf::History, &history_key(b"hot", Timestamp(i)), &[0; 5000]);
        }
        engine.write(&batch).expect("in memory");
        assert_eq!(split(&engine, &KeySpan::default()), None);
        batch.put(Cf::Latest, b"cold", b"x");
        engine.write(&batch).expect("in memory");
        assert_eq!(split(&engine, &KeySpan::default()).as_deref(), Some(b"hot".as_slice()));
    }
}
