//! The nodes of a document in their order, and the axes between them.

use uppsala::{Document, NodeId, NodeKind, QName};

use super::parse::{Axis, Test};
use crate::watchdog;

struct Node {
    id: NodeId,
    parent: Option<usize>,
    /// The sibling before this node.
    previous: Option<usize>,
    /// The place after the node's last descendant.
    end: usize,
    is_attribute: bool,
}

/// A node is known by its place here. The attributes of an element precede its children.
pub(super) struct Nodes<'d> {
    document: &'d Document<'d>,
    all: Vec<Node>,
}

impl<'d> Nodes<'d> {
    pub fn of(document: &'d Document<'d>) -> Self {
        let mut nodes = Self { document, all: Vec::new() };
        nodes.add(document.root(), None, None);
        nodes
    }

    fn add(&mut self, id: NodeId, parent: Option<usize>, previous: Option<usize>) -> usize {
        let place = self.all.len();
        self.all.push(Node { id, parent, previous, end: 0, is_attribute: false });
        let parent = Some(place);
        for id in self.document.get_attribute_nodes(id) {
            let end = self.all.len() + 1;
            self.all.push(Node { id: *id, parent, previous: None, end, is_attribute: true });
        }
        let mut previous = None;
        for child in self.document.children_iter(id) {
            previous = Some(watchdog::deeper(|| self.add(child, parent, previous)));
        }
        self.all[place].end = self.all.len();
        place
    }

    pub fn id(&self, node: usize) -> NodeId {
        self.all[node].id
    }

    pub fn kind(&self, node: usize) -> &'d NodeKind<'d> {
        self.document.node_kind(self.id(node)).unwrap_or(&NodeKind::Document)
    }

    /// The name of an element or an attribute.
    pub fn name(&self, node: usize) -> Option<&'d QName<'d>> {
        match self.kind(node) {
            NodeKind::Element(element) => Some(&element.name),
            NodeKind::Attribute(name, _) => Some(name),
            _ => None,
        }
    }

    /// The string value.
    pub fn text(&self, node: usize) -> String {
        let content = |node| match self.kind(node) {
            NodeKind::Text(text) | NodeKind::CData(text) => &**text,
            _ => "",
        };
        let text = match self.kind(node) {
            NodeKind::Attribute(_, text) | NodeKind::Comment(text) => text.to_string(),
            NodeKind::ProcessingInstruction(of) => of.data.as_deref().unwrap_or("").to_owned(),
            _ => (node..self.all[node].end).map(content).collect(),
        };
        watchdog::progress(text.len() + self.all[node].end - node);
        text
    }

    /// The nodes of an axis, the nearest first.
    pub fn along(&self, axis: Axis, node: usize) -> Box<dyn Iterator<Item = usize> + '_> {
        use std::iter::{once, successors};
        let Node { parent, previous, end, is_attribute, .. } = self.all[node];
        let is_content = |place: &usize| !self.all[*place].is_attribute;
        let siblings = move |first: usize, end: usize| {
            let next = move |place: &usize| Some(self.all[*place].end).filter(|next| *next < end);
            successors(Some(first).filter(|first| *first < end), next).filter(is_content)
        };
        match axis {
            Axis::Itself => Box::new(once(node)),
            Axis::Parent => Box::new(parent.into_iter()),
            Axis::Child => Box::new(siblings(node + 1, end)),
            Axis::Attribute => Box::new((node + 1..end).take_while(move |at| !is_content(at))),
            Axis::Descendant { or_self } => {
                let below = (node + 1..end).filter(is_content);
                Box::new(once(node).chain(below).skip(usize::from(!or_self)))
            }
            Axis::Ancestor { or_self } => {
                let first = if or_self { Some(node) } else { parent };
                Box::new(successors(first, |place| self.all[*place].parent))
            }
            Axis::FollowingSibling => {
                let parent = parent.filter(|_| !is_attribute);
                Box::new(siblings(end, parent.map_or(0, |parent| self.all[parent].end)))
            }
            Axis::PrecedingSibling => {
                Box::new(successors(previous, |place| self.all[*place].previous))
            }
            Axis::Following => Box::new((end..self.all.len()).filter(is_content)),
            Axis::Preceding => Box::new(
                (0..node).rev().filter(is_content).filter(move |at| self.all[*at].end <= node),
            ),
        }
    }

    /// Whether a node of an axis passes a test.
    pub fn passes(&self, node: usize, axis: Axis, test: &Test<'_>) -> bool {
        watchdog::step();
        let is_of_axis = self.all[node].is_attribute == (axis == Axis::Attribute);
        let name = || self.name(node).filter(|_| is_of_axis);
        match (test, self.kind(node)) {
            (Test::Node, _)
            | (Test::Text, NodeKind::Text(_) | NodeKind::CData(_))
            | (Test::Comment, NodeKind::Comment(_)) => true,
            (Test::Instruction(target), NodeKind::ProcessingInstruction(of)) => {
                target.is_none_or(|target| of.target == target)
            }
            (Test::AnyName, _) => name().is_some(),
            (Test::Name(uri, local), _) => name().is_some_and(|name| {
                name.namespace_uri.as_deref().filter(|uri| !uri.is_empty()) == *uri
                    && local.is_none_or(|local| name.local_name == local)
            }),
            _ => false,
        }
    }
}
