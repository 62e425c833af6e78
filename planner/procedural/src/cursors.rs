//! Cursors. They belong to the session, so a routine can hand one to its caller by name.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_syntax::print::identifier;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::text::to_text;

use crate::Request;
use crate::activation::{Activation, Outcome};
use crate::plans::parsed;
use crate::program::{QueryId, Source, Target, VariableId};

impl Activation {
    fn cursor_name(&self, cursor: VariableId) -> SqlResult<Option<String>> {
        if self.nesting.is_read_only {
            return Err(SqlError::unsupported(
                "opening or reading a cursor in a non-volatile function",
            ));
        }
        to_text(&self.values[cursor].datum(None)?, self.values[cursor].ty)
    }

    pub async fn open_cursor(
        &mut self,
        cursor: VariableId,
        source: &Source,
        scrolls: Option<bool>,
    ) -> SqlResult<()> {
        static UNNAMED: AtomicU64 = AtomicU64::new(1);
        let name = self.cursor_name(cursor)?;
        let variable = &self.compiled.program.variables[cursor];
        if name.is_none() && variable.is_constant {
            let message = format!("variable \"{}\" is declared CONSTANT", variable.name);
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        let name = name.unwrap_or_else(|| {
            format!("<unnamed portal {}>", UNNAMED.fetch_add(1, Ordering::Relaxed))
        });
        if !self.nesting.is_read_only {
            self.txn.expect_cursor().await?;
        }
        let outcome = self.rows_for_later(source).await?;
        let (columns, rows) = (
            outcome.columns(),
            outcome.rows.unwrap_or_else(|| quorate_rows::RowBuffer::default().into()),
        );
        self.request(Request::OpenCursor { name: name.clone(), columns, rows, scrolls }).await?;
        self.store(&cursor.into(), (name.into(), PgType::Text)).await
    }

    /// Runs a command that ends with the name of a cursor.
    pub async fn cursor_command(
        &mut self,
        command: &str,
        cursor: VariableId,
    ) -> SqlResult<Outcome> {
        let Some(name) = self.cursor_name(cursor)? else {
            let message = format!(
                "cursor variable \"{}\" is null",
                self.compiled.program.variables[cursor].name
            );
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        };
        self.command(Box::new(parsed(&format!("{command} {}", identifier(&name)))?)).await
    }

    pub async fn fetch(
        &mut self,
        cursor: VariableId,
        (direction, count): (&str, Option<QueryId>),
        targets: &[Target],
    ) -> SqlResult<()> {
        let null = |_| {
            SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "relative or absolute cursor position is null",
            )
        };
        let count = match count {
            Some(count) => {
                self.value_as(count, PgType::Int4).await?.int().map_err(null)?.to_string()
            }
            None => String::new(),
        };
        let verb = if targets.is_empty() { "MOVE" } else { "FETCH" };
        let mut outcome =
            self.cursor_command(&format!("{verb} {direction} {count} FROM"), cursor).await?;
        let values = outcome.next().await?.unwrap_or_default();
        self.store_row(targets, values, &outcome.columns()).await?;
        self.set_count(outcome.written.unwrap_or_default());
        Ok(())
    }
}
