//! The gateway's cache of range descriptors. It is only a hint: the range is authoritative, and a
//! wrong entry is corrected by the descriptors that come back in the error.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::{NodeId, pb};

/// The most ranges of a span whose leaders are compared.
const COMPARED_MAX: usize = 16;

/// A cached range with its leader.
#[derive(Debug, Clone)]
pub struct Route {
    /// The range.
    pub range: Arc<pb::RangeDescriptor>,
    /// The leader's node; 0 if unknown.
    pub leader_node_id: u64,
}

/// Cached routes by their start key.
///
/// # Invariants
/// * Cached ranges do not overlap.
/// * A descriptor never replaces one of a newer epoch.
#[derive(Default)]
pub struct RangeCache {
    by_start: BTreeMap<Bytes, Route>,
}

fn overlaps(a: &pb::RangeDescriptor, b: &pb::RangeDescriptor) -> bool {
    (b.end.is_empty() || a.start < b.end) && (a.end.is_empty() || b.start < a.end)
}

/// Whether `key` lies in the range.
pub fn covers(descriptor: &pb::RangeDescriptor, key: &[u8]) -> bool {
    descriptor.start.as_ref() <= key && (descriptor.end.is_empty() || key < descriptor.end.as_ref())
}

impl RangeCache {
    /// The cached range that holds `key`.
    pub fn find(&self, key: &[u8]) -> Option<Route> {
        let (_, route) = self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        covers(&route.range, key).then(|| route.clone())
    }

    /// The leader of the ranges from `start` to `end`, if they are few, all cached and have one.
    pub fn common_leader(&self, start: &[u8], end: &[u8]) -> Option<NodeId> {
        let (first, _) =
            self.by_start.range::<[u8], _>((Unbounded, Included(start))).next_back()?;
        let (mut next, mut leader) = (start, None);
        for route in
            self.by_start.range::<Bytes, _>(first..).map(|entry| entry.1).take(COMPARED_MAX)
        {
            let node = route.leader_node_id;
            if !covers(&route.range, next) || node == 0 || *leader.get_or_insert(node) != node {
                return None;
            }
            next = &route.range.end[..];
            if next.is_empty() || end <= next {
                return Some(NodeId(node));
            }
        }
        None
    }

    /// The cached range that holds the keys just below `end` (exclusive; empty: the last range).
    pub fn find_before(&self, end: &[u8]) -> Option<Route> {
        let (_, route) = if end.is_empty() {
            self.by_start.iter().next_back()?
        } else {
            let below = (Unbounded, Excluded(end));
            self.by_start.range::<[u8], _>(below).next_back()?
        };
        let known_end = &route.range.end;
        let reaches = known_end.is_empty() || (!end.is_empty() && end <= known_end.as_ref());
        reaches.then(|| route.clone())
    }

    /// Inserts a route and evicts the routes it overlaps, unless one of them is newer.
    pub fn insert(&mut self, route: pb::RangeRoute) {
        let pb::RangeRoute { descriptor: Some(new), leader_node_id } = route else { return };
        let epoch = new.epoch.unwrap_or_default();
        let below = if new.end.is_empty() { Unbounded } else { Excluded(&new.end[..]) };
        let below = self.by_start.range::<[u8], _>((Unbounded, below)).rev();
        let overlapped = below.take_while(|(_, old)| overlaps(&old.range, &new));
        let overlapped: Vec<Bytes> = overlapped.map(|(start, _)| start.clone()).collect();
        let newer_is_cached = overlapped.iter().any(|start| {
            let old = &self.by_start[start].range;
            let known = old.epoch.unwrap_or_default();
            known.version > epoch.version
                || (old.range_id == new.range_id && known.conf > epoch.conf)
        });
        if newer_is_cached {
            return;
        }
        for start in overlapped {
            self.by_start.remove(&start);
        }
        let start = new.start.clone();
        self.by_start.insert(start, Route { range: Arc::new(new), leader_node_id });
    }

