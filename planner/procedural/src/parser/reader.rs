//! The state of parsing: the tokens that are left, the visible names, and the code so far.

use std::collections::HashMap;

use quorate_catalog::routines::{RoutineDef, RoutineKind, RoutineType};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::lexer::{Kind, Token, tokenize};
use crate::program::{
    Instruction, Op, Program, QueryId, Scope, Step, Target, TypeSource, VariableId,
};

/// A block or a loop around the statement that is being parsed.
#[derive(Default)]
pub(super) struct Enclosing {
    pub label: Option<String>,
    /// For a loop, where `CONTINUE` goes.
    pub next: Option<usize>,
    /// The jumps to its end.
    pub exits: Vec<usize>,
    /// The placeholders at which a jump leaves the block. They end its handlers, if it has any.
    pub leaving: Vec<usize>,
    /// The statement is in a handler, whose error is in this slot.
    pub caught: Option<usize>,
}

/// A cursor that is declared with its query.
#[derive(Clone)]
pub(super) struct BoundCursor {
    pub query: QueryId,
    pub arguments: Vec<VariableId>,
    pub scrolls: Option<bool>,
}

pub(super) struct Parser<'a> {
    pub def: &'a RoutineDef,
    pub tokens: Vec<Token<'a>>,
    pub at: usize,
    pub program: Program,
    pub scope: Scope,
    pub enclosing: Vec<Enclosing>,
    pub cursors: HashMap<VariableId, BoundCursor>,
    /// The line and the name of the current statement.
    pub line: usize,
    pub what: &'static str,
}

impl Token<'_> {
    /// Whether the token is a keyword or a symbol.
    pub fn is(&self, text: &str) -> bool {
        match &self.kind {
            Kind::Word(word) => word == text,
            Kind::Symbol => self.text == text,
            _ => false,
        }
    }
}

impl<'a> Parser<'a> {
    pub fn new(def: &'a RoutineDef) -> SqlResult<Self> {
        let ((program, scope), (enclosing, cursors)) =
            (Program::of_arguments(def, true), Default::default());
        Ok(Self {
            def,
            tokens: tokenize(&def.body)?,
            at: 0,
            program,
            scope,
            enclosing,
            cursors,
            line: 1,
            what: "",
        })
    }

    /// Whether `RETURN` takes a value.
    pub fn returns_value(&self) -> bool {
        let def = self.def;
        !def.returns_set
            && def.kind == RoutineKind::Function
            && !def.is_event_trigger()
            && def.outputs().next().is_none()
            && def.result != RoutineType::BuiltIn(PgType::Void)
    }

