//! XPath 1.0 over the documents of the XML library.
//!
//! The library's own evaluator compares only the first node of a set, and no other one can be
//! cancelled. This one reports each node that it visits to the watchdog.

mod eval;
mod functions;
mod nodes;
mod parse;

use uppsala::{Document, NodeId};

use self::eval::{Evaluator, Focus, Value};
use self::nodes::Nodes;
use crate::error::SqlResult;

/// What an expression gives.
pub(crate) enum Found {
    Nodes(Vec<NodeId>),
    Boolean(bool),
    Number(f64),
    Text(String),
}

/// Evaluates an expression at the root of a document that has its attributes as nodes. A namespace
/// is a prefix and its URI.
pub(crate) fn find(
    path: &str,
    document: &Document<'_>,
    namespaces: &[[&str; 2]],
) -> SqlResult<Found> {
    let expr = parse::parse(path, namespaces)?;
    let nodes = Nodes::of(document);
    let root = Focus { node: 0, position: 1, size: 1 };
    Ok(match (Evaluator { nodes: &nodes }).value(&expr, root)? {
        Value::Nodes(found) => Found::Nodes(found.into_iter().map(|at| nodes.id(at)).collect()),
        Value::Boolean(truth) => Found::Boolean(truth),
        Value::Number(number) => Found::Number(number),
        Value::Text(text) => Found::Text(text),
    })
}
