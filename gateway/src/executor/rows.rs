//! Result rows, computed as the client takes them.

use std::sync::{Arc, Weak};

use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::plan::OutColumn;
use quorate_planner::rows::explain::Report;
use quorate_planner::rows::{Basis, RowBuffer, Rows};
use quorate_planner::types::relations::{self, Names};
use quorate_planner::types::{FormatSettings, PgType, style};
use quorate_proto::Timestamp;

use super::settings::SessionSettings;
use super::settings::in_use::InUse;

/// The most bytes of rows that are fetched before the first is returned.
const TAKEN_BYTES_MAX: usize = 64 << 20;

/// A result that is computed as the client takes it.
pub struct RowSource {
    /// The result columns.
    pub columns: Arc<[OutColumn]>,
    /// The report of `EXPLAIN` that the rows show.
    pub report: Option<Box<Report>>,
    /// The executor can still start the query again.
    pub(super) has_restart: bool,
    rows: Rows,
    /// The rows that follow those which were taken in advance.
    rest: Option<Rows>,
    /// Whether the current row has only been looked for, and is still to be returned.
    is_ahead: bool,
    /// The settings as the query's calls of `current_setting` see them.
    in_use: Weak<InUse>,
}

impl RowSource {
    /// Wraps the rows of an execution.
    pub fn new(columns: Arc<[OutColumn]>, rows: impl Into<Rows>) -> Self {
        Self {
            columns,
            report: None,
            has_restart: false,
            rows: rows.into(),
            rest: None,
            is_ahead: false,
            in_use: Weak::new(),
        }
    }

    /// Notes the settings that the query reads, for [`Self::continue_with`].
    pub(super) fn set_in_use(&mut self, in_use: Option<&Arc<InUse>>) {
        self.in_use = in_use.map_or_else(Weak::new, Arc::downgrade);
    }

    /// The size of the parameters that the query keeps.
    pub(super) fn parameter_bytes(&self) -> usize {
        self.rest.as_ref().unwrap_or(&self.rows).parameter_bytes()
    }

    /// Makes sure that the remaining rows are those that a session with this style would get.
    pub(super) fn continue_in(&mut self, style: &FormatSettings) -> Result<(), SqlError> {
        if self.is_ahead {
            self.basis().map_or(Ok(()), |basis| basis.check(style))?;
        }
        for rows in std::iter::once(&mut self.rows).chain(&mut self.rest) {
            rows.follow_style(style);
            rows.check_style(style)?;
        }
        Ok(())
    }

    /// The same for a session with these settings, which `current_setting` then shows.
    pub(crate) fn continue_with(&mut self, settings: &SessionSettings) -> Result<(), SqlError> {
        self.continue_in(&settings.style())?;
        if let Some(in_use) = self.in_use.upgrade() {
            in_use.follow(settings);
        }
        Ok(())
    }

    /// The settings on which the current row depends, if there are any.
    pub(super) fn basis(&self) -> Option<Basis> {
        self.rows.basis()
    }

    /// Whether the remaining rows call routines.
    pub(crate) fn calls_routines(&self) -> bool {
        self.rows.calls().has_routines
    }

    /// Computes rows in advance, up to a memory limit; the rest is computed on demand.
    pub async fn taken(columns: Arc<[OutColumn]>, mut rows: Rows) -> Result<Self, SqlError> {
        let taken = rows.take_ahead(TAKEN_BYTES_MAX).await?;
        Ok(Self { rest: Some(rows), ..Self::new(columns, taken) })
    }

    pub(super) fn of_rows<R: IntoIterator<Item = Datum<'static>>>(
        columns: Arc<[OutColumn]>,
        all: impl IntoIterator<Item = R>,
    ) -> Self {
        let mut rows = RowBuffer::default();
        all.into_iter().for_each(|row| rows.push(row));
        Self::new(columns, rows)
    }

    /// A result of text values, with one column for each name.
    pub fn of_texts(names: &[&str], rows: Vec<Vec<String>>) -> Self {
        Self::of_rows(
            text_columns(names),
            rows.into_iter().map(|row| row.into_iter().map(Datum::from)),
        )
    }

    /// A result of typed values.
    pub fn of_values(columns: &[(&str, PgType)], rows: Vec<Vec<Datum<'static>>>) -> Self {
        Self::of_rows(typed_columns(columns), rows)
    }

    /// Takes rows until there are so many, or they have about so many bytes.
    pub async fn take(&mut self, rows: usize, bytes: usize) -> Result<RowBuffer, SqlError> {
        let mut taken = RowBuffer::default();
        while taken.len() < rows && taken.bytes() < bytes && self.next().await? {
            taken.keep(self.values())?;
        }
        Ok(taken)
    }

    /// Moves to the next row, and returns whether there is one.
    pub async fn next(&mut self) -> Result<bool, SqlError> {
        if std::mem::take(&mut self.is_ahead) || self.rows.next().await? {
            return Ok(true);
        }
        let Some(rest) = self.rest.take() else { return Ok(false) };
        self.rows = rest;
        self.rows.next().await
    }

    /// The values of the current row. A cursor's query may have more of them than columns.
    pub fn values(&self) -> impl Iterator<Item = &Datum<'static>> {
        self.rows.values()
    }

    /// The values of the current row as text.
    pub fn texts(&self) -> Result<Vec<Option<String>>, SqlError> {
        self.values()
            .zip(self.columns.iter())
            .map(|(value, column)| quorate_planner::types::text::to_text(value, column.ty))
            .collect()
    }

    /// Whether every row was taken. May compute a row to know.
    pub async fn is_exhausted(&mut self) -> Result<bool, SqlError> {
        self.is_ahead = self.next().await?;
        Ok(!self.is_ahead)
    }
}

/// Columns of text.
pub fn text_columns(names: &[&str]) -> Arc<[OutColumn]> {
    columns_of(names, PgType::Text)
}

/// Columns of one type.
pub fn columns_of(names: &[&str], ty: PgType) -> Arc<[OutColumn]> {
    typed_columns(&names.iter().map(|name| (*name, ty)).collect::<Vec<_>>())
}

/// Converts a count to a `bigint`.
pub fn int8(n: u64) -> Datum<'static> {
    Datum::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

/// Converts a timestamp to a `timestamptz`.
pub fn timestamptz(at: Option<Timestamp>) -> Datum<'static> {
    at.map_or(Datum::Null, |at| Datum::Int(at.to_micros()))
}

/// Columns of these types.
pub fn typed_columns(columns: &[(&str, PgType)]) -> Arc<[OutColumn]> {
    let column = |(name, ty): &(&str, PgType)| OutColumn::new(name, *ty);
    columns.iter().map(column).collect()
}

/// The settings for formatting values as text.
pub struct TextFormat {
    pub(super) style: FormatSettings,
    /// The names of relations, if a column needs them.
    pub(super) names: Option<Names>,
}

impl TextFormat {
    /// Calls `write` with this format in effect.
    pub fn with<T>(&self, write: impl FnOnce() -> T) -> T {
        match &self.names {
            None => style::with(self.style, write),
            Some(names) => relations::with(names.clone(), || style::with(self.style, write)),
        }
    }
}

/// Values bound to a statement's parameters. Its portal, its attempts and its replay share them.
pub type Params = Arc<[Datum<'static>]>;
