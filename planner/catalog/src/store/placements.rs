//! Derives the placement of all keys from the tables' parameters and the databases' settings.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::{Locality, PlacedSpan, Placement, Placements};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{TABLE_TAG, next_key};

use super::objects::Link;
use super::snapshot::CatalogSnapshot;
use crate::ids::ObjectId;
use crate::kv::Span;
use crate::roles::On;
use crate::tables::TableDef;
use crate::tables::places::{LEADERS_SETTING, locality};

/// The placement that a table asks for, over that of its database.
fn placement_of(catalog: &CatalogSnapshot, table: &TableDef, database: &Locality) -> Placement {
    Placement {
        copies: catalog.replicas_of(table).map(|count| count as usize),
        within: catalog.constraints_of(table).map(locality).unwrap_or_default(),
        is_binding: table.places.is_binding && table.constraints.is_some(),
        leaders: table.places.leaders.as_deref().map_or_else(|| database.clone(), locality),
    }
}

/// The spans of a shard group, which this member places.
fn group_spans(table: &TableDef, group: Span, placement: &Placement) -> Vec<PlacedSpan> {
    let mut spans = Vec::new();
    let mut start = group.start;
    for (bucket, tenant) in table.placed_buckets().unwrap_or_default().into_values() {
        let mut placed = placement.clone();
        if let Some(at) = &tenant.constraints {
            (placed.within, placed.is_binding) = (locality(at), table.places.is_binding);
        }
        placed.leaders = tenant.leaders.as_deref().map_or(placed.leaders, locality);
        spans.push(PlacedSpan { start, end: bucket.start(), placement: placement.clone() });
        spans.push(PlacedSpan { start: bucket.start(), end: bucket.end(), placement: placed });
        start = bucket.end();
    }
    spans.push(PlacedSpan { start, end: group.end, placement: placement.clone() });
    spans.retain(|span| span.start < span.end);
    spans
}

/// The placement of a table's keys outside of its group, given the table's and the group's.
fn placement_outside(asked: Placement, shared: &Placement) -> Placement {
    let placement = if shared.is_binding { shared.clone() } else { asked };
    Placement { leaders: shared.leaders.clone(), ..placement }
}

fn places_replicas(placement: &Placement) -> bool {
    placement.copies.is_some() || placement.within != Locality::default()
}

/// Spans that do not overlap, by their first keys.
type Spans = BTreeMap<Bytes, PlacedSpan>;

/// Divides the span that has a key, so that one begins there.
fn divide_at(spans: &mut Spans, key: &Bytes) {
    let before = spans.range_mut(..key.clone()).next_back();
    if let Some((_, left)) = before.filter(|(_, span)| span.end > key) {
        let right = PlacedSpan { start: key.clone(), ..left.clone() };
        left.end = key.clone();
        spans.insert(key.clone(), right);
    }
}

/// Applies a kept placement to its keys, unless they have one that is as strict. The preferred
/// leaders stay, and are `leaders` where there was no span.
fn underlay(spans: &mut Spans, kept: &PlacedSpan, leaders: &Locality) {
    let with_leaders =
        |leaders: &Locality| Placement { leaders: leaders.clone(), ..kept.placement.clone() };
    divide_at(spans, &kept.start);
    divide_at(spans, &kept.end);
    let mut gaps = Vec::new();
    let mut start = kept.start.clone();
    for span in spans.range_mut(kept.start.clone()..kept.end.clone()).map(|(_, span)| span) {
        gaps.push((std::mem::replace(&mut start, span.end.clone()), span.start.clone()));
        if !places_replicas(&span.placement)
            || kept.placement.is_binding && !span.placement.is_binding
        {
            span.placement = with_leaders(&span.placement.leaders);
        }
    }
    gaps.push((start, kept.end.clone()));
    for (start, end) in gaps.into_iter().filter(|(start, end)| start < end) {
        spans.insert(start.clone(), PlacedSpan { start, end, placement: with_leaders(leaders) });
    }
}

/// Joins neighbours that only prefer the same leaders, so that a database needs no range per table.
fn joined(spans: impl Iterator<Item = PlacedSpan>) -> Vec<PlacedSpan> {
    let mut spans = Vec::from_iter(spans);
    spans.dedup_by(|next, last| {
        let only_leaders =
            Placement { leaders: next.placement.leaders.clone(), ..Default::default() };
        let joins = last.placement == only_leaders && next.placement == only_leaders;
        if joins {
            last.end = next.end.clone();
        }
        joins
    });
    spans
}

