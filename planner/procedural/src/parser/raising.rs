//! `RAISE` and `GET DIAGNOSTICS`.

use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::lexer::Kind;
use super::reader::Parser;
use crate::program::{Op, Raise};

const OPTIONS: [&str; 9] =
    ["errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema"];

const CURRENT_ITEMS: [&str; 2] = ["row_count", "pg_context"];

const STACKED_ITEMS: [&str; 11] = [
    "pg_context",
    "returned_sqlstate",
    "message_text",
    "pg_exception_detail",
    "pg_exception_hint",
    "pg_exception_context",
    "column_name",
    "constraint_name",
    "pg_datatype_name",
    "table_name",
    "schema_name",
];

/// The parts of a format between its placeholders.
fn parts_of(format: &str) -> Vec<String> {
    let (mut parts, mut part, mut rest) = (Vec::new(), String::new(), format.chars().peekable());
    while let Some(c) = rest.next() {
        match c == '%' && rest.next_if_eq(&'%').is_none() {
            true => parts.push(std::mem::take(&mut part)),
            false => part.push(c),
        }
    }
    parts.push(part);
    parts
}

impl Parser<'_> {
    /// The slot of the error that the innermost enclosing handler has caught.
    fn caught(&self) -> Option<usize> {
        self.enclosing.iter().rev().find_map(|block| block.caught)
    }

    pub fn raise(&mut self) -> SqlResult<Op> {
        self.what = "RAISE";
        if self.is_next(";") {
            let outside = Op::Fail(
                SqlState::STACKED_DIAGNOSTICS_WITHOUT_HANDLER,
                "RAISE without parameters cannot be used outside an exception handler",
            );
            return Ok(self.caught().map_or(outside, |slot| Op::RaiseAgain { slot }));
        }
        let severities = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING"];
        let severity = severities.into_iter().find(|severity| self.take(&severity.to_lowercase()));
        if severity.is_none() {
            self.take("exception");
        }
        let mut raise = Raise { severity, ..Raise::default() };
        if let Some(format) = self.string()? {
            raise.parts = parts_of(&format);
            while let Some(value) = self.expression_after(",", &[",", "using", ";"])? {
                raise.values.push(value);
            }
            if raise.values.len() + 1 != raise.parts.len() {
                let amount = if raise.values.len() < raise.parts.len() { "few" } else { "many" };
                return Err(SqlError::syntax(format!(
                    "too {amount} parameters specified for RAISE"
                )));
            }
        } else if !self.is_next("using")
            && self.peek().is_some_and(|token| token.kind != Kind::Symbol)
        {
            raise.condition = self.condition().map(|(name, codes)| Some((name, codes[0])))?;
        }
        while self.take(if raise.options.is_empty() { "using" } else { "," }) {
            let name = self
                .take_any(&OPTIONS)
                .ok_or_else(|| self.error_near("unrecognized RAISE statement option"))?;
            self.one_of(&["=", ":="])?;
            raise.options.push((name, self.expression(&[",", ";"])?));
        }
        Ok(Op::Raise(Box::new(raise)))
    }

    pub fn diagnostics(&mut self) -> SqlResult<Op> {
        let is_stacked = self.take_any(&["current", "stacked"]) == Some("stacked");
        self.what = if is_stacked { "GET STACKED DIAGNOSTICS" } else { "GET DIAGNOSTICS" };
        self.expect("diagnostics")?;
        let mut items = Vec::new();
        while items.is_empty() || self.take(",") {
            let target = self.target()?;
            self.one_of(&["=", ":="])?;
            let item = self.take_any(if is_stacked { &STACKED_ITEMS } else { &CURRENT_ITEMS });
            items.push((
                target,
                item.ok_or_else(|| self.error_near("unrecognized GET DIAGNOSTICS item"))?,
            ));
        }
        Ok(match self.caught().filter(|_| is_stacked) {
            None if is_stacked => Op::Fail(
                SqlState::STACKED_DIAGNOSTICS_WITHOUT_HANDLER,
                "GET STACKED DIAGNOSTICS cannot be used outside an exception handler",
            ),
            slot => Op::Diagnostics { slot, items },
        })
    }
}
