//! Starts scheduled backups when they are due. Every gateway runs one scheduler; the invariants are
//! those of `schedules`.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_kvclient::KvClient;
use quorate_kvclient::active_readers::Reader;
use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlError;
use quorate_proto::Timestamp;
use quorate_services::schema::builds::Builds;

use super::export::Backups;
use super::schedules::{Schedule, Schedules};
use super::{Wanted, retention};

/// Checks the schedules, and keeps the history that their next backups need.
pub struct Scheduler {
    kv: Arc<KvClient>,
    builds: Arc<Builds>,
    schedules: Arc<Schedules>,
    backups: Arc<Backups>,
    /// Since when each schedule has been marked as running without a gateway that runs it.
    orphans: BTreeMap<u64, Duration>,
    /// Readers that hold back garbage collection at the timestamp of each schedule's last backup.
    held: BTreeMap<u64, (Timestamp, Reader)>,
}

impl Scheduler {
    /// A scheduler that has not looked at the schedules yet.
    pub fn new(
        kv: &Arc<KvClient>,
        builds: &Arc<Builds>,
        schedules: &Arc<Schedules>,
        backups: &Arc<Backups>,
    ) -> Self {
        Self {
            kv: kv.clone(),
            builds: builds.clone(),
            schedules: schedules.clone(),
            backups: backups.clone(),
            orphans: BTreeMap::default(),
            held: BTreeMap::default(),
        }
    }

    /// Checks the schedules once, and starts due backups in the background.
    pub async fn check(&mut self) {
        let Ok(schedules) = self.schedules.list().await else { return };
        let ids: BTreeSet<u64> = schedules.iter().map(|schedule| schedule.id).collect();
        self.held.retain(|id, _| ids.contains(id));
        self.orphans.retain(|id, _| ids.contains(id));
        let now = self.kv.clock().now();
        for schedule in schedules {
            self.hold_history(&schedule);
            self.backups.newest.fetch_max(schedule.last.unwrap_or_default().0, Ordering::Relaxed);
            if schedule.running.is_some() {
                let monotonic = self.kv.clock().monotonic();
                let since = self.orphans.entry(schedule.id).or_insert(monotonic);
                if !self.builds.is_abandoned(ObjectId(schedule.id), since).await {
                    continue;
                }
            }
            self.orphans.remove(&schedule.id);
            let Some(wanted) = schedule.due(now) else { continue };
            match self.schedules.begin_scheduled(&schedule, now).await {
                Ok(true) => self.make_scheduled(schedule, wanted),
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, name = schedule.name, "it is begun later"),
            }
        }
    }

    /// Retains the row versions written since the last backup.
    fn hold_history(&mut self, schedule: &Schedule) {
        let wanted = schedule.last.filter(|_| schedule.history && !schedule.paused);
        let held = self.held.get(&schedule.id).map(|(timestamp, _)| *timestamp);
        if wanted == held {
            return;
        }
        self.held.remove(&schedule.id);
        if let Some(timestamp) = wanted {
            self.held.insert(schedule.id, (timestamp, self.kv.running.enter(timestamp)));
        }
    }

    /// Runs a backup in the background and records its outcome.
    fn make_scheduled(&self, schedule: Schedule, wanted: Wanted) {
        let building = self.builds.begin(ObjectId(schedule.id));
        let (backups, schedules) = (self.backups.clone(), self.schedules.clone());
        runtime::spawn(async move {
            let _building = building;
            // After a panic the schedule must show an error, too.
            let backup = AssertUnwindSafe(backups.backup(&schedule.tables, &schedule.url, wanted));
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
                tracing::warn!(%error, name = schedule.name, "old backups are not deleted");
            }
            if let Err(error) =
                schedules.end_scheduled(&schedule, wanted, timestamp, not_deleted).await
            {
                tracing::warn!(%error, name = schedule.name, "the end of a backup is not noted");
            }
        });
    }
}
