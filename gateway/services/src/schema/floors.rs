//! Raises the transaction floors for a fence (rule P6). A range that is not available is fenced
//! later, and holds up only the changes that depend on it (rule N9).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_kvclient::KvClient;
use quorate_kvclient::sender::Outgoing;
use quorate_kvclient::table_locks::MissedFence;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;
use quorate_proto::pb::{self, range_request};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::keys::TABLE_TAG;

use super::fencing;

/// Long enough to find the leader of a range that has one.
const REROUTING_TIME: Duration = Duration::from_millis(500);
/// The ranges that are fenced side by side, so that they share log writes.
const RANGES_AT_ONCE: usize = 64;

/// What a barrier or a lock keeps old transactions away from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Disturbed<'a> {
    /// These tables, and the system's keys.
    Tables(&'a [ObjectId]),
    /// All keys.
    Everything,
}

impl Disturbed<'_> {
    /// Only what the change's table locks have not covered already.
    pub(crate) const CATALOG: Self = Self::Tables(&[]);
}

fn unavailable(why: &str) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
        .with_detail(format!("Older transactions could not be fenced off: {why}."))
        .with_hint(
            "SHOW RANGES lists it. Start its nodes again. If they are lost for good, run \
             `quorate admin recover`; its tables can then be changed or dropped.",
        )
}

/// The end of the range that holds a key, as far as it is known here.
async fn end_of_range(kv: &KvClient, key: &[u8]) -> Result<Bytes, SqlError> {
    let route = kv.sender().route(key).await.map_err(|e| unavailable(&e.to_string()))?;
    Ok(route.range.end.clone())
}

/// What is left of a span after the end of a range.
fn rest_of(span: &MissedFence, after: &Bytes) -> Option<MissedFence> {
    let goes_on = !after.is_empty() && (span.end.is_empty() || *after < span.end);
    goes_on.then(|| MissedFence { start: after.clone(), ..span.clone() })
}

/// Raises the floor of the first range of a span. Returns where that range ends, and the reason if
/// it did not answer in time.
async fn raise_first(
    kv: &KvClient,
    span: &MissedFence,
    patience: Duration,
) -> Result<(Bytes, Option<String>), SqlError> {
    let raise = pb::RaiseSafePointRequest { safe_point: 0, txn_floor: span.floor.0 };
    let body = range_request::Body::RaiseSafePoint(raise);
    let raised = kv.sender().settle(Outgoing { key: span.start.clone(), body }, patience).await;
    let failure = raised.err().map(|why| why.to_string());
    // The range has confirmed this route, and a later split gives both halves the floor.
    Ok((end_of_range(kv, &span.start).await?, failure))
}

/// Raises the floor of each range of a span. Returns the parts whose ranges did not answer in time,
/// each with the reason.
///
/// # Errors
/// A range cannot be located.
pub(super) async fn raise(
    kv: &KvClient,
    span: &MissedFence,
    mut patience: Duration,
) -> Result<Vec<(MissedFence, String)>, SqlError> {
    let mut left = vec![span.clone()];
    let mut missed = Vec::new();
    while !left.is_empty() {
        // The known routes only divide the work. What a range does not confirm is left for later.
        let mut parts = Vec::new();
        while parts.len() < RANGES_AT_ONCE
            && let Some(mut part) = left.pop()
        {
            let end = end_of_range(kv, &part.start).await?;
            if let Some(rest) = rest_of(&part, &end) {
                left.push(rest);
                part.end = end;
            }
            parts.push(part);
        }
        let raising = join_all(parts.iter().map(|part| raise_first(kv, part, patience)));
        let outcomes = raising.await;
        for (part, outcome) in parts.into_iter().zip(outcomes) {
            let (end, failure) = outcome?;
            left.extend(rest_of(&part, &end));
            if let Some(why) = failure {
                missed.push((MissedFence { end, ..part }, why));
                // The election of the others has had its time too.
                patience = REROUTING_TIME;
            }
        }
    }
    Ok(missed)
}

/// Fences a span that was missed.
///
/// # Errors
/// `57P03` if a range of it is still not available.
pub(super) async fn make_up_for(kv: &Arc<KvClient>, missed: &MissedFence) -> Result<(), SqlError> {
    if let Some((_, why)) = raise(kv, missed, ATTEMPT_TIMEOUT).await?.first() {
        return Err(unavailable(why));
    }
    if let Err(error) = fencing::forget_missed(kv, missed).await {
        tracing::debug!(%error, "a span will be fenced once more");
    }
    Ok(())
}

/// Fences the missed spans that a change depends on.
///
/// # Errors
/// As for [`make_up_for`].
pub(super) async fn make_up_for_needed(
    (kv, catalog): (&Arc<KvClient>, &CatalogSnapshot),
    missed: &[MissedFence],
    disturbed: Disturbed<'_>,
) -> Result<(), SqlError> {
    if missed.is_empty() {
        return Ok(());
    }
    let system = Span::new(Bytes::new(), Bytes::from_static(&[TABLE_TAG]));
    let needed = match disturbed {
        Disturbed::Everything => None,
        Disturbed::Tables(tables) => Some([spans_around(catalog, tables), vec![system]].concat()),
    };
    for missed in missed {
        let meets = |span: &Span| {
            missed.start < span.end && (missed.end.is_empty() || span.start < missed.end)
        };
        if needed.as_ref().is_none_or(|spans| spans.iter().any(meets)) {
            make_up_for(kv, missed).await?;
        }
    }
    Ok(())
}

/// The keys of some tables, of their partitions and ancestors, and of the tables that share a
/// foreign key with one of those.
fn spans_around(catalog: &CatalogSnapshot, tables: &[ObjectId]) -> Vec<Span> {
    let families = |ids: &mut dyn Iterator<Item = ObjectId>| {
        let mut family = BTreeSet::new();
        for table in ids.filter_map(|id| catalog.table_by_id(id)) {
            family.extend(catalog.with_partitions(table).iter().map(|member| member.id));
            family.extend(catalog.ancestors(table).map(|member| member.id));
        }
        family
    };
    let mut near = families(&mut tables.iter().copied());
    let keys = catalog
        .tables()
        .flat_map(|child| child.foreign_keys.iter().map(|key| [child.id, key.parent]));
    let linked =
        families(&mut keys.filter(|ends| ends.iter().any(|id| near.contains(id))).flatten());
    near.extend(linked);
    let near = near.into_iter().filter_map(|id| catalog.table_by_id(id));
    let storages = near.flat_map(|table| [Some(&**table), table.before.as_deref()]).flatten();
    storages.flat_map(TableDef::spans).collect()
}
