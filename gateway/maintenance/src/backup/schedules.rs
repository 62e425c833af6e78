//! Backup schedules. Each schedule is a row of the system keyspace. The owner of a task checks
//! them, and runs the backups that are due.
//!
//! # Invariants
//! * *A schedule runs one backup at a time.* A gateway records the start in the row, in a
//!   transaction that fails if another gateway was first.
//! * *The backup of a dead gateway is restarted.* The row then shows a running backup that no
//!   gateway reports as in progress ([`quorate_services::schema::abandoned`]).
//! * *History has no gap between two backups.* All gateways hold a reader at the timestamp of the
//!   last backup until the next one exists, so no later version is garbage-collected.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::time::crontab;
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_proto::Timestamp;
use quorate_services::cluster::Cluster;
use quorate_txn::keys::{self, SystemClass};
use serde::{Deserialize, Serialize};

use super::{Retention, Wanted, statement};

/// A schedule, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The name of the schedule.
    pub name: String,
    /// The id under which a gateway reports the backup as in progress.
    pub id: u64,
    /// The tables to back up; all if empty.
    pub tables: Vec<QualifiedName>,
    /// The destination.
    pub url: String,
    /// Every backup is a full one.
    pub always_full: bool,
    /// Backups include the revision history.
    pub history: bool,
    /// The times of backups, as a crontab line in UTC.
    pub recurring: String,
    /// The times of full backups.
    pub full: Option<String>,
    /// The schedule is paused.
    pub paused: bool,
    /// The time from which the next run is computed: creation, resumption, or the end of the last
    /// backup.
    pub since: Timestamp,
    /// The time from which the next full backup is computed.
    pub full_since: Timestamp,
    /// The start of the running backup.
    pub running: Option<Timestamp>,
    /// The timestamp of the last backup.
    pub last: Option<Timestamp>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// Which of its backups stay; all if `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
}

fn next_time(line: &str, after: Timestamp) -> Result<Option<Timestamp>, SqlError> {
    let next = crontab::next_time(line, after.to_duration().as_secs())?;
    Ok(next.map(|seconds| Timestamp::from_duration(Duration::from_secs(seconds))))
}

fn key(name: &str) -> Bytes {
    keys::system_key(SystemClass::Schedules, name.as_bytes())
}

fn decode(value: &[u8]) -> Result<Schedule, SqlError> {
    serde_json::from_slice(value)
        .map_err(|error| SqlError::corrupt(format!("the row of a schedule is damaged: {error}")))
}

/// `42704`
pub fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("schedule \"{name}\" does not exist"))
        .with_hint("SHOW SCHEDULES lists them.")
}

impl Schedule {
    /// The `BACKUP` statement that the schedule runs.
    pub fn statement(&self) -> String {
        statement(
            &self.tables,
            &self.url,
            Wanted { changes: !self.always_full, history: self.history },
        )
    }

    /// The time of the next backup; `None` while the schedule is paused.
    pub fn next(&self) -> Option<Timestamp> {
        if self.paused {
            return None;
        }
        next_time(&self.recurring, self.since).ok().flatten()
    }

    /// The backup that is due now, if any.
    pub(super) fn due(&self, now: Timestamp) -> Option<Wanted> {
        if self.next().is_none_or(|next| next > now) {
            return None;
        }
        let full = self.full.as_ref().map(|line| next_time(line, self.full_since));
        let full_is_due = matches!(full, Some(Ok(Some(at))) if at <= now);
        Some(Wanted { changes: !self.always_full && !full_is_due, history: self.history })
    }

    fn put(&self) -> Result<WriteOp, SqlError> {
        let value = serde_json::to_vec(self).map_err(|e| SqlError::internal(e.to_string()))?;
        Ok(WriteOp::put(key(&self.name), value))
    }
}

/// The stored backup schedules.
pub struct Schedules {
    pub(super) kv: Arc<KvClient>,
    pub(super) cluster: Arc<Cluster>,
}

