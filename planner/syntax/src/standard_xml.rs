//! The syntax of SQL/XML. The parser reads each construct as a call of a function, and
//! [`deparse`](crate::deparse) prints that call as the construct again. `quorate_functions::xml`
//! describes the arguments.

use std::fmt::Write as _;

use sqlparser::ast::{CastKind, Expr, UnaryOperator, Value};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::deparse::unnested;
use crate::names::folded;
use crate::standard_json::Clauses;
use crate::tokens::is_word;

type Parsed<T> = Result<T, ParserError>;

/// What the name of a construct's function begins with.
pub const PREFIX: &str = "pg_standard_";

/// The function of `IS DOCUMENT`.
pub const IS_DOCUMENT: &str = "pg_is_document";

const NAMES: [&str; 7] =
    ["xmlelement", "xmlexists", "xmlforest", "xmlparse", "xmlpi", "xmlroot", "xmlserialize"];

/// An identifier as a name of XML. That of a column is escaped `fully`.
pub fn escaped_name(name: &str, fully: bool) -> String {
    let mut out = String::new();
    for (at, letter) in name.char_indices() {
        let rest = &name[at..];
        let is_kept = match letter {
            ':' => at > 0 && !fully,
            '_' => !rest.starts_with("_x"),
            '-' | '.' | '0'..='9' => at > 0,
            _ if fully && at == 0 && rest.to_ascii_lowercase().starts_with("xml") => false,
            _ => letter.is_alphabetic(),
        };
        if is_kept { out.push(letter) } else { _ = write!(out, "_x{:04X}_", u32::from(letter)) }
    }
    out
}

/// The identifier that an escaped name stands for.
pub fn unescaped_name(mut name: &str) -> String {
    let mut out = String::new();
    while let Some((before, after)) = name.split_once("_x") {
        let (digits, rest) = after.split_once('_').unwrap_or((after, ""));
        out.push_str(before);
        out.extend(u32::from_str_radix(digits, 16).ok().and_then(char::from_u32));
        name = rest;
    }
    out + name
}

impl Clauses<'_, '_> {
    fn expect(&mut self, words: &str) -> Parsed<()> {
        if self.take(words) {
            Ok(())
        } else {
            self.parser.expected_ref(words, self.parser.peek_token_ref())
        }
    }

    fn has_more(&mut self) -> bool {
        self.parser.consume_token(&Token::Comma)
    }

    fn text(&self, text: String) -> Expr {
        self.constant(Value::SingleQuotedString(text))
    }

    fn name(&mut self) -> Parsed<String> {
        Ok(escaped_name(&folded(&self.parser.parse_identifier()?), false))
    }

    /// Values with their names, up to the closing bracket.
    fn named_values(&mut self, are_distinct: bool) -> Parsed<Vec<Expr>> {
        let mut names = Vec::new();
        let mut all = Vec::new();
        while all.is_empty() || self.has_more() {
            let value = self.parser.parse_expr()?;
            let name = match unnested(&value) {
                _ if self.take("as") => self.name()?,
                Expr::Identifier(column) => escaped_name(&folded(column), true),
                Expr::CompoundIdentifier(parts) if let Some(column) = parts.last() => {
                    escaped_name(&folded(column), true)
                }
                _ => return self.expect("as").map(|()| all),
            };
            if are_distinct && names.contains(&name) {
                let message = format!("XML attribute name \"{name}\" appears more than once");
                return Err(ParserError::ParserError(message));
            }
            names.push(name.clone());
            all.extend([self.text(name), value]);
        }
        Ok(all)
    }

    fn element(&mut self) -> Parsed<Vec<Expr>> {
        self.expect("name")?;
        let name = self.name()?;
        let name = self.text(name);
        let mut attributes = Vec::new();
        let mut has_more = self.has_more();
        if has_more
            && self.parser.peek_nth_token_ref(1).token == Token::LParen
            && self.take("xmlattributes")
        {
            self.parser.advance_token();
            attributes = self.named_values(true)?;
            self.parser.expect_token(&Token::RParen)?;
            has_more = self.has_more();
        }
        let count = Value::Number((attributes.len() / 2).to_string(), false).with_span(self.span);
        let mut all = [vec![name, Expr::Value(count)], attributes].concat();
        if has_more {
            all.extend(self.parser.parse_comma_separated(Parser::parse_expr)?);
        }
        Ok(all)
    }

