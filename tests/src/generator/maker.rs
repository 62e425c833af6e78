//! Makes expressions: draws templates and fills their slots with what is in scope.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::query::ALIASES;
use super::schema::Table;
use super::templates::{
    AGGREGATES, COMPARISONS, EXTREMES, FIELDS, FUNCTIONS, OF_ANY_TYPE, WINDOWS, functions_of, pool,
};
use super::tree::{Node, Role};
use super::types::{Spelling, Type, Value};

/// Something that an expression can refer to.
#[derive(Clone, Debug)]
pub struct Field {
    /// The field's expression.
    pub node: Node,
    /// The field's name, if known.
    pub name: Option<String>,
    /// The field's type.
    pub ty: Type,
}

/// What expressions at one place can refer to.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// Columns of the relations in `FROM`; in a grouped query what it is grouped by.
    pub fields: Vec<Field>,
    /// What queries around this one offer.
    pub outer: Vec<Field>,
    /// Columns that identify a row.
    pub identity: Vec<Node>,
    /// Whether rows may be equal even in those.
    pub repeats: bool,
    /// In a grouped query, what arguments of aggregates can refer to.
    pub grouped: Option<Box<Scope>>,
    /// Names and types of the columns that `*` gives.
    pub star: Vec<(Option<String>, Type)>,
}

impl Scope {
    /// What a query inside of this one sees of it.
    pub fn for_inner(&self) -> Vec<Field> {
        self.fields.iter().chain(&self.outer).cloned().collect()
    }
}

/// Draws statements from a seed.
pub struct Maker<'a> {
    /// Every choice is drawn here.
    pub rng: StdRng,
    /// The tables there are.
    pub tables: &'a [Table],
    /// Relations of `WITH` clauses around the place that is being written: name and columns.
    pub named: Vec<(String, Vec<(String, Type)>)>,
    /// Whether values include extremes.
    pub wild: bool,
    /// Names given out, so that each is new.
    pub names: usize,
    /// Whether subqueries may still be begun.
    pub subqueries: usize,
}

/// Types that `{T}` and `{U}` stand for in one template.
struct Drawn {
    t: Type,
    u: Type,
}

impl<'a> Maker<'a> {
    /// A maker for these tables.
    pub fn new(seed: u64, tables: &'a [Table], wild: bool) -> Maker<'a> {
        let rng = StdRng::seed_from_u64(seed);
        Maker { rng, tables, named: Vec::new(), wild, names: 0, subqueries: 3 }
    }

    /// True with a probability of `percent` percent.
    pub fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }

    /// One of several.
    pub fn pick<T: Clone>(&mut self, of: &[T]) -> T {
        of.choose(&mut self.rng).expect("there is something to choose from").clone()
    }

