//! Statements as trees: written down for either server, and made smaller.
//!
//! The tree knows of SQL only what shrinking needs: what may be left out, which lists may lose
//! items, and what may stand in for what. A smaller tree need not be a valid statement; both
//! servers then refuse it, and it is no example of a difference.

use super::types::{Spelling, Type, Value};

/// A piece of a statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    /// SQL that stays as it is.
    Text(String),
    /// A table by the name it has in this run.
    Table(&'static str),
    /// A table in `FROM`, and the name its columns are called by.
    Source(&'static str, String),
    /// A column, and its type.
    Column(String, Type),
    /// A constant or parameter.
    Value(Value),
    /// `*`, and how many columns that is.
    Star(String, usize),
    /// `1, 2, 3` for all columns of the select list before it: with it an order is total.
    Ordinals,
    /// Pieces one after the other.
    Tree(Role, &'static str, Vec<Node>),
    /// Items with a separator.
    List(List),
}

/// Items with a separator.
#[derive(Clone, Debug, PartialEq)]
pub struct List {
    /// What stands between two.
    pub separator: &'static str,
    /// How many must remain.
    pub least: usize,
    /// Whether it is a select list, whose columns [`Node::Ordinals`] counts.
    pub is_select: bool,
    /// The items.
    pub items: Vec<Node>,
}

/// What may be done with a tree to make the statement smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only its parts may shrink.
    Plain,
    /// The tree may be left out.
    Optional,
    /// A value, or an expression within it, may stand in for it.
    Expression(Type),
    /// A query within it may stand in for it.
    Query,
    /// A query in parentheses with columns of its own.
    Nested,
    /// A relation within it may stand in for it.
    Join,
    /// Queries whose columns go together.
    Branches,
    /// One of several words that a template allows.
    Word,
}

/// How values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As constants.
    Constants,
    /// As `$1`, `$2`.
    Parameters,
    /// As their types, columns too: what is left of a statement that names its kind.
    Skeleton,
}

/// A statement as text, with the values of its parameters.
#[derive(Clone, Debug, Default)]
pub struct Written {
    /// The SQL.
    pub sql: String,
    /// Values of `$1`, `$2`, …
    pub values: Vec<Value>,
}

impl From<&str> for Node {
    fn from(text: &str) -> Node {
        Node::Text(text.to_owned())
    }
}

impl From<String> for Node {
    fn from(text: String) -> Node {
        Node::Text(text)
    }
}

impl Node {
    /// Pieces one after the other.
    pub fn plain(parts: Vec<Node>) -> Node {
        Node::Tree(Role::Plain, "", parts)
    }

    /// Pieces that may be left out together.
    pub fn optional(label: &'static str, parts: Vec<Node>) -> Node {
        Node::Tree(Role::Optional, label, parts)
    }

    /// Items with a separator, of which `least` must remain.
    pub fn list(separator: &'static str, least: usize, items: Vec<Node>) -> Node {
        Node::List(List { separator, least, is_select: false, items })
    }

    /// The columns of a select list.
    pub fn select_list(items: Vec<Node>) -> Node {
        Node::List(List { separator: ", ", least: 1, is_select: true, items })
    }

    /// Writes the statement; tables get the suffix that separates the workers' tables.
    pub fn write(&self, suffix: &str, form: Form) -> Written {
        let mut writer = Writer { suffix, form, out: Written::default(), columns: 0 };
        writer.node(self);
        writer.out
    }

    /// The SQL with constants and without suffixes, as a reader wants it.
    pub fn sql(&self) -> String {
        self.write("", Form::Constants).sql
    }

    /// Whether some piece has this label.
    pub fn has(&self, label: &str) -> bool {
        let mut found = false;
        self.visit(&mut |node| {
            found |= matches!(node, Node::Tree(_, found_label, _) if *found_label == label)
        });
        found
    }

