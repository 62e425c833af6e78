//! From the text of a path to its tree.

use super::eval::pattern_of;
use super::tree::{COMPARISON, Expr, LAST_LEVEL, OPERATORS, Path, Step};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::json::{self, Json};
use crate::numeric::Numeric;

/// Operands and steps that a path may have: they bound how deep it nests.
const PARTS_MAX: usize = 500;
const METHODS: [&str; 7] = ["type", "size", "double", "ceiling", "floor", "abs", "keyvalue"];

struct Reader<'a> {
    rest: &'a str,
    parts: usize,
    /// How many filters and subscripts are around this place.
    filters: usize,
    subscripts: usize,
}

fn is_of_word(c: char) -> bool {
    !c.is_ascii_whitespace() && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

impl Path {
    /// Reads a path.
    ///
    /// # Errors
    /// `42601`; `54001` if it has too many parts.
    pub fn parse(text: &str) -> SqlResult<Self> {
        if text.trim_ascii().is_empty() {
            let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
            return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
        }
        let mut reader = Reader { rest: text.trim_ascii(), parts: 0, filters: 0, subscripts: 0 };
        let strict = !reader.take("lax") && reader.take("strict");
        let expr = reader.binary(0)?;
        if reader.rest.is_empty() {
            Ok(Self { strict, expr, uses_zone: false })
        } else {
            Err(reader.error())
        }
    }
}

impl<'a> Reader<'a> {
    fn error(&self) -> SqlError {
        SqlError::syntax(match self.rest.split_whitespace().next() {
            Some(next) => format!("syntax error at or near \"{next}\" of jsonpath input"),
            None => String::from("syntax error at end of jsonpath input"),
        })
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_ascii_start();
        taken
    }

    /// Takes a sign or words, if they come next.
    fn take(&mut self, wanted: &str) -> bool {
        wanted.split(' ').all(|part| {
            let Some((next, behind)) = self.rest.split_at_checked(part.len()) else { return false };
            let goes_on = part.ends_with(is_of_word) && behind.starts_with(is_of_word);
            next.eq_ignore_ascii_case(part) && !goes_on && !self.advance(part.len()).is_empty()
        })
    }

    fn expect(&mut self, wanted: &str) -> SqlResult<()> {
        if self.take(wanted) { Ok(()) } else { Err(self.error()) }
    }

    fn count(&mut self) -> SqlResult<()> {
        self.parts += 1;
        if self.parts > PARTS_MAX {
            let message = format!("a jsonpath has at most {PARTS_MAX} parts");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(())
    }

    fn word(&mut self) -> SqlResult<&'a str> {
        match self.rest.find(|c| !is_of_word(c)).unwrap_or(self.rest.len()) {
            0 => Err(self.error()),
            end => Ok(self.advance(end)),
        }
    }

    /// A string: that of JSON, but that any character may follow a backslash.
    fn string(&mut self) -> SqlResult<String> {
        let mut chars = self.rest.strip_prefix('"').ok_or_else(|| self.error())?.chars();
        let mut plain = String::from('"');
        loop {
            match chars.next().ok_or_else(|| self.error())? {
                '"' => break,
                '\\' => match chars.next().ok_or_else(|| self.error())? {
                    'x' => plain.push_str("\\u00"),
                    'v' => plain.push_str("\\u000b"),
                    c if "\"\\bfnrtu".contains(c) => plain.extend(['\\', c]),
                    c => plain.push(c),
                },
                c if c < ' ' => plain.push_str(&format!("\\u{:04x}", u32::from(c))),
                c => plain.push(c),
            }
        }
        let Ok(Json::String(text)) = json::parse(&(plain + "\"")).map(|node| node.value) else {
            return Err(self.error());
        };
        self.rest = chars.as_str().trim_ascii_start();
        Ok(text)
    }

    fn number(&mut self) -> SqlResult<Numeric> {
        let digits = |text: &'a str| text.trim_start_matches(|c: char| c.is_ascii_digit());
        let mut behind = digits(self.rest);
        let has_leading_zero = self.rest.starts_with('0') && self.rest.len() - behind.len() > 1;
        behind = behind.strip_prefix('.').map_or(behind, digits);
        if let Some(power) = behind.strip_prefix(['e', 'E']) {
            behind = digits(power.strip_prefix(['+', '-']).unwrap_or(power));
        }
        if has_leading_zero || behind.starts_with(is_of_word) {
            return Err(self.error());
        }
        Numeric::parse(self.advance(self.rest.len() - behind.len())).map_err(|_| self.error())
    }

    /// Predicates and values do not stand for each other.
    fn checked(&self, expr: Expr, is_predicate: bool) -> SqlResult<Box<Expr>> {
        if expr.is_predicate() == is_predicate { Ok(Box::new(expr)) } else { Err(self.error()) }
    }

    fn operand(&mut self, level: usize, is_predicate: bool) -> SqlResult<Box<Expr>> {
        let expr = self.binary(level)?;
        self.checked(expr, is_predicate)
    }

    fn in_brackets(&mut self, is_predicate: bool) -> SqlResult<Box<Expr>> {
        self.expect("(")?;
        let expr = self.operand(0, is_predicate)?;
        self.expect(")").map(|()| expr)
    }

    #[recursive::recursive]
    fn binary(&mut self, level: usize) -> SqlResult<Expr> {
        let Some(operators) = OPERATORS.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        if level == COMPARISON && self.take("like_regex") {
            let pattern = self.string()?;
            let flags = if self.take("flag") { self.string()? } else { String::new() };
            pattern_of(&pattern, &flags)?;
            let flags = "ismxq".chars().filter(|flag| flags.contains(*flag)).collect();
            return Ok(Expr::LikeRegex(self.checked(left, false)?, pattern, flags));
        }
        while let Some(op) = operators.iter().copied().find(|op| self.take(op)) {
            let right = self.operand(level + 1, level < COMPARISON)?;
            let op = if op == "<>" { "!=" } else { op };
            left = Expr::Binary(self.checked(left, level < COMPARISON)?, op, right);
        }
        Ok(left)
    }

    fn unary(&mut self) -> SqlResult<Expr> {
        self.count()?;
        if let Some(sign) = self.rest.chars().next().filter(|c| "+-".contains(*c)) {
            self.advance(1);
            let of = self.operand(OPERATORS.len(), false)?;
            return Ok(match *of {
                Expr::Literal(Json::Number(n)) => {
                    Expr::Literal(Json::Number(if sign == '-' { n.neg() } else { n }))
                }
                _ => Expr::Sign(sign, of),
            });
        }
        if self.take("!") {
            return self.operand(OPERATORS.len(), true).map(Expr::Not);
        }
        if self.take("exists") {
            return self.in_brackets(false).map(Expr::Exists);
        }
        let (start, mut steps) = match self.primary()? {
            Expr::Steps(start, steps) => (*start, steps),
            start => (start, Vec::new()),
        };
        while let Some(step) = self.step()? {
            self.count()?;
            steps.push(step);
        }
        Ok(if steps.is_empty() { start } else { Expr::Steps(Box::new(start), steps) })
    }

    fn primary(&mut self) -> SqlResult<Expr> {
        if self.take("(") {
            let inner = self.binary(0)?;
            self.expect(")")?;
            return match self.take("is unknown") {
                true => self.checked(inner, true).map(Expr::IsUnknown),
                false => Ok(inner),
            };
        }
        if let Some(name) = self.rest.strip_prefix('$') {
            self.advance(1);
            return Ok(match name.chars().next() {
                Some('"') => Expr::Variable(self.string()?),
                Some(c) if is_of_word(c) => Expr::Variable(self.word()?.to_owned()),
                _ => Expr::Root,
            });
        }
        if self.take("@") {
            let outside = || SqlError::syntax("@ is not allowed in root expressions");
            return (self.filters > 0).then_some(Expr::Current).ok_or_else(outside);
        }
        if self.take("last") {
            let outside = || SqlError::syntax("LAST is allowed only in array subscripts");
            return (self.subscripts > 0).then_some(Expr::Last).ok_or_else(outside);
        }
        Ok(Expr::Literal(match self.rest.chars().next() {
            Some('"') => Json::String(self.string()?),
            Some('0'..='9' | '.') => Json::Number(self.number()?),
            _ => match self.word()? {
                "null" => Json::Null,
                "true" => Json::Bool(true),
                "false" => Json::Bool(false),
                _ => return Err(self.error()),
            },
        }))
    }

    fn step(&mut self) -> SqlResult<Option<Step>> {
        if self.take("?") {
            self.filters += 1;
            let condition = self.in_brackets(true)?;
            self.filters -= 1;
            return Ok(Some(Step::Filter(*condition)));
        }
        if self.take("[") {
            let step = if self.take("*") { Step::AnyElement } else { self.places()? };
            return self.expect("]").map(|()| Some(step));
        }
        self.take(".").then(|| self.member()).transpose()
    }

    fn places(&mut self) -> SqlResult<Step> {
        self.subscripts += 1;
        let mut places = Vec::new();
        while places.is_empty() || self.take(",") {
            let from = *self.operand(0, false)?;
            places
                .push((from, if self.take("to") { Some(*self.operand(0, false)?) } else { None }));
        }
        self.subscripts -= 1;
        Ok(Step::Elements(places))
    }

    fn level(&mut self) -> SqlResult<u32> {
        if self.take("last") {
            Ok(LAST_LEVEL)
        } else {
            self.word()?.parse().map_err(|_| self.error())
        }
    }

    /// What follows a dot.
    fn member(&mut self) -> SqlResult<Step> {
        if self.take("**") {
            if !self.take("{") {
                return Ok(Step::Descendants(0, LAST_LEVEL));
            }
            let from = self.level()?;
            let to = if self.take("to") { self.level()? } else { from };
            return self.expect("}").map(|()| Step::Descendants(from, to));
        }
        if self.take("*") {
            return Ok(Step::AnyKey);
        }
        if self.rest.starts_with(|c: char| c == '"' || c.is_ascii_digit()) {
            return self.string().map(Step::Key);
        }
        let name = self.word()?;
        if !self.take("(") {
            return Ok(Step::Key(name.to_owned()));
        }
        if name.eq_ignore_ascii_case("datetime") {
            let template = self.rest.starts_with('"').then(|| self.string()).transpose()?;
            return self.expect(")").map(|()| Step::Datetime(template));
        }
        self.expect(")")?;
        let method = METHODS.into_iter().find(|method| name.eq_ignore_ascii_case(method));
        method.map(Step::Method).ok_or_else(|| self.error())
    }
}
