//! The declarations of cursors, and the statements on them.

use quorate_syntax::print::literal;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, Simple};

use super::reader::{BoundCursor, Parser};
use crate::program::{Op, QueryId, Source, TypeSource, VariableId};

impl Parser<'_> {
    fn scrolls(&mut self) -> SqlResult<Option<bool>> {
        match self.take("no") {
            true => self.expect("scroll").map(|()| Some(false)),
            false => Ok(self.take("scroll").then_some(true)),
        }
    }

    pub fn cursor_declaration(&mut self, name: &str) -> SqlResult<()> {
        let scrolls = self.scrolls()?;
        self.expect("cursor")?;
        let (outer, mut arguments) = (self.begin_scope(None), Vec::new());
        while self.take(if arguments.is_empty() { "(" } else { "," }) {
            let (name, ty) = (self.name()?, self.data_type(&[",", ")"])?);
            arguments.push(self.declare(&name, ty));
        }
        if !arguments.is_empty() {
            self.expect(")")?;
        }
        self.one_of(&["for", "is"])?;
        let text = self.text_until(&[";"])?;
        let query = self.query(text);
        self.scope = outer;
        let (cursor, value) = (
            self.declare(name, TypeSource::Known(PgType::Simple(Simple::RefCursor))),
            self.query(format!("SELECT {}", literal(name))),
        );
        self.emit(Op::Assign(cursor.into(), value));
        self.cursors.insert(cursor, BoundCursor { query, arguments, scrolls });
        Ok(())
    }

    fn cursor(&mut self) -> SqlResult<VariableId> {
        let parts = self.dotted_name()?;
        let found = self.find(&parts).filter(|(_, length)| *length == parts.len());
        found.map(|(variable, _)| variable).ok_or_else(|| {
            SqlError::syntax(format!("\"{}\" is not a known variable", parts.join(".")))
        })
    }

    /// If a cursor with a query is next: assigns its arguments, and returns the query.
    pub fn bound_cursor_arguments(&mut self) -> SqlResult<Option<QueryId>> {
        let start = self.at;
        let Some(BoundCursor { query, arguments, .. }) =
            self.cursor().ok().and_then(|cursor| self.cursors.get(&cursor).cloned())
        else {
            self.at = start;
            return Ok(None);
        };
        let mut given = Vec::new();
        for positional in &arguments {
            self.expect(if given.is_empty() { "(" } else { "," })?;
            let mut argument = Some(*positional);
            if self.tokens.get(self.at + 1).is_some_and(|token| token.is(":=") || token.is("=>")) {
                let name = self.name()?;
                argument = arguments
                    .iter()
                    .copied()
                    .find(|argument| self.program.variables[*argument].name == name);
                self.at += 1;
            }
            let argument = argument
                .filter(|place| !given.contains(place))
                .ok_or_else(|| self.error_near("invalid argument of a cursor"))?;
            let value = self.expression(&[",", ")"])?;
            self.emit(Op::Assign(argument.into(), value));
            given.push(argument);
        }
        if !arguments.is_empty() {
            self.expect(")")?;
        }
        Ok(Some(query))
    }

    /// What follows `OPEN`, `FETCH`, `MOVE` or `CLOSE`.
    pub fn cursor_statement(&mut self, word: &str) -> SqlResult<Op> {
        self.what = ["OPEN", "FETCH", "MOVE"]
            .into_iter()
            .find(|name| name.eq_ignore_ascii_case(word))
            .unwrap_or("CLOSE");
        if word == "close" {
            return self.cursor().map(Op::CloseCursor);
        }
        if word != "open" {
            return self.fetch(word == "move");
        }
        let (start, cursor) = (self.at, self.cursor()?);
        let end = std::mem::replace(&mut self.at, start);
        if let Some(query) = self.bound_cursor_arguments()? {
            return Ok(Op::OpenCursor {
                cursor,
                source: Source::Static(query),
                scrolls: self.cursors[&cursor].scrolls,
            });
        }
        self.at = end;
        let scrolls = self.scrolls()?;
        self.expect("for")?;
        Ok(Op::OpenCursor { cursor, source: self.source(";")?, scrolls })
    }

    fn fetch(&mut self, moves: bool) -> SqlResult<Op> {
        let word = self.take_any(&[
            "next", "prior", "first", "last", "absolute", "relative", "forward", "backward",
        ]);
        let is_all = self.take("all");
        let start = self.at;
        let has_count = self
            .text_until(&["from", "in", "into", ";"])
            .is_ok_and(|text| !text.is_empty() && (self.is_next("from") || self.is_next("in")));
        self.at = start;
        let count = has_count.then(|| self.expression(&["from", "in"])).transpose()?;
        if !moves && (is_all || has_count && !matches!(word, Some("absolute" | "relative"))) {
            return Err(SqlError::new(
                quorate_types::error::SqlState::FEATURE_NOT_SUPPORTED,
                "FETCH statement cannot return multiple rows",
            ));
        }
        self.take_any(&["from", "in"]);
        let direction = format!("{} {}", word.unwrap_or_default(), if is_all { "all" } else { "" });
        let cursor = self.cursor()?;
        let targets =
            if moves { Vec::new() } else { self.expect("into").and_then(|()| self.targets())? };
        Ok(Op::Fetch { cursor, direction, count, targets })
    }
}
