//! `copy`, and the phases that `follow` shares with it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::args::ServerArgs;
use super::dump::{Section, Step};
use super::error::{MigrateError, Outcome, refuse};
use super::inventory::{self, Table};
use super::progress::{Counter, Progress, Unit};
use super::servers::{Session, Side};
use super::state::{Move, Phase, State};
use super::{check, digests};
use crate::output::{self, say};
use crate::process;

/// The size in which rows are sent.
const PIECE_BYTES: usize = 256 << 10;
/// The size of the rows that commit together.
const CHUNK_BYTES: usize = 256 << 20;

/// Tables that several tasks take one by one, the last first.
#[derive(Clone)]
pub struct Queue(Arc<Mutex<Vec<Table>>>);

impl Queue {
    /// A queue of the tables that have rows of their own.
    pub fn new(mut tables: Vec<Table>) -> Self {
        tables.retain(|table| !table.is_partitioned);
        Self(Arc::new(Mutex::new(tables)))
    }

    /// The next table.
    pub fn next(&self) -> Option<Table> {
        self.0.lock().pop()
    }
}

/// Runs tasks on all cores, and ends the others when one fails.
pub async fn in_parallel<T: Send + 'static>(
    tasks: Vec<impl Future<Output = Outcome<T>> + Send + 'static>,
) -> Outcome<Vec<T>> {
    let mut running = process::spawn_all(tasks);
    let mut results = Vec::new();
    while let Some(result) = running.join_next().await {
        results.push(result.map_err(|error| MigrateError::Refused(error.to_string()))??);
    }
    Ok(results)
}

/// Adds the rows of a table on one side to those on the other.
pub async fn relay(from: &mut Session, to: &mut Session, table: &Table, done: &Counter) -> Outcome {
    let columns = table.names(|column| !column.is_generated);
    if columns.is_empty() {
        let rows = from.row(&format!("SELECT count(*) FROM ONLY {}", table.sql)).await?.count(0);
        return to
            .run(&format!("INSERT INTO {} SELECT FROM generate_series(1, {rows})", table.sql))
            .await;
    }
    from.begin_reading(&format!("COPY {} ({columns}) TO STDOUT", table.sql)).await?;
    let side = to.side();
    let failed = |error| side.failed(error);
    let mut line = from.line().await?;
    while line.is_some() {
        to.wire
            .begin_copy(&format!("COPY {} ({columns}) FROM STDIN", table.sql))
            .await
            .map_err(failed)?;
        let mut piece = Vec::new();
        let mut sent = 0;
        while let Some(data) = line.as_ref().filter(|_| sent < CHUNK_BYTES) {
            piece.extend_from_slice(data);
            line = from.line().await?;
            if piece.len() >= PIECE_BYTES || line.is_none() {
                to.wire.copy(&piece).await.map_err(failed)?;
                done.fetch_add(piece.len() as u64, Ordering::Relaxed);
                sent += piece.len();
                piece.clear();
            }
        }
        to.wire.finish_copy().await.map_err(failed)?;
    }
    Ok(())
}

async fn has_rows(session: &mut Session, table: &Table) -> Outcome<bool> {
    Ok(session
        .row(&format!("SELECT EXISTS (SELECT FROM {})", table.without_children()))
        .await?
        .is_true(0))
}

/// Copies a table. Rows of an earlier attempt stay only if they are those of the snapshot.
async fn copy_table([from, to]: &mut [Session; 2], table: &Table, done: &Counter) -> Outcome {
    if has_rows(to, table).await? {
        if digests::compare([from, to], table, &Counter::default()).await?.is_equal() {
            done.fetch_add(table.bytes, Ordering::Relaxed);
            return Ok(());
        }
        let mut writer = to.writer_of(table).await?;
        match writer.run(&format!("TRUNCATE {}", table.without_children())).await {
            // A foreign key is in the way, which this session does not check.
            Err(error) if error.code() == Some("0A000") => {
                writer.run(&format!("DELETE FROM {}", table.without_children())).await?;
            }
            done => done?,
        }
    }
    relay(from, &mut to.writer_of(table).await?, table, done).await
}

