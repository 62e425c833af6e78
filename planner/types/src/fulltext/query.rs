//! `tsquery`: conditions on the lexemes of a document.

use std::fmt;

pub use super::child::Child;
use super::config::Analyzer;
use super::vector::Vector;
use super::{Malformed, POSITION_MAX, Weight, quote, take_lexeme};
use crate::watchdog;
use crate::watchdog::Reported as _;

/// How deep parentheses and `!` may nest. A chain of operators is as deep as it is long.
const DEPTH_MAX: usize = 200;
/// The stack that a walk over a query may need for each node.
const STACK_BYTES_PER_NODE: usize = 256;

/// What is looked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operand {
    /// The lexeme, or its beginning.
    pub lexeme: String,
    /// Weights that it may have, a bit for each; 0: any.
    pub weights: u8,
    /// `:*`
    pub prefix: bool,
}

impl Operand {
    /// Whether a place of this weight counts.
    pub fn counts(&self, weight: Weight) -> bool {
        self.weights == 0 || self.weights >> weight as u8 & 1 == 1
    }
}

/// A part of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Node {
    /// A lexeme.
    Value(Operand),
    /// A stop word, until the query is cleaned.
    Left,
    /// `!`
    Not(Child),
    /// `&`
    And(Child, Child),
    /// `|`
    Or(Child, Child),
    /// `<->`, `<N>`: the right one so many words after the left one.
    Phrase(Child, Child, u16),
}

/// A query; without a node it finds nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query(pub Option<Node>);

/// How the words of an operand are joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Join {
    And,
    Phrase,
}

impl Node {
    fn joined(self, join: Join, other: Node) -> Node {
        match join {
            Join::And => Node::And(self.into(), other.into()),
            Join::Phrase => Node::Phrase(self.into(), other.into(), 1),
        }
    }

    fn priority(&self) -> u8 {
        match self {
            Node::Or(..) => 1,
            Node::And(..) => 2,
            Node::Phrase(..) => 3,
            Node::Not(_) => 4,
            Node::Value(_) | Node::Left => 5,
        }
    }

    /// The node without words that are left out, and by how much the phrase around it grows to the
    /// left and to the right.
    #[recursive::recursive]
    fn cleaned(self) -> (Option<Node>, u16, u16) {
        let (left, right, distance) = match self {
            Node::Left => return (None, 0, 0),
            Node::Value(_) => return (Some(self), 0, 0),
            Node::Not(inner) => {
                let (inner, before, after) = inner.into_node().cleaned();
                return (inner.map(|inner| Node::Not(inner.into())), before, after);
            }
            Node::And(left, right) => {
                return match (left.into_node().cleaned(), right.into_node().cleaned()) {
                    ((None, a, _), (None, b, _)) => (None, a.max(b), a.max(b)),
                    ((None, ..), one) | (one, (None, ..)) => one,
                    ((Some(a), ..), (Some(b), ..)) => (Some(Node::And(a.into(), b.into())), 0, 0),
                };
            }
            Node::Or(left, right) => {
                return match (left.into_node().cleaned(), right.into_node().cleaned()) {
                    ((None, a, _), (None, b, _)) => (None, a.max(b), a.max(b)),
                    ((None, ..), one) | (one, (None, ..)) => one,
                    ((Some(a), ..), (Some(b), ..)) => (Some(Node::Or(a.into(), b.into())), 0, 0),
                };
            }
            Node::Phrase(left, right, distance) => (left, right, distance),
        };
        let ((left, lb, la), (right, rb, ra)) =
            (left.into_node().cleaned(), right.into_node().cleaned());
        let sum = |a: u16, b| a.saturating_add(b).saturating_add(distance);
        match (left, right) {
            (None, None) => (None, sum(lb, rb), sum(lb, rb)),
            (None, Some(right)) => (Some(right), sum(lb, rb), ra),
            (Some(left), None) => (Some(left), lb, sum(la, ra)),
            (Some(left), Some(right)) => {
                let distance = sum(la, rb).min(POSITION_MAX + 1);
                (Some(Node::Phrase(left.into(), right.into(), distance)), lb, ra)
            }
        }
    }

