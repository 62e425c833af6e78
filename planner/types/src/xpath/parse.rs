//! The syntax of XPath.

use crate::error::{SqlError, SqlResult, SqlState};
use crate::watchdog;

/// The characters that XML counts as white space.
pub(super) const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

/// The namespace of the prefix `xml`.
pub(super) const XML_NAMESPACE: &str = "http://www.w3.org/XML/1998/namespace";

/// The binary operators, from those that bind least. A longer one precedes its prefix.
const LEVELS: [&[&str]; 6] =
    [&["or"], &["and"], &["=", "!="], &["<=", "<", ">=", ">"], &["+", "-"], &["*", "div", "mod"]];

/// How deep parentheses and predicates may be nested.
const DEPTH_MAX: usize = 200;

pub(super) enum Expr<'t> {
    Text(&'t str),
    Number(f64),
    /// The first operand, and operators of one level with their right operands.
    Chain(Box<Self>, Vec<(&'static str, Self)>),
    Negated(Box<Self>),
    Call(&'t str, Vec<Self>),
    Root,
    Context,
    /// Nodes, predicates over all of them, and the steps from there.
    Path(Box<Self>, Vec<Self>, Vec<Step<'t>>),
}

pub(super) struct Step<'t> {
    pub axis: Axis,
    pub test: Test<'t>,
    pub predicates: Vec<Expr<'t>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Axis {
    Child,
    Attribute,
    Itself,
    Parent,
    Descendant { or_self: bool },
    Ancestor { or_self: bool },
    FollowingSibling,
    PrecedingSibling,
    Following,
    Preceding,
}

pub(super) enum Test<'t> {
    Node,
    Text,
    Comment,
    Instruction(Option<&'t str>),
    /// `*`
    AnyName,
    /// A namespace, and a local name or all of them.
    Name(Option<&'t str>, Option<&'t str>),
}

pub(super) fn invalid(detail: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATA_EXCEPTION, "invalid XPath expression").with_detail(detail.into())
}

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || !letter.is_ascii() || "_-.".contains(letter)
}

fn plain(axis: Axis) -> Step<'static> {
    Step { axis, test: Test::Node, predicates: Vec::new() }
}

pub(super) fn parse<'t>(text: &'t str, namespaces: &'t [[&'t str; 2]]) -> SqlResult<Expr<'t>> {
    let mut parser = Parser { rest: text.trim_start_matches(SPACES), namespaces, depth: 0 };
    let expr = parser.expr()?;
    if parser.rest.is_empty() { Ok(expr) } else { Err(parser.unexpected()) }
}

#[derive(Clone, Copy)]
struct Parser<'t> {
    /// The text from the next token on.
    rest: &'t str,
    namespaces: &'t [[&'t str; 2]],
    depth: usize,
}

impl<'t> Parser<'t> {
    fn unexpected(&self) -> SqlError {
        match self.rest.chars().next() {
            Some(next) => invalid(format!("The character \"{next}\" is not expected.")),
            None => invalid("The expression ends too early."),
        }
    }

    fn advance(&mut self, bytes: usize) -> &'t str {
        watchdog::step();
        let (token, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_start_matches(SPACES);
        token
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest.starts_with(token) && !self.advance(token.len()).is_empty()
    }

