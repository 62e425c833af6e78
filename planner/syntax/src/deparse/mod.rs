//! Prints expressions and queries in the layout of PostgreSQL's `pg_get_expr` and `pg_get_viewdef`.
//!
//! The printer sees only syntax. The binder has written types, casts and qualified names into the
//! tree of a definition before. Syntax that reached sqlparser in another spelling is printed as
//! PostgreSQL writes it.

mod calls;
mod expr;
mod from;
mod json;
mod query;
mod xml;

use sqlparser::ast::{self, ArrayElemTypeDef, DataType};

use crate::keywords;
use crate::names::folded;
use crate::print::{ToSql, quoted};

pub use expr::unnested;

/// The indentation of a query within another.
const INDENT: usize = 8;

/// Which brackets are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Brackets {
    /// Brackets around every operator and join.
    All,
    /// Only those that are needed, as in PostgreSQL's "pretty" form.
    Needed,
}

/// The text of an expression.
pub fn expression(expr: &ast::Expr, brackets: Brackets) -> String {
    let mut printer = Printer::new(brackets);
    printer.expr(expr);
    printer.out
}

/// The text of a query.
pub fn query(query: &ast::Query, brackets: Brackets) -> String {
    let mut printer = Printer::new(brackets);
    printer.query(query);
    printer.out
}

/// A name, in quotes if it needs them.
pub fn name(name: &str) -> String {
    if keywords::needs_quotes(name) { quoted(name) } else { name.to_owned() }
}

struct Printer {
    out: String,
    brackets: Brackets,
    /// The column at which the clauses of the current query are aligned.
    indent: usize,
    /// The number of operators and joins around the current place.
    depth: usize,
}

impl Printer {
    fn new(brackets: Brackets) -> Self {
        Self { out: String::new(), brackets, indent: 0, depth: 0 }
    }

    /// Whether only the needed brackets are printed. The parser limits how deep brackets nest, so a
    /// long chain does without them.
    fn is_sparing(&self) -> bool {
        const DEPTH_MAX: usize = 24;
        self.brackets == Brackets::Needed || self.depth > DEPTH_MAX
    }

    fn push(&mut self, text: &str) {
        self.out.push_str(text);
    }

    /// Begins a line at a column.
    fn line_at(&mut self, column: usize, text: &str) {
        const COLUMN_MAX: usize = 48;
        self.out.truncate(self.out.trim_end_matches(' ').len());
        self.out.push('\n');
        self.out.extend(std::iter::repeat_n(' ', column.min(COLUMN_MAX)));
        self.push(text);
    }

    /// Begins a line of the current query, `offset` columns after the query's own.
    fn clause(&mut self, offset: usize, text: &str) {
        self.line_at(self.indent.saturating_sub(INDENT) + offset, text);
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, mut each: impl FnMut(&mut Self, T)) {
        for (place, item) in items.into_iter().enumerate() {
            self.push(if place > 0 { ", " } else { "" });
            each(self, item);
        }
    }

    fn bracketed(&mut self, is_needed: bool, inner: impl FnOnce(&mut Self)) {
        self.push(if is_needed { "(" } else { "" });
        inner(self);
        self.push(if is_needed { ")" } else { "" });
    }

    fn ident(&mut self, ident: &ast::Ident) {
        self.push(&name(&folded(ident)));
    }

    fn dotted<'i>(&mut self, parts: impl IntoIterator<Item = &'i ast::Ident>) {
        for (place, part) in parts.into_iter().enumerate() {
            self.push(if place > 0 { "." } else { "" });
            self.ident(part);
        }
    }

    fn object(&mut self, object: &ast::ObjectName) {
        self.dotted(object.0.iter().filter_map(|part| part.as_ident()));
    }

    fn data_type(&mut self, ty: &DataType) {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
                self.data_type(element);
                self.push("[]");
            }
            DataType::Custom(object, modifiers) => {
                match object.0.as_slice() {
                    // A built-in type may have several words.
                    [ast::ObjectNamePart::Identifier(words)] if words.quote_style.is_none() => {
                        self.push(&words.value.to_lowercase());
                    }
                    _ => self.object(object),
                }
                self.bracketed(!modifiers.is_empty(), |out| out.push(&modifiers.join(",")));
            }
            other => self.push(&other.to_sql().to_lowercase()),
        }
    }
}
