//! The destination of a simulation's backups, in memory.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_backup_store::Store;
use quorate_planner::error::{SqlError, SqlState};

/// The files by folder and name.
#[derive(Default)]
pub struct Shelf(Mutex<BTreeMap<String, BTreeMap<String, Bytes>>>);

#[async_trait]
impl Store for Shelf {
    async fn create(&self, folder: &str) -> Result<(), SqlError> {
        self.0.lock().entry(folder.to_owned()).or_default();
        Ok(())
    }

    async fn put(&self, folder: &str, file: &str, bytes: Bytes) -> Result<(), SqlError> {
        self.0.lock().entry(folder.to_owned()).or_default().insert(file.to_owned(), bytes);
        Ok(())
    }

    async fn get(&self, folder: &str, file: &str) -> Result<Bytes, SqlError> {
        let found = self.0.lock().get(folder).and_then(|files| files.get(file).cloned());
        found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_FILE, format!("no {folder}/{file}")))
    }

    async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, SqlError> {
        let folders = self.0.lock();
        let files = folders.get(folder).into_iter().flatten();
        Ok(files.map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect())
    }

    async fn delete(&self, folder: &str, file: &str) -> Result<(), SqlError> {
        self.0.lock().retain(|name, files| {
            name != folder || files.remove(file).is_none() || !files.is_empty()
        });
        Ok(())
    }

    async fn folders(&self) -> Result<Vec<String>, SqlError> {
        Ok(self.0.lock().keys().cloned().collect())
    }
}
