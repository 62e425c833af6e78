//! Makes queries: joins, groups, windows, set operations, subqueries of every form.
//!
//! Where rows are cut off (`LIMIT`, `DISTINCT ON`) the order is made total, so that there is one
//! right answer.

use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::maker::{Field, Maker, Scope};
use super::tree::{Node, Role};
use super::types::{Type, Value};

/// A query and its columns.
pub struct Query {
    /// The tree.
    pub node: Node,
    /// Name, if it is known, and type of each column.
    pub columns: Vec<(Option<String>, Type)>,
}

/// Names given to columns: some of them are names of other columns too.
pub const ALIASES: &[&str] = &[
    "a",
    "x",
    "s",
    "c1",
    "c2",
    "n",
    "\"Q\"",
    "total",
    "a_name_that_is_longer_than_the_sixty_three_bytes_that_postgresql_keeps",
];

impl Maker<'_> {
    /// A query for the top of a statement.
    pub fn query(&mut self, depth: usize) -> Query {
        if self.chance(12) {
            return self.with(depth);
        }
        self.any_query(None, &[], depth)
    }

    /// A query of given types, or of any, that may refer to `outer`.
    pub fn any_query(&mut self, types: Option<&[Type]>, outer: &[Field], depth: usize) -> Query {
        if depth > 0 && self.chance(15) {
            return self.set_operation(types, outer, depth);
        }
        self.select(types, outer, depth)
    }

    fn with(&mut self, depth: usize) -> Query {
        let name = self.fresh("w");
        let inner = self.any_query(None, &[], depth.saturating_sub(1));
        let (columns, list) = self.named_columns(&inner);
        let hint = self.pick(&["", "", "MATERIALIZED ", "NOT MATERIALIZED "]);
        self.named.push((name.clone(), columns));
        let outer = self.any_query(None, &[], depth);
        self.named.pop();
        let parts = vec![
            format!("WITH {name}{list} AS {hint}(").into(),
            Node::Tree(Role::Nested, "", vec![inner.node]),
            ") ".into(),
            outer.node,
        ];
        Query { node: Node::Tree(Role::Query, "WITH", parts), columns: outer.columns }
    }

    /// Names for all columns of a subquery, and the list of them if it has to be written.
    fn named_columns(&mut self, query: &Query) -> (Vec<(String, Type)>, String) {
        let known: Vec<&String> =
            query.columns.iter().filter_map(|(name, _)| name.as_ref()).collect();
        let mut unique = known.clone();
        unique.sort();
        unique.dedup();
        let is_clear = unique.len() == query.columns.len();
        if is_clear && self.chance(70) {
            let columns = query.columns.iter();
            let columns = columns.map(|(name, ty)| (name.clone().unwrap_or_default(), *ty));
            let mut columns: Vec<(String, Type)> = columns.collect();
            if self.chance(85) {
                return (columns, String::new());
            }
            // A list may name fewer columns than there are.
            let first = self.fresh("k");
            let list = format!(" ({first})");
            columns[0].0 = first;
            return (columns, list);
        }
        let columns: Vec<(String, Type)> =
            query.columns.iter().map(|(_, ty)| (self.fresh("k"), *ty)).collect();
        let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
        let list = format!(" ({})", names.join(", "));
        (columns, list)
    }

    fn set_operation(&mut self, types: Option<&[Type]>, outer: &[Field], depth: usize) -> Query {
        let left = self.select_plain(types, outer, depth - 1);
        let mixed: Vec<Type> = left
            .columns
            .iter()
            .map(|(_, ty)| if self.chance(25) { ty.relative(&mut self.rng) } else { *ty })
            .collect();
        let right = self.select_plain(Some(&mixed), outer, depth - 1);
        let (label, word) = self.pick(SET_OPERATIONS);
        let parts = vec![left.node, word.into(), right.node];
        let mut parts = vec![Node::Tree(Role::Branches, label, parts)];
        if self.chance(40) {
            parts.push(self.order_and_limit(&left.columns, None));
        }
        Query { node: Node::Tree(Role::Query, "", parts), columns: left.columns }
    }

    /// A select with everything it can have.
    fn select(&mut self, types: Option<&[Type]>, outer: &[Field], depth: usize) -> Query {
        self.select_as(types, outer, depth, true)
    }

    /// A select without `ORDER BY`, as set operations have them.
    fn select_plain(&mut self, types: Option<&[Type]>, outer: &[Field], depth: usize) -> Query {
        self.select_as(types, outer, depth, false)
    }

    fn select_as(
        &mut self,
        types: Option<&[Type]>,
        outer: &[Field],
        depth: usize,
        with_order: bool,
    ) -> Query {
        let (source, mut scope) = self.source(outer, depth);
        scope.outer = outer.to_vec();
        let mut tail = vec![Node::optional("", vec![" FROM ".into(), source])];
        if self.chance(55) {
            let condition = self.expression(Type::Bool, &scope, depth.min(3) + 1);
            tail.push(Node::optional("WHERE", vec![" WHERE ".into(), condition]));
        }
        let is_grouped = self.chance(22);
        if is_grouped {
            scope = self.group(scope, &mut tail, depth);
        }
        let (items, columns) = self.items(types, &scope, depth, is_grouped);
        let distinct = match self.rng.random_range(0..100) {
            0..10 => Some(Node::optional("DISTINCT", vec!["DISTINCT ".into()])),
            10..15 if with_order && !is_grouped => {
                return self.distinct_on(&scope, items, columns, tail);
            }
            _ => None,
        };
        let is_distinct = distinct.is_some();
        let mut parts = vec!["SELECT ".into()];
        parts.extend(distinct);
        parts.push(Node::select_list(items));
        parts.extend(tail);
        if with_order && self.chance(45) {
            let scope = if is_distinct { None } else { Some(&scope) };
            parts.push(self.order_and_limit(&columns, scope));
        }
        Query { node: Node::Tree(Role::Query, "", parts), columns }
    }

    /// `GROUP BY` and `HAVING`; the scope of what comes after them.
    fn group(&mut self, scope: Scope, tail: &mut Vec<Node>, depth: usize) -> Scope {
        let count = self.rng.random_range(0..=2);
        let sets = self.chance(8);
        let mut fields = Vec::new();
        for _ in 0..count {
            let Some(field) = scope.fields.choose(&mut self.rng).cloned() else {
                break;
            };
            if self.chance(20) {
                // See `verdict::CONSTANT_KEYS`.
                let node = if sets { field.node } else { self.expression(field.ty, &scope, 1) };
                let node = Node::plain(vec!["coalesce(".into(), node, ", NULL)".into()]);
                fields.push(Field { node, name: None, ty: field.ty });
            } else {
                fields.push(field);
            }
        }
        let keys: Vec<Node> = fields.iter().map(|field| field.node.clone()).collect();
        let grouped = Scope {
            identity: keys.clone(),
            repeats: false,
            outer: scope.outer.clone(),
            grouped: Some(Box::new(scope)),
            star: Vec::new(),
            fields,
        };
        let mut parts = Vec::new();
        if !keys.is_empty() {
            let (open, close) = if sets { (" GROUP BY ROLLUP (", ")") } else { (" GROUP BY ", "") };
            parts.extend([open.into(), Node::list(", ", 1, keys), close.into()]);
        }
        if self.chance(30) {
            let condition = self.expression(Type::Bool, &grouped, depth.min(2));
            parts.push(Node::optional("HAVING", vec![" HAVING ".into(), condition]));
        }
        tail.push(Node::optional("GROUP BY", parts));
        grouped
    }

    /// The select list.
    fn items(
        &mut self,
        types: Option<&[Type]>,
        scope: &Scope,
        depth: usize,
        is_grouped: bool,
    ) -> (Vec<Node>, Vec<(Option<String>, Type)>) {
        let is_star = types.is_none() && !is_grouped && self.chance(12);
        if is_star && !scope.star.is_empty() {
            return (vec![Node::Star("*".into(), scope.star.len())], scope.star.clone());
        }
        let count = types.map_or_else(|| self.rng.random_range(1..=4), <[Type]>::len);
        let mut items = Vec::new();
        let mut columns = Vec::new();
        let mut takes_window = !is_grouped;
        for position in 0..count {
            let (mut item, ty) = match types {
                Some(types) => (self.expression(types[position], scope, depth), types[position]),
                None if takes_window && self.chance(10) => {
                    takes_window = !scope.repeats;
                    self.window(scope, depth)
                }
                None => {
                    let ty = match scope.fields.choose(&mut self.rng) {
                        Some(field) if self.rng.random_bool(0.6) => field.ty,
                        _ => Type::draw(&mut self.rng),
                    };
                    (self.expression(ty, scope, depth), ty)
                }
            };
            let mut name = match &item {
                Node::Column(text, _) => text.rsplit('.').next().map(str::to_owned),
                _ => None,
            };
            if self.chance(45) {
                let alias = self.pick(ALIASES);
                name = Some(alias.to_owned());
                let alias = Node::optional("", vec![format!(" AS {alias}").into()]);
                item = Node::plain(vec![item, alias]);
            }
            items.push(item);
            columns.push((name, ty));
        }
        (items, columns)
    }

    /// `ORDER BY` some keys and then everything, and perhaps `LIMIT`.
    fn order_and_limit(
        &mut self,
        columns: &[(Option<String>, Type)],
        scope: Option<&Scope>,
    ) -> Node {
        let mut parts = vec![" ORDER BY ".into()];
        for _ in 0..self.rng.random_range(0..=2) {
            let names: Vec<&String> =
                columns.iter().filter_map(|(name, _)| name.as_ref()).collect();
            let key: Node = match (self.rng.random_range(0..4), scope) {
                // Neither a column nor an ordinal: both servers have to refuse some of these.
                (0, None) if self.chance(20) => "1 + 1".into(),
                (0, _) if self.chance(4) => "'x'".into(),
                (0, Some(scope)) if !scope.fields.is_empty() => self.key(scope),
                (1, _) if !names.is_empty() => self.pick(&names).as_str().into(),
                _ => self.rng.random_range(1..=columns.len().max(1)).to_string().into(),
            };
            let directions = ["", " ASC", " DESC", " NULLS FIRST", " DESC NULLS LAST"];
            let direction = self.pick(&directions);
            parts.push(Node::optional("", vec![key, direction.into(), ", ".into()]));
        }
        parts.push(Node::Ordinals);
        if self.chance(40) {
            parts.push(self.limit());
        }
        Node::optional("order", parts)
    }

    fn limit(&mut self) -> Node {
        let limit = Node::Value(Value::bare(Type::Int4, self.pick(&["1", "2", "3", "0", "10"])));
        let offset = Node::Value(Value::bare(Type::Int4, self.pick(&["1", "0", "2", "20"])));
        match self.rng.random_range(0..5) {
            0 => Node::optional("OFFSET", vec![" OFFSET ".into(), offset]),
            1 => Node::optional("FETCH", vec![" FETCH FIRST 2 ROWS ONLY".into()]),
            2 => Node::optional("LIMIT", vec![" LIMIT ".into(), limit, " OFFSET ".into(), offset]),
            _ => Node::optional("LIMIT", vec![" LIMIT ".into(), limit]),
        }
    }

    fn distinct_on(
        &mut self,
        scope: &Scope,
        items: Vec<Node>,
        columns: Vec<(Option<String>, Type)>,
        tail: Vec<Node>,
    ) -> Query {
        let key = self.key(scope);
        let distinct = vec!["DISTINCT ON (".into(), key.clone(), ") ".into()];
        let distinct = Node::optional("DISTINCT ON", distinct);
        let mut parts = vec!["SELECT ".into(), distinct, Node::select_list(items)];
        parts.extend(tail);
        let direction = self.pick(&["", " DESC", " NULLS FIRST"]);
        parts.push(Node::Tree(
            Role::Plain,
            "order",
            vec![" ORDER BY ".into(), key, direction.into(), ", ".into(), Node::Ordinals],
        ));
        Query { node: Node::Tree(Role::Query, "", parts), columns }
    }

    /// A relation or a join, and what it offers.
    fn source(&mut self, outer: &[Field], depth: usize) -> (Node, Scope) {
        let mut left = self.relation(outer, depth);
        let joins = match self.rng.random_range(0..100) {
            0..55 => 0,
            55..90 => 1,
            _ => 2,
        };
        for _ in 0..joins {
            let right = self.relation(outer, depth.saturating_sub(1));
            left = self.join(left, right, outer, depth);
        }
        left
    }

    fn relation(&mut self, outer: &[Field], depth: usize) -> (Node, Scope) {
        if !self.named.is_empty() && self.chance(40) {
            let (name, columns) = self.pick(&self.named.clone());
            let alias = self.fresh("q");
            return (format!("{name} AS {alias}").into(), scope_of(&alias, &columns));
        }
        if depth > 0 && self.chance(15) {
            let is_lateral = self.chance(20) && !outer.is_empty();
            let inner = self.any_query(None, if is_lateral { outer } else { &[] }, depth - 1);
            let (columns, list) = self.named_columns(&inner);
            let alias = self.fresh("q");
            let node = Node::Tree(
                Role::Nested,
                "derived",
                vec!["(".into(), inner.node, format!(") AS {alias}{list}").into()],
            );
            return (node, scope_of(&alias, &columns));
        }
        if self.chance(4) {
            return self.values_list();
        }
        let table = self.tables.choose(&mut self.rng).expect("there are tables");
        let alias = if self.names == 0 { table.name.to_owned() } else { self.fresh(table.name) };
        self.names += 1;
        let columns: Vec<(String, Type)> =
            table.columns.iter().map(|column| (column.name.to_owned(), column.ty)).collect();
        let mut scope = scope_of(&alias, &columns);
        scope.identity = table.key.iter().map(|at| scope.fields[*at].node.clone()).collect();
        let name = table.name;
        (if self.chance(8) { self.halves(name, &alias) } else { Node::Source(name, alias) }, scope)
    }

    /// The rows of a table in two streams, as partitions give them.
    fn halves(&mut self, table: &'static str, alias: &str) -> Node {
        let parts = vec![
            "(SELECT * FROM ".into(),
            Node::Source(table, self.fresh(table)),
            " WHERE a % 2 = 0 UNION ALL SELECT * FROM ".into(),
            Node::Source(table, self.fresh(table)),
            format!(" WHERE a % 2 = 0 IS NOT TRUE) AS {alias}").into(),
        ];
        Node::Tree(Role::Nested, "halves", parts)
    }

    fn values_list(&mut self) -> (Node, Scope) {
        let alias = self.fresh("v");
        if self.chance(30) {
            let node = format!("generate_series(1, 3) AS {alias}(a)").into();
            return (node, scope_of(&alias, &[("a".into(), Type::Int4)]));
        }
        let types = [Type::draw(&mut self.rng), Type::draw(&mut self.rng)];
        let rows: Vec<Node> = (0..3)
            .map(|_| {
                let values: Vec<Node> = types.iter().map(|ty| self.value(*ty)).collect();
                Node::plain(vec!["(".into(), Node::list(", ", 2, values), ")".into()])
            })
            .collect();
        let node = Node::Tree(
            Role::Nested,
            "VALUES",
            vec![
                "(VALUES ".into(),
                Node::list(", ", 1, rows),
                format!(") AS {alias}(a, b)").into(),
            ],
        );
        (node, scope_of(&alias, &[("a".into(), types[0]), ("b".into(), types[1])]))
    }

    fn join(
        &mut self,
        (left, left_scope): (Node, Scope),
        (right, right_scope): (Node, Scope),
        outer: &[Field],
        depth: usize,
    ) -> (Node, Scope) {
        let (label, kind) = self.pick(JOINS);
        let mut scope = Scope {
            fields: [left_scope.fields.clone(), right_scope.fields.clone()].concat(),
            outer: outer.to_vec(),
            identity: [left_scope.identity.clone(), right_scope.identity.clone()].concat(),
            repeats: left_scope.repeats || right_scope.repeats,
            grouped: None,
            star: [left_scope.star.clone(), right_scope.star.clone()].concat(),
        };
        let join = |parts| Node::Tree(Role::Join, label, parts);
        if self.chance(10) {
            let word = self.pick(&[" CROSS JOIN ", ", "]);
            return (Node::Tree(Role::Join, "CROSS JOIN", vec![left, word.into(), right]), scope);
        }
        let mut shared = shared_names(&left_scope, &right_scope);
        if !shared.is_empty() && self.chance(45) {
            let is_natural = self.chance(30);
            if !is_natural {
                shared.shuffle(&mut self.rng);
                shared.truncate(self.rng.random_range(1..=2));
            }
            merge(&mut scope, &shared);
            if is_natural {
                let word = format!(" NATURAL{kind}");
                return (Node::Tree(Role::Join, "NATURAL", vec![left, word.into(), right]), scope);
            }
            let names =
                Node::list(", ", 1, shared.iter().map(|name| name.as_str().into()).collect());
            return (
                join(vec![left, kind.into(), right, " USING (".into(), names, ")".into()]),
                scope,
            );
        }
        let condition = self.join_condition(&left_scope, &right_scope, &scope, depth);
        (join(vec![left, kind.into(), right, " ON ".into(), condition]), scope)
    }

    /// Mostly an equality of two columns, often with something more.
    fn join_condition(&mut self, left: &Scope, right: &Scope, both: &Scope, depth: usize) -> Node {
        let pairs: Vec<(&Field, &Field)> = left
            .fields
            .iter()
            .flat_map(|l| right.fields.iter().map(move |r| (l, r)))
            .filter(|(l, r)| l.ty == r.ty || l.ty.family().contains(&r.ty))
            .collect();
        let is_wild = self.chance(12);
        let Some((l, r)) = pairs.choose(&mut self.rng).filter(|_| !is_wild) else {
            return self.expression(Type::Bool, both, depth.min(2));
        };
        let mut parts = vec![l.node.clone(), " = ".into(), r.node.clone()];
        if self.chance(35) {
            let more = self.expression(Type::Bool, both, depth.min(2));
            parts.push(Node::optional("", vec![" AND ".into(), more]));
        }
        Node::Tree(Role::Expression(Type::Bool), "", parts)
    }

    /// A subquery that stands for a value: of one column, and at most one row if it has to.
    pub fn subquery_value(&mut self, ty: Type, scope: &Scope, depth: usize) -> Node {
        let outer = scope.for_inner();
        let depth = depth.min(1);
        if ty == Type::Bool && self.chance(75) {
            return self.subquery_truth(scope, &outer, depth);
        }
        let (source, mut inner) = self.relation(&outer, 0);
        let identity = inner.identity.clone();
        inner.outer = outer;
        let value = self.expression(ty, &inner, depth);
        let condition = self.expression(Type::Bool, &inner, depth + 1);
        let filter = Node::optional("WHERE", vec![" WHERE ".into(), condition]);
        let parts = if self.chance(40) {
            let mut grouped = Scope { outer: inner.outer.clone(), ..Scope::default() };
            grouped.grouped = Some(Box::new(inner));
            let value = self.expression(ty, &grouped, depth);
            vec!["(SELECT ".into(), value, " FROM ".into(), source, filter, ")".into()]
        } else {
            let order = Node::list(", ", identity.len(), identity);
            let end = " LIMIT 1)".into();
            let by = " ORDER BY ".into();
            vec!["(SELECT ".into(), value, " FROM ".into(), source, filter, by, order, end]
        };
        let query = Node::Tree(Role::Nested, "scalar subquery", parts);
        Node::Tree(Role::Expression(ty), "", vec![query])
    }

    fn subquery_truth(&mut self, scope: &Scope, outer: &[Field], depth: usize) -> Node {
        let (label, before) = self.pick(SUBQUERY_TRUTHS);
        let mut parts = Vec::new();
        let query = if label == "EXISTS" {
            self.any_query(None, outer, depth)
        } else {
            let ty = scope.fields.choose(&mut self.rng).map_or(Type::Int4, |field| field.ty);
            let types = if self.chance(10) { vec![ty, Type::Int4] } else { vec![ty] };
            let tested: Vec<Node> =
                types.iter().map(|ty| self.expression(*ty, scope, depth.min(1))).collect();
            let is_row = types.len() > 1;
            parts.push(if is_row { "(" } else { "" }.into());
            parts.push(Node::list(", ", types.len(), tested));
            parts.push(if is_row { ")" } else { "" }.into());
            let ty = if self.chance(10) { ty.relative(&mut self.rng) } else { ty };
            let types = if is_row { vec![ty, Type::Int4] } else { vec![ty] };
            self.any_query(Some(&types), outer, depth)
        };
        parts.extend([before.into(), "(".into(), query.node, ")".into()]);
        let nested = Node::Tree(Role::Nested, label, parts);
        Node::Tree(Role::Expression(Type::Bool), "", vec!["(".into(), nested, ")".into()])
    }

    /// A query of constants: one function is tried on one set of values.
    pub fn probe_query(&mut self) -> Query {
        if self.chance(50) {
            let node = self.probe(&Scope::default());
            let parts = vec!["SELECT ".into(), Node::select_list(vec![node])];
            return Query { node: Node::Tree(Role::Query, "", parts), columns: Vec::new() };
        }
        let table = self.tables.choose(&mut self.rng).expect("there are tables");
        let columns: Vec<(String, Type)> =
            table.columns.iter().map(|column| (column.name.to_owned(), column.ty)).collect();
        let scope = scope_of(table.name, &columns);
        let node = self.probe(&scope);
        let parts = vec![
            "SELECT ".into(),
            Node::select_list(vec![node]),
            " FROM ".into(),
            Node::Source(table.name, table.name.into()),
        ];
        Query { node: Node::Tree(Role::Query, "", parts), columns: Vec::new() }
    }

    /// Repeats a statement with other constants, which its cached plan may or may not fit.
    pub fn with_other_values(&mut self, node: &Node) -> Node {
        match node {
            Node::Value(Value { ty, text: Some(text), spelling }) if ty.accepts(text) => {
                let text = ty.value(false, &mut self.rng).to_owned();
                Node::Value(Value { ty: *ty, text: Some(text), spelling: *spelling })
            }
            Node::Tree(_, "LIMIT" | "OFFSET", _) => node.clone(),
            Node::Tree(role, label, parts) => {
                let parts = parts.iter().map(|part| self.with_other_values(part)).collect();
                Node::Tree(*role, label, parts)
            }
            Node::List(list) => {
                let items = list.items.iter().map(|item| self.with_other_values(item)).collect();
                Node::List(super::tree::List { items, ..list.clone() })
            }
            _ => node.clone(),
        }
    }
}

