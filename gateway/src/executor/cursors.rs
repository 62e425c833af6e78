//! Cursors: queries whose rows are fetched by statements.
//!
//! A cursor reads the snapshot of its declaration, as far as it is fetched. A scrollable cursor
//! keeps the rows it has read; one without `SCROLL` or `NO SCROLL` does so while they are few.
//! A `WITH HOLD` cursor outlives its transaction and keeps reading that snapshot.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_planner::catalog::TableDef;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::memory::{Charge, Ledger};
use quorate_planner::parse::{Direction, Fetch};
use quorate_planner::plan::OutColumn;
use quorate_planner::rows::{Basis, RowBuffer};
use quorate_planner::session::settings::CursorRow;
use quorate_planner::types::FormatSettings;

use super::current_of::KeyedScan;
use super::rows::RowSource;
use super::settings::SessionSettings;

/// The most bytes of rows that a scrollable cursor keeps.
const KEPT_BYTES_MAX: usize = 256 << 20;

/// Bytes of rows after which a cursor that was not declared with `SCROLL` only moves forward.
const FEW_BYTES: usize = 1 << 20;

/// The memory that a cursor is charged for besides its parameters.
const CURSOR_BYTES: usize = 8 << 10;

/// A declared cursor.
struct Cursor {
    rows: RowSource,
    columns: Arc<[OutColumn]>,
    /// The rows read so far, if the cursor is scrollable.
    kept: Option<RowBuffer>,
    /// The settings on which they depend.
    bases: Vec<Basis>,
    /// Set while a write may name the cursor's row.
    scan: Option<KeyedScan>,
    /// The current row, if the cursor is not scrollable.
    last: Option<Vec<Datum<'static>>>,
    /// The number of the current row; 0 is before the first.
    at: usize,
    /// A `FETCH` or `MOVE` has failed, so the rest of the rows is lost.
    has_failed: bool,
    holds: bool,
    /// The cursor has outlived its committed transaction.
    is_held: bool,
    /// The style at that commit, when PostgreSQL computes the remaining rows.
    style_at_commit: Option<FormatSettings>,
    /// The number of savepoints that the session had set at the declaration.
    savepoints: u64,
    /// The row of `pg_cursors`.
    shown: CursorRow,
    _charge: Charge,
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
        (rows, keeps_rows): (RowSource, bool),
        scan: Option<KeyedScan>,
        savepoints: u64,
    ) -> Result<(), SqlError> {
        let mut charge = Ledger::shared().cursor_memory();
        charge.set(CURSOR_BYTES + rows.parameter_bytes())?;
        let cursor = Cursor {
            columns: rows.columns.clone(),
            rows,
            kept: keeps_rows.then(RowBuffer::default),
            bases: Vec::new(),
            scan,
            last: None,
            at: 0,
            has_failed: false,
            holds: shown.holds,
            is_held: false,
            style_at_commit: None,
            savepoints,
            shown,
            _charge: charge,
        };
        self.0.get_mut().insert(cursor.shown.name.clone(), cursor);
        Ok(())
    }

    /// Runs `FETCH` or `MOVE`. Returns the command tag, and the rows of a `FETCH`.
    pub(super) async fn fetch(
        &mut self,
        fetch: &Fetch,
        settings: &SessionSettings,
    ) -> Result<(String, Option<RowSource>), SqlError> {
        let name = &fetch.cursor;
        let cursor = self.0.get_mut().get_mut(name).ok_or_else(|| no_cursor(name))?;
        let style = cursor.style_at_commit.unwrap_or(settings.style());
        match cursor.style_at_commit {
            Some(_) => cursor.rows.continue_in(&style)?,
            None => cursor.rows.continue_with(settings)?,
        }
        let mut rows = (!fetch.moves).then(RowBuffer::default);
        if std::mem::replace(&mut cursor.has_failed, true) {
            let message = format!("portal \"{name}\" cannot be run");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let count = cursor.fetch(fetch.direction, &style, &mut rows).await?;
        cursor.has_failed = false;
        let tag = format!("{} {count}", if fetch.moves { "MOVE" } else { "FETCH" });
        Ok((tag, rows.map(|rows| RowSource::new(cursor.columns.clone(), rows))))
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

    /// The key under which a cursor has read its current row, and how it has read that.
    ///
    /// # Errors
    /// `34000` if there is no such cursor, `24000` if it is not positioned on a row of that table.
    pub(super) fn current(
        &self,
        name: &str,
        table: &TableDef,
    ) -> Result<(Datum<'static>, KeyedScan), SqlError> {
        let cursors = self.0.lock();
        let cursor = cursors.get(name).ok_or_else(|| no_cursor(name))?;
        let wrong = |why: &str| {
            SqlError::new(SqlState::INVALID_CURSOR_STATE, format!("cursor \"{name}\" {why}"))
        };
        if cursor.is_held {
            return Err(wrong("is held from a previous transaction"));
        }
        let Some(scan) = cursor.scan.clone().filter(|scan| scan.table == table.id) else {
            let table = table.name.local();
            return Err(wrong(&format!("is not a simply updatable scan of table \"{table}\"")));
        };
        let key = cursor.row().and_then(<[_]>::last).cloned();
        Ok((key.ok_or_else(|| wrong("is not positioned on a row"))?, scan))
    }

    /// The rows of `pg_cursors`.
    pub(super) fn shown(&self) -> Vec<CursorRow> {
        let mut rows: Vec<_> = self.0.lock().values().map(|cursor| cursor.shown.clone()).collect();
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        rows
    }

    /// Whether no cursor is open.
    pub(super) fn is_empty(&mut self) -> bool {
        self.0.get_mut().is_empty()
    }

    /// Whether the transaction has declared a cursor `WITH HOLD`.
    pub(super) fn has_new_held(&mut self) -> bool {
        self.0.get_mut().values().any(|cursor| cursor.holds && !cursor.is_held)
    }

    /// Closes cursors at the end of a transaction. `WITH HOLD` cursors survive a commit.
    pub(super) fn end(&mut self, committed: bool) {
        self.0.get_mut().retain(|_, cursor| {
            cursor.scan = None;
            cursor.is_held |= committed && cursor.holds;
            cursor.is_held
        });
    }

    /// Closes the cursors that are not among some earlier ones.
    pub(super) fn keep_only(&mut self, earlier: &[CursorRow]) {
        self.0.get_mut().retain(|_, cursor| earlier.contains(&cursor.shown));
    }

    /// Closes the cursors declared after a savepoint.
    pub(super) fn end_since(&mut self, savepoint: u64) {
        self.0.get_mut().retain(|_, cursor| cursor.is_held || cursor.savepoints < savepoint);
    }

    /// Makes each `WITH HOLD` cursor read a row, which fixes its snapshot.
    ///
    /// # Errors
    /// Any error of a read.
    pub(super) async fn before_commit(
        &mut self,
        settings: &SessionSettings,
    ) -> Result<(), SqlError> {
        for cursor in self.0.get_mut().values_mut().filter(|cursor| cursor.holds && !cursor.is_held)
        {
            cursor.style_at_commit = Some(settings.style());
            // The next `FETCH` reports a refusal.
            let _ = cursor.rows.continue_with(settings);
            cursor.rows.is_exhausted().await?;
        }
        Ok(())
    }
}

/// Where fetched rows go; `None` for `MOVE`.
type Fetched = Option<RowBuffer>;

/// Keeps the current row of a scrollable cursor, and the settings on which it depends.
fn keep(rows: &RowSource, kept: &mut RowBuffer, bases: &mut Vec<Basis>) -> Result<(), SqlError> {
    if let Some(basis) = rows.basis().filter(|basis| !bases.contains(basis)) {
        bases.push(basis);
    }
    kept.keep(rows.values())
}

impl Cursor {
    /// The current row, if the cursor is on one.
    fn row(&self) -> Option<&[Datum<'static>]> {
        match &self.kept {
            Some(kept) => {
                self.at.checked_sub(1).filter(|at| *at < kept.len()).map(|at| kept.row(at))
            }
            None => self.last.as_deref(),
        }
    }

    /// Returns the current row, if there is one, and the number of rows that this makes.
    fn give(&self, to: &mut Fetched) -> Result<usize, SqlError> {
        let Some(row) = self.row() else { return Ok(0) };
        to.iter_mut().try_for_each(|rows| rows.keep(&row[..self.columns.len()])).map(|()| 1)
    }

    /// Reads until `number` rows are kept or the result ends, and returns how many are kept.
    async fn read_to(&mut self, number: usize) -> Result<usize, SqlError> {
        let Some(kept) = &mut self.kept else { return Err(forward_only()) };
        while kept.len() < number && self.rows.next().await? {
            keep(&self.rows, kept, &mut self.bases)?;
            if kept.bytes() > KEPT_BYTES_MAX {
                let message = "a cursor that scrolls has read more than 256 MiB";
                return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
                    .with_hint("Declare it with NO SCROLL."));
            }
        }
        Ok(kept.len())
    }

    /// Moves to a row, or to just beyond the end that it lies behind. Only a scrollable cursor can
    /// stay or go back.
    async fn go_to(&mut self, number: i64) -> Result<(), SqlError> {
        let number = usize::try_from(number).unwrap_or(0);
        while let Some(kept) =
            self.kept.as_mut().filter(|kept| !self.shown.scrolls && kept.len() < number)
        {
            if kept.bytes() > FEW_BYTES {
                (self.at, self.kept) = (kept.len(), None);
            } else if self.rows.next().await? {
                keep(&self.rows, kept, &mut self.bases)?;
            } else {
                break;
            }
        }
        if self.kept.is_some() || number <= self.at {
            self.at = number.min(self.read_to(number).await? + 1);
            return Ok(());
        }
        self.last = None;
        while self.at < number && self.rows.next().await? {
            self.at += 1;
        }
        self.last = (self.at == number).then(|| self.rows.values().cloned().collect());
        Ok(())
    }

    /// Moves, and returns the number of rows that it has fetched.
    async fn fetch(
        &mut self,
        direction: Direction,
        style: &FormatSettings,
        to: &mut Fetched,
    ) -> Result<usize, SqlError> {
        let known = self.kept.as_ref().map_or(0, RowBuffer::len);
        let number = |at: usize| i64::try_from(at).unwrap_or(i64::MAX);
        let (steps, step) = match direction {
            Direction::Ahead(0) => (1, 0),
            Direction::Ahead(count) => (count.unsigned_abs(), count.signum()),
            Direction::All => (u64::MAX, 1),
            Direction::AllBack => (u64::MAX, -1),
            Direction::Relative(count) => (1, count),
            Direction::Absolute(to @ 0..) => (1, to - number(self.at)),
            Direction::Absolute(from_end) => {
                (1, number(self.read_to(usize::MAX).await?) + 1 + from_end - number(self.at))
            }
        };
        let mut count = 0;
        for _ in 0..steps {
            self.go_to(number(self.at).saturating_add(step)).await?;
            // PostgreSQL computes a row again when the cursor returns to it.
            if to.is_some() && (1..=known).contains(&self.at) {
                self.bases.iter().try_for_each(|basis| basis.check(style))?;
            }
            if self.give(to)? == 0 {
                break;
            }
            count += 1;
        }
        Ok(count)
    }
}
