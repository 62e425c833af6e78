//! The recent events of the catalog's keys. Every gateway asks again and again what has changed in
//! the catalog (rule D6), and the leader answers from here without a scan.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};

use crate::apply::Mutation;
use crate::keys::{SystemClass, prefix_end, system_prefix};

/// The most events that are remembered. An update makes two.
const EVENTS_MAX: usize = 2_048;

/// The last events that a leader has applied.
///
/// # Invariants
/// * Every applied event of the range's catalog keys is in `events`, or not later than `forgotten`,
///   or was applied before this memory began and is not later than `inherited`.
#[derive(Debug)]
pub struct CatalogEvents {
    prefix: Bytes,
    events: VecDeque<(Timestamp, Bytes)>,
    forgotten: Timestamp,
    /// `None` until the stored rows have been looked at.
    inherited: Option<Timestamp>,
}

impl Default for CatalogEvents {
    fn default() -> Self {
        let prefix = system_prefix(SystemClass::Catalog);
        Self { prefix, events: VecDeque::new(), forgotten: Timestamp::ZERO, inherited: None }
    }
}

impl CatalogEvents {
    /// The prefix of the catalog's keys.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    /// Records an applied mutation if it is an event of the catalog.
    pub fn note(&mut self, mutation: &Mutation) {
        let (key, at) = match mutation {
            Mutation::PutLatest { key, version } => (key, version.commit_ts),
            Mutation::PutInterval { key, interval } => (key, interval.end),
            _ => return,
        };
        if !key.starts_with(&self.prefix) {
            return;
        }
        if self.events.len() == EVENTS_MAX
            && let Some((oldest, _)) = self.events.pop_front()
        {
            self.forgotten = self.forgotten.max(oldest);
        }
        // A slice would keep the whole log entry alive.
        self.events.push_back((at, Bytes::copy_from_slice(key)));
    }

    /// Whether [`Self::inherit`] has been called.
    pub fn has_inherited(&self) -> bool {
        self.inherited.is_some()
    }

    /// Records that the stored rows have no event after a timestamp.
    pub fn inherit(&mut self, newest: Timestamp) {
        self.inherited = Some(newest);
    }

    /// The keys with an event after a timestamp; `None` if they may not all be known.
    pub fn keys_after(&self, after: Timestamp) -> Option<impl Iterator<Item = &Bytes>> {
        let later = self.events.iter().filter(move |(at, _)| *at > after);
        (after >= self.inherited?.max(self.forgotten)).then(|| later.map(|(_, key)| key))
    }

    /// Whether a check is of the whole catalog, and is known to find no event (rule D9).
    pub fn proves(&self, check: &pb::ReadCheck) -> bool {
        check.start == self.prefix
            && check.end == prefix_end(&self.prefix)
            && self
                .keys_after(Timestamp(check.read_at))
                .is_some_and(|mut keys| keys.next().is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::system_key;
    use crate::state::Version;

    fn put(key: Bytes, at: u64) -> Mutation {
        let (commit_ts, value) = (Timestamp(at), Bytes::new());
        Mutation::PutLatest { key, version: Version { commit_ts, local_ts: commit_ts, value } }
    }

    #[test]
    fn the_keys_are_given_only_if_all_are_known() {
        let (mut events, key) = (CatalogEvents::default(), system_key(SystemClass::Catalog, b"k"));
        let count = |events: &CatalogEvents, after| {
            events.keys_after(Timestamp(after)).map(Iterator::count)
        };
        events.note(&put(key.clone(), 20));
        events.note(&put(Bytes::from("a row"), 21));
        assert_eq!(count(&events, 15), None);
        events.inherit(Timestamp(10));
        assert_eq!([9, 10, 20].map(|after| count(&events, after)), [None, Some(1), Some(0)]);
        (0..EVENTS_MAX).for_each(|_| events.note(&put(key.clone(), 30)));
        assert_eq!([19, 20].map(|after| count(&events, after)), [None, Some(EVENTS_MAX)]);
    }

    #[test]
    fn a_check_of_the_catalog_is_proven_only_without_a_later_event() {
        let mut events = CatalogEvents::default();
        let (start, end) = (events.prefix.clone(), prefix_end(&events.prefix));
        let check = |read_at| pb::ReadCheck {
            start: start.clone(),
            end: end.clone(),
            read_at,
            ..pb::ReadCheck::default()
        };
        assert!(!events.proves(&check(20)));
        events.inherit(Timestamp(10));
        events.note(&put(system_key(SystemClass::Catalog, b"k"), 20));
        assert_eq!([9, 19, 20].map(|at| events.proves(&check(at))), [false, false, true]);
        assert!(!events.proves(&pb::ReadCheck { end: Bytes::from_static(b"\xff"), ..check(20) }));
    }
}
