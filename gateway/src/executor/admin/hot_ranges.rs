//! `SHOW HOT RANGES`: the busiest ranges, and the statements behind their load.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;

use super::Admin;
use super::cluster::id;
use super::ranges::bound;
use crate::executor::rows::int8;

/// The most ranges that are shown.
const RANGES_MAX: usize = 10;
/// The most statements for each of them.
const STATEMENTS_MAX: usize = 3;

impl Admin<'_> {
    pub(super) async fn hot_range_rows(&self) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        let catalog = self.gateway.catalog().refresh().await?;
        let everything = bytes::Bytes::new();
        let ranges = self.gateway.cluster.placed_ranges(&everything, &everything).await?;
        let samples = self.gateway.sessions.samples().await;
        let mut counts = vec![BTreeMap::<&str, u64>::new(); ranges.len()];
        for sample in &samples {
            let place =
                |key| ranges.partition_point(|range| range.descriptor.start <= key).checked_sub(1);
            for at in BTreeSet::from_iter(sample.keys.iter().filter_map(place)) {
                *counts[at].entry(&sample.text).or_default() += 1;
            }
        }
        let busy = ranges
            .iter()
            .zip(counts)
            .filter(|counted| counted.0.requests > 0 || !counted.1.is_empty());
        let mut busy =
            Vec::from_iter(busy.map(|(range, of)| (range, of.values().sum::<u64>(), of)));
        busy.sort_by_key(|(range, total, _)| Reverse((range.requests, *total)));
        let mut rows = Vec::new();
        for (range, total, counts) in busy.into_iter().take(RANGES_MAX) {
            let mut counts = Vec::from_iter(counts);
            counts.sort_by_key(|(_, count)| Reverse(*count));
            for at in 0..counts.len().clamp(1, STATEMENTS_MAX) {
                rows.push(vec![
                    id(range.descriptor.range_id),
                    bound(&catalog, &range.descriptor.start),
                    bound(&catalog, &range.descriptor.end),
                    id(range.leader),
                    int8(range.requests),
                    counts.get(at).map_or(Datum::Null, |(_, count)| int8(count * 100 / total)),
                    counts.get(at).map_or(Datum::Null, |(text, _)| (*text).to_owned().into()),
                ]);
            }
        }
        Ok(rows)
    }
}