    #[recursive::recursive]
    fn write(&self, around: u8, out: &mut String) {
        let priority = self.priority();
        let brackets = priority < around;
        if brackets {
            out.push_str("( ");
        }
        match self {
            Node::Left => {}
            Node::Value(operand) => {
                quote(&operand.lexeme, out);
                if operand.prefix || operand.weights != 0 {
                    out.push(':');
                    out.push_str(if operand.prefix { "*" } else { "" });
                    let has = |weight: &Weight| operand.weights >> *weight as u8 & 1 == 1;
                    out.extend(Weight::ALL.iter().rev().filter(|w| has(w)).map(|w| w.letter()));
                }
            }
            Node::Not(inner) => {
                out.push('!');
                inner.write(priority, out);
            }
            Node::And(left, right) | Node::Or(left, right) | Node::Phrase(left, right, _) => {
                let phrase = matches!(self, Node::Phrase(..));
                left.write(priority, out);
                match self {
                    Node::And(..) => out.push_str(" & "),
                    Node::Or(..) => out.push_str(" | "),
                    Node::Phrase(_, _, 1) => out.push_str(" <-> "),
                    Node::Phrase(_, _, n) => out.push_str(&format!(" <{n}> ")),
                    _ => {}
                }
                // A phrase on the right side of another needs parentheses to keep its meaning.
                let inner = phrase && matches!(**right, Node::Phrase(..));
                right.write(if inner { priority + 1 } else { priority }, out);
            }
        }
        if brackets {
            out.push_str(" )");
        }
    }

    /// Calls `each` for every operand.
    #[recursive::recursive]
    pub fn operands<'a>(&'a self, each: &mut impl FnMut(&'a Operand)) {
        match self {
            Node::Left => {}
            Node::Value(operand) => each(operand),
            Node::Not(inner) => inner.operands(each),
            Node::And(a, b) | Node::Or(a, b) | Node::Phrase(a, b, _) => {
                a.operands(each);
                b.operands(each);
            }
        }
    }

    fn count(&self) -> usize {
        let (mut count, mut pending) = (0, vec![self]);
        while let Some(node) = pending.pop() {
            count += 1;
            match node {
                Node::Left | Node::Value(_) => {}
                Node::Not(inner) => pending.push(inner),
                Node::And(a, b) | Node::Or(a, b) | Node::Phrase(a, b, _) => {
                    pending.extend([&**a, &**b]);
                }
            }
        }
        count
    }

    #[recursive::recursive]
    fn to_binary(&self, out: &mut Vec<u8>) {
        let mut operator = |code: u8| out.extend_from_slice(&[2, code]);
        match self {
            Node::Left => {}
            Node::Value(operand) => {
                out.extend_from_slice(&[1, operand.weights, u8::from(operand.prefix)]);
                out.extend_from_slice(operand.lexeme.as_bytes());
                out.push(0);
            }
            Node::Not(inner) => {
                operator(1);
                inner.to_binary(out);
            }
            Node::And(a, b) | Node::Or(a, b) | Node::Phrase(a, b, _) => {
                match self {
                    Node::And(..) => operator(2),
                    Node::Or(..) => operator(3),
                    _ => operator(4),
                }
                if let Node::Phrase(_, _, distance) = self {
                    out.extend_from_slice(&distance.to_be_bytes());
                }
                b.to_binary(out);
                a.to_binary(out);
            }
        }
    }
}