    /// `DOCUMENT` or `CONTENT`, and a value.
    fn with_option(&mut self) -> Parsed<Vec<Expr>> {
        let is_document = self.take("document");
        if !is_document {
            self.expect("content")?;
        }
        let option = self.constant(Value::Boolean(is_document));
        Ok(vec![self.parser.parse_expr()?, option])
    }

    fn instruction(&mut self) -> Parsed<Vec<Expr>> {
        self.expect("name")?;
        let name = self.name()?;
        let mut all = vec![self.text(name)];
        all.extend(self.has_more().then(|| self.parser.parse_expr()).transpose()?);
        Ok(all)
    }

    fn root(&mut self) -> Parsed<Vec<Expr>> {
        let value = self.parser.parse_expr()?;
        self.parser.expect_token(&Token::Comma)?;
        self.expect("version")?;
        let version = if self.take("no value") {
            self.constant(Value::Null)
        } else {
            self.parser.parse_expr()?
        };
        let mut words = "";
        if self.has_more() {
            self.expect("standalone")?;
            words = ["yes", "no value"]
                .into_iter()
                .find(|words| self.take(words))
                .map_or_else(|| self.expect("no").map(|()| "no"), Ok)?;
        }
        let standalone = Value::SingleQuotedString(words.to_uppercase()).with_span(self.span);
        Ok(vec![value, version, Expr::Value(standalone)])
    }

    fn exists(&mut self) -> Parsed<Vec<Expr>> {
        let path = self.parser.parse_expr()?;
        if !self.has_more() {
            self.expect("passing")?;
        }
        let _ = self.take("by ref") || self.take("by value");
        let value = self.parser.parse_expr()?;
        let _ = self.take("by ref") || self.take("by value");
        Ok(vec![path, value])
    }

    fn whole_xml(&mut self, name: &str) -> Parsed<Expr> {
        (0..2).for_each(|_| self.parser.advance_token());
        let args = match name {
            "xmlelement" => self.element()?,
            "xmlexists" => self.exists()?,
            "xmlforest" => self.named_values(false)?,
            "xmlpi" => self.instruction()?,
            "xmlroot" => self.root()?,
            _ => self.with_option()?,
        };
        let prefix = if name == "xmlexists" { "" } else { PREFIX };
        let mut call = self.call(&format!("{prefix}{name}"), args);
        if name == "xmlserialize" {
            self.expect("as")?;
            let data_type = self.parser.parse_data_type()?;
            self.take("no indent");
            let expr = Box::new(call);
            call = Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None };
        } else if name == "xmlparse" {
            let _ = self.take("strip whitespace") || self.take("preserve whitespace");
        }
        self.parser.expect_token(&Token::RParen).map(|_| call)
    }
}

/// Reads a construct, if one comes next.
pub(crate) fn construct(parser: &mut Parser<'_>) -> Option<Parsed<Expr>> {
    (parser.peek_nth_token_ref(1).token == Token::LParen
        && parser.get_current_token().token != Token::Period)
        .then_some(())?;
    let first = parser.peek_token_ref();
    let name = NAMES.into_iter().find(|name| is_word(Some(first), name))?;
    let span = first.span;
    Some(Clauses { parser, span, has_clause: false }.whole_xml(name))
}

/// Reads `IS [NOT] DOCUMENT` after an operand, if that comes next.
pub(crate) fn predicate(parser: &mut Parser<'_>, operand: &Expr) -> Option<Expr> {
    let span = parser.peek_token_ref().span;
    let mut clauses = Clauses { parser, span, has_clause: false };
    let is_negated = clauses.take("is not document");
    (is_negated || clauses.take("is document")).then_some(())?;
    let call = clauses.call(IS_DOCUMENT, vec![operand.clone()]);
    let negated = |expr| Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(expr) };
    Some(if is_negated { Expr::Nested(Box::new(negated(call))) } else { call })
}
