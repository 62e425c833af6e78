//! Cursors: queries whose rows are fetched by statements.
//!
//! A cursor reads the snapshot of its declaration, a batch at a time. A scrollable cursor keeps the
//! rows it has read. A `WITH HOLD` cursor outlives its transaction and keeps reading that snapshot.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use parking_lot::Mutex;
use quorate_planner::batch::error::OrSql as _;
use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::exec::settings::CursorRow;
use quorate_planner::full_name::local;
use quorate_planner::parse::{Direction, Fetch};
use quorate_planner::plan::OutColumn;

use super::rows::{Params, RowSource};

/// The most bytes of rows that a scrollable cursor keeps.
const KEPT_BYTES_MAX: usize = 256 << 20;

/// A declared cursor.
struct Cursor {
    rows: RowSource,
    columns: Arc<[OutColumn]>,
    /// The rows read so far, one per batch, if the cursor is scrollable.
    kept: Option<Vec<RecordBatch>>,
    kept_bytes: usize,
    /// The table whose primary key follows the columns.
    keyed_by: Option<ObjectId>,
    /// The current row, if the cursor is not scrollable.
    last: Option<RecordBatch>,
    /// The number of the current row; 0 is before the first.
    at: usize,
    /// The total number of rows, once known.
    count: Option<usize>,
    holds: bool,
    /// The cursor has outlived its committed transaction.
    is_held: bool,
    /// The number of savepoints that the session had set at the declaration.
    savepoints: u64,
    /// The row of `pg_cursors`.
    shown: CursorRow,
}

/// The cursors of a session. Only one task uses them at a time, so the lock is never contended.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<HashMap<String, Cursor>>);

fn no_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

fn forward_only() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .with_hint("Declare it with SCROLL option to enable backward scan.")
}

impl Cursors {
    /// Adds a cursor over these rows. `savepoints` is the number that the session has set so far.
    pub(super) fn insert(
        &mut self,
        shown: CursorRow,
        rows: RowSource,
        keyed_by: Option<ObjectId>,
        savepoints: u64,
    ) {
        let cursor = Cursor {
            columns: rows.columns.clone(),
            rows,
            kept: shown.scrolls.then(Vec::new),
            kept_bytes: 0,
            keyed_by,
            last: None,
            at: 0,
            count: None,
            holds: shown.holds,
            is_held: false,
            savepoints,
            shown,
        };
        self.0.get_mut().insert(cursor.shown.name.clone(), cursor);
    }

    /// Runs `FETCH` or `MOVE`. Returns the command tag, and the rows of a `FETCH`.
    pub(super) async fn fetch(
        &mut self,
        fetch: &Fetch,
    ) -> Result<(String, Option<RowSource>), SqlError> {
        let name = &fetch.cursor;
        let cursor = self.0.get_mut().get_mut(name).ok_or_else(|| no_cursor(name))?;
        let rows = cursor.fetch(fetch.direction).await?;
        let count: usize = rows.iter().map(RecordBatch::num_rows).sum();
        let columns = cursor.columns.clone();
        let shown: Vec<usize> = (0..columns.len()).collect();
        let rows = rows.iter().map(|rows| rows.project(&shown)).collect::<Result<_, _>>()?;
        let schema = Arc::new(cursor.rows.schema().project(&shown)?);
        Ok(match fetch.moves {
            true => (format!("MOVE {count}"), None),
            false => (format!("FETCH {count}"), Some(RowSource::of_batches(columns, rows, schema))),
        })
    }

    /// Closes one cursor, or all. Returns the command tag.
    pub(super) fn close(&mut self, name: Option<&str>) -> Result<&'static str, SqlError> {
        let Some(name) = name else {
            self.0.get_mut().clear();
            return Ok("CLOSE CURSOR ALL");
        };
        self.0.get_mut().remove(name).ok_or_else(|| no_cursor(name))?;
        Ok("CLOSE CURSOR")
    }

    /// The result columns of a `FETCH` from this cursor.
    pub(crate) fn columns(&self, name: &str) -> Option<Arc<[OutColumn]>> {
        self.0.lock().get(name).map(|cursor| cursor.columns.clone())
    }

    /// The primary key of a cursor's current row.
    ///
    /// # Errors
    /// `34000` if there is no such cursor, `24000` if it is not positioned on a row of that table.
    pub(super) fn current(&self, name: &str, table: &TableDef) -> Result<Params, SqlError> {
        let cursors = self.0.lock();
        let cursor = cursors.get(name).ok_or_else(|| no_cursor(name))?;
        let wrong = |why: &str| {
            SqlError::new(SqlState::INVALID_CURSOR_STATE, format!("cursor \"{name}\" {why}"))
        };
        if cursor.is_held {
            return Err(wrong("is held from a previous transaction"));
        }
        if cursor.keyed_by != Some(table.id) {
            let table = local(&table.name);
            return Err(wrong(&format!("is not a simply updatable scan of table \"{table}\"")));
        }
        let row = match &cursor.kept {
            Some(kept) => cursor.at.checked_sub(1).and_then(|at| kept.get(at)),
            None => cursor.last.as_ref(),
        };
        let row = row.ok_or_else(|| wrong("is not positioned on a row"))?;
        let key = row.columns()[cursor.columns.len()..].iter();
        key.map(|column| ScalarValue::try_from_array(column, 0).or_sql()).collect()
    }

    /// The rows of `pg_cursors`.
    pub(super) fn shown(&self) -> Vec<CursorRow> {
        let mut rows: Vec<_> = self.0.lock().values().map(|cursor| cursor.shown.clone()).collect();
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        rows
    }

    /// Closes cursors at the end of a transaction. `WITH HOLD` cursors survive a commit.
    pub(super) fn end(&mut self, committed: bool) {
        self.0.get_mut().retain(|_, cursor| {
            cursor.is_held |= committed && cursor.holds;
            cursor.is_held
        });
    }

    /// Closes the cursors declared after a savepoint.
    pub(super) fn end_since(&mut self, savepoint: u64) {
        self.0.get_mut().retain(|_, cursor| cursor.is_held || cursor.savepoints < savepoint);
    }

    /// Makes each `WITH HOLD` cursor read a batch, which fixes its snapshot.
    ///
    /// # Errors
    /// Any error of a read.
    pub(super) async fn before_commit(&mut self) -> Result<(), SqlError> {
        for cursor in self.0.get_mut().values_mut().filter(|cursor| cursor.holds && !cursor.is_held)
        {
            cursor.rows.is_exhausted().await?;
        }
        Ok(())
    }
}