/// Reads a node from the wire, with what follows it.
fn node_of(bytes: &[u8], depth: usize) -> Option<(Node, &[u8])> {
    if depth > DEPTH_MAX {
        return None;
    }
    match bytes {
        [1, weights, prefix, rest @ ..] => {
            let end = rest.iter().position(|byte| *byte == 0).filter(|end| *end > 0)?;
            let lexeme = std::str::from_utf8(&rest[..end]).ok()?.to_owned();
            let operand = Operand { lexeme, weights: *weights & 15, prefix: *prefix != 0 };
            Some((Node::Value(operand), &rest[end + 1..]))
        }
        [2, 1, rest @ ..] => {
            let (inner, rest) = node_of(rest, depth + 1)?;
            Some((Node::Not(inner.into()), rest))
        }
        [2, code @ 2..=4, rest @ ..] => {
            let (distance, rest) = match code {
                4 => {
                    let (distance, rest) = rest.split_first_chunk::<2>()?;
                    let distance = u16::from_be_bytes(*distance);
                    ((distance <= POSITION_MAX + 1).then_some(distance)?, rest)
                }
                _ => (0, rest),
            };
            let (right, rest) = node_of(rest, depth + 1)?;
            let (left, rest) = node_of(rest, depth + 1)?;
            let (left, right) = (left.into(), right.into());
            let node = match code {
                2 => Node::And(left, right),
                3 => Node::Or(left, right),
                _ => Node::Phrase(left, right, distance),
            };
            Some((node, rest))
        }
        _ => None,
    }
}

/// Reads a query from its text.
struct Parser<'a> {
    whole: &'a str,
    rest: &'a str,
    /// The configuration that turns operands into lexemes; without one they are lexemes already.
    config: Option<&'a Analyzer>,
    depth: usize,
}

impl Parser<'_> {
    fn wrong(&self) -> Malformed {
        Malformed(format!("syntax error in tsquery: \"{}\"", self.whole))
    }

    fn take(&mut self, sign: &str) -> bool {
        self.rest = self.rest.trim_start();
        match self.rest.strip_prefix(sign) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn any(&mut self) -> Result<Node, Malformed> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Malformed(String::from("tsquery is too deep")));
        }
        let mut node = self.all()?;
        while self.take("|") {
            node = Node::Or(node.into(), self.all()?.into());
        }
        self.depth -= 1;
        Ok(node)
    }

    fn all(&mut self) -> Result<Node, Malformed> {
        let mut node = self.phrase()?;
        while self.take("&") {
            node = Node::And(node.into(), self.phrase()?.into());
        }
        Ok(node)
    }

    fn phrase(&mut self) -> Result<Node, Malformed> {
        let mut node = self.one()?;
        while self.take("<") {
            let distance = if self.take("-") {
                1
            } else {
                let digits = self.rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(0);
                let (number, rest) = self.rest.split_at(digits);
                self.rest = rest;
                if number.is_empty() {
                    return Err(self.wrong());
                }
                let distance = number.parse().ok().filter(|n| *n <= POSITION_MAX + 1);
                distance.ok_or_else(|| {
                    Malformed(String::from(
                        "distance in phrase operator must be an integer value between zero and \
                         16384 inclusive",
                    ))
                })?
            };
            if !self.take(">") {
                return Err(self.wrong());
            }
            node = Node::Phrase(node.into(), self.one()?.into(), distance);
        }
        Ok(node)
    }

    fn one(&mut self) -> Result<Node, Malformed> {
        if self.take("!") {
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return Err(Malformed(String::from("tsquery is too deep")));
            }
            let inner = self.one()?;
            self.depth -= 1;
            return Ok(Node::Not(inner.into()));
        }
        if self.take("(") {
            let inner = self.any()?;
            return if self.take(")") { Ok(inner) } else { Err(self.wrong()) };
        }
        self.rest = self.rest.trim_start();
        if self.rest.is_empty() {
            return Err(Malformed(format!("no operand in tsquery: \"{}\"", self.whole)));
        }
        let ends = [':', '!', '&', '|', '(', ')', '<'];
        let lexeme = take_lexeme(self.rest, &ends).map_err(|()| self.wrong())?;
        let (lexeme, rest) = lexeme.ok_or_else(|| self.wrong())?;
        self.rest = rest;
        let (mut weights, mut prefix) = (0, false);
        if let Some(rest) = self.rest.strip_prefix(':') {
            let is_flag = |c: char| matches!(c.to_ascii_uppercase(), 'A'..='D' | '*');
            let end = rest.find(|c| !is_flag(c)).unwrap_or(rest.len());
            for flag in rest[..end].chars() {
                match Weight::of(flag) {
                    _ if flag == '*' => prefix = true,
                    Some(weight) => weights |= 1 << weight as u8,
                    None => {}
                }
            }
            self.rest = &rest[end..];
        }
        Ok(match self.config {
            Some(config) => words(config, &lexeme, Join::Phrase, weights, prefix),
            None => Node::Value(Operand { lexeme, weights, prefix }),
        })
    }
}

