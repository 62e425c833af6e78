//! Raises the transaction floors for a fence (rule P6). A range that is not available is fenced
//! later, and holds up only the changes that depend on it (rule N9).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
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

/// Raises the floor of each range of a span. Returns the parts whose ranges did not answer in time,
/// each with the reason.
///
/// # Errors
/// A range cannot be located.
pub(super) async fn raise(
    kv: &KvClient,
    MissedFence { start, end, floor }: &MissedFence,
    mut patience: Duration,
) -> Result<Vec<(MissedFence, String)>, SqlError> {
    let mut key = start.clone();
    let mut missed = Vec::new();
    loop {
        let raise = pb::RaiseSafePointRequest { safe_point: 0, txn_floor: floor.0 };
        let body = range_request::Body::RaiseSafePoint(raise);
        let raised = kv.sender().settle(Outgoing { key: key.clone(), body }, patience).await;
        // The range has confirmed this route, and a later split gives both halves the floor.
        let route = kv.sender().route(&key).await.map_err(|e| unavailable(&e.to_string()))?;
        let next = route.range.end.clone();
        if let Err(why) = raised {
            missed.push((
                MissedFence { start: key, end: next.clone(), floor: *floor },
                why.to_string(),
            ));
            // The election of the others has had its time too.
            patience = REROUTING_TIME;
        }
        if next.is_empty() || !end.is_empty() && next >= *end {
            return Ok(missed);
        }
        key = next;
    }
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
