//! Deletes expired rows, with ordinary statements in a session of their table's owner.
//!
//! A run lists the keys of the expired rows in a held cursor, so it has no transaction between two
//! batches. Each `DELETE` evaluates the expiry again (rule J3).

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::expressions::{column_plus, parse};
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::tables::expiry::Expiry;
use quorate_planner::catalog::{CatalogSnapshot, Link, ObjectId};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::functions::time::crontab::next_time;
use quorate_planner::names::QualifiedName;
use quorate_planner::print::literal;
use quorate_services::jobs;
use quorate_services::timetable::{Entry, Timetable, Window};
use quorate_txn::injected_bugs::Bug;
use tokio::sync::Mutex;

use crate::Gateway;
use crate::session::local::LocalSession;

const SCHEDULE: &str = "@hourly";
const SELECT_BATCH: u32 = 500;
const DELETE_BATCH: u32 = 100;
/// The most keys in a cursor. A run opens another if it has deleted any of these.
const LISTED_MAX: usize = 1_000_000;
/// After a batch, all runs of the cluster rest this many times as long as it took.
const REST: u32 = 3;
const REST_MAX: Duration = Duration::from_secs(1);
const SETTINGS: [(&str, &str); 5] = [
    ("TimeZone", "UTC"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("lock_timeout", "500"),
    ("quorate.ctid_output", "key"),
];

/// The state of the task.
#[derive(Default)]
pub(crate) struct Runs {
    timetable: Timetable,
    /// Held during a batch and the rest after it.
    turn: Arc<Mutex<()>>,
}

/// What a run assumes about its table.
#[derive(PartialEq, Eq)]
struct Table {
    id: ObjectId,
    name: QualifiedName,
    owner: String,
    expiry: Expiry,
}

impl Table {
    fn of(catalog: &CatalogSnapshot, id: ObjectId) -> Option<Self> {
        let def = catalog.table_by_id(id)?;
        let expiry = def.expiry.as_deref().filter(|expiry| !expiry.is_paused)?.clone();
        let owner = catalog.access().name_of(catalog.access().owner(On::Object(id))).to_owned();
        Some(Self {
            id,
            name: def.name.with_database(catalog.home().as_deref().or(def.name.database())),
            owner,
            expiry,
        })
    }

    fn sql(&self) -> String {
        self.name.without_database().sql_with_schema()
    }
}

impl Entry for Table {
    fn id(&self) -> u64 {
        self.id.0
    }

    fn is_due(&self, window: Window) -> bool {
        let next = next_time(self.expiry.schedule.as_deref().unwrap_or(SCHEDULE), window.since);
        matches!(next, Ok(Some(next)) if next <= window.until)
    }
}

/// Starts the runs that are due.
pub(crate) async fn start_due(gateway: &Arc<Gateway>, runs: &mut Runs) -> SqlResult<()> {
    let whole = gateway.catalog.current();
    let tables = whole.linked(Link::Expiry).filter_map(|id| Table::of(&whole, id)).collect();
    let run = |table| expire(gateway.clone(), table, runs.turn.clone());
    runs.timetable.start_due((&gateway.kv, "expiry"), tables, run).await
}

/// One run. It is a job if it finds a row or fails.
async fn expire(gateway: Arc<Gateway>, table: Table, turn: Arc<Mutex<()>>) {
    let description = format!("delete expired rows of {}", table.name.dotted());
    let begin = async {
        let database = table.name.database().unwrap_or(gateway.database());
        let session = LocalSession::of_task(&gateway, (&table.owner, database), &SETTINGS)?;
        let mut run = Run { gateway: &gateway, table: &table, turn: &turn, session, left: None };
        run.list().await.map(|keys| (run, keys))
    };
    let begun = begin.await;
    if begun.as_ref().is_ok_and(|(_, keys)| keys.is_empty()) {
        return;
    }
    let work = async {
        let (run, keys) = begun?;
        run.finish(keys).await
    };
    if let Err(error) = gateway.jobs.run(description, work).await {
        let code = error.sqlstate.code();
        tracing::warn!(table = table.name.dotted(), code, "expired rows are left; see SHOW JOBS");
    }
}

/// A wider condition for `column + interval`, which an index on the column can answer. Months
/// differ in length, so subtracting one is a few days off.
fn indexable(sql: &str) -> Option<String> {
    let (column, interval) = column_plus(&parse(sql).ok()?)?;
    let has_months = interval.contains("mon") || interval.contains("year");
    let slack = if has_months { " + interval '7 days'" } else { "" };
    Some(format!("{column} <= pg_catalog.now() - {interval}{slack} AND "))
}

/// Whether an error may be due to some of the rows: a constraint, a trigger or a lock.
fn may_be_of_rows(error: &SqlError) -> bool {
    let code = error.sqlstate.code();
    code == "55P03" || !["08", "25", "3D", "42", "53", "55", "57", "58", "XX"].contains(&&code[..2])
}

struct Run<'a> {
    gateway: &'a Gateway,
    table: &'a Table,
    turn: &'a Mutex<()>,
    session: LocalSession,
    /// How many rows could not be deleted, and the last reason.
    left: Option<(u64, SqlError)>,
}

