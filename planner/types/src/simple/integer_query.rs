//! `query_int` of `intarray`: a condition on the integers of an array. It is kept as its text.

use std::fmt;

use super::geometry::Scanner;
use crate::error::{SqlError, SqlResult, SqlState};

/// How deep brackets and negations may be nested.
const DEPTH_MAX: usize = 100;

/// A condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// The array has this integer.
    Has(i32),
    /// `!`
    Not(Box<Self>),
    /// `&`
    All(Vec<Self>),
    /// `|`
    Any(Vec<Self>),
}

fn joined(mut parts: Vec<Condition>, join: fn(Vec<Condition>) -> Condition) -> Condition {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}

fn operand(scanner: &mut Scanner<'_>, depth: usize) -> Option<Condition> {
    let inner = depth.checked_sub(1)?;
    if scanner.take('!') {
        return Some(Condition::Not(Box::new(operand(scanner, inner)?)));
    } else if scanner.take('(') {
        return alternatives(scanner, inner).filter(|_| scanner.take(')'));
    }
    crate::watchdog::step();
    let end = scanner.0.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(scanner.0.len());
    let (digits, rest) = scanner.0.split_at(end);
    scanner.0 = rest;
    digits.parse().ok().map(Condition::Has)
}

fn alternatives(scanner: &mut Scanner<'_>, depth: usize) -> Option<Condition> {
    let mut any = Vec::new();
    while any.is_empty() || scanner.take('|') {
        let mut all = Vec::new();
        while all.is_empty() || scanner.take('&') {
            all.push(operand(scanner, depth)?);
        }
        any.push(joined(all, Condition::All));
    }
    Some(joined(any, Condition::Any))
}

impl Condition {
    /// Reads a condition.
    ///
    /// # Errors
    /// `42601`
    pub fn parse(text: &str) -> SqlResult<Self> {
        let mut scanner = Scanner(text);
        let condition = alternatives(&mut scanner, DEPTH_MAX).filter(|_| scanner.0.is_empty());
        condition.ok_or_else(|| {
            SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error in query_int: \"{text}\""))
        })
    }

    /// Whether integers in ascending order meet the condition.
    pub fn holds(&self, sorted: &[i32]) -> bool {
        match self {
            Self::Has(number) => sorted.binary_search(number).is_ok(),
            Self::Not(inner) => !inner.holds(sorted),
            Self::All(parts) => parts.iter().all(|part| part.holds(sorted)),
            Self::Any(parts) => parts.iter().any(|part| part.holds(sorted)),
        }
    }
}

/// As PostgreSQL writes it: with brackets around each `|` but the last.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let enclosed = |part: &Self| {
            if matches!(part, Self::Any(_)) { format!("( {part} )") } else { part.to_string() }
        };
        match self {
            Self::Has(number) => write!(f, "{number}"),
            Self::Not(inner) if matches!(**inner, Self::Has(_)) => write!(f, "!{inner}"),
            Self::Not(inner) => write!(f, "!( {inner} )"),
            Self::All(parts) => {
                f.write_str(&Vec::from_iter(parts.iter().map(enclosed)).join(" & "))
            }
            Self::Any(parts) => {
                f.write_str(&"( ".repeat(parts.len() - 2))?;
                for (at, part) in parts.iter().enumerate() {
                    let is_inner = at > 0 && at + 1 < parts.len();
                    write!(
                        f,
                        "{}{}{}",
                        if at > 0 { " | " } else { "" },
                        enclosed(part),
                        if is_inner { " )" } else { "" }
                    )?;
                }
                Ok(())
            }
        }
    }
}

/// The stored text. It must be one that can be read again, so long chains of `|` are refused.
pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let written = Condition::parse(text)?.to_string();
    Condition::parse(&written).map(|_| written.into_bytes()).map_err(|_| {
        let message = format!("a query_int has at most {DEPTH_MAX} levels, and each | adds one");
        SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_stored_text_means_the_same(
            text in r"([!(]{0,2}[1-4]\)?[&| ]){0,5}[1-4é]\)?",
            bits in 0..32_u8,
        ) {
            if let Ok(stored) = parse(&text) {
                let numbers = Vec::from_iter((1..5).filter(|at| bits >> at & 1 == 1));
                let holds = |text| Condition::parse(text).unwrap().holds(&numbers);
                prop_assert_eq!(holds(std::str::from_utf8(&stored).unwrap()), holds(&text));
            }
        }
    }
}
