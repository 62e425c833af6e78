//! The values of expressions.

use std::collections::BTreeSet;

use super::nodes::Nodes;
use super::parse::{Expr, SPACES, Step, invalid, leading_number};
use crate::error::SqlResult;
use crate::watchdog;

pub(super) enum Value {
    /// In the order of the document.
    Nodes(Vec<usize>),
    Boolean(bool),
    Number(f64),
    Text(String),
}

impl Value {
    pub fn is_true(&self) -> bool {
        match self {
            Self::Nodes(nodes) => !nodes.is_empty(),
            Self::Boolean(truth) => *truth,
            Self::Number(number) => *number != 0.0 && !number.is_nan(),
            Self::Text(text) => !text.is_empty(),
        }
    }

    pub fn into_nodes(self) -> SqlResult<Vec<usize>> {
        match self {
            Self::Nodes(nodes) => Ok(nodes),
            _ => Err(invalid("An operand is not a set of nodes.")),
        }
    }
}

/// The context node, and its position from 1 among so many.
#[derive(Clone, Copy)]
pub(super) struct Focus {
    pub node: usize,
    pub position: usize,
    pub size: usize,
}

pub(super) fn number_in(text: &str) -> f64 {
    let text = text.trim_matches(SPACES);
    let (sign, digits) = text.strip_prefix('-').map_or((1.0, text), |digits| (-1.0, digits));
    let whole = leading_number(digits).filter(|(_, length)| *length == digits.len());
    whole.map_or(f64::NAN, |(number, _)| sign * number)
}

/// A number as libxml2 writes it.
fn written(number: f64) -> String {
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_owned();
    match number.abs() {
        _ if number.is_nan() => "NaN".into(),
        f64::INFINITY => if number < 0.0 { "-Infinity" } else { "Infinity" }.into(),
        size if number.fract() == 0.0 && size < f64::from(i32::MAX) => (number as i32).to_string(),
        size @ 1e-5..=1e9 => {
            let places = size.log10() as i32;
            let decimals = (15 - places - i32::from(places > 0)) as usize;
            trimmed(&format!("{number:.decimals$}"))
        }
        _ => {
            let text = format!("{number:.14e}");
            let (digits, exponent) = text.split_once('e').unwrap_or_default();
            format!("{}e{:+03}", trimmed(digits), exponent.parse().unwrap_or(0))
        }
    }
}

pub(super) struct Evaluator<'e> {
    pub nodes: &'e Nodes<'e>,
}

