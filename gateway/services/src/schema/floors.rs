//! Fences the ranges against the commits of an epoch that has ended (rule E9). A range that is not
//! available is fenced later, and holds up only the changes that depend on it (rule N9).
//!
//! A pause alone would not suffice: an entry of a partitioned leader can be applied whenever its
//! range regains a majority, however late.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_kvclient::table_locks::MissedFence;
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{DB_START, TABLE_TAG};

use super::{before_epochs, fencing};
use crate::config::BARRIER_POLL_INTERVAL;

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

pub(super) fn unavailable(why: &str) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
        .with_detail(format!("Older transactions could not be fenced off: {why}."))
        .with_hint(
            "SHOW RANGES lists it. Start its nodes again. If they are lost for good, run \
             `quorate admin recover`; its tables can then be changed or dropped.",
        )
}

/// All keys of the database, to be fenced at this time.
pub(super) fn all_keys(floor: Timestamp) -> MissedFence {
    MissedFence {
        start: Bytes::from_static(DB_START),
        end: Bytes::new(),
        floor,
        has_deadlines: true,
    }
}

/// What is left of some spans without others. All are in key order.
fn without(gaps: Vec<MissedFence>, fenced: &[pb::Span]) -> Vec<MissedFence> {
    let mut left = Vec::new();
    for gap in gaps {
        let mut rest = Some(gap);
        for span in fenced {
            let Some(gap) = rest.take_if(|gap| overlaps(gap, &span.start, &span.end)) else {
                continue;
            };
            if gap.start < span.start {
                left.push(MissedFence { end: span.start.clone(), ..gap.clone() });
            }
            rest = rest_of(&gap, &span.end);
        }
        left.extend(rest);
    }
    left
}

fn overlaps(gap: &MissedFence, start: &Bytes, end: &Bytes) -> bool {
    (end.is_empty() || gap.start < *end) && (gap.end.is_empty() || *start < gap.end)
}

/// What is left of a span after the end of a range.
pub(super) fn rest_of(span: &MissedFence, after: &Bytes) -> Option<MissedFence> {
    let goes_on = !after.is_empty() && (span.end.is_empty() || *after < span.end);
    goes_on.then(|| MissedFence { start: after.clone(), ..span.clone() })
}

/// Waits until the deadlines have passed, and then asks all nodes for the ranges that have applied
/// their earlier proposals. Returns the parts of the span that no answer has covered in time, or
/// earlier if none of them `matters`.
pub(super) async fn fence_by_deadline(
    kv: &KvClient,
    span: MissedFence,
    matters: impl Fn(&MissedFence) -> bool,
) -> Vec<MissedFence> {
    let after = if Bug::FenceTooEarly.is_injected() { Timestamp::ZERO } else { span.floor };
    runtime::wait_until_passed(kv.clock(), after).await;
    let ask = |node: NodeId, pause: Duration| async move {
        if !pause.is_zero() {
            runtime::pause(pause).await;
        }
        let request = Some(node_request::Body::Fence(pb::FenceRequest { after: after.0 }));
        let call = kv.sender().call(node, Vec::new(), request, ATTEMPT_TIMEOUT);
        let reply = kv.epochs().while_reached(node, call).await.and_then(Result::ok);
        match reply.and_then(|reply| reply.node?.body) {
            Some(node_response::Body::Fence(answer)) => (node, answer.spans),
            _ => (node, Vec::new()),
        }
    };
    let mut asked = FuturesUnordered::new();
    for node in kv.sender().connector().nodes() {
        asked.push(ask(node, Duration::ZERO));
    }
    let mut gaps = vec![span];
    let ends = kv.clock().monotonic() + ATTEMPT_TIMEOUT;
    while gaps.iter().any(&matters)
        && let Some(left) = ends.checked_sub(kv.clock().monotonic())
        && let Some(Some((node, fenced))) = runtime::within(left, asked.next()).await
    {
        gaps = without(gaps, &fenced);
        asked.push(ask(node, BARRIER_POLL_INTERVAL));
    }
    gaps
}

/// Fences a span that was missed.
///
/// # Errors
/// `57P03` if a range of it that `matters` is still not available.
pub(super) async fn make_up_for(
    kv: &Arc<KvClient>,
    missed: &MissedFence,
    matters: &(dyn Fn(&MissedFence) -> bool + Sync),
) -> Result<(), SqlError> {
    if missed.has_deadlines {
        let gaps = fence_by_deadline(kv, missed.clone(), matters).await;
        if gaps.iter().any(matters) {
            return Err(unavailable("it has no leader"));
        } else if !gaps.is_empty() {
            return Ok(());
        }
    } else if let Some((_, why)) = before_epochs::raise(kv, missed, ATTEMPT_TIMEOUT).await?.first()
    {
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
    let matters = |gap: &MissedFence| {
        let meets = |span: &Span| overlaps(gap, &span.start, &span.end);
        needed.as_ref().is_none_or(|spans| spans.iter().any(meets))
    };
    for missed in missed {
        if matters(missed) {
            make_up_for(kv, missed, &matters).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_that_no_answer_covers_are_left() {
        let left = |spans: &[[&'static str; 2]]| {
            let span = |[start, end]: &[&'static str; 2]| pb::Span {
                start: Bytes::from(*start),
                end: Bytes::from(*end),
            };
            let all = MissedFence { start: Bytes::from("b"), ..all_keys(Timestamp(1)) };
            let gaps = without(vec![all], &Vec::from_iter(spans.iter().map(span)));
            Vec::from_iter(gaps.into_iter().flat_map(|gap| [gap.start, gap.end]))
        };
        assert_eq!(left(&[]), ["b", ""]);
        assert_eq!(left(&[["a", "c"], ["d", "e"], ["e", "f"]]), ["c", "d", "f", ""]);
        assert_eq!(left(&[["a", "b"], ["k", ""]]), ["b", "k"]);
        assert!(left(&[["b", "k"], ["k", ""]]).is_empty());
    }
}
