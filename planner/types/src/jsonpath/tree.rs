//! A path as a tree, and its normal form.

use std::fmt::{self, Display, Formatter};

use crate::json::Json;

/// A path.
#[derive(Debug, Clone, PartialEq)]
pub struct Path {
    pub(super) strict: bool,
    pub(super) expr: Expr,
    /// Whether the session's zone stands in for the missing offset of a time that is compared.
    pub uses_zone: bool,
}

/// The level `last` of `.**`.
pub(super) const LAST_LEVEL: u32 = u32::MAX;

/// Operators between two, those that bind the least first.
pub(super) const OPERATORS: [&[&str]; 5] = [
    &["||"],
    &["&&"],
    &["==", "!=", "<>", "<=", ">=", "<", ">", "starts with"],
    &["+", "-"],
    &["*", "/", "%"],
];
/// The level of comparisons among them.
pub(super) const COMPARISON: usize = 2;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Expr {
    Literal(Json),
    Root,
    Current,
    Last,
    Variable(String),
    Steps(Box<Expr>, Vec<Step>),
    Sign(char, Box<Expr>),
    Binary(Box<Expr>, &'static str, Box<Expr>),
    Not(Box<Expr>),
    IsUnknown(Box<Expr>),
    Exists(Box<Expr>),
    /// With its pattern and flags.
    LikeRegex(Box<Expr>, String, String),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Step {
    Key(String),
    AnyKey,
    AnyElement,
    /// Places, or from where to where.
    Elements(Vec<(Expr, Option<Expr>)>),
    /// `.**`, from a level to another.
    Descendants(u32, u32),
    Method(&'static str),
    /// `.datetime()`, with its template.
    Datetime(Option<String>),
    Filter(Expr),
}

impl Expr {
    /// The expression's precedence.
    fn level(&self) -> usize {
        match self {
            Self::Binary(_, op, _) => {
                OPERATORS.iter().position(|level| level.contains(op)).unwrap_or(0)
            }
            Self::Sign(..) => OPERATORS.len(),
            _ => OPERATORS.len() + 1,
        }
    }

    /// Whether the expression is a predicate: true, false or unknown.
    pub(super) fn is_predicate(&self) -> bool {
        self.level() <= COMPARISON
            || matches!(
                self,
                Self::Not(_) | Self::IsUnknown(_) | Self::Exists(_) | Self::LikeRegex(..)
            )
    }

    /// The expression's text as an operand of an operator with this precedence.
    fn within(&self, level: usize) -> String {
        let is_operation = matches!(self, Self::Binary(..) | Self::Sign(..) | Self::LikeRegex(..));
        if is_operation && self.level() <= level { format!("({self})") } else { self.to_string() }
    }
}

fn quoted(text: &str) -> String {
    Json::String(text.to_owned()).text()
}

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.strict { "strict " } else { "" }, self.expr.within(usize::MAX))
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = self.level();
        match self {
            Self::Literal(value) => f.write_str(&value.text()),
            Self::Root => f.write_str("$"),
            Self::Current => f.write_str("@"),
            Self::Last => f.write_str("last"),
            Self::Variable(name) => write!(f, "${}", quoted(name)),
            Self::Steps(start, steps) => {
                match start.is_predicate() || matches!(**start, Self::Literal(Json::Number(_))) {
                    true => write!(f, "({start})")?,
                    false => f.write_str(&start.within(level))?,
                }
                steps.iter().try_for_each(|step| step.fmt(f))
            }
            Self::Sign(sign, of) => write!(f, "{sign}{}", of.within(level)),
            Self::Binary(a, op, b) => write!(f, "{} {op} {}", a.within(level), b.within(level)),
            Self::Not(of) => write!(f, "!({of})"),
            Self::IsUnknown(of) => write!(f, "({of}) is unknown"),
            Self::Exists(of) => write!(f, "exists ({of})"),
            Self::LikeRegex(of, pattern, flags) => {
                write!(f, "{} like_regex {}", of.within(level), quoted(pattern))?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag \"{flags}\"") }
            }
        }
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = |n: &u32| if *n == LAST_LEVEL { String::from("last") } else { n.to_string() };
        match self {
            Self::Key(key) => write!(f, ".{}", quoted(key)),
            Self::AnyKey => f.write_str(".*"),
            Self::AnyElement => f.write_str("[*]"),
            Self::Elements(places) => {
                let place = |(from, to): &(Expr, Option<Expr>)| match to {
                    Some(to) => format!("{from} to {to}"),
                    None => from.to_string(),
                };
                write!(f, "[{}]", places.iter().map(place).collect::<Vec<_>>().join(","))
            }
            Self::Descendants(0, LAST_LEVEL) => f.write_str(".**"),
            Self::Descendants(from, to) if from == to => write!(f, ".**{{{}}}", level(from)),
            Self::Descendants(from, to) => write!(f, ".**{{{} to {}}}", level(from), level(to)),
            Self::Method(name) => write!(f, ".{name}()"),
            Self::Datetime(template) => {
                write!(f, ".datetime({})", template.as_deref().map(quoted).unwrap_or_default())
            }
            Self::Filter(condition) => write!(f, "?({condition})"),
        }
    }
}
