//! `SHOW RANGES`.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_planner::catalog::{CatalogSnapshot, IndexId, ObjectId, describe_bound};
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::SplitTarget;
use quorate_planner::row::describe::describe_bucket;
use quorate_planner::row::table_spans::{table_spans, tables_between};
use quorate_proto::pb;
use quorate_services::cluster::placement::PlacedRange;
use quorate_txn::keys::{Bucket, Pretty, SHORT_KEYS, TABLE_TAG, table_and_index};

use super::Admin;
use super::cluster::{id, text};
use crate::executor::rows::int8;

/// A range boundary in readable form: `account (id)=(500)`.
pub(super) fn bound(catalog: &CatalogSnapshot, key: &Bytes) -> Datum<'static> {
    if key.is_empty() {
        return Datum::Null;
    }
    text(match describe_bound(catalog, key) {
        Some(found) if found.columns.is_empty() => found.place(),
        Some(found) => format!("{} {}", found.place(), found.key()),
        None => describe_bucket(catalog, key)
            .or_else(|| place_of(catalog, key))
            .unwrap_or_else(|| Pretty(key).to_string()),
    })
}

/// The place of a key that has no readable values: the start or the end of a table, or a key of an
/// inverted index or of dropped storage.
fn place_of(catalog: &CatalogSnapshot, key: &[u8]) -> Option<String> {
    let parts = table_and_index(key);
    let (storage, index) = parts.or_else(|| table_and_index(&[key, &[0; 4]].concat()))?;
    let table = |storage| catalog.table_of_storage(ObjectId(storage));
    let before = table(storage.wrapping_sub(1)).filter(|_| parts.is_none());
    let place = match (table(storage), before) {
        (Some(table), _) => match table.index(IndexId(index)) {
            Some(index) => format!("{} (…)", index.name.dotted()),
            None if index == 0 => table.name.dotted(),
            None => format!("{} index {index}", table.name.dotted()),
        },
        (None, Some(before)) => format!("after {}", before.name.dotted()),
        (None, None) => format!("dropped table {}", storage & !SHORT_KEYS),
    };
    let bucket = Bucket::of(key).and_then(|bucket| describe_bucket(catalog, &bucket.start()));
    Some(bucket.map_or(place.clone(), |bucket| format!("{bucket}: {place}")))
}

/// A boundary for a role that may not read the rows: `account (…)`.
fn bound_without_values(catalog: &CatalogSnapshot, key: &Bytes) -> Datum<'static> {
    let is_of_bucket = Bucket::of(key).is_some_and(|bucket| bucket.start() == key);
    match describe_bound(catalog, key) {
        Some(found) if !found.columns.is_empty() => text(format!("{} (…)", found.place())),
        None if key.len() > 1 && !is_of_bucket => {
            let hidden = if key[0] < TABLE_TAG { "/system/…" } else { "/table/…" };
            text(place_of(catalog, key).unwrap_or_else(|| hidden.into()))
        }
        _ => bound(catalog, key),
    }
}

impl Admin<'_> {
    pub(super) async fn range_rows(
        &self,
        of: Option<&SplitTarget>,
    ) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        let store = self.gateway.catalog();
        let cluster = &self.gateway.cluster;
        let fresh = futures::future::try_join(store.refresh(), cluster.report());
        let report = self.by_majority(fresh).await.map(|(_, report)| report);
        let catalog = store.current();
        let (start, end) = self.keys_of(&catalog, of)?;
        let mut placed = match &report {
            Some(_) => cluster.settled_ranges(&start, &end).await?,
            None => cluster.hearsay().await.ranges(),
        };
        placed.retain(|PlacedRange { descriptor: range, .. }| {
            (end.is_empty() || range.start < end) && (range.end.is_empty() || start < range.end)
        });
        let placements = store.placements().unwrap_or_default();
        let report = report.unwrap_or_default();
        let members = report.nodes.iter().filter(|n| n.standing() != pb::NodeStanding::Removed);
        let usual = report.replication_factor as usize;
        let members = members.count();
        let spans = table_spans(&catalog);
        let bound = if self.privileges().is_superuser() { bound } else { bound_without_values };
        let row = |range: &PlacedRange| {
            let pb::RangeDescriptor { start, end, replicas, range_id, .. } = &range.descriptor;
            let nodes = BTreeSet::from_iter(replicas.iter().map(|replica| replica.node_id));
            let expected =
                placements.expected_copies(&range.descriptor, usual, report.format, members);
            vec![
                id(*range_id),
                bound(&catalog, start),
                bound(&catalog, end),
                id(range.leader),
                text(Vec::from_iter(nodes.iter().map(u64::to_string)).join(",")),
                int8(range.bytes),
                int8(range.requests),
                text(range.replication.health(expected).name()),
                text(tables_between(&spans, start, end)),
            ]
        };
        Ok(placed.iter().map(row).collect())
    }
}