/// The words of a text, joined; places of words that are left out stay.
fn words(config: &Analyzer, text: &str, join: Join, weights: u8, prefix: bool) -> Node {
    let mut node: Option<Node> = None;
    let mut last = 0;
    for (lexeme, position) in config.lexemes(text).0 {
        let next = Node::Value(Operand { lexeme, weights, prefix });
        node = Some(match node {
            None => next,
            Some(before) => {
                let left_out = position.saturating_sub(last + 1);
                let before = (0..left_out).fold(before, |node, _| node.joined(join, Node::Left));
                before.joined(join, next)
            }
        });
        last = position;
    }
    node.unwrap_or(Node::Left)
}

impl Query {
    fn of(node: Node) -> Self {
        watchdog::reserve(node.count() * STACK_BYTES_PER_NODE);
        Self(node.cleaned().0)
    }

    /// Reads `'a' & b:*A`; with a configuration, as `to_tsquery` does.
    ///
    /// # Errors
    /// The text is malformed.
    pub fn parse(text: &str, config: Option<&Analyzer>) -> Result<Self, Malformed> {
        if text.trim().is_empty() {
            return Ok(Self(None));
        }
        let mut parser = Parser { whole: text, rest: text, config, depth: 0 };
        let node = parser.any()?;
        match parser.rest.trim().is_empty() {
            true => Ok(Self::of(node)),
            false => Err(parser.wrong()),
        }
    }

    /// All words of a text: `plainto_tsquery`.
    pub fn of_words(config: &Analyzer, text: &str) -> Self {
        Self::of(words(config, text, Join::And, 0, false))
    }

    /// The words of a text one after another: `phraseto_tsquery`.
    pub fn of_phrase(config: &Analyzer, text: &str) -> Self {
        Self::of(words(config, text, Join::Phrase, 0, false))
    }

    /// What people type into a search box: `websearch_to_tsquery`.
    pub fn of_web(config: &Analyzer, text: &str) -> Self {
        let (mut any, mut all): (Option<Node>, Option<Node>) = (None, None);
        let join_or = |any: Option<Node>, all: Option<Node>| match (any, all) {
            (Some(any), Some(all)) => Some(Node::Or(any.into(), all.into())),
            (any, all) => any.or(all),
        };
        let is_gap = |c: char| c.is_whitespace() || "!&|()<".contains(c);
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(is_gap);
            if rest.is_empty() {
                break;
            }
            let or = rest.get(..2).is_some_and(|word| word.eq_ignore_ascii_case("or"))
                && !rest[2..].starts_with(|c: char| c.is_alphanumeric() || matches!(c, '-' | '_'))
                && !rest[2..].trim_start().is_empty();
            if or && all.is_some() {
                any = join_or(any, all.take());
                rest = &rest[2..];
                continue;
            }
            let operand = rest.trim_start_matches(|c| c == '-' || is_gap(c));
            let nots = rest[..rest.len() - operand.len()].matches('-').count();
            rest = operand;
            if rest.is_empty() {
                break;
            }
            let node = match rest.strip_prefix('"') {
                Some(quoted) => {
                    let end = quoted.find('"').unwrap_or(quoted.len());
                    rest = quoted.get(end + 1..).unwrap_or("");
                    words(config, &quoted[..end], Join::Phrase, 0, false)
                }
                None => {
                    let mut later = rest.char_indices().skip(1);
                    let end = later.find(|(_, c)| is_gap(*c) || matches!(c, '"' | ':'));
                    let (word, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
                    rest = after;
                    words(config, word, Join::Phrase, 0, false)
                }
            };
            // PostgreSQL refuses more than 32 of them. Beyond that, each pair cancels out.
            let nots = nots.min(32 + nots % 2);
            let node = (0..nots).fold(node, |node, _| Node::Not(node.into()));
            all = Some(match all {
                Some(before) => Node::And(before.into(), node.into()),
                None => node,
            });
        }
        join_or(any, all).map_or_else(Self::default, Self::of)
    }

