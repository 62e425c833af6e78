//! How the floors of ranges rise (rules S1 and P6): the safe point stays behind the GC windows of
//! tables, the oldest read timestamp of any running transaction, and the slots (rule O4).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::{NodeId, RangeId, Timestamp};
use quorate_txn::config::{READERS_HOLD_MAX, SAFE_POINT_LAG, TXN_FLOOR_LAG};
use quorate_txn::injected_bugs::Bug;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::config::{
    DROPPED_RECORDS_MIN, DROPS_MAX, RANGES_AT_ONCE, READERS_REMEMBERED, STEP_TIMEOUT,
};
use super::offsets::Seen;
use super::{Node, runtime};
use crate::engine::KeySpan;
use crate::range::{META_RANGE, Replica, StreamHold, floors_of};

/// The last thing that happened in a range, floors aside.
#[derive(Debug, Clone, Copy)]
pub(super) struct Activity {
    /// The applied index after it.
    applied: u64,
    /// When it was seen.
    at: Timestamp,
    /// When the oldest activity was seen that the safe point has not passed, or else `at`.
    unpassed: Timestamp,
    /// The last round has found new entries.
    was_written: bool,
}

impl Node {
    /// Raising floors takes an entry, which wakes the range. So that is done only if it frees
    /// many records or old versions, or if the range is being written anyway.
    pub(super) async fn raise_floors(&self, activity: &mut HashMap<RangeId, Activity>) {
        let now = self.ranges.clock.now();
        let (windows, oldest_read) = (self.windows(), self.oldest_read());
        let txn_floor = match Bug::FloorUnheeded.is_injected() {
            true => now,
            false => now.bound_before(TXN_FLOOR_LAG),
        };
        let (mut before, mut due) = (std::mem::take(activity), Vec::new());
        let led = self.led().into_iter().filter(|replica| replica.range != META_RANGE).collect();
        for (replica, has_records) in self.with_droppable_records(led, txn_floor).await {
            let (applied, floors) =
                (replica.applied_index(), floors_of(&replica.core.lock().state));
            let last = before.remove(&replica.range);
            let is_written = last.is_some_and(|last| last.applied != applied);
            let at = last.filter(|_| !is_written).map_or(now, |last| last.at);
            let unpassed = last.map(|last| last.unpassed).filter(|at| floors.safe_point < *at);
            let unpassed = unpassed.unwrap_or(at);
            let seen = Activity { applied, at, unpassed, was_written: is_written };
            let safe_point = self.given_up(&replica.span(), windows.as_deref(), now, oldest_read);
            activity.insert(replica.range, seen);
            if has_records
                || floors.safe_point < unpassed && unpassed < safe_point
                || is_written && last.is_some_and(|last| last.was_written)
            {
                due.push((replica, seen, safe_point));
            }
        }
        // Each look for records takes a thread.
        let looking = &Mutex::new(());
        for some in due.chunks(RANGES_AT_ONCE) {
            let raises = some.iter().map(|(replica, seen, safe_point)| async move {
                (
                    replica.range,
                    self.raise_floors_of(replica, *seen, (*safe_point, txn_floor), looking).await,
                )
            });
            activity.extend(join_all(raises).await);
        }
    }

    /// Raises the floors of one range, and returns its activity afterwards.
    async fn raise_floors_of(
        &self,
        replica: &Arc<Replica>,
        mut seen: Activity,
        (safe_point, txn_floor): (Timestamp, Timestamp),
        looking: &Mutex<()>,
    ) -> Activity {
        // One command drops some of the records below the floor.
        for _ in 0..DROPS_MAX {
            let deadline = Instant::now() + STEP_TIMEOUT;
            if replica.raise_floors(safe_point, txn_floor, deadline).await.is_err() {
                break;
            }
            // Any other entry since the last look counts as activity in the next round.
            seen.applied += 1;
            let _one_at_a_time = looking.lock().await;
            let found = self.with_droppable_records(vec![replica.clone()], txn_floor).await;
            if !found.iter().any(|(_, has_records)| *has_records) {
                break;
            }
        }
        seen
    }

    /// The GC windows of tables; `None` while they are not known.
    fn windows(&self) -> Option<Vec<(KeySpan, Duration)>> {
        self.gateway.get().map_or_else(|| Some(Vec::new()), |gateway| gateway.gc_windows())
    }

    /// The timestamp up to which old versions of a span may be dropped. Nothing is dropped while
    /// the windows are not known.
    fn given_up(
        &self,
        span: &KeySpan,
        windows: Option<&[(KeySpan, Duration)]>,
        now: Timestamp,
        oldest_read: Option<Timestamp>,
    ) -> Timestamp {
        let hold = self.stream_hold().filter(|_| !Bug::SlotsUnheld.is_injected());
        windows.map_or(Timestamp::ZERO, |windows| {
            safe_point(now, longest_window(span, windows, self.config.gc_window), oldest_read)
                .min(hold.map_or(Timestamp::MAX, |hold| hold.oldest))
        })
    }

    fn stream_hold(&self) -> Option<StreamHold> {
        self.gateway.get()?.stream_hold()
    }

    /// Makes the index of changes follow the slots (rule O2).
    pub(super) async fn follow_slots(&self) {
        let (Some(hold), ranges) = (self.stream_hold(), self.ranges.clone()) else { return };
        let follow = move || ranges.follow_slots(hold);
        if let Some(Err(why)) = runtime::blocking(self.config.workers_as_tasks, follow).await {
            self.fail(&why);
        }
    }

    /// The current safe point for a span.
    pub(super) fn safe_point_for(&self, span: &KeySpan) -> Timestamp {
        let now = self.ranges.clock.now();
        self.given_up(span, self.windows().as_deref(), now, self.oldest_read())
    }

