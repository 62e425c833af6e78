//! Backups `WITH revision_history`: the row versions between the previous backup and this one.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::changes::{Changes, Event, Past};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::store::codec::{self, Definition};
use quorate_planner::catalog::{catalog_span, version_key};
use quorate_planner::error::SqlError;
use quorate_planner::kv::WriteOp;
use quorate_proto::Timestamp;

use super::files::{GONE, PRESENT, Rows};

/// Adds all versions in a page, ordered by key and timestamp. The previous backup has the last
/// version before `after`.
pub(super) fn add_history(
    out: &mut Rows,
    page: &Changes,
    after: Timestamp,
    prefix: usize,
) -> Result<(), SqlError> {
    push_versions(out, versions(page, after), prefix)
}

/// The versions in a page, ordered by key and timestamp.
pub(super) fn versions(page: &Changes, after: Timestamp) -> Vec<Event> {
    let with_events: BTreeSet<&Bytes> = page.events.iter().map(|event| &event.key).collect();
    let unchanged = |key: &Bytes, value: Option<&Bytes>| {
        let state = || Event { key: key.clone(), ts: Timestamp::ZERO, value: value.cloned() };
        (!with_events.contains(key)).then(state)
    };
    let rows = page.rows.iter().filter_map(|(key, value)| unchanged(key, Some(value)));
    let deleted = page.deleted.iter().filter_map(|key| unchanged(key, None));
    let events = page.events.iter().filter(|event| page.whole || event.ts > after).cloned();
    let mut states: Vec<Event> = rows.chain(deleted).chain(events).collect();
    states.sort_by(|a, b| (&a.key, a.ts).cmp(&(&b.key, b.ts)));
    states
}

/// Adds ordered versions to a file, without the first `prefix` bytes of their keys.
pub(super) fn push_versions(
    out: &mut Rows,
    versions: Vec<Event>,
    prefix: usize,
) -> Result<(), SqlError> {
    for Event { key, ts, value } in versions {
        let state = match &value {
            Some(value) => [&[PRESENT], &value[..]].concat(),
            None => GONE.to_vec(),
        };
        out.push(&key[prefix..], &[&ts.0.to_be_bytes()[..], &state].concat())?;
    }
    Ok(())
}

/// The timestamp from which the catalog is known to be as `txn` sees it, ignoring temporary
/// objects; at least `after`. Also returns whether it was changed then.
pub(super) async fn unchanged_since(
    txn: &Txn,
    after: Timestamp,
) -> Result<(Timestamp, bool), SqlError> {
    let past = Past { changes_after: after, history_after: after };
    let mut since = after;
    let mut left = Some(catalog_span());
    let mut events = Vec::new();
    while let Some(span) = left {
        let page = txn.changes(span, past).await?;
        left = page.resume;
        since = since.max(page.history_since);
        events.extend(page.events);
    }
    let mut passing = BTreeSet::new();
    for event in &events {
        if let (Some(id), Some(value)) = (codec::object_in(&event.key), &event.value)
            && is_of_session(WriteOp::put(event.key.clone(), value.clone()))?
        {
            passing.insert(id);
        }
    }
    let stays = |event: &&Event| {
        let id = codec::object_in(&event.key).or_else(|| codec::rights_in(&event.key));
        event.key != version_key() && id.is_none_or(|id| !passing.contains(&id))
    };
    let last = events.iter().filter(stays).map(|event| event.ts).fold(since, Timestamp::max);
    Ok((last, last > since))
}

/// Whether a write defines a temporary object.
fn is_of_session(write: WriteOp) -> Result<bool, SqlError> {
    Ok(match codec::definition_in(&write)? {
        Some(Definition::Table(def)) => is_temporary(def.name.schema()),
        Some(Definition::Sequence(def)) => is_temporary(def.name.schema()),
        Some(Definition::View(def)) => is_temporary(def.name.schema()),
        Some(Definition::Routine(def)) => is_temporary(def.name.schema()),
        Some(Definition::Schema(def)) => is_temporary(&def.name.local),
        Some(Definition::Type(_) | Definition::Collation(_) | Definition::Listed(_)) | None => {
            false
        }
    })
}
