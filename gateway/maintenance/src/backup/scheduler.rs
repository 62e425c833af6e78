//! Starts scheduled backups when they are due. The invariants are those of `schedules`.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_kvclient::active_readers::Reader;
use quorate_kvclient::{claims, runtime};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlError;
use quorate_proto::Timestamp;
use quorate_services::schema::builds::Builds;

use super::export::Backups;
use super::schedules::Schedule;
use super::{Wanted, retention};

/// Since when each schedule has been marked as running without a gateway that runs it.
pub type DeadBackups = BTreeMap<u64, Duration>;
/// Readers that hold back garbage collection at the timestamps of the last backups.
pub type HeldHistory = BTreeMap<Timestamp, Reader>;

impl Backups {
    /// Retains the row versions that the next scheduled backups need. Every gateway does this.
    pub async fn hold_history(&self, held: &mut HeldHistory) -> Result<(), SqlError> {
        let mut wanted = BTreeSet::new();
        for schedule in self.schedules.list().await? {
            self.newest.fetch_max(schedule.last.unwrap_or_default().0, Ordering::Relaxed);
            wanted.extend(schedule.last.filter(|_| schedule.history && !schedule.paused));
        }
        for last in &wanted {
            held.entry(*last).or_insert_with(|| self.kv.running.enter(*last));
        }
        held.retain(|last, _| wanted.contains(last));
        Ok(())
    }

    /// Starts the due backups in the background.
    pub async fn start_due(
        self: &Arc<Self>,
        builds: &Builds,
        dead: &mut DeadBackups,
    ) -> Result<(), SqlError> {
        let schedules = self.schedules.list().await?;
        dead.retain(|id, _| schedules.iter().any(|schedule| schedule.id == *id));
        let now = self.kv.clock().now();
        for schedule in schedules {
            if schedule.running.is_some() {
                let since = dead.entry(schedule.id).or_insert(self.kv.clock().monotonic());
                if !builds.is_abandoned(ObjectId(schedule.id), since).await {
                    continue;
                }
            }
            dead.remove(&schedule.id);
            if let Some(wanted) = schedule.due(now)
                && self.schedules.begin_scheduled(&schedule, now).await?
            {
                self.make_scheduled(builds, schedule, wanted);
            }
        }
        Ok(())
    }

    /// Runs a backup in the background and records its outcome.
    fn make_scheduled(self: &Arc<Self>, builds: &Builds, schedule: Schedule, wanted: Wanted) {
        let building = builds.begin(ObjectId(schedule.id));
        let backups = self.clone();
        runtime::spawn(claims::under(claims::held(), async move {
            let _building = building;
            // After a panic the schedule must show an error, too.
            let backup = AssertUnwindSafe(async {
                let shared = backups.schedules.check_shared(&schedule).await;
                shared.inspect_err(|_| _ = backups.failures.fetch_add(1, Ordering::Relaxed))?;
                backups.backup(&schedule.tables, &schedule.url, wanted).await
            });
            let made = backup.catch_unwind().await;
            let made = made.unwrap_or_else(|_| Err(SqlError::internal("the backup panicked")));
            match &made {
                Ok((_, warnings)) => warnings.iter().for_each(|warning| {
                    tracing::warn!(name = schedule.name, "{}", warning.message);
                }),
                Err(error) => {
                    tracing::warn!(%error, name = schedule.name, "a scheduled backup failed");
                }
            }
            let timestamp = made.map(|(summary, _)| summary.timestamp);
            let not_deleted = match timestamp {
                Ok(made) => retention::apply(&schedule, &backups.cluster_id(), made).await.err(),
                Err(_) => None,
            };
            if let Some(error) = &not_deleted {
                backups.retention_failures.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%error, name = schedule.name, "old backups are not deleted");
            }
            if let Err(error) =
                backups.schedules.end_scheduled(&schedule, wanted, timestamp, not_deleted).await
            {
                tracing::warn!(%error, name = schedule.name, "the end of a backup is not noted");
            }
        }));
    }
}