    /// Records the current leader of a range; `None` if unknown.
    pub fn set_leader(&mut self, range: &pb::RangeDescriptor, leader: Option<NodeId>) {
        // The start of a range never changes.
        let route = self.by_start.get_mut(&range.start);
        if let Some(route) = route.filter(|route| route.range.range_id == range.range_id) {
            route.leader_node_id = leader.map_or(0, |n| n.0);
        }
    }

    /// Evicts the range that holds `key`, so that it is looked up again.
    pub fn forget(&mut self, key: &[u8]) {
        if let Some(route) = self.find(key) {
            self.by_start.remove(&route.range.start);
        }
    }

    /// How many ranges are cached.
    pub fn len(&self) -> usize {
        self.by_start.len()
    }

    /// Whether nothing is cached.
    pub fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(id: u64, start: &str, end: &str, version: u64, conf: u64) -> pb::RangeRoute {
        pb::RangeRoute {
            descriptor: Some(pb::RangeDescriptor {
                range_id: id,
                start: Bytes::copy_from_slice(start.as_bytes()),
                end: Bytes::copy_from_slice(end.as_bytes()),
                epoch: Some(pb::Epoch { conf, version }),
                replicas: Vec::new(),
            }),
            leader_node_id: 0,
        }
    }

    fn id_at(cache: &RangeCache, key: &str) -> Option<u64> {
        cache.find(key.as_bytes()).map(|r| r.range.range_id)
    }

    #[test]
    fn a_split_replaces_the_whole_and_an_old_whole_does_not_come_back() {
        let mut cache = RangeCache::default();
        cache.insert(route(1, "", "", 1, 1));
        assert_eq!(id_at(&cache, "x"), Some(1));
        cache.insert(route(2, "m", "", 2, 1));
        assert_eq!(id_at(&cache, "x"), Some(2));
        assert_eq!(id_at(&cache, "a"), None);
        cache.insert(route(1, "", "", 1, 1));
        assert_eq!(id_at(&cache, "a"), None);
        cache.insert(route(1, "", "m", 2, 1));
        assert_eq!(id_at(&cache, "a"), Some(1));
        assert_eq!(cache.len(), 2);
    }

    #[test]
    fn a_span_has_a_common_leader_if_all_its_ranges_are_known_to() {
        let mut cache = RangeCache::default();
        for (id, start, end, leader_node_id) in
            [(1, "a", "c", 7), (2, "c", "e", 7), (3, "e", "g", 8), (4, "i", "", 8)]
        {
            cache.insert(pb::RangeRoute { leader_node_id, ..route(id, start, end, 1, 1) });
        }
        let of = |start: &str, end: &str| cache.common_leader(start.as_bytes(), end.as_bytes());
        assert_eq!([of("b", "e"), of("j", "k")], [Some(NodeId(7)), Some(NodeId(8))]);
        assert_eq!([of("b", "f"), of("f", "j"), of("h", "hh"), of("0", "b")], [None; 4]);
    }

    #[test]
    fn the_range_before_an_end_is_found() {
        let mut cache = RangeCache::default();
        cache.insert(route(1, "", "m", 1, 1));
        cache.insert(route(2, "m", "", 1, 1));
        let id = |end: &str| {
            let found = cache.find_before(end.as_bytes());
            found.map(|r| r.range.range_id)
        };
        assert_eq!((id(""), id("m"), id("mm"), id("a")), (Some(2), Some(1), Some(2), Some(1)));
    }

    #[test]
    fn a_newer_configuration_replaces_an_older_one_only() {
        let mut cache = RangeCache::default();
        cache.insert(route(1, "", "", 1, 5));
        cache.insert(route(1, "", "", 1, 4));
        let epoch = |c: &RangeCache| c.find(b"x").unwrap().range.epoch.unwrap().conf;
        assert_eq!(epoch(&cache), 5);
        cache.insert(route(1, "", "", 1, 6));
        assert_eq!(epoch(&cache), 6);
    }
}