impl Cursor {
    /// Reads until `number` rows are kept or the result ends.
    async fn read_to(&mut self, number: usize) -> Result<(), SqlError> {
        let Some(kept) = &mut self.kept else { return Err(forward_only()) };
        while self.count.is_none() && kept.len() < number {
            let more = self.rows.take(number - kept.len()).await?;
            if more.is_empty() {
                self.count = Some(kept.len());
            }
            for batch in more {
                self.kept_bytes += batch.get_array_memory_size();
                kept.extend((0..batch.num_rows()).map(|row| batch.slice(row, 1)));
            }
            if self.kept_bytes > KEPT_BYTES_MAX {
                let message = "a cursor that scrolls has read more than 256 MiB";
                return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
                    .with_hint("Declare it with NO SCROLL."));
            }
        }
        Ok(())
    }

    /// Moves to a row and returns it, if it exists.
    async fn go_to(&mut self, number: i64) -> Result<Vec<RecordBatch>, SqlError> {
        let Ok(number) = usize::try_from(number) else {
            self.at = 0;
            return Ok(Vec::new());
        };
        self.read_to(number).await?;
        let kept = self.kept.as_deref().unwrap_or_default();
        self.at = number.min(kept.len() + 1);
        let row = number.checked_sub(1).and_then(|i| kept.get(i));
        Ok(row.cloned().into_iter().collect())
    }

    async fn ahead(&mut self, count: usize) -> Result<Vec<RecordBatch>, SqlError> {
        if self.kept.is_none() {
            let rows = self.rows.take(count).await?;
            let taken: usize = rows.iter().map(RecordBatch::num_rows).sum();
            self.at += taken;
            self.last = last_of(&rows).pop().filter(|_| taken == count);
            return Ok(rows);
        }
        let to = self.at.saturating_add(count);
        self.read_to(to).await?;
        let kept = self.kept.as_deref().unwrap_or_default();
        let rows = kept[self.at.min(kept.len())..to.min(kept.len())].to_vec();
        self.at = to.min(kept.len() + 1);
        Ok(rows)
    }

    fn back(&mut self, count: usize) -> Result<Vec<RecordBatch>, SqlError> {
        let kept = self.kept.as_deref().ok_or_else(forward_only)?;
        let to = self.at.saturating_sub(count);
        let (first, last) = (to.max(1) - 1, self.at.saturating_sub(1));
        let rows = kept[first..last.max(first)].iter().rev().cloned().collect();
        self.at = to;
        Ok(rows)
    }

    async fn fetch(&mut self, direction: Direction) -> Result<Vec<RecordBatch>, SqlError> {
        let number = |at: usize| i64::try_from(at).unwrap_or(i64::MAX);
        let here = number(self.at);
        match direction {
            Direction::Ahead(0) | Direction::Relative(0) => self.go_to(here).await,
            Direction::Ahead(count) | Direction::Relative(count)
                if count > 0
                    && (self.kept.is_none() || matches!(direction, Direction::Ahead(_))) =>
            {
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                let rows = self.ahead(count).await?;
                let all: usize = rows.iter().map(RecordBatch::num_rows).sum();
                match direction {
                    // A relative fetch returns only the last row.
                    Direction::Relative(_) if all < count => Ok(Vec::new()),
                    Direction::Relative(_) => Ok(last_of(&rows)),
                    _ => Ok(rows),
                }
            }
            Direction::Ahead(count) => {
                self.back(usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX))
            }
            Direction::All => self.ahead(usize::MAX / 2).await,
            Direction::AllBack => self.back(usize::MAX),
            Direction::Relative(count) => self.go_to(here.saturating_add(count)).await,
            Direction::Absolute(to) if to >= 0 && self.kept.is_none() => {
                let count = usize::try_from(to - here).ok().filter(|count| *count > 0);
                let count = count.ok_or_else(forward_only)?;
                let rows = self.ahead(count).await?;
                let all: usize = rows.iter().map(RecordBatch::num_rows).sum();
                Ok(if all < count { Vec::new() } else { last_of(&rows) })
            }
            Direction::Absolute(to) if to >= 0 => self.go_to(to).await,
            Direction::Absolute(from_end) => {
                self.read_to(usize::MAX / 2).await?;
                self.go_to(number(self.count.unwrap_or(0)) + 1 + from_end).await
            }
        }
    }
}

fn last_of(rows: &[RecordBatch]) -> Vec<RecordBatch> {
    rows.last().map(|batch| batch.slice(batch.num_rows() - 1, 1)).into_iter().collect()
}
