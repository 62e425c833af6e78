//! Lists of statements, and the statements that run SQL or return.

use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::reader::Parser;
use crate::program::{Destination, Op, Source};

impl Parser<'_> {
    /// The statements before a word that ends them.
    #[recursive::recursive]
    pub fn statements(&mut self) -> SqlResult<()> {
        while let Some(line) = self.peek().map(|token| token.line) {
            if ["end", "else", "elsif", "elseif", "when", "exception"]
                .iter()
                .any(|word| self.is_next(word))
                && !self.is_assignment()
            {
                break;
            }
            quorate_types::watchdog::step();
            self.line = line;
            self.statement()?;
            self.expect(";")?;
        }
        Ok(())
    }

    /// Whether a name is next, followed by what only an assignment has. Most keywords are not
    /// reserved.
    fn is_assignment(&mut self) -> bool {
        let start = self.at;
        let is_one = self.dotted_name().is_ok()
            && [":=", "=", "["].iter().any(|symbol| self.is_next(symbol));
        self.at = start;
        is_one
    }

    fn statement(&mut self) -> SqlResult<()> {
        let label = self.label()?;
        if self.is_next("declare") || self.is_next("begin") {
            return self.block(label);
        }
        if ["loop", "while", "for", "foreach"].iter().any(|word| self.is_next(word)) {
            return self.loop_statement(label);
        }
        if label.is_some() {
            return Err(self.error());
        }
        if self.is_assignment() {
            self.what = "assignment";
            let target = self.target()?;
            self.one_of(&[":=", "="])?;
            let value = self.expression(&[";"])?;
            self.emit(Op::Assign(target, value));
            return Ok(());
        }
        let words = [
            "if", "case", "exit", "continue", "null", "return", "raise", "assert", "get",
            "perform", "execute", "commit", "rollback", "open", "fetch", "move", "close",
        ];
        let op = match self.take_any(&words) {
            Some("if") => return self.if_statement(),
            Some("case") => return self.case_statement(),
            Some(word @ ("exit" | "continue")) => return self.exit_statement(word == "continue"),
            Some("null") => return Ok(()),
            Some("return") => self.return_statement()?,
            Some("raise") => self.raise()?,
            Some("get") => self.diagnostics()?,
            Some("assert") => {
                self.what = "ASSERT";
                Op::Assert(self.expression(&[",", ";"])?, self.expression_after(",", &[";"])?)
            }
            Some("perform") => {
                self.what = "PERFORM";
                let text = self.text_until(&[";"])?;
                Op::Perform(self.query(format!("SELECT {text}")))
            }
            Some("execute") => self.execute()?,
            Some(word @ ("commit" | "rollback")) => {
                self.what = if word == "commit" { "COMMIT" } else { "ROLLBACK" };
                if self.take("and") && !self.take("no") {
                    return Err(SqlError::unsupported("AND CHAIN in a routine"));
                }
                self.take("chain");
                self.program.may_commit = true;
                Op::EndTransaction { commits: word == "commit" }
            }
            Some(word) => self.cursor_statement(word)?,
            None => self.sql()?,
        };
        self.emit(op);
        Ok(())
    }

    fn destination(&mut self) -> SqlResult<Destination> {
        let is_strict = self.take("strict");
        Ok(Destination { targets: self.targets()?, is_strict })
    }

    /// A statement of SQL. Its `INTO` clause may stand anywhere.
    fn sql(&mut self) -> SqlResult<Op> {
        let is_call = self.is_next("call") || self.is_next("do");
        self.what = if self.is_next("call") {
            "CALL"
        } else if is_call {
            "DO"
        } else {
            "SQL statement"
        };
        self.program.may_commit |= is_call;
        let (mut start, mut text, mut destination) = (self.at, String::new(), None);
        self.name().or_else(|_| self.expect("(").map(|()| String::new()))?;
        while !self.is_next(";") {
            let is_name =
                ["insert", "merge", ".", "as"].iter().any(|word| self.tokens[self.at - 1].is(word));
            if self.peek().is_none() {
                return Err(self.error());
            }
            if is_name || !self.is_next("into") {
                self.at += 1;
                continue;
            }
            if destination.is_some() {
                return Err(self.error_near("INTO specified more than once"));
            }
            text = format!("{} ", self.text_since(start));
            self.at += 1;
            destination = Some(self.destination()?);
            start = self.at;
        }
        text.push_str(self.text_since(start));
        Ok(Op::Run(Source::Static(self.query(text.trim_end())), destination))
    }

    /// The expressions after `USING`, if that is next.
    fn using(&mut self, end: &str) -> SqlResult<Vec<usize>> {
        let mut values = Vec::new();
        while self.take(if values.is_empty() { "using" } else { "," }) {
            values.push(self.expression(&[",", "into", end])?);
        }
        Ok(values)
    }

    fn execute(&mut self) -> SqlResult<Op> {
        self.what = "EXECUTE";
        let text = self.expression(&["into", "using", ";"])?;
        let mut values = self.using(";")?;
        let destination = self.take("into").then(|| self.destination()).transpose()?;
        if values.is_empty() {
            values = self.using(";")?;
        }
        Ok(Op::Run(Source::Dynamic(text, values), destination))
    }

    /// A query, or an `EXECUTE` of one.
    pub fn source(&mut self, end: &str) -> SqlResult<Source> {
        if self.take("execute") {
            return Ok(Source::Dynamic(self.expression(&["using", end])?, self.using(end)?));
        }
        match self.text_until(&[end])? {
            "" => Err(self.error_near("missing SQL statement")),
            text => Ok(Source::Static(self.query(text))),
        }
    }

    fn return_statement(&mut self) -> SqlResult<Op> {
        let mismatch = |message: String| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        let (has_outputs, word) =
            (self.def.outputs().next().is_some(), self.take_any(&["next", "query"]));
        self.what = match word {
            Some("next") => "RETURN NEXT",
            Some(_) => "RETURN QUERY",
            None => "RETURN",
        };
        match word {
            Some(_) if !self.def.returns_set => {
                mismatch(format!("cannot use {} in a non-SETOF function", self.what))
            }
            Some("query") => self.source(";").map(Op::ReturnQuery),
            Some(_) if !has_outputs => {
                self.expression(&[";"]).map(|value| Op::ReturnNext(Some(value)))
            }
            None if self.returns_value() => {
                let start = self.at;
                let found = self.dotted_name().ok().and_then(|parts| {
                    self.find(&parts).filter(|(_, length)| *length == parts.len())
                });
                if let Some((variable, _)) = found.filter(|_| self.is_next(";")) {
                    return Ok(Op::ReturnVariable(variable));
                }
                self.at = start;
                self.expression(&[";"]).map(|value| Op::Return(Some(value)))
            }
            _ if self.is_next(";") => {
                Ok(if word.is_some() { Op::ReturnNext(None) } else { Op::Return(None) })
            }
            _ if self.def.kind == quorate_catalog::routines::RoutineKind::Procedure
                && !self.def.is_anonymous() =>
            {
                Err(SqlError::syntax("RETURN cannot have a parameter in a procedure"))
            }
            _ => {
                let why = if word.is_none() && self.def.returns_set {
                    "returning set"
                } else if has_outputs {
                    "with OUT parameters"
                } else {
                    "returning void"
                };
                mismatch(format!("{} cannot have a parameter in function {why}", self.what))
            }
        }
    }
}