    pub fn peek(&self) -> Option<&Token<'a>> {
        self.tokens.get(self.at)
    }

    pub fn is_next(&self, text: &str) -> bool {
        self.peek().is_some_and(|token| token.is(text))
    }

    pub fn take(&mut self, text: &str) -> bool {
        let is_next = self.is_next(text);
        self.at += usize::from(is_next);
        is_next
    }

    pub fn take_any(&mut self, all: &[&'static str]) -> Option<&'static str> {
        all.iter().copied().find(|text| self.take(text))
    }

    pub fn one_of(&mut self, all: &[&'static str]) -> SqlResult<&'static str> {
        self.take_any(all).ok_or_else(|| self.error())
    }

    pub fn expect(&mut self, text: &'static str) -> SqlResult<()> {
        self.one_of(&[text]).map(drop)
    }

    /// `42601` at the next token.
    pub fn error(&self) -> SqlError {
        self.error_near("syntax error")
    }

    pub fn error_near(&self, problem: &str) -> SqlError {
        SqlError::syntax(match self.peek() {
            Some(token) => format!("{problem} at or near \"{}\"", token.text),
            None => format!("{problem} at end of input"),
        })
    }

    pub fn name(&mut self) -> SqlResult<String> {
        let Some(Kind::Word(name) | Kind::Quoted(name)) =
            self.peek().map(|token| token.kind.clone())
        else {
            return Err(self.error());
        };
        self.at += 1;
        Ok(name)
    }

    pub fn dotted_name(&mut self) -> SqlResult<Vec<String>> {
        let mut parts = vec![self.name()?];
        while self.take(".") {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    /// The value of a string literal, if one is next.
    pub fn string(&mut self) -> SqlResult<Option<String>> {
        let start = self.at;
        while self.peek().is_some_and(|token| token.kind == Kind::String) {
            self.at += 1;
        }
        if self.at == start {
            return Ok(None);
        }
        let text = self.text_since(start);
        let tokens = quorate_syntax::tokens::tokenize(text)?;
        let mut reader = quorate_syntax::reader::Reader::new(&tokens, text);
        reader.string().and_then(|value| reader.end().map(|()| Some(value)))
    }

    /// The text of the tokens from `start` to the last one taken.
    pub fn text_since(&self, start: usize) -> &'a str {
        match &self.tokens[start..self.at] {
            [] => "",
            taken => {
                let last = &taken[taken.len() - 1];
                &self.def.body[taken[0].start..last.start + last.text.len()]
            }
        }
    }

    /// Takes the tokens before the first of `ends` that is in no brackets and no `CASE`.
    pub fn text_until(&mut self, ends: &[&str]) -> SqlResult<&'a str> {
        let (start, mut depth) = (self.at, 0_usize);
        while let Some(token) = self.peek() {
            if depth == 0 && ends.iter().any(|end| token.is(end)) {
                return Ok(self.text_since(start));
            }
            // After a dot or `AS`, any word is a name.
            let is_name =
                self.at > start && [".", "as"].iter().any(|word| self.tokens[self.at - 1].is(word));
            if token.is("(") || token.is("[") || token.is("case") && !is_name {
                depth += 1;
            } else if token.is(")") || token.is("]") || token.is("end") && !is_name {
                let Some(outer) = depth.checked_sub(1) else { break };
                depth = outer;
            } else if token.is(";") {
                break;
            }
            self.at += 1;
        }
        Err(self.error())
    }

    pub fn query(&mut self, text: impl Into<String>) -> QueryId {
        self.program.add_query(text.into(), self.scope)
    }

    pub fn expression(&mut self, ends: &[&str]) -> SqlResult<QueryId> {
        match self.text_until(ends)? {
            "" => Err(self.error_near("missing expression")),
            text => Ok(self.query(format!("SELECT {text}"))),
        }
    }

    /// An expression after a word, if that word is next.
    pub fn expression_after(&mut self, word: &str, ends: &[&str]) -> SqlResult<Option<QueryId>> {
        self.take(word).then(|| self.expression(ends)).transpose()
    }

    pub fn emit(&mut self, op: Op) -> usize {
        self.program.code.push(Instruction { op, line: self.line, what: self.what });
        self.program.code.len() - 1
    }

    /// An instruction without effect, which may be replaced later.
    pub fn placeholder(&mut self) -> usize {
        self.emit(Op::Jump(self.program.code.len() + 1))
    }

    /// Makes jumps go to the instruction that is emitted next.
    pub fn land(&mut self, jumps: impl IntoIterator<Item = usize>) {
        let here = self.program.code.len();
        for jump in jumps {
            if let Op::Jump(to) | Op::JumpUnless(_, to) | Op::Next { done: to, .. } =
                &mut self.program.code[jump].op
            {
                *to = here;
            }
        }
    }

    pub fn declare(&mut self, name: &str, ty: TypeSource) -> VariableId {
        let variable = self.program.add_variable(name, ty);
        self.scope = self.program.add_name(self.scope, name, Some(variable));
        variable
    }

    /// Begins the scope of a block or a loop, and returns the one around it.
    pub fn begin_scope(&mut self, label: Option<&String>) -> Scope {
        let inner = self.program.add_name(self.scope, label.map_or("", String::as_str), None);
        std::mem::replace(&mut self.scope, inner)
    }

    pub fn find(&self, parts: &[String]) -> Option<(VariableId, usize)> {
        self.program.find(self.scope, parts, |variable| {
            !matches!(self.program.variables[variable].ty, TypeSource::Known(_))
        })
    }

    /// A variable, or a part of one, that may be assigned.
    pub fn target(&mut self) -> SqlResult<Target> {
        let mut parts = self.dotted_name()?;
        let Some((variable, length)) = self.find(&parts) else {
            return Err(SqlError::syntax(format!(
                "\"{}\" is not a known variable",
                parts.join(".")
            )));
        };
        if self.program.variables[variable].is_constant {
            return Err(SqlError::new(
                SqlState::ERROR_IN_ASSIGNMENT,
                format!("variable \"{}\" is declared CONSTANT", parts[length - 1]),
            ));
        }
        let mut path: Vec<Step> = parts.drain(length..).map(Step::Field).collect();
        loop {
            let mut subscripts = Vec::new();
            while self.take("[") {
                subscripts.push(self.expression(&["]", ":"])?);
                if self.is_next(":") {
                    return Err(SqlError::unsupported("assigning to a slice of an array"));
                }
                self.expect("]")?;
            }
            path.extend((!subscripts.is_empty()).then_some(Step::Subscripts(subscripts)));
            if !self.take(".") {
                return Ok(Target { variable, path });
            }
            path.push(Step::Field(self.name()?));
        }
    }

    pub fn targets(&mut self) -> SqlResult<Vec<Target>> {
        let mut targets = vec![self.target()?];
        while self.take(",") {
            targets.push(self.target()?);
        }
        Ok(targets)
    }
}
