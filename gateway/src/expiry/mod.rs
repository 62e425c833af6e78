//! Deletes expired rows, with ordinary statements in a session of their table's owner.
//!
//! A run lists the keys of the expired rows in a held cursor, so it has no transaction between two
//! batches. Each `DELETE` evaluates the expiry again (rule J3).

mod table;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use quorate_kvclient::runtime;
use quorate_planner::catalog::Link;
use quorate_planner::catalog::expressions::{column_plus, parse};
use quorate_planner::catalog::tables::expiry::Expiry;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::print::literal;
use quorate_services::jobs;
use quorate_services::timetable::Timetable;
use quorate_txn::injected_bugs::Bug;
use table::Table;
use tokio::sync::Mutex;

use crate::Gateway;
use crate::session::local::LocalSession;

const SELECT_BATCH: u32 = 500;
const DELETE_BATCH: u32 = 100;
/// The most keys in a cursor. A run opens another if it has deleted any of these.
const LISTED_MAX: usize = 1_000_000;
/// After a batch, all runs of the cluster rest this many times as long as it took.
const REST: u32 = 3;
/// The longest rest, and the longest that a run keeps the others waiting.
const TURN_MAX: Duration = Duration::from_secs(1);
const SETTINGS: [(&str, &str); 6] = [
    ("application_name", "expiry"),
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

/// Starts the runs that are due.
pub(crate) async fn start_due(gateway: &Arc<Gateway>, runs: &mut Runs) -> SqlResult<()> {
    let whole = gateway.catalog.current();
    let tables = whole.linked_tables(Link::Expiry).filter(|_| !gateway.stop.has_begun());
    let tables =
        tables.filter_map(|def| Table::of(&whole.of(&def.name.database().map(Into::into)), def.id));
    let tables = tables.collect();
    let run = |table| expire(gateway.clone(), table, runs.turn.clone());
    runs.timetable.start_due((&gateway.kv, "expiry"), tables, run).await
}

/// One run. It is a job if it finds a row or fails.
async fn expire(gateway: Arc<Gateway>, table: Table, turn: Arc<Mutex<()>>) {
    let description = format!("delete expired rows of {}", table.name.dotted());
    let registration = gateway.cancels.register(runtime::random_i32());
    let begin = async {
        if let Some(place) = &table.untrusted_code {
            let message = format!(
                "{place} could run another role's code as {}; give its function to that role, \
                 or make a trigger's function SECURITY DEFINER and move its condition there",
                table.owner
            );
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let database = table.name.database().unwrap_or(gateway.database());
        let stated = table.settings.iter().filter_map(|setting| setting.split_once('='));
        let settings = Vec::from_iter(SETTINGS.into_iter().chain(stated));
        let mut session = LocalSession::of_task(&gateway, (&table.owner, database), &settings)?;
        session.for_upkeep(&registration);
        let mut run = Run { gateway: &gateway, table: &table, turn: &turn, session, left: None };
        run.list().await.map(|keys| (run, keys))
    };
    let begun = begin.await;
    if begun.as_ref().is_ok_and(|(_, keys)| keys.is_empty()) {
        return;
    }
    let work = async {
        let (run, keys) = begun?;
        jobs::unless_canceled(run.finish(keys)).await
    };
    if let Err(error) = gateway.jobs.run(description, work).await {
        let code = error.sqlstate.code();
        tracing::warn!(table = table.name.dotted(), code, "expired rows are left; see SHOW JOBS");
    }
}

/// A wider condition for `column + interval`, which an index on the column can answer. Months
/// differ in length, so subtracting one is a few days off. So do the days of a local zone.
fn indexable(table: &Table) -> Option<String> {
    let (column, interval) = column_plus(&parse(&table.expiry.sql).ok()?)?;
    let slack = match interval.contains("mon") || interval.contains("year") {
        true => " + interval '7 days'",
        false if table.settings.is_empty() => "",
        false => " + interval '2 hours'",
    };
    Some(format!("{column} <= pg_catalog.now() - {interval}{slack} AND "))
}

/// Whether an error may be due to some of the rows: a constraint, a trigger or a lock.
fn may_be_of_rows(error: &SqlError) -> bool {
    let code = error.sqlstate.code();
    code == "55P03" || !["08", "25", "3D", "42", "53", "55", "57", "58", "XX"].contains(&&code[..2])
}

/// Does some work when the other runs are idle, or have worked for long.
async fn in_turn<T>(turn: &Mutex<()>, work: impl Future<Output = T>) -> T {
    let held = turn.lock().await;
    match select(Box::pin(work), Box::pin(runtime::pause(TURN_MAX))).await {
        Either::Left((done, _)) => done,
        Either::Right(((), work)) => {
            drop(held);
            work.await
        }
    }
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
        let excluded = self.table.excluded.iter().map(|oid| format!(" AND tableoid <> {oid}"));
        format!("({}) <= pg_catalog.now(){}", self.table.expiry.sql, String::from_iter(excluded))
    }

    /// Opens the cursor, and returns its first keys.
    async fn list(&mut self) -> SqlResult<Vec<String>> {
        let turn = self.turn;
        let wider = indexable(self.table).unwrap_or_default();
        let declare = format!(
            "CLOSE ALL; DECLARE expired NO SCROLL CURSOR WITH HOLD FOR \
             SELECT ctid FROM {} WHERE {wider}{} LIMIT {LISTED_MAX}",
            self.table.sql,
            self.condition()
        );
        let list = async {
            if !self.is_current() {
                return Ok(Vec::new());
            }
            self.session.query(&declare).await?;
            self.fetch().await
        };
        in_turn(turn, list).await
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
        let began = clock.monotonic();
        let turn = self.turn;
        let batch = async {
            let began = clock.monotonic();
            let deleted = self.delete(keys).await;
            let ended = match deleted {
                Ok(_) if self.is_current() => self.session.query("COMMIT").await.and(deleted),
                _ => self.session.query("ROLLBACK").await.and(deleted).map(|_| 0),
            };
            runtime::pause(((clock.monotonic() - began) * REST).min(TURN_MAX)).await;
            ended
        };
        let ended = in_turn(turn, batch).await;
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
            self.table.sql,
            literal(&format!("{{{}}}", keys.join(",")))
        );
        let tag = self.session.query(&sql).await?.tag;
        Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
    }
}
