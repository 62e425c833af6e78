//! Where the replicas and the leaders of keys are wanted. Gateways derive it from the catalog.

use bytes::Bytes;

use crate::Locality;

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
}