impl Evaluator<'_> {
    pub fn text(&self, value: &Value) -> String {
        match value {
            Value::Nodes(nodes) => nodes.first().map_or(String::new(), |at| self.nodes.text(*at)),
            Value::Boolean(truth) => truth.to_string(),
            Value::Number(number) => written(*number),
            Value::Text(text) => text.clone(),
        }
    }

    pub fn number(&self, value: &Value) -> f64 {
        match value {
            Value::Number(number) => *number,
            Value::Boolean(truth) => f64::from(*truth),
            Value::Text(text) => number_in(text),
            Value::Nodes(_) => number_in(&self.text(value)),
        }
    }

    pub fn value(&self, expr: &Expr<'_>, focus: Focus) -> SqlResult<Value> {
        watchdog::deeper(|| {
            Ok(match expr {
                Expr::Text(text) => Value::Text((*text).to_owned()),
                Expr::Number(number) => Value::Number(*number),
                Expr::Root => Value::Nodes(vec![0]),
                Expr::Context => Value::Nodes(vec![focus.node]),
                Expr::Negated(inner) => Value::Number(-self.number(&self.value(inner, focus)?)),
                Expr::Call(name, args) => {
                    let args = args.iter().map(|arg| self.value(arg, focus));
                    self.call(name, args.collect::<SqlResult<_>>()?, focus)?
                }
                Expr::Chain(first, rest) => {
                    rest.iter().try_fold(self.value(first, focus)?, |left, (operator, right)| {
                        self.operation(operator, left, || self.value(right, focus))
                    })?
                }
                Expr::Path(start, predicates, steps) => {
                    let nodes = self.value(start, focus)?.into_nodes()?;
                    let nodes = self.filtered(nodes, predicates)?;
                    Value::Nodes(steps.iter().try_fold(nodes, |from, step| self.step(&from, step))?)
                }
            })
        })
    }

    fn step(&self, from: &[usize], step: &Step<'_>) -> SqlResult<Vec<usize>> {
        let Step { axis, test, predicates } = step;
        // A position ends the walk along a long axis.
        let most = match predicates.first() {
            Some(Expr::Number(position)) => *position as usize,
            _ => usize::MAX,
        };
        let mut found = BTreeSet::new();
        for node in from {
            let along = self.nodes.along(*axis, *node);
            let passing = along.filter(|node| self.nodes.passes(*node, *axis, test)).take(most);
            found.extend(self.filtered(passing.collect(), predicates)?);
        }
        Ok(Vec::from_iter(found))
    }

    fn filtered(&self, mut nodes: Vec<usize>, predicates: &[Expr<'_>]) -> SqlResult<Vec<usize>> {
        for predicate in predicates {
            let size = nodes.len();
            for (position, node) in (1..).zip(std::mem::take(&mut nodes)) {
                let holds = match self.value(predicate, Focus { node, position, size })? {
                    Value::Number(wanted) => wanted == position as f64,
                    other => other.is_true(),
                };
                nodes.extend(holds.then_some(node));
            }
        }
        Ok(nodes)
    }

    fn operation(
        &self,
        operator: &str,
        left: Value,
        right: impl FnOnce() -> SqlResult<Value>,
    ) -> SqlResult<Value> {
        Ok(match operator {
            "or" => Value::Boolean(left.is_true() || right()?.is_true()),
            "and" => Value::Boolean(left.is_true() && right()?.is_true()),
            "|" => {
                let all = left.into_nodes()?.into_iter().chain(right()?.into_nodes()?);
                Value::Nodes(Vec::from_iter(BTreeSet::from_iter(all)))
            }
            "+" | "-" | "*" | "div" | "mod" => {
                let [a, b] = [left, right()?].map(|operand| self.number(&operand));
                Value::Number(match operator {
                    "+" => a + b,
                    "-" => a - b,
                    "*" => a * b,
                    "div" => a / b,
                    _ => a % b,
                })
            }
            _ => Value::Boolean(self.holds_for_some(operator, [left, right()?])),
        })
    }

    /// A comparison with a set holds if it does with one of its nodes.
    fn holds_for_some(&self, operator: &str, operands: [Value; 2]) -> bool {
        let has_boolean = operands.iter().any(|operand| matches!(operand, Value::Boolean(_)));
        let [left, right] = operands.map(|operand| match operand {
            Value::Nodes(_) if has_boolean => vec![Value::Boolean(operand.is_true())],
            Value::Nodes(nodes) => {
                let texts = nodes.into_iter().map(|node| self.nodes.text(node));
                texts.inspect(|text| watchdog::reserve(text.len())).map(Value::Text).collect()
            }
            _ => vec![operand],
        });
        left.iter().any(|a| right.iter().any(|b| self.holds(operator, a, b)))
    }

    fn holds(&self, operator: &str, a: &Value, b: &Value) -> bool {
        watchdog::step();
        let is_equal = || match (a, b) {
            (Value::Boolean(_), _) | (_, Value::Boolean(_)) => a.is_true() == b.is_true(),
            (Value::Text(a), Value::Text(b)) => a == b,
            _ => self.number(a) == self.number(b),
        };
        match operator {
            "=" => is_equal(),
            "!=" => !is_equal(),
            "<" => self.number(a) < self.number(b),
            "<=" => self.number(a) <= self.number(b),
            ">" => self.number(a) > self.number(b),
            _ => self.number(a) >= self.number(b),
        }
    }
}