    /// Each replica, and whether its records call for an entry that raises the floor to this one.
    async fn with_droppable_records(
        &self,
        replicas: Vec<Arc<Replica>>,
        floor: Timestamp,
    ) -> Vec<(Arc<Replica>, bool)> {
        let judge = move |replica: Arc<Replica>| {
            let is_due = match replica.droppable_records(floor, DROPPED_RECORDS_MIN) {
                0 => false,
                DROPPED_RECORDS_MIN => true,
                // A long GC window, or a reader, may hold the safe point back.
                _ => replica.droppable_records(floor.bound_before(SAFE_POINT_LAG), 1) > 0,
            };
            (replica, is_due)
        };
        let look = move || replicas.into_iter().map(judge).collect();
        runtime::blocking(self.config.workers_as_tasks, look).await.unwrap_or_default()
    }

    /// The oldest read timestamp of a running transaction, as far as nodes have reported.
    fn oldest_read(&self) -> Option<Timestamp> {
        let here = self.gateway.get().and_then(|gateway| gateway.oldest_read());
        let others = oldest_of(&self.seen.lock(), self.ranges.clock.monotonic());
        here.into_iter().chain(others).min()
    }
}

/// The oldest read timestamp that other nodes reported recently. A node that has been silent for a
/// while may be dead, and then has no readers.
fn oldest_of(seen: &HashMap<NodeId, Seen>, now: Duration) -> Option<Timestamp> {
    let lately = seen.values().filter(|seen| now.saturating_sub(seen.at) < READERS_REMEMBERED);
    lately.filter_map(|seen| seen.oldest_read).min()
}

/// How long old versions in a span stay readable: the longest of its windows, where keys without a
/// window use the node's.
fn longest_window(span: &KeySpan, windows: &[(KeySpan, Duration)], default: Duration) -> Duration {
    let ends_before = |end: &[u8]| !span.end.is_empty() && span.end.as_ref() <= end;
    let mut longest = Duration::ZERO;
    // Up to here every key has a window.
    let mut covered = &span.start;
    for (keys, window) in windows {
        if keys.end <= *covered || (!span.end.is_empty() && keys.start >= span.end) {
            continue;
        }
        if keys.start > *covered {
            longest = longest.max(default);
        }
        longest = longest.max(*window);
        covered = &keys.end;
    }
    match ends_before(covered) {
        true => longest,
        false => longest.max(default),
    }
}

/// The safe point stays behind the window and behind readers, but no reader holds it back for ever.
fn safe_point(now: Timestamp, window: Duration, oldest_read: Option<Timestamp>) -> Timestamp {
    let behind = now.bound_before(window);
    let held = oldest_read.unwrap_or(behind).max(now.bound_before(READERS_HOLD_MAX.max(window)));
    behind.min(held)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Duration = Duration::from_secs(600);

    fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    fn at(n: u64) -> Timestamp {
        Timestamp::from_duration(secs(n))
    }

    #[test]
    fn a_range_keeps_versions_for_the_longest_window_in_it() {
        let windows = [
            (KeySpan::new("c", "d"), secs(60)),
            (KeySpan::new("d", "e"), secs(90)),
            (KeySpan::new("m", "n"), secs(3_600)),
        ];
        let longest = |start: &'static str, end: &'static str| {
            longest_window(&KeySpan::new(start, end), &windows, OWN)
        };
        assert_eq!(longest("c", "d"), secs(60));
        assert_eq!(longest("c1", "c2"), secs(60));
        assert_eq!(longest("c", "e"), secs(90));
        assert_eq!(longest("b", "d"), OWN);
        assert_eq!(longest("c", "f"), OWN);
        assert_eq!(longest("e", "m"), OWN);
        assert_eq!(longest("e", "m1"), secs(3_600));
        assert_eq!(longest("", ""), secs(3_600));
        assert_eq!(longest("n", ""), OWN);
        assert_eq!(longest_window(&KeySpan::new("", ""), &[], OWN), OWN);
    }

    #[test]
    fn a_reader_holds_the_safe_point_for_a_day() {
        let now = at(1_000_000);
        assert_eq!(safe_point(now, OWN, None), now.bound_before(OWN));
        assert_eq!(safe_point(now, OWN, Some(at(999_900))), now.bound_before(OWN));
        assert_eq!(safe_point(now, OWN, Some(at(990_000))), at(990_000));
        assert_eq!(safe_point(now, OWN, Some(at(3))), now.bound_before(READERS_HOLD_MAX));
        // A window may be longer than a day.
        let window = READERS_HOLD_MAX * 7;
        assert_eq!(safe_point(now, window, Some(at(3))), now.bound_before(window));
    }

    #[test]
    fn what_a_node_that_is_gone_has_read_is_forgotten() {
        let seen = |at, oldest_read| Seen {
            disk_full: None,
            disk_room: None,
            at,
            offset: crate::node::offsets::Offset { us: 0, error_us: 0 },
            time: Default::default(),
            refused: false,
            leads: true,
            oldest_read,
            newest_format: 1,
        };
        let all = HashMap::from([
            (NodeId(2), seen(secs(100), Some(at(50)))),
            (NodeId(3), seen(secs(150), Some(at(70)))),
            (NodeId(4), seen(secs(150), None)),
        ]);
        assert_eq!(oldest_of(&all, secs(155)), Some(at(50)));
        assert_eq!(oldest_of(&all, secs(100) + READERS_REMEMBERED), Some(at(70)));
        assert_eq!(oldest_of(&HashMap::new(), secs(100)), None);
    }
}