    /// Labels of everything that it is made of, without repetition; with or without the words
    /// drawn within templates.
    pub fn labels(&self, with_words: bool) -> Vec<&'static str> {
        let mut labels = Vec::new();
        self.visit(&mut |node| match node {
            Node::Tree(Role::Word, ..) if !with_words => {}
            Node::Tree(_, label, _) if !label.is_empty() => labels.push(*label),
            _ => {}
        });
        labels.sort_unstable();
        labels.dedup();
        labels
    }

    /// Tables that it names.
    pub fn tables(&self) -> Vec<&'static str> {
        let mut tables = Vec::new();
        self.visit(&mut |node| match node {
            Node::Table(name) | Node::Source(name, _) => tables.push(*name),
            _ => {}
        });
        tables.sort_unstable();
        tables.dedup();
        tables
    }

    /// Whether the outermost query says in which order its rows come.
    pub fn is_ordered(&self) -> bool {
        match self {
            Node::Tree(Role::Nested, ..) => false,
            Node::Tree(_, "order", _) => true,
            Node::Tree(Role::Branches, ..) | Node::Tree(_, "INSERT", _) => false,
            Node::Tree(_, _, parts) => parts.iter().any(Node::is_ordered),
            _ => false,
        }
    }

    fn visit(&self, look: &mut impl FnMut(&Node)) {
        look(self);
        for child in self.children() {
            child.visit(look);
        }
    }

    fn children(&self) -> &[Node] {
        match self {
            Node::Tree(_, _, parts) => parts,
            Node::List(list) => &list.items,
            _ => &[],
        }
    }

    fn with_child(&self, index: usize, child: Node) -> Node {
        let mut copy = self.clone();
        match &mut copy {
            Node::Tree(_, _, parts) => parts[index] = child,
            Node::List(list) => list.items[index] = child,
            _ => {}
        }
        copy
    }

    /// Trees that are one step smaller, the greatest steps first.
    pub fn smaller(&self) -> Vec<Node> {
        let mut steps = self.own_steps();
        for (index, child) in self.children().iter().enumerate() {
            steps.extend(child.smaller().into_iter().map(|step| self.with_child(index, step)));
        }
        steps
    }

    fn own_steps(&self) -> Vec<Node> {
        match self {
            Node::Tree(Role::Optional, ..) => vec![Node::from("")],
            Node::Tree(Role::Expression(ty), ..) => {
                let mut steps = vec![plainest(*ty), null()];
                let same = |role: Role| role == Role::Expression(*ty);
                self.within(
                    &|node: &Node| match node {
                        Node::Tree(role, ..) => same(*role),
                        Node::Column(_, other) => other == ty,
                        _ => false,
                    },
                    &mut steps,
                );
                steps
            }
            Node::Tree(Role::Query, ..) => {
                let mut steps = Vec::new();
                self.within(&|node: &Node| matches!(node, Node::Tree(Role::Query, ..)), &mut steps);
                steps
            }
            Node::Tree(Role::Join, ..) => {
                let mut steps = Vec::new();
                let is_relation = |node: &Node| match node {
                    Node::Source(..) | Node::Tree(Role::Join, ..) => true,
                    Node::Tree(Role::Nested, label, _) => matches!(*label, "derived" | "VALUES"),
                    _ => false,
                };
                self.within(&is_relation, &mut steps);
                steps
            }
            Node::Tree(Role::Branches, ..) => (0..self.width()).map(|i| self.without(i)).collect(),
            Node::List(list) => list.smaller(),
            Node::Value(value) if value.text.as_deref() != Some(value.ty.plainest()) => {
                vec![Node::Value(Value::bare(value.ty, value.ty.plainest()))]
            }
            Node::Value(value) if value.spelling != Spelling::Bare => {
                vec![Node::Value(Value { spelling: Spelling::Bare, ..value.clone() })]
            }
            _ => Vec::new(),
        }
    }

    /// The query whose order must stay while it is made smaller, since something depends on it.
    pub fn keeping_order(self) -> Node {
        match self {
            Node::Tree(_, "order", parts) => Node::Tree(Role::Plain, "order", parts),
            Node::Tree(role, label, parts) if role != Role::Nested => {
                Node::Tree(role, label, parts.into_iter().map(Node::keeping_order).collect())
            }
            other => other,
        }
    }

    /// Every node below this one that fits, outer ones first.
    fn within(&self, fits: &impl Fn(&Node) -> bool, found: &mut Vec<Node>) {
        for child in self.children() {
            if fits(child) {
                found.push(child.clone());
            }
            child.within(fits, found);
        }
    }

    /// How many columns the first select list has.
    fn width(&self) -> usize {
        match self {
            Node::List(list) if list.is_select => list.items.len(),
            _ => self.children().iter().map(Node::width).find(|width| *width > 0).unwrap_or(0),
        }
    }

    /// Without that column in the outermost select lists.
    fn without(&self, column: usize) -> Node {
        let mut copy = self.clone();
        match &mut copy {
            Node::List(list)
                if list.is_select && column < list.items.len() && list.items.len() > list.least =>
            {
                list.items.remove(column);
            }
            Node::Tree(Role::Nested, ..) => {}
            Node::Tree(_, _, parts) => {
                for part in parts {
                    *part = part.without(column);
                }
            }
            _ => {}
        }
        copy
    }
}

fn plainest(ty: Type) -> Node {
    let spelling =
        if matches!(ty, Type::Int4 | Type::Text) { Spelling::Bare } else { Spelling::Cast };
    Node::Value(Value { ty, text: Some(ty.plainest().to_owned()), spelling })
}

fn null() -> Node {
    Node::Value(Value { ty: Type::Text, text: None, spelling: Spelling::Bare })
}