    /// Joins two queries.
    #[must_use]
    pub fn with(self, other: Self, join: fn(Child, Child) -> Node) -> Self {
        Self(match (self.0, other.0) {
            (Some(a), Some(b)) => Some(join(a.into(), b.into())),
            (a, b) => a.or(b),
        })
    }

    /// The number of lexemes and operators.
    pub fn count(&self) -> usize {
        self.0.as_ref().map_or(0, Node::count)
    }

    /// Whether a document matches the query.
    pub fn matches(&self, document: &Vector) -> bool {
        let find = |operand: &Operand| find(document, operand);
        let look = Look(&find);
        self.0.as_ref().is_some_and(|node| look.holds(node))
    }

    /// The form on the wire.
    pub fn to_binary(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.count() as u32).to_be_bytes());
        if let Some(node) = &self.0 {
            node.to_binary(out);
        }
    }

    /// Decodes the wire format; `None` if the bytes are not a query.
    pub fn from_binary(bytes: &[u8]) -> Option<Self> {
        let (count, rest) = bytes.split_first_chunk::<4>()?;
        if *count == [0; 4] {
            return rest.is_empty().then(Self::default);
        }
        let (node, rest) = node_of(rest, 0)?;
        let query = Self(Some(node));
        (rest.is_empty() && query.count() == u32::from_be_bytes(*count) as usize).then_some(query)
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        if let Some(node) = &self.0 {
            node.write(0, &mut out);
        }
        f.write_str(&out)
    }
}

/// Where an operand is: `None`, nowhere; positions are empty if the document has none.
pub type Places = Option<Vec<u16>>;

/// Where a document has an operand.
pub fn find(document: &Vector, operand: &Operand) -> Places {
    let entries = document.entries();
    let from = entries.partition_point(|entry| entry.lexeme < operand.lexeme);
    let mut found: Places = None;
    for entry in entries[from..].iter().reported() {
        let fits = match operand.prefix {
            true => entry.lexeme.starts_with(&operand.lexeme),
            false => entry.lexeme == operand.lexeme,
        };
        if !fits {
            break;
        }
        let places = entry.places.iter().filter(|(_, weight)| operand.counts(*weight));
        let places: Vec<u16> = places.map(|(position, _)| *position).collect();
        // Without places the weights are not known, and any will do.
        if !places.is_empty() || entry.places.is_empty() {
            found.get_or_insert_default().extend(places);
        }
    }
    if let Some(places) = &mut found {
        places.sort_unstable();
        places.dedup();
    }
    found
}

/// Evaluates conditions, given a function that returns the positions of an operand.
pub struct Look<'a>(pub &'a dyn Fn(&Operand) -> Places);

/// Places where a part of a phrase ends.
#[derive(Debug)]
struct Spots {
    at: Vec<u16>,
    /// Whether the set is negated: all positions except these.
    but: bool,
    /// How far its first word is before its last.
    width: u16,
}

/// What is known of a part of a phrase.
enum Found {
    Nowhere,
    /// The phrase may match, but the document has no positions.
    Somewhere,
    At(Spots),
}

