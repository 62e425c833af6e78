//! Restore markers. Tables that are being restored are not in the catalog yet. A row of the system
//! keyspace records their ids, so that the data of a dead restore can be found and deleted.
//!
//! # Invariants
//! * The marker is written before the first row of the tables.
//! * The transaction that makes the tables visible also deletes the marker, and fails if the marker
//!   is flagged as given up or is missing.
//! * Otherwise the marker is deleted only when no data is left under its ids, and no commit from
//!   before the flag can still be admitted (rule P6).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::internal::delete_all;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_services::schema::builds::{BuildGuard, Builds};
use quorate_services::schema::garbage::Restores;
use quorate_txn::keys::{self, SystemClass};
use serde::{Deserialize, Serialize};

use crate::config::LATE_COMMIT_WINDOW;

/// The ids of tables that are being restored and are not visible yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RestoreMarker {
    /// The id of the first storage, from which that of its table follows.
    pub first: u64,
    /// The number of ids.
    pub count: u64,
    /// Nonzero once the restore was given up; incremented if the restore wrote more after that.
    given_up: u32,
}

/// Since when each marker has been seen without a gateway that runs its restore.
pub type DeadRestores = BTreeMap<RestoreMarker, Duration>;

impl RestoreMarker {
    /// A marker for `count` ids from `first` on.
    pub fn new(first: u64, count: u64) -> Self {
        Self { first, count, given_up: 0 }
    }

    fn key(&self) -> Bytes {
        keys::system_key(SystemClass::RestoreMarkers, &self.first.to_be_bytes())
    }

    fn put(&self) -> Result<WriteOp, SqlError> {
        let value = serde_json::to_vec(self).map_err(|e| SqlError::internal(e.to_string()))?;
        Ok(WriteOp::put(self.key(), value))
    }

    /// Deletes the marker in the transaction that makes the tables visible.
    ///
    /// # Errors
    /// `55000` if the restore was given up.
    pub async fn reveal(&self, txn: &Txn) -> Result<(), SqlError> {
        if self.stored(txn).await? != Some(*self) {
            return Err(given_up());
        }
        txn.write(WriteOp::delete(self.key()))
    }

    async fn stored(&self, txn: &Txn) -> Result<Option<Self>, SqlError> {
        let value = txn.get(vec![self.key()]).await?.pop().flatten();
        value.map(|value| decode(&value)).transpose()
    }
}

fn decode(value: &[u8]) -> Result<RestoreMarker, SqlError> {
    serde_json::from_slice(value)
        .map_err(|error| SqlError::corrupt(format!("the row of a restore is damaged: {error}")))
}

fn given_up() -> SqlError {
    let message = "the restore was given up: this node did not answer the others for too long";
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail("Nothing of it is visible.")
}

/// Stores the markers of running restores, and cleans up after restores that died.
pub struct RestoreMarkers {
    kv: Arc<KvClient>,
    builds: Arc<Builds>,
}

#[async_trait::async_trait]
impl Restores for RestoreMarkers {
    async fn storage(&self) -> Result<Vec<Span>, SqlError> {
        let span = |marker: RestoreMarker| {
            Span::new(
                keys::table_prefix(marker.first),
                keys::table_prefix(marker.first + marker.count),
            )
        };
        Ok(self.list().await?.into_iter().map(span).collect())
    }
}

impl RestoreMarkers {
    /// Creates the service of one gateway.
    pub fn new(kv: &Arc<KvClient>, builds: &Arc<Builds>) -> Arc<Self> {
        Arc::new(Self { kv: kv.clone(), builds: builds.clone() })
    }

    /// Stores the marker. The restore counts as running until the guard is dropped.
    pub async fn create(&self, marker: &RestoreMarker) -> Result<BuildGuard, SqlError> {
        let building = self.builds.begin(ObjectId(marker.first));
        self.store_marker(marker).await?;
        Ok(building)
    }

    async fn store_marker(&self, marker: &RestoreMarker) -> Result<(), SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        txn.write(marker.put()?)?;
        txn.commit_writes().await
    }

    /// Checks that the restore has not been given up. If it has, updates the marker so that the
    /// later writes are deleted too.
    pub async fn check(&self, marker: &RestoreMarker) -> Result<(), SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        match marker.stored(&txn).await? {
            Some(stored) if stored == *marker => Ok(()),
            stored => {
                let mark = stored.map_or(marker.given_up, |stored| stored.given_up) + 1;
                self.store_marker(&RestoreMarker { given_up: mark, ..*marker }).await?;
                Err(given_up())
            }
        }
    }

    /// Checks once for dead restores, and gives them up: first the marker is flagged and the data
    /// deleted; once no late commit can arrive, the data is deleted again, and then the marker.
    pub async fn check_dead_restores(&self, dead: &mut DeadRestores) -> Result<(), SqlError> {
        let restores = self.list().await?;
        dead.retain(|marker, _| restores.contains(marker));
        let now = self.kv.clock().monotonic();
        let mut outcome = Ok(());
        for marker in restores {
            let since = dead.entry(marker).or_insert(now);
            let too_early = marker.given_up > 0 && now.saturating_sub(*since) < LATE_COMMIT_WINDOW;
            if !too_early && self.builds.is_abandoned(ObjectId(marker.first), since).await {
                // Other gateways now see that the clean-up is in progress.
                let _building = self.builds.begin(ObjectId(marker.first));
                outcome = outcome.and(self.give_up(marker).await);
            }
        }
        outcome
    }

    /// The markers of all running and dead restores.
    pub async fn list(&self) -> Result<Vec<RestoreMarker>, SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        let all = Span::of_prefix(keys::system_prefix(SystemClass::RestoreMarkers));
        txn.scan_all(all).await?.iter().map(|(_, value)| decode(value)).collect()
    }

    /// Takes the next step in giving up a restore.
    pub async fn give_up(&self, marker: RestoreMarker) -> Result<(), SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        if marker.stored(&txn).await? != Some(marker) {
            // Another gateway took the step first, or the tables have become visible.
            return Ok(());
        }
        if marker.given_up == 0 {
            tracing::warn!(first = marker.first, "takes back a restore that died");
            txn.write(RestoreMarker { given_up: 1, ..marker }.put()?)?;
            txn.commit_writes().await?;
        }
        for id in marker.first..marker.first + marker.count {
            let prefix = keys::table_prefix(id);
            delete_all(&self.kv, Span::new(prefix.clone(), keys::prefix_end(&prefix))).await?;
        }
        if marker.given_up > 0 {
            txn.write(WriteOp::delete(marker.key()))?;
            txn.commit_writes().await?;
        }
        Ok(())
    }
}
