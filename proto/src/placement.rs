//! Where the replicas and the leaders of keys are wanted. Gateways derive it from the catalog.

use std::ops::Range;

use bytes::Bytes;

use crate::pb::RangeDescriptor;
use crate::{Feature, Locality};

/// How the replicas of some keys are placed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// The number of replicas; `None` uses the cluster's default.
    pub copies: Option<usize>,
    /// The replicas belong on nodes within this locality.
    pub within: Locality,
    /// No replica is put outside of `within`, even if the range then has too few.
    pub is_binding: bool,
    /// A node within this locality leads, if one can.
    pub leaders: Locality,
}

impl Placement {
    /// Whether a node may get a replica.
    pub fn admits(&self, node: &Locality) -> bool {
        !self.is_binding || node.is_within(&self.within)
    }
}

/// The placement of a span of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedSpan {
    /// The first key.
    pub start: Bytes,
    /// The key after the last one; empty for no limit.
    pub end: Bytes,
    /// What is wanted.
    pub placement: Placement,
}

/// The placement of all keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placements {
    /// Ascending spans that do not overlap.
    pub spans: Vec<PlacedSpan>,
    /// The placement of the other keys.
    pub elsewhere: Placement,
    /// The keys that statements need besides those of their tables, ascending.
    pub system: Vec<Range<Bytes>>,
    /// The most replicas that a table asks for; 0 if none does.
    pub copies_max: usize,
}

impl Placements {
    /// The span that begins last at or before a key.
    fn before(&self, key: &[u8]) -> Option<&PlacedSpan> {
        self.spans[..self.spans.partition_point(|span| span.start <= key)].last()
    }

    /// The placement of a range. A range that reaches beyond a span is placed like the other keys
    /// until it is split there, so that no other table loses replicas.
    pub fn of(&self, start: &[u8], end: &[u8]) -> &Placement {
        let has_all =
            |span: &&PlacedSpan| span.end.is_empty() || !end.is_empty() && span.end >= end;
        self.before(start).filter(has_all).map_or(&self.elsewhere, |span| &span.placement)
    }

    /// The spans that have keys of a range.
    pub fn overlapping(&self, range: &RangeDescriptor) -> impl Iterator<Item = &PlacedSpan> {
        let spans = &self.spans;
        let ended = spans.partition_point(|span| !span.end.is_empty() && span.end <= range.start);
        spans[ended..].iter().take_while(move |span| range.end.is_empty() || span.start < range.end)
    }

    /// The number of replicas that a range gets; `usual` is the cluster's default. A range with any
    /// key of the system gets as many as any table, as far as there are `nodes` (rule N11). That
    /// waits for the cluster's `format`, because an older node would remove them again.
    pub fn copies(
        &self,
        range: &RangeDescriptor,
        usual: usize,
        format: u32,
        nodes: usize,
    ) -> usize {
        let asked = self.of(&range.start, &range.end).copies.unwrap_or(usual);
        let next = self.system.get(self.system.partition_point(|keys| keys.end <= range.start));
        let has_system = next.is_some_and(|keys| range.end.is_empty() || keys.start < range.end);
        match has_system && Feature::SystemReplicas.is_in(format) {
            true => asked.max(self.copies_max.min(nodes)),
            false => asked,
        }
    }

    /// The number of replicas below which a range is under-replicated. A cluster with fewer
    /// `nodes` than [`Self::copies`] lacks only those that a table in the range asks for.
    pub fn expected_copies(
        &self,
        range: &RangeDescriptor,
        usual: usize,
        format: u32,
        nodes: usize,
    ) -> usize {
        let asked = self.overlapping(range).filter_map(|span| span.placement.copies);
        asked.fold(self.copies(range, usual, format, nodes).min(nodes), usize::max)
    }

    /// The keys at which ranges must be split.
    pub fn bounds(&self) -> impl Iterator<Item = &Bytes> {
        self.spans.iter().flat_map(|span| [&span.start, &span.end])
    }

    /// Whether a key is one of the [bounds](Self::bounds).
    pub fn has_bound(&self, key: &[u8]) -> bool {
        self.before(key).is_some_and(|span| span.start == key || span.end == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_with_keys_of_others_is_placed_like_any() {
        let one = Placement { copies: Some(1), ..Placement::default() };
        let span = |start: &'static str, end: &'static str| PlacedSpan {
            start: start.into(),
            end: end.into(),
            placement: one.clone(),
        };
        let all = Placements { spans: vec![span("d", "g"), span("m", "p")], ..Default::default() };
        for (start, end) in [("d", "g"), ("d", "e"), ("e", "g"), ("n", "o")] {
            assert_eq!(*all.of(start.as_bytes(), end.as_bytes()), one, "{start} to {end}");
        }
        for (start, end) in [("a", "g"), ("d", "h"), ("e", ""), ("", ""), ("g", "h"), ("d", "p")] {
            assert_eq!(*all.of(start.as_bytes(), end.as_bytes()), all.elsewhere, "{start}, {end}");
        }
        let bounds = ('a'..='z').filter(|key| all.has_bound(&[*key as u8]));
        assert_eq!(String::from_iter(bounds), "dgmp");
    }

    #[test]
    fn the_ranges_of_the_system_get_as_many_replicas_as_any_table() {
        let placement = Placement { copies: Some(5), ..Placement::default() };
        let all = Placements {
            spans: vec![PlacedSpan { start: "m".into(), end: "p".into(), placement }],
            system: vec![Bytes::new()..Bytes::from("c"), Bytes::from("f")..Bytes::from("g")],
            copies_max: 5,
            ..Placements::default()
        };
        let format = Feature::SystemReplicas.format();
        // The replicas that a range gets with nine nodes, and is expected to have with four.
        for (start, end, copies, expected) in [
            ("", "b", 5, 4),
            ("b", "d", 5, 4),
            ("c", "f", 3, 3),
            ("e", "h", 5, 4),
            ("g", "m", 3, 3),
            ("g", "", 3, 5),
            ("m", "p", 5, 5),
            ("p", "", 3, 3),
        ] {
            let range =
                RangeDescriptor { start: start.into(), end: end.into(), ..Default::default() };
            assert_eq!(all.copies(&range, 3, format, 9), copies, "{start} to {end}");
            assert_eq!(all.expected_copies(&range, 3, format, 4), expected, "{start} to {end}");
        }
        let meta = RangeDescriptor { end: "b".into(), ..Default::default() };
        assert_eq!(all.copies(&meta, 7, format, 9), 7);
        assert_eq!(all.copies(&meta, 3, format - 1, 9), 3);
        assert_eq!([1, 4].map(|nodes| all.copies(&meta, 3, format, nodes)), [3, 4]);
    }
}