impl Move {
    /// Finds the move or begins it, and creates its tables. Also returns the schema's steps.
    pub async fn with_tables(options: &ServerArgs, is_live: bool) -> Outcome<(Self, Vec<Step>)> {
        let mut this = match Self::find(options, true).await? {
            Some(found) => found,
            None => {
                check::before_beginning(&options.source, is_live).await?;
                Self::begin(options).await?
            }
        };
        if this.state.phase == Phase::Done && this.state.leader == Side::Postgres {
            return refuse("this move was given up; drop the new database, and begin again");
        }
        if this.state.phase > Phase::Tables && this.state.is_live != is_live {
            let other = if is_live { "copy" } else { "follow" };
            return refuse(format!(
                "this move was begun with `{other}`; name a new database in --to"
            ));
        }
        if this.state.phase >= Phase::Following {
            return Ok((this, Vec::new()));
        }
        let steps = this.dumper().await?.steps().await?;
        this.check_unchanged(&steps).await?;
        if this.state.phase == Phase::Tables {
            this.create_roles().await?;
            this.create(&steps, Section::Tables).await?;
        }
        Ok((this, steps))
    }

    /// Enters the phase of the rows. From then on, the move may empty the new tables.
    pub async fn begin_rows(&mut self, is_live: bool) -> Outcome {
        if self.state.phase > Phase::Tables {
            return Ok(());
        }
        if is_live {
            let options = self.with_left_out().await?;
            check::before_following(&mut self.postgres, &options).await?;
        }
        self.check_same_tables().await?;
        for table in self.tables(Side::Quorate).await? {
            if has_rows(&mut self.quorate, &table).await? {
                return refuse(format!("{} has rows in Quorate already; remove them", table.label));
            }
        }
        self.store(State { phase: Phase::Rows, is_live, ..self.state.clone() }).await
    }

    async fn copy_rows(&mut self) -> Outcome {
        let mut tables = self.tables(Side::Postgres).await?;
        let total = inventory::estimate(&mut self.postgres, &mut tables).await?;
        let (_holder, snapshot) = self.postgres.server.export_snapshot().await?;
        let count = tables.len();
        let progress = Progress::begin("rows", total, Unit::Bytes);
        let queue = Queue::new(tables);
        let mut tasks = Vec::new();
        for _ in 0..count.min(self.options.jobs.into()) {
            let from = self.postgres.server.connect_at(&snapshot).await?;
            let mut sessions = [from, self.quorate.server.connect().await?];
            let queue = queue.clone();
            let done = progress.done.clone();
            tasks.push(async move {
                while let Some(table) = queue.next() {
                    let copied = copy_table(&mut sessions, &table, &done).await;
                    copied.map_err(|error| error.about(&table.label))?;
                }
                Ok(())
            });
        }
        in_parallel(tasks).await?;
        let bytes = output::bytes(progress.done.load(Ordering::Relaxed));
        drop(progress);
        say!("rows: {count} tables, {bytes}");
        Ok(())
    }

    /// Creates what needs the rows of all tables, and gathers statistics.
    pub async fn complete_schema(&mut self, steps: &[Step]) -> Outcome {
        let tables = self.tables(Side::Quorate).await?;
        let progress = Progress::begin("statistics", tables.len() as u64, Unit::Objects);
        for (table, count) in tables.iter().zip(1..).filter(|(table, _)| !table.is_partitioned) {
            self.quorate.run(&format!("ANALYZE {}", table.sql)).await?;
            progress.set(count);
        }
        drop(progress);
        self.create(steps, Section::References).await?;
        inventory::carry_sequences(&mut self.postgres, &mut self.quorate).await?;
        inventory::refresh_views(&mut self.postgres, &mut self.quorate).await
    }
}

/// `quorate migrate copy`
pub async fn run(options: &ServerArgs, tables_only: bool) -> Outcome<u8> {
    let (mut this, steps) = Move::with_tables(options, false).await?;
    if tables_only {
        say!("The tables exist. Change them as you like, then run `copy` again.");
        return Ok(0);
    }
    this.begin_rows(false).await?;
    if this.state.phase == Phase::Rows {
        this.copy_rows().await?;
        this.enter(Phase::Indexes).await?;
    }
    if this.state.phase == Phase::Indexes {
        let building = async {
            this.create(&steps, Section::Indexes).await?;
            this.complete_schema(&steps).await
        };
        if let Err(error) = building.await {
            // The next run copies the rows that the operator has repaired.
            if error.is_about_rows() {
                this.enter(Phase::Rows).await?;
            }
            return Err(error);
        }
        this.store(State { phase: Phase::Done, leader: Side::Quorate, ..this.state.clone() })
            .await?;
    }
    say!("The copy is complete. Compare both sides with `verify`, then run `finish`.");
    Ok(0)
}