impl Run<'_> {
    /// Whether the definition that the session sees is the one that the run began with.
    fn is_current(&self) -> bool {
        Table::of(&self.session.catalog(), self.table.id).as_ref() == Some(self.table)
    }

    fn condition(&self) -> String {
        format!("({}) <= pg_catalog.now()", self.table.expiry.sql)
    }

    /// Opens the cursor, and returns its first keys.
    async fn list(&mut self) -> SqlResult<Vec<String>> {
        let wider = indexable(&self.table.expiry.sql).unwrap_or_default();
        let declare = format!(
            "CLOSE ALL; DECLARE expired NO SCROLL CURSOR WITH HOLD FOR \
             SELECT ctid FROM {} WHERE {wider}{} LIMIT {LISTED_MAX}",
            self.table.sql(),
            self.condition()
        );
        let _turn = self.turn.lock().await;
        if !self.is_current() {
            return Ok(Vec::new());
        }
        self.session.query(&declare).await?;
        self.fetch().await
    }

    async fn fetch(&mut self) -> SqlResult<Vec<String>> {
        let Expiry { select_batch, delete_batch, .. } = self.table.expiry;
        let count = select_batch.unwrap_or(SELECT_BATCH.max(delete_batch.unwrap_or_default()));
        let fetched = self.session.query(&format!("FETCH {count} FROM expired")).await?;
        Ok(fetched.rows.into_iter().flatten().flatten().collect())
    }

    /// Deletes the rows of the cursor, unless the table changes.
    async fn finish(mut self, mut keys: Vec<String>) -> SqlResult<()> {
        let batch = self.table.expiry.delete_batch.unwrap_or(DELETE_BATCH) as usize;
        let mut listed = 0;
        let mut deleted = 0;
        while !keys.is_empty() && self.is_current() {
            for batch in keys.chunks(batch) {
                deleted += self.delete_what_can_be(batch).await?;
            }
            listed += keys.len();
            keys = self.fetch().await?;
            if keys.is_empty() && listed == LISTED_MAX && deleted > 0 {
                (listed, deleted) = Default::default();
                keys = self.list().await?;
            }
        }
        self.left.map_or(Ok(()), |(count, why)| {
            Err(SqlError::new(why.sqlstate, format!("expired rows left: {count}; {}", why.message)))
        })
    }

    /// Halves a batch that fails, so that one row does not keep the others.
    async fn delete_what_can_be(&mut self, keys: &[String]) -> SqlResult<usize> {
        let mut total = 0;
        let mut parts = vec![keys];
        while let Some(part) = parts.pop().filter(|_| self.is_current()) {
            let deleted = match self.delete_in_turn(part).await {
                Ok(deleted) => deleted,
                Err(error) if !may_be_of_rows(&error) => return Err(error),
                Err(error) if part.len() == 1 => {
                    self.left = Some((self.left.take().map_or(1, |(count, _)| count + 1), error));
                    0
                }
                Err(_) => {
                    parts.extend(part.chunks(part.len().div_ceil(2)));
                    0
                }
            };
            total += deleted;
            jobs::step(deleted).await?;
        }
        Ok(total)
    }

    async fn delete_in_turn(&mut self, keys: &[String]) -> SqlResult<usize> {
        let clock = self.gateway.kv.clock();
        let turn = self.turn.lock().await;
        let began = clock.monotonic();
        let deleted = self.delete(keys).await;
        let ended = match deleted {
            Ok(_) if self.is_current() => self.session.query("COMMIT").await.and(deleted),
            _ => self.session.query("ROLLBACK").await.and(deleted).map(|_| 0),
        };
        runtime::pause(((clock.monotonic() - began) * REST).min(REST_MAX)).await;
        drop(turn);
        let Expiry { select_rate, delete_rate, .. } = self.table.expiry;
        let rates = [select_rate, delete_rate].into_iter().flatten();
        if let Some(rate) = rates.filter(|rate| *rate > 0).min() {
            let due = began + Duration::from_secs(keys.len() as u64) / rate;
            runtime::pause(due.saturating_sub(clock.monotonic())).await;
        }
        ended
    }

    /// Leaves its transaction open.
    async fn delete(&mut self, keys: &[String]) -> SqlResult<usize> {
        let keys =
            Vec::from_iter(keys.iter().map(|key| format!("\"{}\"", key.replace('\\', "\\\\"))));
        let condition =
            if Bug::ExpiryUnchecked.is_injected() { "true".into() } else { self.condition() };
        let sql = format!(
            "BEGIN; DELETE FROM {} WHERE ctid = ANY ({}::pg_catalog.tid[]) AND {condition}",
            self.table.sql(),
            literal(&format!("{{{}}}", keys.join(",")))
        );
        let tag = self.session.query(&sql).await?.tag;
        Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
    }
}
