//! Blocks, with their labels, declarations and handlers.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::reader::{Enclosing, Parser};
use crate::conditions::codes_of;
use crate::program::{Handlers, Op, TypeSource};

impl Parser<'_> {
    pub fn label(&mut self) -> SqlResult<Option<String>> {
        self.take("<<")
            .then(|| self.name().and_then(|name| self.expect(">>").map(|()| name)))
            .transpose()
    }

    /// Ends a block or a loop after its `END`, which may repeat the label.
    pub fn end_enclosing(&mut self) -> SqlResult<()> {
        let Enclosing { label, exits, .. } = self.enclosing.pop().unwrap_or_default();
        self.land(exits);
        if self.peek().is_none() || self.is_next(";") {
            return Ok(());
        }
        match (self.name()?, label) {
            (name, Some(label)) if name == label => Ok(()),
            (name, Some(label)) => Err(SqlError::syntax(format!(
                "end label \"{name}\" differs from block's label \"{label}\""
            ))),
            (name, None) => {
                Err(SqlError::syntax(format!("end label \"{name}\" specified for unlabeled block")))
            }
        }
    }

    pub fn block(&mut self, label: Option<String>) -> SqlResult<()> {
        let outer = self.begin_scope(label.as_ref());
        if self.take("declare") {
            while !self.is_next("begin") {
                if !self.take("declare") {
                    self.declaration()?;
                }
            }
        }
        (self.line, self.what) =
            (self.peek().map_or(self.line, |token| token.line), "statement block");
        self.expect("begin")?;

        let first = self.placeholder();
        self.enclosing.push(Enclosing { label, ..Enclosing::default() });
        self.statements()?;
        if self.take("exception") {
            let leaving = self.enclosing.last_mut().map(|block| std::mem::take(&mut block.leaving));
            leaving
                .into_iter()
                .flatten()
                .for_each(|place| self.program.code[place].op = Op::EndTry);
            self.program.code[first].op = Op::Try(self.handlers()?);
        }
        self.expect("end")?;
        self.scope = outer;
        self.end_enclosing()
    }

    fn handlers(&mut self) -> SqlResult<Handlers> {
        let slot = self.program.handlers;
        self.program.handlers += 1;
        self.emit(Op::EndTry);
        let sqlstate = self.declare("sqlstate", TypeSource::Known(PgType::Text));
        self.declare("sqlerrm", TypeSource::Known(PgType::Text));
        let mut conditions = Vec::new();
        while self.take("when") {
            let exit = self.emit(Op::Jump(0));
            if let Some(block) = self.enclosing.last_mut() {
                block.caught = Some(slot);
                block.exits.push(exit);
            }
            loop {
                let codes = match self.take("others") {
                    true => vec![None],
                    false => self.condition()?.1.into_iter().map(Some).collect(),
                };
                conditions.extend(codes.into_iter().map(|code| (code, exit + 1)));
                if !self.take("or") {
                    break;
                }
            }
            self.expect("then")?;
            self.statements()?;
        }
        Ok(Handlers { slot, sqlstate, conditions })
    }

    /// The name or the `SQLSTATE` of an error, and its codes.
    pub fn condition(&mut self) -> SqlResult<(String, Vec<SqlState>)> {
        if !self.take("sqlstate") {
            return self.name().and_then(|name| codes_of(&name).map(|codes| (name, codes)));
        }
        let invalid = self.error_near("invalid SQLSTATE code");
        let text = self.string()?.ok_or_else(|| self.error())?;
        SqlState::parse(&text).map(|code| (text, vec![code])).ok_or(invalid)
    }

    fn declaration(&mut self) -> SqlResult<()> {
        let duplicate = self.error_near("duplicate declaration");
        self.line = self.peek().map_or(self.line, |token| token.line);
        self.what = crate::program::INITIALIZATION;
        let name = self.name()?;
        if self
            .program
            .visible(self.scope)
            .take_while(|name| name.variable.is_some())
            .any(|known| known.text == name)
        {
            return Err(duplicate);
        }
        if self.take("alias") {
            self.expect("for")?;
            let parts = self.dotted_name()?;
            let found = self.find(&parts).filter(|(_, length)| *length == parts.len());
            let missing = || {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("variable \"{}\" does not exist", parts.join(".")),
                )
            };
            self.scope =
                self.program.add_name(self.scope, &name, Some(found.ok_or_else(missing)?.0));
        } else if ["cursor", "scroll", "no"].iter().any(|word| self.is_next(word)) {
            self.cursor_declaration(&name)?;
        } else {
            self.variable_declaration(&name)?;
        }
        self.expect(";")
    }

    fn variable_declaration(&mut self, name: &str) -> SqlResult<()> {
        let is_constant = self.take("constant");
        let ty = self.data_type(&[";", "not", "collate", "default", ":=", "="])?;
        let collation = self.take("collate").then(|| self.dotted_name()).transpose()?;
        let collation = collation.map(|parts| parts.concat());
        if !matches!(collation.as_deref(), None | Some("C" | "POSIX" | "default")) {
            return Err(SqlError::unsupported("a variable with the collation of a language"));
        }
        let is_not_null = self.take("not") && self.expect("null").map(|()| true)?;
        let default =
            self.take_any(&["default", ":=", "="]).map(|_| self.expression(&[";"])).transpose()?;
        if is_not_null && default.is_none() {
            let message = format!(
                "variable \"{name}\" must have a default value, since it's declared NOT NULL"
            );
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let variable = self.declare(name, ty);
        let declared = &mut self.program.variables[variable];
        (declared.is_constant, declared.is_not_null) = (is_constant, is_not_null);
        declared.collation = collation;
        self.emit(default.map_or(Op::Clear(variable), |value| Op::Assign(variable.into(), value)));
        Ok(())
    }

    pub fn data_type(&mut self, ends: &[&str]) -> SqlResult<TypeSource> {
        let start = self.at;
        let mut parts = self.dotted_name()?;
        if !self.take("%") {
            self.text_until(ends)?;
            return Ok(match self.text_since(start) {
                text if text.eq_ignore_ascii_case("record") => TypeSource::Record,
                text => TypeSource::Written(text.to_owned()),
            });
        }
        if self.one_of(&["type", "rowtype"])? == "rowtype" {
            return Ok(TypeSource::Row(parts));
        }
        if let Some((variable, length)) =
            self.find(&parts).filter(|(_, length)| length + 1 >= parts.len())
        {
            return Ok(TypeSource::Like(variable, parts.get(length).cloned()));
        }
        let column = parts
            .pop()
            .filter(|_| !parts.is_empty())
            .ok_or_else(|| self.error_near("invalid type name"))?;
        Ok(TypeSource::Column(parts, column))
    }
}
