//! Raises errors and notices, gives them their context, and hands errors to handlers.

use std::sync::Arc;

use quorate_catalog::routines::Language;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::notice::Notice;

use crate::Request;
use crate::activation::Activation;
use crate::compiled::with_context;
use crate::conditions::{catches, codes_of};
use crate::program::{INITIALIZATION, Instruction, Op, QueryId, Raise, Target};
use crate::values::Content;

impl Activation {
    /// The place of an instruction, as a line in the context of an error.
    fn context_of(&self, Instruction { line, what, .. }: &Instruction) -> String {
        let def = &self.compiled.def;
        let context = self.host.context();
        let name = match def.language {
            Language::Sql => {
                return format!("SQL function \"{}\" statement {line}", def.name.local());
            }
            Language::PlPgSql if def.is_anonymous() => def.name.to_string(),
            Language::PlPgSql => def.signature(context.catalog, context.path),
        };
        match *what {
            "" => format!("PL/pgSQL function {name}"),
            INITIALIZATION => format!("PL/pgSQL function {name} line {line} during {what}"),
            _ => format!("PL/pgSQL function {name} line {line} at {what}"),
        }
    }

    /// Ends the innermost block with handlers.
    pub async fn end_block(&mut self, keeps: bool) -> SqlResult<()> {
        if self.guarded.pop().is_some() {
            self.nesting.depth -= crate::call::WAITING_DEPTH;
        }

        if self.nesting.is_read_only {
            Ok(())
        } else {
            self.request(Request::Release { keeps }).await.map(drop)
        }
    }

    /// Rolls back the open blocks up to one that catches an error, and goes on in its handler.
    pub async fn handle(&mut self, error: SqlError, failed: &Instruction) -> SqlResult<()> {
        let error = match failed.op {
            Op::RaiseAgain { .. } => error,
            _ => with_context(error, &self.context_of(failed)),
        };
        let compiled = Arc::clone(&self.compiled);
        while let Some(first) = self.guarded.last().copied() {
            self.end_block(false).await?;
            let Op::Try(handlers) = &compiled.program.code[first].op else { continue };
            if let Some((_, handler)) =
                handlers.conditions.iter().find(|(state, _)| catches(*state, error.sqlstate))
            {
                for (variable, text) in
                    (handlers.sqlstate..).zip([error.sqlstate.code(), &error.message])
                {
                    self.values[variable].content = Content::Scalar(text.to_owned().into());
                }
                (self.caught[handlers.slot], self.at) = (Some(self.host.redacted(error)), *handler);
                return Ok(());
            }
        }
        // The caller may have another role. A violation without a table is about no stored row.
        let quotes_no_row = error.table.is_none() && error.sqlstate.code().starts_with("23");
        Err(if quotes_no_row { error } else { self.host.redacted(error) })
    }

    pub async fn raise(&mut self, raise: &Raise) -> SqlResult<()> {
        let (mut name, mut state) = raise.condition.clone().unzip();
        let mut message = raise.parts.first().cloned();
        for (value, part) in raise.values.iter().zip(raise.parts.iter().skip(1)) {
            let text = self.text(*value).await?;
            message
                .iter_mut()
                .for_each(|message| message.extend([text.as_deref().unwrap_or("<NULL>"), part]));
        }
        let mut error = SqlError::new(SqlState::RAISE_EXCEPTION, "");
        for (option, value) in &raise.options {
            let text = self.text(*value).await?.ok_or_else(|| {
                SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                )
            })?;
            let field = match *option {
                "errcode" => {
                    state = Some(
                        SqlState::parse(&text)
                            .map_or_else(|| codes_of(&text).map(|codes| codes[0]), Ok)?,
                    );
                    &mut name
                }
                "message" => &mut message,
                "detail" => &mut error.detail,
                "hint" => &mut error.hint,
                "column" => &mut error.column,
                "constraint" => &mut error.constraint,
                "datatype" => &mut error.data_type,
                "table" => &mut error.table,
                _ => &mut error.schema,
            };
            if field.replace(text).is_some() {
                return Err(SqlError::syntax(format!(
                    "RAISE option already specified: {}",
                    option.to_uppercase()
                )));
            }
        }
        error.sqlstate = state.unwrap_or(match raise.severity {
            None => SqlState::RAISE_EXCEPTION,
            Some("WARNING") => SqlState::WARNING,
            Some(_) => SqlState::SUCCESSFUL_COMPLETION,
        });
        error.message = message.or(name).unwrap_or_else(|| error.sqlstate.code().to_owned());
        let Some(severity) = raise.severity else { return Err(error) };
        let context = self.context_of(&self.compiled.program.code[self.at - 1]);
        self.host.raise(Notice { severity, fields: error.in_context(context) });
        Ok(())
    }

    pub async fn assert(&mut self, condition: QueryId, message: Option<QueryId>) -> SqlResult<()> {
        if !self.host.checks_asserts() || self.is_true(condition).await? {
            return Ok(());
        }
        let message = match message {
            Some(message) => self.text(message).await?,
            None => None,
        };
        Err(SqlError::new(
            SqlState::ASSERT_FAILURE,
            message.as_deref().unwrap_or("assertion failed"),
        ))
    }

    pub async fn diagnostics(
        &mut self,
        slot: Option<usize>,
        items: &[(Target, &str)],
    ) -> SqlResult<()> {
        let caught = slot.and_then(|slot| self.caught[slot].clone());
        for (target, item) in items {
            let text = match (*item, &caught) {
                ("row_count", _) => {
                    self.store(target, (Datum::Int(self.row_count.cast_signed()), PgType::Int8))
                        .await?;
                    continue;
                }
                ("pg_context", _) | (_, None) => {
                    Some(self.context_of(&self.compiled.program.code[self.at - 1]))
                }
                ("returned_sqlstate", Some(error)) => Some(error.sqlstate.code().to_owned()),
                ("message_text", Some(error)) => Some(error.message.clone()),
                ("pg_exception_detail", Some(error)) => error.detail.clone(),
                ("pg_exception_hint", Some(error)) => error.hint.clone(),
                ("pg_exception_context", Some(error)) => error.context.clone(),
                ("column_name", Some(error)) => error.column.clone(),
                ("constraint_name", Some(error)) => error.constraint.clone(),
                ("pg_datatype_name", Some(error)) => error.data_type.clone(),
                ("table_name", Some(error)) => error.table.clone(),
                (_, Some(error)) => error.schema.clone(),
            };
            self.store(target, (text.unwrap_or_default().into(), PgType::Text)).await?;
        }
        Ok(())
    }
}