impl Schedules {
    /// Creates the service of one gateway.
    pub fn new(kv: &Arc<KvClient>, cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { kv: kv.clone(), cluster: cluster.clone() })
    }

    /// All schedules, by name.
    ///
    /// # Errors
    /// The schedules cannot be read.
    pub async fn list(&self) -> Result<Vec<Schedule>, SqlError> {
        let all = Span::of_prefix(keys::system_prefix(SystemClass::Schedules));
        let rows = Txn::begin(self.kv.clone(), true).scan_all(all).await?;
        rows.iter().map(|(_, value)| decode(value)).collect()
    }

    /// Creates a schedule. Returns whether the name was free, and warnings for the client.
    ///
    /// # Errors
    /// `22023` for an invalid crontab line, `55000` for a location that is not for this cluster,
    /// and any error from opening the URL.
    pub async fn create(&self, mut schedule: Schedule) -> Result<(bool, Vec<String>), SqlError> {
        let now = self.kv.clock().now();
        let mut warnings = Vec::new();
        for line in std::iter::once(&mut schedule.recurring).chain(&mut schedule.full) {
            warnings.extend(crontab::warning(line));
            *line = crontab::to_store(line, now.to_duration().as_secs())?;
        }
        self.check_location(&schedule).await?;
        if schedule.retention.is_some() && schedule.full.is_none() && !schedule.always_full {
            let warning =
                "without FULL BACKUP, a chain has up to 100 backups, and goes only as a whole";
            warnings.push(warning.to_owned());
        }
        Ok((self.store_schedule(schedule).await?, warnings))
    }

    async fn store_schedule(&self, mut schedule: Schedule) -> Result<bool, SqlError> {
        let now = self.kv.clock().now();
        schedule.id = self.cluster.allocate_ids(1).await?;
        (schedule.since, schedule.full_since) = (now, now);
        self.change(&schedule.name, |stored| {
            Ok(stored.get_or_insert_with(|| schedule.clone()).id == schedule.id)
        })
        .await
    }

    /// Restores a schedule from a backup, unless its name is taken. The schedule is paused, because
    /// the source cluster may still write to the same destination.
    ///
    /// # Errors
    /// The change cannot be stored.
    pub(super) async fn restore(&self, schedule: Schedule) -> Result<(), SqlError> {
        let paused = Schedule { paused: true, running: None, last: None, error: None, ..schedule };
        self.store_schedule(paused).await.map(drop)
    }

    /// Drops a schedule, and returns whether it existed. A running backup continues to its end.
    ///
    /// # Errors
    /// The change cannot be stored.
    pub async fn remove(&self, name: &str) -> Result<bool, SqlError> {
        let found = AtomicBool::new(false);
        self.change(name, |stored| Ok(found.fetch_or(stored.take().is_some(), Relaxed))).await?;
        Ok(found.into_inner())
    }

    /// Pauses a schedule, or resumes it with its next time after now.
    ///
    /// # Errors
    /// `42704` if there is none of that name, `55000` for a location that is not for this cluster.
    pub async fn set_paused(&self, name: &str, paused: bool) -> Result<(), SqlError> {
        if !paused && let Some(schedule) = self.list().await?.iter().find(|of| of.name == name) {
            self.check_location(schedule).await?;
        }
        let now = self.kv.clock().now();
        self.change(name, |stored| {
            let stored = stored.as_mut().ok_or_else(|| missing(name))?;
            if std::mem::replace(&mut stored.paused, paused) && !paused {
                stored.since = now;
            }
            Ok(())
        })
        .await
    }

    /// Stores a schedule as `edit` leaves it. `edit` may run again, also on its own result.
    async fn change<T>(
        &self,
        name: &str,
        edit: impl Fn(&mut Option<Schedule>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        retrying_idempotent(|| async {
            let txn = Txn::begin(self.kv.clone(), true);
            let stored = txn.get(vec![key(name)]).await?.pop().flatten();
            let old = stored.map(|value| decode(&value)).transpose()?;
            let mut new = old.clone();
            let result = edit(&mut new)?;
            if new != old {
                txn.write(new.map_or_else(|| Ok(WriteOp::delete(key(name))), |new| new.put())?)?;
            }
            txn.commit_writes().await.map(|()| result)
        })
        .await
    }

    /// Records the start of a backup. Returns `false` if another gateway was first.
    pub(super) async fn begin_scheduled(
        &self,
        seen: &Schedule,
        now: Timestamp,
    ) -> Result<bool, SqlError> {
        self.change(&seen.name, |stored| {
            let same = stored.as_mut().filter(|stored| *stored == seen);
            Ok(same.map(|stored| stored.running = Some(now)).is_some())
        })
        .await
    }

    /// Records how a scheduled backup ended. A schedule that was created under the same name in
    /// the meantime is left alone.
    pub async fn end_scheduled(
        &self,
        schedule: &Schedule,
        wanted: Wanted,
        made: Result<Timestamp, SqlError>,
        not_deleted: Option<SqlError>,
    ) -> Result<(), SqlError> {
        let now = self.kv.clock().now();
        let ended = |stored: &mut Option<Schedule>| {
            let Some(new) = stored.as_mut().filter(|of| of.id == schedule.id) else {
                return Ok(());
            };
            (new.running, new.since) = (None, now);
            match &made {
                Ok(timestamp) => {
                    (new.last, new.error) = (
                        Some(*timestamp),
                        not_deleted.as_ref().map(|error| format!("old backups stay: {error}")),
                    );
                    if !wanted.changes {
                        new.full_since = now;
                    }
                }
                Err(error) => new.error = Some(error.to_string()),
            }
            Ok(())
        };
        self.change(&schedule.name, ended).await
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    fn at(text: &str) -> Timestamp {
        let seconds = DateTime::parse_from_rfc3339(text).unwrap().timestamp();
        Timestamp::from_duration(Duration::from_secs(seconds.try_into().unwrap()))
    }

    #[test]
    fn a_schedule_is_due_at_the_times_of_its_line() {
        let friday = at("2026-12-18T10:20:30Z");
        for (line, next) in [
            ("@hourly", "2026-12-18T11:00:00Z"),
            ("30 3 * * *", "2026-12-19T03:30:00Z"),
            ("30 3 * * 0", "2026-12-20T03:30:00Z"),
            ("*/15 * * * *", "2026-12-18T10:30:00Z"),
        ] {
            assert_eq!(next_time(line, friday), Ok(Some(at(next))), "{line}");
        }
        for line in ["", "daily", "61 * * * *", "* * *"] {
            let state = next_time(line, friday).map_err(|error| error.sqlstate);
            assert_eq!(state, Err(SqlState::INVALID_PARAMETER_VALUE), "{line}");
        }
        assert_eq!(next_time("0 0 30 2 *", friday), Ok(None));
    }

    #[test]
    fn a_new_line_means_what_it_does_in_a_crontab_and_a_stored_one_what_it_did() {
        let friday = at("2026-12-18T10:20:30Z");
        for (line, stored_before, new) in [
            ("0 3 */2 * 1", "2026-12-19T03:00:00Z", "2026-12-21T03:00:00Z"),
            ("0 3 */2 * MON", "2026-12-19T03:00:00Z", "2026-12-21T03:00:00Z"),
            ("0 3 22 * */2", "2026-12-19T03:00:00Z", "2026-12-22T03:00:00Z"),
            ("0 3 22 * 1", "2026-12-21T03:00:00Z", "2026-12-21T03:00:00Z"),
            ("0 3 */2 * *", "2026-12-19T03:00:00Z", "2026-12-19T03:00:00Z"),
        ] {
            assert_eq!(next_time(line, friday), Ok(Some(at(stored_before))), "{line}");
            let stored = crontab::to_store(line, friday.to_duration().as_secs()).unwrap();
            assert_eq!(next_time(&stored, friday), Ok(Some(at(new))), "{line}");
        }
        for never in ["0 0 30 2 *", "0 0 31 4,6 *", "0 0 0 1 1 * 2020"] {
            let state = crontab::to_store(never, friday.to_duration().as_secs())
                .map_err(|error| error.sqlstate);
            assert_eq!(state, Err(SqlState::INVALID_PARAMETER_VALUE), "{never}");
        }
        assert!(crontab::warning("0 3 * * * *").is_some());
        assert!(crontab::warning("0 3 * * *").is_none() && crontab::warning("@daily").is_none());
    }

    #[test]
    fn a_full_backup_comes_at_its_own_time() {
        let made = at("2026-12-18T10:20:30Z");
        let schedule = Schedule {
            retention: None,
            name: String::from("s"),
            id: 1,
            tables: Vec::new(),
            url: String::from("file:///b"),
            always_full: false,
            history: false,
            recurring: String::from("@hourly"),
            full: Some(String::from("0 12 * * *")),
            paused: false,
            since: made,
            full_since: made,
            running: None,
            last: None,
            error: None,
        };
        let changes = |now| schedule.due(at(now)).map(|wanted| wanted.changes);
        assert_eq!(changes("2026-12-18T10:59:59Z"), None);
        assert_eq!(changes("2026-12-18T11:00:00Z"), Some(true));
        assert_eq!(changes("2026-12-18T12:00:03Z"), Some(false));
        let paused_schedule = Schedule { paused: true, ..schedule };
        assert_eq!(paused_schedule.due(at("2026-12-19T11:00:00Z")), None);
    }
}