    fn expect(&mut self, token: &str) -> SqlResult<()> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn name(&mut self) -> Option<&'t str> {
        let begins = |first: char| is_in_name(first) && !"-.0123456789".contains(first);
        let end = self.rest.find(|letter| !is_in_name(letter)).unwrap_or(self.rest.len());
        self.rest.starts_with(begins).then(|| self.advance(end))
    }

    fn literal(&mut self) -> Option<&'t str> {
        let quote = self.rest.chars().next().filter(|first| matches!(first, '"' | '\''))?;
        let length = self.rest[1..].find(quote)?;
        Some(&self.advance(length + 2)[1..=length])
    }

    fn number(&mut self) -> Option<f64> {
        let (number, length) = leading_number(self.rest)?;
        self.advance(length);
        Some(number)
    }

    fn expr(&mut self) -> SqlResult<Expr<'t>> {
        if self.depth == DEPTH_MAX {
            let message = format!("an XPath expression has at most {DEPTH_MAX} levels");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.depth += 1;
        let expr = watchdog::deeper(|| self.level(0));
        self.depth -= 1;
        expr
    }

    fn chain(
        &mut self,
        operators: &[&'static str],
        operand: impl Fn(&mut Self) -> SqlResult<Expr<'t>>,
    ) -> SqlResult<Expr<'t>> {
        let first = operand(self)?;
        let mut rest = Vec::new();
        while let Some(operator) = operators.iter().find(|operator| self.take(operator)) {
            rest.push((*operator, operand(self)?));
        }
        Ok(if rest.is_empty() { first } else { Expr::Chain(Box::new(first), rest) })
    }

    fn level(&mut self, level: usize) -> SqlResult<Expr<'t>> {
        if let Some(operators) = LEVELS.get(level) {
            return self.chain(operators, |parser| parser.level(level + 1));
        }
        let signs = std::iter::from_fn(|| self.take("-").then_some(())).count();
        let union = self.chain(&["|"], Self::path)?;
        Ok(match signs {
            0 => union,
            _ if signs % 2 == 0 => Expr::Call("number", vec![union]),
            _ => Expr::Negated(Box::new(union)),
        })
    }

    /// An operand that is no location path, if one comes next.
    fn primary(&mut self) -> SqlResult<Option<Expr<'t>>> {
        if let Some(value) =
            self.literal().map(Expr::Text).or_else(|| self.number().map(Expr::Number))
        {
            return Ok(Some(value));
        } else if self.take("(") {
            let inner = self.expr()?;
            return self.expect(")").map(|()| Some(inner));
        }
        let mut ahead = *self;
        let is_test = |name| matches!(name, "node" | "text" | "comment" | "processing-instruction");
        let Some(name) = ahead.name().filter(|name| !is_test(*name) && ahead.take("(")) else {
            return Ok(None);
        };
        *self = ahead;
        let mut args = Vec::new();
        while !self.take(")") {
            if !args.is_empty() {
                self.expect(",")?;
            }
            args.push(self.expr()?);
        }
        Ok(Some(Expr::Call(name, args)))
    }

    fn predicates(&mut self) -> SqlResult<Vec<Expr<'t>>> {
        let mut all = Vec::new();
        while self.take("[") {
            all.push(self.expr()?);
            self.expect("]")?;
        }
        Ok(all)
    }

    fn path(&mut self) -> SqlResult<Expr<'t>> {
        let mut predicates = Vec::new();
        let mut steps = Vec::new();
        let start = match self.primary()? {
            Some(primary) => {
                predicates = self.predicates()?;
                primary
            }
            None if let Some(after) = self.rest.strip_prefix('/') => {
                let begins_step =
                    |next: char| is_in_name(next) && next != '-' || "/@*".contains(next);
                if !after.trim_start_matches(SPACES).starts_with(begins_step) {
                    self.advance(1);
                    return Ok(Expr::Root);
                }
                Expr::Root
            }
            None => {
                steps.push(self.step()?);
                Expr::Context
            }
        };
        while self.rest.starts_with('/') {
            if self.take("//") {
                steps.push(plain(Axis::Descendant { or_self: true }));
            } else {
                self.advance(1);
            }
            steps.push(self.step()?);
        }
        let is_bare = predicates.is_empty() && steps.is_empty();
        Ok(if is_bare { start } else { Expr::Path(Box::new(start), predicates, steps) })
    }

    fn step(&mut self) -> SqlResult<Step<'t>> {
        if self.take("..") {
            return Ok(plain(Axis::Parent));
        } else if self.take(".") {
            return Ok(Step { predicates: self.predicates()?, ..plain(Axis::Itself) });
        }
        let axis = if self.take("@") { Axis::Attribute } else { self.axis()? };
        Ok(Step { axis, test: self.test()?, predicates: self.predicates()? })
    }

    fn axis(&mut self) -> SqlResult<Axis> {
        let mut ahead = *self;
        let Some(name) = ahead.name().filter(|_| ahead.take("::")) else { return Ok(Axis::Child) };
        *self = ahead;
        let or_self = name.ends_with("-or-self");
        Ok(match name {
            "child" => Axis::Child,
            "attribute" => Axis::Attribute,
            "self" => Axis::Itself,
            "parent" => Axis::Parent,
            "descendant" | "descendant-or-self" => Axis::Descendant { or_self },
            "ancestor" | "ancestor-or-self" => Axis::Ancestor { or_self },
            "following-sibling" => Axis::FollowingSibling,
            "preceding-sibling" => Axis::PrecedingSibling,
            "following" => Axis::Following,
            "preceding" => Axis::Preceding,
            "namespace" => return Err(SqlError::unsupported("the XPath axis namespace")),
            _ => return Err(invalid(format!("There is no axis \"{name}\"."))),
        })
    }

    fn test(&mut self) -> SqlResult<Test<'t>> {
        if self.take("*") {
            return Ok(Test::AnyName);
        }
        let name = self.name().ok_or_else(|| self.unexpected())?;
        if self.take("(") {
            let test = match name {
                "node" => Test::Node,
                "text" => Test::Text,
                "comment" => Test::Comment,
                "processing-instruction" => Test::Instruction(self.literal()),
                _ => return Err(invalid(format!("There is no type of node \"{name}\"."))),
            };
            return self.expect(")").map(|()| test);
        } else if !self.take(":") {
            return Ok(Test::Name(None, Some(name)));
        }
        let mut known = self.namespaces.iter().rev().chain([&["xml", XML_NAMESPACE]]);
        let [_, uri] = known
            .find(|[prefix, _]| *prefix == name)
            .ok_or_else(|| invalid(format!("The prefix \"{name}\" has no namespace.")))?;
        let local = match self.take("*") {
            true => None,
            false => Some(self.name().ok_or_else(|| self.unexpected())?),
        };
        Ok(Test::Name(Some(uri), local))
    }
}

/// The number that a text begins with, and its length. As in libxml2, it may have an exponent.
pub(super) fn leading_number(text: &str) -> Option<(f64, usize)> {
    let digits = |from: usize| from + text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut end = digits(0);
    if text[end..].starts_with('.') {
        end = digits(end + 1);
    }
    if text[end..].starts_with(['e', 'E']) {
        let first = end + 1 + usize::from(text[end + 1..].starts_with(['+', '-']));
        end = if digits(first) > first { digits(first) } else { end };
    }
    Some((text[..end].parse().ok()?, end))
}
