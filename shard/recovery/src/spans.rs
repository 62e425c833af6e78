//! Key spans, and the parts of the keyspace that no replica has claimed yet.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::pb;
use quorate_txn::keys::DB_START;

/// The keys from `start` up to, but without, `end`. An empty end is beyond every key.
pub type Span = pb::KeyBounds;

pub fn span_of(range: &pb::RangeDescriptor) -> Span {
    Span { start: range.start.clone(), end: range.end.clone() }
}

fn is_before(key: &[u8], end: &[u8]) -> bool {
    end.is_empty() || key < end
}

pub fn contains(range: &pb::RangeDescriptor, key: &[u8]) -> bool {
    range.start <= key && is_before(key, &range.end)
}

pub fn overlap(span: &Span, range: &pb::RangeDescriptor) -> bool {
    is_before(&span.start, &range.end) && is_before(&range.start, &span.end)
}

/// Disjoint spans, as ends by starts.
pub struct Gaps(BTreeMap<Bytes, Bytes>);

impl Gaps {
    /// The whole keyspace. No span reaches from the meta range into the database.
    pub fn everything() -> Self {
        let boundary = Bytes::from_static(DB_START);
        Self(BTreeMap::from([(Bytes::new(), boundary.clone()), (boundary, Bytes::new())]))
    }

    pub fn of(span: Span) -> Self {
        Self(BTreeMap::from([(span.start, span.end)]))
    }

    /// Removes the keys of a span, and returns those that were there, in order.
    pub fn take(&mut self, span: &Span) -> Vec<Span> {
        let before = self.0.range(..=span.start.clone()).next_back();
        let from = before.map_or(&span.start, |(start, _)| start).clone();
        let near = self.0.range(from..).take_while(|(start, _)| is_before(start, &span.end));
        let hit = near.filter(|(_, end)| is_before(&span.start, end));
        let hit: Vec<_> = hit.map(|(start, end)| (start.clone(), end.clone())).collect();
        let mut taken = Vec::new();
        for (start, mut end) in hit {
            self.0.remove(&start);
            if start < span.start {
                self.0.insert(start.clone(), span.start.clone());
            }
            if !span.end.is_empty() && is_before(&span.end, &end) {
                self.0.insert(span.end.clone(), std::mem::replace(&mut end, span.end.clone()));
            }
            taken.push(Span { start: start.max(span.start.clone()), end });
        }
        taken
    }

    pub fn into_spans(self) -> Vec<Span> {
        self.0.into_iter().map(|(start, end)| Span { start, end }).collect()
    }
}