    /// A name that nothing else in the statement has.
    pub fn fresh(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// A constant, now and then NULL.
    pub fn value(&mut self, ty: Type) -> Node {
        let spelling = match self.rng.random_range(0..10) {
            0..5 => Spelling::Bare,
            5..8 => Spelling::Cast,
            _ => Spelling::Prefix,
        };
        if self.chance(6) {
            return Node::Value(Value { ty, text: None, spelling });
        }
        let text = ty.value(self.wild, &mut self.rng).to_owned();
        Node::Value(Value { ty, text: Some(text), spelling })
    }

    /// A column of that type or nearly, or else a value.
    fn leaf(&mut self, ty: Type, scope: &Scope) -> Node {
        if self.chance(1) {
            // The name of a column of the result, perhaps: not everywhere it may be used.
            return Node::Column(self.pick(ALIASES).to_owned(), ty);
        }
        let wanted = if self.chance(15) { ty.relative(&mut self.rng) } else { ty };
        let is_outer = !scope.outer.is_empty() && self.chance(25);
        let place = if is_outer { &scope.outer } else { &scope.fields };
        let fitting: Vec<&Field> = place.iter().filter(|field| field.ty == wanted).collect();
        match fitting.choose(&mut self.rng) {
            Some(field) if self.rng.random_range(0..100) < 80 => {
                let namesakes = scope.fields.iter().filter(|other| other.name == field.name);
                let is_clear = namesakes.count() == 1;
                match &field.name {
                    // Then it may also mean something else: a column of the result, say.
                    Some(name) if is_clear && self.chance(20) => {
                        Node::Column(name.clone(), field.ty)
                    }
                    _ => field.node.clone(),
                }
            }
            _ => self.value(ty),
        }
    }

    /// A whole row: the name of its relation.
    fn whole_row(&mut self, scope: &Scope) -> Node {
        let qualified = scope.fields.iter().filter_map(|field| match &field.node {
            Node::Column(text, _) => text.split_once('.').map(|(relation, _)| relation),
            _ => None,
        });
        let relations: Vec<&str> = qualified.collect();
        relations.choose(&mut self.rng).map_or_else(|| "ROW(1, 'a')".into(), |name| (*name).into())
    }

    /// An expression of that type.
    pub fn expression(&mut self, ty: Type, scope: &Scope, depth: usize) -> Node {
        if scope.grouped.is_some() && self.chance(45) {
            return self.aggregate(ty, scope);
        }
        if depth == 0 || self.chance(30) {
            return self.leaf(ty, scope);
        }
        if self.subqueries > 0 && depth > 1 && self.chance(10) {
            self.subqueries -= 1;
            return self.subquery_value(ty, scope, depth - 1);
        }
        let drawn = Drawn { t: ty, u: Type::draw(&mut self.rng) };
        if ty == Type::Bool && self.chance(50) {
            let template = self.pick(COMPARISONS);
            let drawn = Drawn { t: self.comparable(scope), u: drawn.u };
            return self.fill(template, ty, &drawn, scope, depth - 1);
        }
        if self.chance(25) {
            let template = self.pick(OF_ANY_TYPE);
            return self.fill(template, ty, &drawn, scope, depth - 1);
        }
        match functions_of(ty).choose(&mut self.rng) {
            Some(&template) => {
                let drawn = Drawn { t: Type::draw(&mut self.rng), u: drawn.u };
                self.fill(template, ty, &drawn, scope, depth - 1)
            }
            None => self.leaf(ty, scope),
        }
    }

    /// One call of one function on values: what it gives, and with which error, is compared
    /// exactly.
    pub fn probe(&mut self, scope: &Scope) -> Node {
        let drawn = Drawn { t: Type::draw(&mut self.rng), u: Type::draw(&mut self.rng) };
        match self.rng.random_range(0..10) {
            0 => {
                let template = self.pick(OF_ANY_TYPE);
                self.fill(template, drawn.t, &drawn, scope, 0)
            }
            1 | 2 => {
                let template = self.pick(COMPARISONS);
                self.fill(template, Type::Bool, &drawn, scope, 0)
            }
            3 | 4 if let Some(template) = functions_of(drawn.u).choose(&mut self.rng) => {
                self.fill(template, drawn.u, &drawn, scope, 0)
            }
            _ => {
                let (ty, template) = self.pick(FUNCTIONS);
                self.fill(template, ty, &drawn, scope, 0)
            }
        }
    }

    /// The type of some column, since comparisons with columns are the ones that matter.
    fn comparable(&mut self, scope: &Scope) -> Type {
        match scope.fields.choose(&mut self.rng) {
            Some(field) => field.ty,
            None => Type::draw(&mut self.rng),
        }
    }

    /// An aggregate of that type over the columns before grouping, or what is grouped by.
    fn aggregate(&mut self, ty: Type, scope: &Scope) -> Node {
        let inner = scope.grouped.as_deref().expect("asked for in grouped queries only").clone();
        let drawn = Drawn { t: ty, u: ty };
        let fitting: Vec<&str> =
            AGGREGATES.iter().filter(|(result, _)| *result == ty).map(|(_, text)| *text).collect();
        match fitting.choose(&mut self.rng) {
            Some(&template) if self.rng.random_range(0..100) < 70 => {
                let drawn = Drawn { t: self.comparable(&inner), u: ty };
                self.fill(template, ty, &drawn, &inner, 1)
            }
            _ => {
                let template = self.pick(EXTREMES);
                self.fill(template, ty, &drawn, &inner, 1)
            }
        }
    }

    /// A window function, in a total order where the result depends on it.
    pub fn window(&mut self, scope: &Scope, depth: usize) -> (Node, Type) {
        let (result, template) = self.pick(WINDOWS);
        let drawn = Drawn { t: self.comparable(scope), u: Type::Int4 };
        let ty = result.unwrap_or(drawn.t);
        let call = self.fill(template, ty, &drawn, scope, depth.min(1));
        let mut parts = vec![call, " OVER (".into()];
        if self.chance(50) {
            let key = self.key(scope);
            parts.push(Node::optional("PARTITION BY", vec!["PARTITION BY ".into(), key]));
        }
        let mut keys = Vec::new();
        if self.chance(70) {
            let key = self.key(scope);
            let direction = self.pick(&["", " DESC", " NULLS FIRST", " DESC NULLS LAST"]);
            keys.push(Node::optional("", vec![key, direction.into(), ", ".into()]));
        }
        parts.push(" ORDER BY ".into());
        parts.extend(keys);
        parts.push(Node::list(", ", scope.identity.len(), scope.identity.clone()));
        if self.chance(40) {
            let frame = self.pick(FRAMES);
            parts.push(Node::optional("frame", vec![" ".into(), frame.into()]));
        }
        parts.push(")".into());
        (Node::Tree(Role::Expression(ty), "OVER", parts), ty)
    }

    /// Something to sort or group by: mostly a column.
    pub fn key(&mut self, scope: &Scope) -> Node {
        match scope.fields.choose(&mut self.rng) {
            Some(field) if self.rng.random_range(0..100) < 75 => field.node.clone(),
            _ => {
                let ty = self.comparable(scope);
                // Whole numbers and constants in ORDER BY and GROUP BY mean something else.
                match self.expression(ty, scope, 1) {
                    value @ Node::Value(_) => {
                        Node::plain(vec!["coalesce(".into(), value, ")".into()])
                    }
                    other => other,
                }
            }
        }
    }

    /// Fills the slots of a template.
    fn fill(
        &mut self,
        template: &'static str,
        ty: Type,
        drawn: &Drawn,
        scope: &Scope,
        depth: usize,
    ) -> Node {
        let mut parts = Vec::new();
        let mut rest = template;
        while let Some((before, after)) = rest.split_once('{') {
            let (slot, after) = after.split_once('}').expect("a test looks at every template");
            if !before.is_empty() {
                parts.push(before.into());
            }
            parts.push(self.slot(slot, drawn, scope, depth));
            rest = after;
        }
        parts.push(rest.into());
        Node::Tree(Role::Expression(ty), template, parts)
    }

    fn slot(&mut self, slot: &'static str, drawn: &Drawn, scope: &Scope, depth: usize) -> Node {
        if let Some(ty) = Type::of_slot(slot) {
            return self.expression(ty, scope, depth);
        }
        match slot {
            "T" | "U" => {
                let ty = if slot == "T" { drawn.t } else { drawn.u };
                let ty = if self.chance(12) { ty.relative(&mut self.rng) } else { ty };
                self.expression(ty, scope, depth)
            }
            "row" => self.whole_row(scope),
            "identity" => Node::list(", ", scope.identity.len(), scope.identity.clone()),
            "field" => {
                let field = self.pick(FIELDS);
                Node::Tree(Role::Word, field, vec![field.into()])
            }
            _ => match pool(slot) {
                Some((ty, values)) => Node::Value(Value::bare(ty, self.pick(values))),
                None => {
                    let words: Vec<&'static str> = slot.split('|').collect();
                    let word = self.pick(&words);
                    Node::Tree(Role::Word, word, vec![word.into()])
                }
            },
        }
    }
}

/// Frames of windows; with the total order none of them leaves a choice.
const FRAMES: &[&str] = &[
    "ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "ROWS UNBOUNDED PRECEDING",
    "ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING",
    "ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING",
    "RANGE UNBOUNDED PRECEDING",
    "RANGE BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
    "RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW EXCLUDE CURRENT ROW",
];
