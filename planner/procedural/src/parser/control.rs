//! Conditions and loops.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::reader::{Enclosing, Parser};
use crate::program::{Iteration, Op, Target, TypeSource};

impl Parser<'_> {
    pub fn if_statement(&mut self) -> SqlResult<()> {
        let (line, mut exits) = (self.line, Vec::new());
        loop {
            (self.line, self.what) = (line, "IF");
            let condition = self.expression(&["then"])?;
            exits.push(self.branch(condition)?);
            if self.take_any(&["elsif", "elseif"]).is_none() {
                break;
            }
        }
        if self.take("else") {
            self.statements()?;
        }
        self.land(exits);
        self.expect("end").and_then(|()| self.expect("if"))
    }

    /// The statements after `THEN`. Returns the jump that follows them.
    fn branch(&mut self, condition: usize) -> SqlResult<usize> {
        self.expect("then")?;
        let skip = self.emit(Op::JumpUnless(condition, 0));
        self.statements()?;
        let exit = self.emit(Op::Jump(0));
        self.land([skip]);
        Ok(exit)
    }

    pub fn case_statement(&mut self) -> SqlResult<()> {
        let (line, outer, mut exits) = (self.line, self.scope, Vec::new());
        self.what = "CASE";
        let has_operand = !self.is_next("when");
        if has_operand {
            let value = self.expression(&["when"])?;
            let operand = self.declare("#case", TypeSource::Any);
            self.emit(Op::Assign(operand.into(), value));
        }
        while self.take("when") {
            let condition = match has_operand {
                true => {
                    let values = self.text_until(&["then"])?;
                    self.query(format!("SELECT \"#case\" IN ({values})"))
                }
                false => self.expression(&["then"])?,
            };
            exits.push(self.branch(condition)?);
            (self.line, self.what) = (line, "CASE");
        }
        match self.take("else") {
            true => self.statements()?,
            false => _ = self.emit(Op::Fail(SqlState::CASE_NOT_FOUND, "case not found")),
        }
        self.land(exits);
        self.scope = outer;
        self.expect("end").and_then(|()| self.expect("case"))
    }

    /// A loop of any kind, after its label.
    pub fn loop_statement(&mut self, label: Option<String>) -> SqlResult<()> {
        let (outer, line) = (self.begin_scope(label.as_ref()), self.line);
        let (mut next, mut exits, mut slot) = (self.program.code.len(), Vec::new(), None);
        if self.take("while") {
            self.what = "WHILE";
            let condition = self.expression(&["loop"])?;
            exits.push(self.emit(Op::JumpUnless(condition, 0)));
        } else if let Some(word) = self.take_any(&["for", "foreach"]) {
            let (targets, over) =
                if word == "for" { self.for_header()? } else { self.foreach_header()? };
            let slot = *slot.insert(self.program.loops);
            self.program.loops += 1;
            self.emit(Op::Open { slot, over });
            next = self.emit(Op::Next { slot, targets, done: 0 });
            exits.push(next);
        }
        self.expect("loop")?;
        self.enclosing.push(Enclosing { label, next: Some(next), exits, ..Enclosing::default() });
        self.statements()?;
        self.line = line;
        self.emit(Op::Jump(next));
        self.expect("end").and_then(|()| self.expect("loop"))?;
        self.scope = outer;
        self.end_enclosing()?;
        slot.into_iter().for_each(|slot| _ = self.emit(Op::Close { slot }));
        Ok(())
    }

    fn for_header(&mut self) -> SqlResult<(Vec<Target>, Iteration)> {
        let start = self.at;
        self.text_until(&["in"])?;
        self.expect("in")?;
        let (is_reverse, source) = (self.take("reverse"), self.at);
        let is_range = self.text_until(&["..", "loop"]).map(|_| self.is_next(".."))?;
        self.at = source;
        let cursor = if is_range { None } else { self.bound_cursor_arguments()? };
        let over = match cursor {
            Some(query) => {
                self.what = "FOR over cursor";
                Iteration::Cursor(query)
            }
            None if is_range => {
                self.what = "FOR with integer loop variable";
                let first = self.expression(&[".."])?;
                self.expect("..")?;
                let bounds = [first, self.expression(&["by", "loop"])?];
                Iteration::Range {
                    bounds,
                    step: self.expression_after("by", &["loop"])?,
                    is_reverse,
                }
            }
            None if is_reverse => {
                return Err(SqlError::syntax("cannot specify REVERSE in query FOR loop"));
            }
            None => {
                self.what = if self.is_next("execute") {
                    "FOR over EXECUTE statement"
                } else {
                    "FOR over SELECT rows"
                };
                Iteration::Rows(self.source("loop")?)
            }
        };
        let end = std::mem::replace(&mut self.at, start);
        // Such a loop declares its variable.
        let targets = match (is_range, cursor) {
            (false, None) => self.targets()?,
            _ => {
                let (name, ty) = (
                    self.name()?,
                    if is_range { TypeSource::Known(PgType::Int4) } else { TypeSource::Record },
                );
                vec![self.declare(&name, ty).into()]
            }
        };
        self.expect("in")?;
        self.at = end;
        Ok((targets, over))
    }

    fn foreach_header(&mut self) -> SqlResult<(Vec<Target>, Iteration)> {
        self.what = "FOREACH over array";
        let targets = self.targets()?;
        let slice = match self.take("slice") {
            true => self.text_until(&["in"])?.parse().map_err(|_| self.error())?,
            false => 0,
        };
        self.expect("in").and_then(|()| self.expect("array"))?;
        Ok((targets, Iteration::Array(self.expression(&["loop"])?, slice)))
    }

    /// `EXIT` or `CONTINUE`
    pub fn exit_statement(&mut self, continues: bool) -> SqlResult<()> {
        self.what = if continues { "CONTINUE" } else { "EXIT" };
        let label =
            (!self.is_next(";") && !self.is_next("when")).then(|| self.name()).transpose()?;
        let is_meant = |enclosing: &Enclosing| {
            if label.is_some() { enclosing.label == label } else { enclosing.next.is_some() }
        };
        let place = self.enclosing.iter().rposition(is_meant);
        let Some(place) = place.filter(|place| !continues || self.enclosing[*place].next.is_some())
        else {
            return Err(SqlError::syntax(match (label, place) {
                (Some(label), Some(_)) => {
                    format!("block label \"{label}\" cannot be used in CONTINUE")
                }
                (Some(label), None) => format!(
                    "there is no label \"{label}\" attached to any block or loop enclosing this \
                     statement"
                ),
                (None, _) if continues => "CONTINUE cannot be used outside a loop".to_owned(),
                (None, _) => "EXIT cannot be used outside a loop, unless it has a label".to_owned(),
            }));
        };
        let skip = self
            .expression_after("when", &[";"])?
            .map(|condition| self.emit(Op::JumpUnless(condition, 0)));
        for left in place..self.enclosing.len() {
            if self.enclosing[left].next.is_none() {
                let placeholder = self.placeholder();
                self.enclosing[left].leaving.push(placeholder);
            }
        }
        let jump = self.emit(Op::Jump(self.enclosing[place].next.unwrap_or_default()));
        self.enclosing[place].exits.extend((!continues).then_some(jump));
        self.land(skip);
        Ok(())
    }
}
