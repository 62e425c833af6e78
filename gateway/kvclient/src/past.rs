//! Checks for historical reads. A table keeps old versions for its window, and has its storage only
//! since it was created or truncated. Before that its keys hold nothing, which must not look like
//! an empty table.
//!
//! A definition records the time of the statement that gave the table its storage, but the storage
//! is only valid from the commit, whose timestamp is unknown when the definition is written. So the
//! catalog at the read timestamp decides. Its answer is cached and also serves later timestamps.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::Timestamp;
use quorate_types::error::SqlError;

use super::errors::too_old;
use super::snapshot::Past;
use super::txn::Txn;
use super::{History, KvClient};

/// The most storages in the cache.
const REMEMBERED_MAX: usize = 10_000;

/// For each storage, a timestamp from which it is known to belong to its table.
#[derive(Debug, Default)]
pub(super) struct Storages(Mutex<BTreeMap<ObjectId, Timestamp>>);

impl Storages {
    /// Whether the storage is known to have belonged to its table at this timestamp.
    fn is_known(&self, storage: ObjectId, timestamp: Timestamp) -> bool {
        self.0.lock().get(&storage).is_some_and(|since| *since <= timestamp)
    }

    /// Records that the storage belonged to its table at this timestamp, and still does.
    fn remember(&self, storage: ObjectId, timestamp: Timestamp) {
        let mut known = self.0.lock();
        if known.len() >= REMEMBERED_MAX {
            known.clear();
        }
        let since = known.entry(storage).or_insert(timestamp);
        *since = timestamp.min(*since);
    }
}

impl Txn {
    /// Checks that the tables of these keys still have their versions at the historical timestamp,
    /// and retains them from now on.
    ///
    /// # Errors
    /// `72000` if a table does not, and any error from reading the catalog.
    pub(super) async fn check_past(
        &self,
        keys: impl Iterator<Item = &[u8]> + Send,
        past: Past,
    ) -> Result<(), SqlError> {
        let found = keys.filter_map(|key| Some((key, self.kv.sql.history(key)?)));
        let found: Vec<(&[u8], History)> = found.collect();
        for (_, history) in &found {
            check_window(history, past)?;
        }
        self.hold_versions(past.timestamp);
        for (key, history) in &found {
            self.check_storage(key, history, past.timestamp).await?;
        }
        Ok(())
    }

    async fn check_storage(
        &self,
        key: &[u8],
        history: &History,
        timestamp: Timestamp,
    ) -> Result<(), SqlError> {
        let KvClient { storages, sql, .. } = &*self.kv;
        if storages.is_known(history.storage, timestamp) {
            return Ok(());
        }
        let definition = self.stored_value(history.definition.clone()).await?;
        if !sql.had_storage(key, definition.as_deref())? {
            let History { table, .. } = history;
            return Err(
                too_old().with_detail(format!("Table \"{table}\" was created or truncated later."))
            );
        }
        storages.remember(history.storage, timestamp);
        Ok(())
    }
}

/// The checks that need no request.
fn check_window(history: &History, past: Past) -> Result<(), SqlError> {
    let History { table, window, since, .. } = history;
    if past.timestamp < past.begun.bound_before(*window) {
        let kept = window.as_secs();
        return Err(too_old()
            .with_detail(format!("Old versions of table \"{table}\" are kept for {kept} seconds."))
            .with_hint("ALTER TABLE … SET (gc_window = …) changes that for versions to come."));
    }
    if past.timestamp < *since {
        let later = (since.to_duration() - past.timestamp.to_duration()).as_secs_f64();
        return Err(too_old().with_detail(format!(
            "Table \"{table}\" was created or truncated {later:.3} seconds after that moment."
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storage_that_was_found_is_there_from_then_on() {
        let (storages, storage) = (Storages::default(), ObjectId(7));
        assert!(!storages.is_known(storage, Timestamp(u64::MAX)));
        storages.remember(storage, Timestamp(20));
        assert!(storages.is_known(storage, Timestamp(20)));
        assert!(!storages.is_known(storage, Timestamp(19)));
        storages.remember(storage, Timestamp(30));
        assert!(storages.is_known(storage, Timestamp(20)), "it does not become younger");
        storages.remember(storage, Timestamp(10));
        assert!(storages.is_known(storage, Timestamp(10)));
        assert!(!storages.is_known(ObjectId(8), Timestamp(30)));
    }
}