const SET_OPERATIONS: &[(&str, &str)] = &[
    ("UNION", " UNION "),
    ("UNION ALL", " UNION ALL "),
    ("EXCEPT", " EXCEPT "),
    ("INTERSECT", " INTERSECT "),
    ("EXCEPT ALL", " EXCEPT ALL "),
    ("INTERSECT ALL", " INTERSECT ALL "),
];

const JOINS: &[(&str, &str)] = &[
    ("JOIN", " JOIN "),
    ("LEFT JOIN", " LEFT JOIN "),
    ("RIGHT JOIN", " RIGHT JOIN "),
    ("FULL JOIN", " FULL JOIN "),
];

const SUBQUERY_TRUTHS: &[(&str, &str)] = &[
    ("EXISTS", "EXISTS "),
    ("EXISTS", "NOT EXISTS "),
    ("IN", " IN "),
    ("NOT IN", " NOT IN "),
    ("ANY", " = ANY "),
    ("ANY", " < ANY "),
    ("ALL", " <> ALL "),
    ("ALL", " >= ALL "),
];

fn scope_of(alias: &str, columns: &[(String, Type)]) -> Scope {
    let fields: Vec<Field> = columns
        .iter()
        .map(|(name, ty)| Field {
            node: Node::Column(format!("{alias}.{name}"), *ty),
            name: Some(name.clone()),
            ty: *ty,
        })
        .collect();
    let identity = fields.iter().map(|field| field.node.clone()).collect();
    let star = fields.iter().map(|field| (field.name.clone(), field.ty)).collect();
    Scope { star, identity, fields, repeats: true, ..Scope::default() }
}

/// Names that both sides have once.
fn shared_names(left: &Scope, right: &Scope) -> Vec<String> {
    let count = |scope: &Scope, name: &str| {
        scope.star.iter().filter(|(other, _)| other.as_deref() == Some(name)).count()
    };
    let names = left.star.iter().filter_map(|(name, _)| name.clone());
    names.filter(|name| count(left, name) == 1 && count(right, name) == 1).collect()
}

/// Adds the merged columns of `USING`, which are called by their names alone and come first.
fn merge(scope: &mut Scope, shared: &[String]) {
    let mut star = Vec::new();
    for name in shared {
        let is_it = |other: &Option<String>| other.as_ref() == Some(name);
        let ty = scope.star.iter().find(|(other, _)| is_it(other)).map_or(Type::Int4, |c| c.1);
        star.push((Some(name.clone()), ty));
        scope.fields.push(Field { node: Node::Column(name.clone(), ty), name: None, ty });
    }
    let is_merged = |name: &Option<String>| name.as_ref().is_some_and(|n| shared.contains(n));
    star.extend(scope.star.iter().filter(|(name, _)| !is_merged(name)).cloned());
    scope.star = star;
}
