//! [`history`]: the changes to the keys of a span between two timestamps, for backups that can be
//! restored to any timestamp between them (rule Z2).

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_txn::apply::ViewError;
use quorate_txn::leader::DecidedLock;
use quorate_txn::state::cf_bound;

use super::engine_failed;
use super::read::{first_interval_after, interval_at, value_of};
use super::version::read_version;
use crate::engine::{Cf, EngineSnapshot, KeySpan};

/// From a timestamp on, a key had this value, or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// The timestamp.
    pub ts: Timestamp,
    /// The value.
    pub value: Option<Bytes>,
}

/// What [`history`] found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// Ordered by key and time. The first event of each changed key gives its value at `since`,
    /// unless it did not exist then.
    pub events: Vec<Event>,
    /// The events are complete from this timestamp on.
    pub since: Timestamp,
    /// The first key that was not read.
    pub rest: Option<Bytes>,
}

/// What happened to the keys of a span after `since` and until `upto`, in about `bytes_max` bytes:
/// keys that do not fit are left for later, and of a single key that does not fit, what is oldest.
///
/// # Errors
/// [`ViewError`]: stop the node.
pub fn history(
    view: &dyn EngineSnapshot,
    span: &KeySpan,
    (since, upto): (Timestamp, Timestamp),
    decided: &[DecidedLock],
    bytes_max: usize,
) -> Result<History, ViewError> {
    let mut found = ended(view, span, (since, upto), bytes_max)?;
    let end = found.rest.clone().unwrap_or_else(|| span.end.clone());
    let span = KeySpan::new(span.start.clone(), end);
    let is_decided = |key: &[u8]| decided.iter().any(|lock| lock.key == key);
    let mut latest = view.iter(Cf::Latest, &span.start, &span.end);
    latest.seek_first();
    while let Some((key, bytes)) = latest.item() {
        let event = read_version(bytes, |version| {
            let ts = version.commit_ts;
            (ts <= upto && (ts > since || is_decided(key))).then(|| Event {
                key: Bytes::copy_from_slice(key),
                ts,
                value: Some(Bytes::copy_from_slice(version.value)),
            })
        })?;
        found.events.extend(event);
        latest.next();
    }
    latest.status().map_err(engine_failed)?;
    for lock in decided.iter().filter(|lock| span.contains(&lock.key)) {
        if let Some(value) = value_of(view, lock)? {
            found.events.push(Event { key: lock.key.clone(), ts: lock.commit_ts, value });
        }
    }
    found.events.sort_by(|a, b| {
        let order = |event: &Event| (event.ts, event.value.is_some());
        a.key.cmp(&b.key).then_with(|| order(a).cmp(&order(b)))
    });
    // A version that another one replaced did not end in nothing: the later of two is kept.
    found.events.dedup_by(|later, kept| {
        let replaces = later.key == kept.key && later.ts == kept.ts;
        if replaces {
            std::mem::swap(later, kept);
        }
        replaces
    });
    Ok(found)
}

/// The versions that are not the current ones, and their ends.
fn ended(
    view: &dyn EngineSnapshot,
    span: &KeySpan,
    (since, upto): (Timestamp, Timestamp),
    bytes_max: usize,
) -> Result<History, ViewError> {
    let mut found = History { events: Vec::new(), since, rest: None };
    let events = &mut found.events;
    // Where the events of the present key begin.
    let (mut versions, mut bytes) = (0, 0);
    let mut iter = view.iter(Cf::History, &cf_bound(&span.start), &cf_bound(&span.end));
    iter.seek_first();
    while let Some((key, interval)) = interval_at(&*iter)? {
        iter.next();
        if interval.end <= found.since || interval.start > upto {
            continue;
        }
        let whole = match interval.is_difference {
            true => first_interval_after(view, &key, interval.start)?,
            false => Some(interval),
        };
        let Some(interval) = whole else { continue };
        if events.last().is_some_and(|last| last.key != key) {
            versions = events.len();
        }
        bytes += 2 * key.len() + interval.value.len();
        events.push(Event { key: key.clone(), ts: interval.start, value: Some(interval.value) });
        if interval.end <= upto {
            events.push(Event { key: key.clone(), ts: interval.end, value: None });
        }
        if bytes > bytes_max && versions > 0 {
            events.truncate(versions);
            found.rest = Some(key);
            break;
        }
        if bytes > bytes_max {
            let half = events.len() / 2;
            found.since = events[half].ts.max(since);
            events.drain(..half);
            bytes /= 2;
        }
    }
    Ok(found)
}
