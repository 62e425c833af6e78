//! The operand of an operator in a `tsquery`. A client decides how deep a query is, so the tree is
//! dropped, cloned and compared without overflowing the stack.

use std::ops::Deref;

use super::query::Node;
use crate::watchdog;

/// A boxed [`Node`].
#[derive(Debug, Eq)]
pub struct Child(Box<Node>);

impl Child {
    /// Takes the node out of its box.
    pub fn into_node(mut self) -> Node {
        std::mem::replace(&mut self.0, Node::Left)
    }
}

impl From<Node> for Child {
    fn from(node: Node) -> Self {
        watchdog::step();
        Self(Box::new(node))
    }
}

impl Deref for Child {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl Clone for Child {
    #[recursive::recursive]
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl PartialEq for Child {
    #[recursive::recursive]
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let (mut next, mut pending) = (Some(std::mem::replace(&mut *self.0, Node::Left)), vec![]);
        while let Some(node) = next.take().or_else(|| pending.pop()) {
            match node {
                Node::Left | Node::Value(_) => {}
                Node::Not(inner) => next = Some(inner.into_node()),
                Node::And(a, b) | Node::Or(a, b) | Node::Phrase(a, b, _) => {
                    pending.push(a.into_node());
                    next = Some(b.into_node());
                }
            }
        }
    }
}
