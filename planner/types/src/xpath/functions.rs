//! The core functions of XPath.

use uppsala::NodeKind;

use super::eval::{Evaluator, Focus, Value, number_in};
use super::parse::{Axis, SPACES, Test, XML_NAMESPACE, invalid};
use crate::error::{SqlError, SqlResult};
use crate::watchdog;

/// The functions that take the context node if they have no argument.
const OF_THE_CONTEXT: [&str; 7] =
    ["string", "number", "string-length", "normalize-space", "name", "local-name", "namespace-uri"];

/// Halves go up, and a negative number keeps its sign.
fn rounded(number: f64) -> f64 {
    if number.fract() == -0.5 { number.ceil() } else { number.round() }
}

impl Evaluator<'_> {
    pub(super) fn call(&self, name: &str, mut args: Vec<Value>, focus: Focus) -> SqlResult<Value> {
        if args.is_empty() && OF_THE_CONTEXT.contains(&name) {
            args.push(Value::Nodes(vec![focus.node]));
        }
        Ok(match (name, &args[..]) {
            ("true" | "false", []) => Value::Boolean(name == "true"),
            ("boolean", [value]) => Value::Boolean(value.is_true()),
            ("not", [value]) => Value::Boolean(!value.is_true()),
            ("lang", [wanted]) => Value::Boolean(self.has_language(focus.node, &self.text(wanted))),
            ("last", []) => Value::Number(focus.size as f64),
            ("position", []) => Value::Number(focus.position as f64),
            ("count", [Value::Nodes(nodes)]) => Value::Number(nodes.len() as f64),
            ("sum", [Value::Nodes(nodes)]) => Value::Number(
                nodes.iter().fold(0.0, |sum, node| sum + number_in(&self.nodes.text(*node))),
            ),
            ("number", [value]) => Value::Number(self.number(value)),
            ("floor", [value]) => Value::Number(self.number(value).floor()),
            ("ceiling", [value]) => Value::Number(self.number(value).ceil()),
            ("round", [value]) => Value::Number(rounded(self.number(value))),
            ("name" | "local-name" | "namespace-uri", [Value::Nodes(nodes)]) => {
                Value::Text(nodes.first().and_then(|at| self.name(name, *at)).unwrap_or_default())
            }
            ("substring", [text, from, length @ ..]) if length.len() < 2 => {
                let from = rounded(self.number(from));
                let to = length.first().map_or(f64::INFINITY, |of| from + rounded(self.number(of)));
                let text = self.text(text);
                let part =
                    (1..).zip(text.chars()).filter(|(at, _)| (from..to).contains(&f64::from(*at)));
                Value::Text(part.map(|(_, letter)| letter).collect())
            }
            ("id", _) => return Err(SqlError::unsupported("the XPath function id")),
            _ => of_texts(name, &Vec::from_iter(args.iter().map(|arg| self.text(arg))))?,
        })
    }

    fn name(&self, function: &str, node: usize) -> Option<String> {
        match (function, self.nodes.kind(node)) {
            ("namespace-uri", _) => self.nodes.name(node)?.namespace_uri.as_deref().map(Into::into),
            (_, NodeKind::ProcessingInstruction(of)) => Some(of.target.to_string()),
            ("name", _) => Some(self.nodes.name(node)?.prefixed_name().into_owned()),
            _ => Some(self.nodes.name(node)?.local_name.to_string()),
        }
    }

    fn has_language(&self, node: usize, wanted: &str) -> bool {
        let test = Test::Name(Some(XML_NAMESPACE), Some("lang"));
        let around = self.nodes.along(Axis::Ancestor { or_self: true }, node);
        let mut attributes = around.flat_map(|node| self.nodes.along(Axis::Attribute, node));
        attributes.find(|node| self.nodes.passes(*node, Axis::Attribute, &test)).is_some_and(|at| {
            let language = self.nodes.text(at).to_ascii_lowercase() + "-";
            language.starts_with(&(wanted.to_ascii_lowercase() + "-"))
        })
    }
}

/// The functions whose arguments are all strings.
fn of_texts(name: &str, args: &[String]) -> SqlResult<Value> {
    watchdog::reserve(args.iter().map(String::len).sum());
    Ok(match (name, args) {
        ("string", [_]) | ("concat", [_, _, ..]) => Value::Text(args.concat()),
        ("string-length", [text]) => Value::Number(text.chars().count() as f64),
        ("starts-with", [text, part]) => Value::Boolean(text.starts_with(part)),
        ("contains", [text, part]) => Value::Boolean(text.contains(part)),
        ("substring-before" | "substring-after", [text, part]) => {
            let (before, after) = text.split_once(part).unwrap_or_default();
            Value::Text(if name == "substring-before" { before } else { after }.to_owned())
        }
        ("normalize-space", [text]) => {
            let words = text.split(SPACES).filter(|word| !word.is_empty());
            Value::Text(Vec::from_iter(words).join(" "))
        }
        ("translate", [text, from, to]) => {
            let translated = text.chars().filter_map(|letter| {
                watchdog::progress(from.len());
                let place = from.chars().position(|listed| listed == letter);
                place.map_or(Some(letter), |place| to.chars().nth(place))
            });
            Value::Text(translated.collect())
        }
        _ => return Err(invalid(format!("There is no function {name} for these arguments."))),
    })
}