impl Look<'_> {
    /// Whether a condition holds.
    #[recursive::recursive]
    pub fn holds(&self, node: &Node) -> bool {
        watchdog::step();
        match node {
            Node::Left => false,
            Node::Value(operand) => (self.0)(operand).is_some(),
            Node::Not(inner) => !self.holds(inner),
            Node::And(a, b) => self.holds(a) && self.holds(b),
            Node::Or(a, b) => self.holds(a) || self.holds(b),
            Node::Phrase(..) => matches!(self.spots(node), Found::At(_)),
        }
    }

    #[recursive::recursive]
    fn spots(&self, node: &Node) -> Found {
        watchdog::step();
        let (a, b, distance) = match node {
            Node::Left => return Found::Nowhere,
            Node::Value(operand) => {
                return match (self.0)(operand) {
                    None => Found::Nowhere,
                    Some(at) if at.is_empty() => Found::Somewhere,
                    Some(at) => Found::At(Spots { at, but: false, width: 0 }),
                };
            }
            Node::Not(inner) => return self.not(inner),
            Node::Or(a, b) => return self.either(a, b),
            Node::And(a, b) => (a, b, None),
            Node::Phrase(a, b, distance) => (a, b, Some(*distance)),
        };
        let (a, b) = match (self.spots(a), self.spots(b)) {
            (Found::Nowhere, _) | (_, Found::Nowhere) => return Found::Nowhere,
            (Found::At(a), Found::At(b)) => (a, b),
            _ => return Found::Somewhere,
        };
        let (left, right, width) = match distance {
            Some(distance) => {
                let left = distance.saturating_add(b.width);
                (left, 0, left.saturating_add(a.width))
            }
            None => {
                let width = a.width.max(b.width);
                (width - a.width, width - b.width, width)
            }
        };
        let (a, b) = (a.moved(left), b.moved(right));
        let at = match (a.but, b.but) {
            (true, true) => {
                return Found::At(Spots { at: merged(a.at, b.at), but: true, width });
            }
            (true, false) => without(b.at, &a.at),
            (false, true) => without(a.at, &b.at),
            (false, false) => within(a.at, &b.at),
        };
        if at.is_empty() { Found::Nowhere } else { Found::At(Spots { at, but: false, width }) }
    }

    fn not(&self, inner: &Node) -> Found {
        let everywhere = Found::At(Spots { at: vec![], but: true, width: 0 });
        match self.spots(inner) {
            Found::Nowhere => everywhere,
            Found::Somewhere => Found::Somewhere,
            Found::At(Spots { at, but: true, .. }) if at.is_empty() => Found::Nowhere,
            Found::At(spots) => Found::At(Spots { but: !spots.but, ..spots }),
        }
    }

    fn either(&self, a: &Node, b: &Node) -> Found {
        let (a, b) = match (self.spots(a), self.spots(b)) {
            (Found::Somewhere, _) | (_, Found::Somewhere) => return Found::Somewhere,
            (Found::Nowhere, one) | (one, Found::Nowhere) => return one,
            (Found::At(a), Found::At(b)) => (a, b),
        };
        let width = a.width.max(b.width);
        let (left, right) = (width - a.width, width - b.width);
        let (a, b) = (a.moved(left), b.moved(right));
        let (at, but) = match (a.but, b.but) {
            (true, true) => (within(a.at, &b.at), true),
            (true, false) => (without(a.at, &b.at), true),
            (false, true) => (without(b.at, &a.at), true),
            (false, false) => (merged(a.at, b.at), false),
        };
        Found::At(Spots { at, but, width })
    }
}

impl Spots {
    fn moved(self, by: u16) -> Self {
        Self { at: self.at.into_iter().filter_map(|at| at.checked_add(by)).collect(), ..self }
    }
}

fn without(a: Vec<u16>, b: &[u16]) -> Vec<u16> {
    a.into_iter().filter(|at| b.binary_search(at).is_err()).collect()
}

fn within(a: Vec<u16>, b: &[u16]) -> Vec<u16> {
    a.into_iter().filter(|at| b.binary_search(at).is_ok()).collect()
}

fn merged(mut a: Vec<u16>, b: Vec<u16>) -> Vec<u16> {
    a.extend(b);
    a.sort_unstable();
    a.dedup();
    a
}