impl CatalogSnapshot {
    /// The locality that a database prefers for its leaders; `None` for that of the cluster.
    fn preferred_leaders(&self, database: Option<ObjectId>) -> Locality {
        let settings =
            self.access().settings(database.map_or(On::Object(ObjectId(0)), On::Database), None);
        let found = settings.into_iter().rfind(|(name, _)| *name == LEADERS_SETTING);
        found.map(|(_, at)| locality(at)).unwrap_or_default()
    }

    /// The spans with keys of a table whose replicas are not placed like any others.
    pub fn replica_spans(&self, table: &TableDef) -> Vec<PlacedSpan> {
        let placer = table.group().and_then(|group| {
            let is_fellow = |other: &TableDef| other.group().is_some_and(|g| g.id == group.id);
            let placed = self.linked_tables(Link::Placed);
            placed.filter(|other| other.is_placed() && is_fellow(other)).last()
        });
        let placer = placer.map_or(table, AsRef::as_ref);
        let anywhere = Locality::default();
        let shared = placement_of(self, placer, &anywhere);
        if !placer.is_placed() && !places_replicas(&shared) {
            return Vec::new();
        }
        let placement = placement_outside(placement_of(self, table, &anywhere), &shared);
        let Span { start, end } = Span::of_prefix(table.prefix());
        let mut spans = vec![PlacedSpan { start, end, placement }];
        spans.extend(table.group().iter().flat_map(|g| group_spans(placer, g.span(), &shared)));
        spans.retain(|span| places_replicas(&span.placement));
        spans
    }

    /// The keys that a statement may need besides those of its tables (rule N11). The values of
    /// sequences lie between the tables.
    fn system_keys(&self) -> Vec<Range<Bytes>> {
        let values = self.sequences().map(|sequence| sequence.key());
        let mut keys = Vec::from_iter(values.map(|key| key.clone()..next_key(&key)));
        keys.push(Bytes::new()..Bytes::from_static(&[TABLE_TAG]));
        keys.sort_by(|a, b| a.start.cmp(&b.start));
        keys
    }

    /// The placement of all keys, by the whole catalog.
    pub fn placements(&self) -> Placements {
        let elsewhere = Placement { leaders: self.preferred_leaders(None), ..Placement::default() };
        let names = self.databases().map(Some).chain([None]);
        let databases =
            names.map(|name| (name, self.preferred_leaders(Some(self.database_id(name)))));
        let databases = BTreeMap::from_iter(databases);
        let placed = Vec::from_iter(self.linked_tables(Link::Placed).filter(|t| t.is_placed()));
        let kept = self.kept_placements();
        let kept =
            Vec::from_iter(kept.filter(|kept| self.table_of_storage(kept.storage).is_none()));
        let has_one_preference = databases.values().all(|leaders| *leaders == elsewhere.leaders);
        if placed.is_empty() && kept.is_empty() && has_one_preference {
            return Placements { elsewhere, ..Placements::default() };
        }
        let most = placed.iter().filter_map(|table| table.replicas).max();
        let most = most.filter(|_| !Bug::SystemReplicasUnraised.is_injected());
        let system = most.map(|_| self.system_keys()).unwrap_or_default();
        // The tables of a group share their ranges, and thus one placement.
        let placers = placed.into_iter().filter_map(|table| Some((table.group()?.id, table)));
        let placers: BTreeMap<u32, &Arc<TableDef>> = placers.collect();
        let mut spans = Spans::new();
        for table in self.tables() {
            let database = databases.get(&table.name.database()).unwrap_or(&elsewhere.leaders);
            let placer = table.group().and_then(|group| placers.get(&group.id)).unwrap_or(&table);
            let shared = placement_of(self, placer, database);
            if let Some(group) = table.group().filter(|_| placer.id == table.id) {
                let parts = group_spans(placer, group.span(), &shared);
                spans.extend(parts.into_iter().map(|span| (span.start.clone(), span)));
            }
            let placement = placement_outside(placement_of(self, table, database), &shared);
            // A table that is being copied has two storages.
            for stored in [Some(&**table), table.before.as_deref()].into_iter().flatten() {
                let Span { start, end } = Span::of_prefix(stored.prefix());
                spans
                    .insert(start.clone(), PlacedSpan { start, end, placement: placement.clone() });
            }
        }
        for span in kept.iter().flat_map(|kept| kept.spans()) {
            underlay(&mut spans, &span, &elsewhere.leaders);
        }
        let mut spans = joined(spans.into_values());
        spans.retain(|span| span.placement != elsewhere);
        Placements { spans, elsewhere, system, copies_max: most.unwrap_or(0) as usize }
    }
}
