//! `SHOW`: settings, row locks, and the timeline of the last transaction.

use std::sync::Arc;

use quorate_kvclient::deadlocks::id_of;
use quorate_planner::error::SqlError;
use quorate_planner::kv::TableMode;
use quorate_planner::parse::reports;
use quorate_proto::pb;

use super::Admin;
use crate::config::SESSION_LIST_PATIENCE;
use crate::executor::outcome::Outcome;
use crate::executor::rows::{RowSource, text_columns, typed_columns};
use crate::executor::settings::spelled;
use crate::executor::{OutColumn, timeline};
use crate::monitor::locks::{Detail, list_locks};

/// The name of `SHOW LOCKS`.
const LOCKS: &str = "locks";
/// The name of `SHOW LAST TRANSACTION`.
const LAST_TRANSACTION: &str = "last transaction";

/// Columns of `SHOW`.
pub(crate) fn columns(name: Option<&str>) -> Result<Arc<[OutColumn]>, SqlError> {
    Ok(match name {
        Some(LOCKS) => typed_columns(reports::LOCKS),
        Some(LAST_TRANSACTION) => text_columns(timeline::COLUMNS),
        Some(name) => text_columns(&[&spelled(name)?]),
        None => text_columns(&["name", "setting", "description"]),
    })
}

impl Admin<'_> {
    /// Runs `SHOW`.
    pub(crate) async fn show(&self, name: Option<&str>) -> Result<Outcome, SqlError> {
        let report = match name {
            Some(name) => self.report(name).await?,
            None => None,
        };
        let rows = match name {
            _ if let Some(report) = report => report,
            Some(name) => {
                let value = self.shown(name)?;
                RowSource::of_texts(&[&spelled(name)?], vec![vec![value]])
            }
            None => {
                let row =
                    |(name, value): (&str, String)| vec![name.to_string(), value, String::new()];
                let rows = self.settings.all().into_iter().map(row).collect();
                RowSource::of_texts(&["name", "setting", "description"], rows)
            }
        };
        Ok(Outcome::Command { tag: String::from("SHOW"), rows: Some(rows) })
    }

    /// The value that `SHOW` returns for a setting.
    pub(crate) fn shown(&self, name: &str) -> Result<String, SqlError> {
        match name.eq_ignore_ascii_case("transaction_read_only") && self.txn.is_historical() {
            true => Ok(String::from("on")),
            false => self.settings.get(name),
        }
    }

    /// The rows of a report.
    pub(crate) async fn report(&self, name: &str) -> Result<Option<RowSource>, SqlError> {
        Ok(match name {
            LOCKS => {
                self.privileges().check_superuser("see the locks of others")?;
                // An operator needs this most while a node is silent.
                let listed = list_locks(self.gateway.kv(), Detail::Rows, SESSION_LIST_PATIENCE);
                let listed = Box::pin(listed).await;
                listed.warning().iter().for_each(|warning| self.notices.note(warning));
                let mut locks = listed.rows;
                // `pg_locks` shows the table locks that are held.
                locks.retain(|lock| lock.table_mode == 0 || !lock.granted);
                locks.extend(self.prepared_locks().await);
                locks.sort_by(|a, b| {
                    (&a.key, !a.granted, b.age_ms).cmp(&(&b.key, !b.granted, a.age_ms))
                });
                let row = |lock| self.lock_row(lock).into_iter().map(Into::into).collect();
                Some(RowSource::of_values(reports::LOCKS, locks.iter().map(row).collect()))
            }
            LAST_TRANSACTION => {
                let last = self.recorder.last_transaction(self.txn.is_idle());
                Some(RowSource::of_texts(timeline::COLUMNS, last.rows()))
            }
            _ => None,
        })
    }

    /// The table locks of the prepared transactions, which stand for their rows.
    async fn prepared_locks(&self) -> Vec<pb::RowLock> {
        let mut locks = Vec::new();
        for prepared in self.gateway.sessions.prepared_if_available().await {
            let name = quorate_planner::print::literal(&prepared.name);
            let statement = format!("PREPARE TRANSACTION {name}").into();
            let owner = pb::LockOwner { id: prepared.id(), statement, ..Default::default() };
            let age = prepared.age(self.gateway.kv().clock().physical());
            locks.extend(prepared.tables.iter().map(|(table, mode)| pb::RowLock {
                key: quorate_kvclient::advisory_keys::row_of_table(*table),
                owner: Some(owner.clone()),
                granted: true,
                age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
                table_mode: mode.number(),
                ..Default::default()
            }));
        }
        locks
    }

    fn lock_row(&self, lock: &pb::RowLock) -> Vec<String> {
        let names = self.gateway.kv().describe(&lock.key);
        let (table, key) = match names {
            Some(names) => (names.table.dotted(), names.key()),
            None => (String::new(), self.gateway.kv().name(&lock.key)),
        };
        let mode = match lock.mode() {
            pb::LockMode::KeyShare => "FOR KEY SHARE",
            pb::LockMode::Share => "FOR SHARE",
            pb::LockMode::NoKeyUpdate => "FOR NO KEY UPDATE",
            pb::LockMode::Update => "FOR UPDATE",
        };
        let owner = lock.owner.clone().unwrap_or_default();
        let blockers: Vec<String> =
            lock.blockers.iter().map(|who| id_of(who).to_string()).collect();
        vec![
            table,
            key,
            TableMode::of_number(lock.table_mode).map_or(mode, TableMode::name).to_string(),
            if lock.granted { "held" } else { "waits" }.to_string(),
            lock.age_ms.to_string(),
            String::from_utf8_lossy(&owner.application).into_owned(),
            String::from_utf8_lossy(&owner.statement).into_owned(),
            owner.node_id.to_string(),
            id_of(&owner).to_string(),
            blockers.join(", "),
        ]
    }
}
