//! The recent writers of keys, so that a conflict error can name the writer. This is only
//! diagnostic: it decides nothing, and is lost with the leader.

use std::collections::VecDeque;
use std::hash::BuildHasher as _;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::quality::FixedState;
use quorate_proto::{Timestamp, pb};

/// Writes remembered.
const WRITES_MAX: usize = 1_024;

/// The last writes, the oldest first. Every commit adds to them and only conflicts search them, so
/// they have no index.
#[derive(Debug, Default)]
pub struct RecentWriters(VecDeque<RecentWrite>);

#[derive(Debug)]
struct RecentWrite {
    key_hash: u64,
    ts: Timestamp,
    who: Option<Arc<pb::LockOwner>>,
}

pub(super) fn hash_of(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

impl RecentWriters {
    /// Records a write of these keys at this time or later. An unknown writer is recorded too, so
    /// that no transaction is named for another's write.
    pub fn note<'a>(
        &mut self,
        who: Option<&pb::LockOwner>,
        keys: impl ExactSizeIterator<Item = &'a Bytes>,
        ts: Timestamp,
    ) {
        let (who, skipped) = (who.cloned().map(Arc::new), keys.len().saturating_sub(WRITES_MAX));
        for key in keys.skip(skipped) {
            if self.0.len() == WRITES_MAX {
                self.0.pop_front();
            }
            self.0.push_back(RecentWrite { key_hash: hash_of(key), ts, who: who.clone() });
        }
    }

    /// The writer of a key's event, if known.
    pub fn writer(&self, key: &[u8], event: Timestamp) -> Option<&pb::LockOwner> {
        let key_hash = hash_of(key);
        let last = self.0.iter().rfind(|write| write.key_hash == key_hash)?;
        last.who.as_deref().filter(|_| last.ts <= event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(statement: &str) -> pb::LockOwner {
        pb::LockOwner { statement: statement.to_owned().into(), ..pb::LockOwner::default() }
    }

    fn writer(recent: &RecentWriters, key: &str, at: u64) -> Option<String> {
        recent
            .writer(key.as_bytes(), Timestamp(at))
            .map(|who| String::from_utf8_lossy(&who.statement).into())
    }

    #[test]
    fn the_last_writer_of_a_key_is_known_and_old_ones_are_forgotten() {
        let mut recent = RecentWriters::default();
        let (a, b) = (Bytes::from("a"), Bytes::from("b"));
        recent.note(Some(&who("first")), [&a, &b].into_iter(), Timestamp(5));
        recent.note(Some(&who("second")), [&a].into_iter(), Timestamp(7));
        assert_eq!(writer(&recent, "a", 8).as_deref(), Some("second"));
        // An earlier event belongs to another writer.
        assert_eq!(writer(&recent, "a", 6), None);
        assert_eq!(writer(&recent, "b", 5).as_deref(), Some("first"));
        let others: Vec<Bytes> =
            (0..WRITES_MAX - 1).map(|n| Bytes::from(format!("k{n}"))).collect();
        recent.note(Some(&who("many")), others.iter(), Timestamp(9));
        assert_eq!(writer(&recent, "b", 5), None);
        assert_eq!(writer(&recent, "a", 8).as_deref(), Some("second"));
        recent.note(Some(&who("one more")), [&b].into_iter(), Timestamp(10));
        assert_eq!(writer(&recent, "a", 8), None);
        recent.note(None, [&b].into_iter(), Timestamp(11));
        assert_eq!(writer(&recent, "b", 12), None);
        assert!(recent.0.len() <= WRITES_MAX);
    }
}