impl List {
    /// Without one half or the other, then without each item.
    fn smaller(&self) -> Vec<Node> {
        let count = self.items.len();
        let mut steps = Vec::new();
        let mut keep = |range: &dyn Fn(usize) -> bool| {
            let kept = self.items.iter().enumerate().filter(|(index, _)| range(*index));
            let items: Vec<Node> = kept.map(|(_, item)| item.clone()).collect();
            if items.len() >= self.least && items.len() < count {
                steps.push(Node::List(List { items, ..self.clone() }));
            }
        };
        if count > 3 {
            keep(&|index| index < count / 2);
            keep(&|index| index >= count / 2);
        }
        for gone in (0..count).rev() {
            keep(&|index| index != gone);
        }
        steps
    }
}

struct Writer<'a> {
    suffix: &'a str,
    form: Form,
    out: Written,
    /// Columns of the select list written last at this level.
    columns: usize,
}

impl Writer<'_> {
    fn node(&mut self, node: &Node) {
        match node {
            Node::Text(text) | Node::Star(text, _) => self.out.sql.push_str(text),
            Node::Table(name) => self.table(name),
            Node::Source(name, alias) => {
                self.table(name);
                if !(self.suffix.is_empty() && alias == name) {
                    self.out.sql.push_str(" AS ");
                    self.out.sql.push_str(alias);
                }
            }
            Node::Column(_, ty) if self.form == Form::Skeleton => self.out.sql.push_str(ty.slot()),
            Node::Column(text, _) => self.out.sql.push_str(text),
            Node::Value(value) => self.value(value),
            Node::Ordinals => {
                let ordinals: Vec<String> =
                    (1..=self.columns).map(|ordinal| ordinal.to_string()).collect();
                self.out.sql.push_str(&ordinals.join(", "));
            }
            Node::Tree(Role::Nested, _, parts) => {
                let columns = self.columns;
                parts.iter().for_each(|part| self.node(part));
                self.columns = columns;
            }
            Node::Tree(_, _, parts) => parts.iter().for_each(|part| self.node(part)),
            Node::List(list) => self.list(list),
        }
    }

    fn table(&mut self, name: &str) {
        self.out.sql.push_str(name);
        self.out.sql.push_str(self.suffix);
    }

    fn value(&mut self, value: &Value) {
        match self.form {
            Form::Constants => self.out.sql.push_str(&value.sql()),
            Form::Skeleton => {
                self.out.sql.push('\'');
                self.out.sql.push_str(value.ty.slot());
            }
            Form::Parameters => {
                self.out.values.push(value.clone());
                self.out.sql.push('$');
                self.out.sql.push_str(&self.out.values.len().to_string());
                if value.spelling != Spelling::Bare {
                    self.out.sql.push_str("::");
                    self.out.sql.push_str(value.ty.sql());
                }
            }
        }
    }

    fn list(&mut self, list: &List) {
        let mut columns = 0;
        for (index, item) in list.items.iter().enumerate() {
            if index > 0 {
                self.out.sql.push_str(list.separator);
            }
            self.node(item);
            columns += match item {
                Node::Star(_, width) => *width,
                _ => 1,
            };
        }
        if list.is_select {
            self.columns = columns;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement() -> Node {
        let sum = Node::Tree(
            Role::Expression(Type::Int4),
            "+",
            vec![Node::Column("t.a".into(), Type::Int4), " + ".into(), plainest(Type::Int4)],
        );
        Node::Tree(
            Role::Query,
            "",
            vec![
                "SELECT ".into(),
                Node::select_list(vec![sum, Node::Column("t.b".into(), Type::Text)]),
                " FROM ".into(),
                Node::Source("t", "t".into()),
                Node::optional("order", vec![" ORDER BY ".into(), Node::Ordinals]),
            ],
        )
    }

    #[test]
    fn one_tree_is_written_in_every_form() {
        let tree = statement();
        assert_eq!(tree.sql(), "SELECT t.a + 1, t.b FROM t ORDER BY 1, 2");
        let written = tree.write("_7", Form::Parameters);
        assert_eq!(written.sql, "SELECT t.a + $1, t.b FROM t_7 AS t ORDER BY 1, 2");
        assert_eq!(written.values.len(), 1);
        let skeleton = tree.write("", Form::Skeleton).sql;
        assert_eq!(skeleton, "SELECT i4 + 'i4, text FROM t ORDER BY 1, 2");
        assert!(tree.is_ordered());
    }

    #[test]
    fn every_step_is_another_tree() {
        let tree = statement();
        let steps: Vec<String> = tree.smaller().iter().map(Node::sql).collect();
        for wanted in [
            "SELECT t.a + 1 FROM t ORDER BY 1",
            "SELECT t.a, t.b FROM t ORDER BY 1, 2",
            "SELECT t.a + 1, t.b FROM t",
        ] {
            assert!(steps.iter().any(|step| step == wanted), "{wanted} is not in {steps:#?}");
        }
        assert!(steps.iter().all(|step| *step != tree.sql()));
    }
}
