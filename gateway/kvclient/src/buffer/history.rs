//! What a transaction has written to each key between some moments.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::CommandId;
use quorate_types::error::SqlResult;

use super::{Buffered, View, WriteBuffer};

/// The writes to one key. Of those between two views that are alive, it has at least the last.
#[derive(Debug)]
pub struct KeyHistory {
    /// The key.
    pub key: Bytes,
    /// Whether the first write was an insert that expects no row.
    pub is_new: bool,
    /// The values with their commands, the oldest first.
    versions: Vec<(CommandId, Option<Bytes>)>,
}

impl KeyHistory {
    fn of(key: Bytes, buffered: &Buffered) -> Self {
        let all = buffered.earlier.iter().chain([&buffered.last]);
        let versions = all.map(|version| (version.command, version.value.clone())).collect();
        Self { key, is_new: buffered.must_be_absent, versions }
    }

    /// The last value of each interval that has a write, with the number of views before it. The
    /// views are in the order in which they were made.
    pub fn by_interval<'a>(
        &'a self,
        views: &'a [View],
    ) -> impl Iterator<Item = (usize, &'a Option<Bytes>)> {
        let interval = |command: CommandId| views.partition_point(|view| *view.0 <= command);
        let same = self.versions.chunk_by(move |a, b| interval(a.0) == interval(b.0));
        same.filter_map(<[_]>::last).map(move |(command, value)| (interval(*command), value))
    }
}

impl WriteBuffer {
    /// Whether there may be a write that a view does not see.
    pub fn is_written_after(&self, view: &View) -> bool {
        self.last_written >= *view.0
    }

    /// All written keys in order. Later writes do not change the result.
    pub fn history(&self) -> impl Iterator<Item = SqlResult<KeyHistory>> + Send + use<> {
        let mut spilled = self.spilled.writes();
        let earlier = std::iter::from_fn(move || spilled.as_mut()?.next_key().transpose());
        let mut earlier =
            earlier.map(|next| next.map(|(key, all)| KeyHistory::of(key, &all))).peekable();
        let later = self.writes.iter().map(|(key, all)| KeyHistory::of(key.clone(), all));
        let mut later = Vec::from_iter(later).into_iter().peekable();
        std::iter::from_fn(move || {
            let order = match (earlier.peek(), later.peek()) {
                (Some(Ok(first)), Some(last)) => first.key.cmp(&last.key),
                (Some(_), _) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            match order {
                Ordering::Less => earlier.next(),
                Ordering::Greater => later.next().map(Ok),
                Ordering::Equal => {
                    let more = later.next()?.versions;
                    Some(earlier.next()?.map(|mut history| {
                        history.versions.extend(more);
                        history
                    }))
                }
            }
        })
    }
}
