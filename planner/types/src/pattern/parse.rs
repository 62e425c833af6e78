//! Patterns to trees, as section 9.7.3 of PostgreSQL's manual has them: advanced regular
//! expressions, the extended ones of POSIX, and literal strings.

use std::sync::Arc;

use super::set::{Set, class};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::letters;
use crate::watchdog;
use crate::watchdog::Reported as _;

/// Times a repetition may ask for.
const TIMES_MAX: u32 = 255;

/// How deep parentheses may nest.
const DEPTH_MAX: usize = 200;

/// How many groups may capture. The tree that finds them has a level for each.
const GROUPS_MAX: usize = 10_000;

/// How a pattern is read: the letters of the embedded options and of functions' last argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Options {
    /// `i`: capitals and small letters are the same.
    pub fold: bool,
    /// `x`: white space and comments in the pattern do not count.
    pub expanded: bool,
    /// `n`, `p`: `.` and `[^…]` do not match the end of a line.
    pub newline_stops: bool,
    /// `n`, `w`: `^` and `$` match beside the end of a line too.
    pub newline_anchors: bool,
    /// Whether backslashes and question marks mean more than in POSIX.
    pub advanced: bool,
    /// `q`: every character stands for itself.
    pub literal: bool,
    /// Whether only the characters of ASCII have classes and cases, as under the collation `"C"`.
    pub ascii: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            fold: false,
            expanded: false,
            newline_stops: false,
            newline_anchors: false,
            advanced: true,
            literal: false,
            ascii: false,
        }
    }
}

impl Options {
    /// Applies an option letter. Returns whether the option exists.
    pub fn set(&mut self, letter: char) -> SqlResult<bool> {
        match letter {
            'b' => return Err(SqlError::unsupported("a basic regular expression")),
            'c' => self.fold = false,
            'e' => (self.advanced, self.literal) = (false, false),
            'i' => self.fold = true,
            'm' | 'n' => (self.newline_stops, self.newline_anchors) = (true, true),
            'p' => (self.newline_stops, self.newline_anchors) = (true, false),
            'q' => (self.advanced, self.literal) = (false, true),
            's' => (self.newline_stops, self.newline_anchors) = (false, false),
            't' => self.expanded = false,
            'w' => (self.newline_stops, self.newline_anchors) = (false, true),
            'x' => self.expanded = true,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// A condition on a place between characters. For a word, `true` means that it consists of ASCII.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// Before the first character; `true`: or after the end of a line.
    Begin(bool),
    /// After the last character; `true`: or before the end of a line.
    End(bool),
    /// Where a word begins.
    WordBegin(bool),
    /// Where a word ends.
    WordEnd(bool),
    /// Where a word begins or ends.
    WordEdge(bool),
    /// Where no word begins or ends.
    NoWordEdge(bool),
}

/// A piece of a pattern.
#[derive(Debug, Clone)]
pub enum Piece {
    /// One character of a set.
    One(Arc<Set>),
    /// A zero-width assertion on the position.
    At(Place),
    /// A look-ahead or look-behind assertion.
    Look {
        /// The pattern to test.
        inside: Vec<Vec<Piece>>,
        /// Whether this is a look-ahead; otherwise it is a look-behind.
        ahead: bool,
        /// Whether the assertion is negated.
        negated: bool,
    },
    /// Alternatives in parentheses, and the number of those that capture.
    Group(Vec<Vec<Piece>>, Option<usize>),
    /// What a group has matched, once more.
    Reference {
        /// The group's number.
        group: usize,
        /// Whether capitals and small letters are the same.
        ignores_case: bool,
    },
    /// A piece several times.
    Repeat {
        /// The repeated piece.
        piece: Box<Piece>,
        /// How often at least.
        least: u32,
        /// How often at most.
        most: Option<u32>,
        /// Whether the repetition is non-greedy; `None`: as the piece itself prefers.
        short: Option<bool>,
    },
}

impl Piece {
    /// Whether the piece is a back reference, or has one within.
    pub fn refers(&self) -> bool {
        match self {
            Self::Group(branches, _) => branches.iter().flatten().any(Self::refers),
            Self::Repeat { piece, .. } => piece.refers(),
            other => matches!(other, Self::Reference { .. }),
        }
    }
}

/// A pattern as a tree.
#[derive(Debug)]
pub struct Parsed {
    /// The alternatives, each a sequence of pieces.
    pub branches: Vec<Vec<Piece>>,
    /// How many parentheses capture.
    pub groups: usize,
}

/// The error for a text that is no regular expression.
pub fn invalid(why: &str) -> SqlError {
    let message = format!("invalid regular expression: {why}");
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, message)
}

const BRACKETS: &str = "brackets [] not balanced";
const ESCAPE: &str = "invalid escape \\ sequence";
const COUNTS: &str = "invalid repetition count(s)";
const OPERAND: &str = "quantifier operand invalid";
const RANGE: &str = "invalid character range";

/// Reads a pattern.
pub fn parse(pattern: &str, options: Options) -> SqlResult<Parsed> {
    let rest = pattern.strip_prefix(super::ASCII_DIRECTOR);
    let options = Options { ascii: rest.is_some(), ..options };
    let text: Vec<char> = rest.unwrap_or(pattern).chars().reported().collect();
    let mut parser = Parser { text, at: 0, options, groups: 0, closed: Vec::new(), looking: false };
    parser.prefixes()?;
    if parser.options.literal {
        let rest = parser.text[parser.at..].to_vec();
        let one = |c: &char| Piece::One(Arc::new(parser.set_of(u32::from(*c))));
        return Ok(Parsed { branches: vec![rest.iter().reported().map(one).collect()], groups: 0 });
    }
    let branches = parser.branches(0)?;
    Ok(Parsed { branches, groups: parser.groups })
}

/// What a backslash and what follows it mean.
enum Escape {
    Char(u32),
    Class(&'static str, bool),
    At(Place),
    Reference(usize),
}

struct Parser {
    text: Vec<char>,
    at: usize,
    options: Options,
    groups: usize,
    /// Groups that are closed: what a back reference may name.
    closed: Vec<usize>,
    /// Whether the parser is inside a look-around, where nothing captures.
    looking: bool,
}

impl Parser {
    fn peek(&self) -> Option<char> {
        self.text.get(self.at).copied()
    }

    fn next(&mut self) -> Option<char> {
        watchdog::step();
        let c = self.peek();
        self.at += usize::from(c.is_some());
        c
    }

    fn eat(&mut self, wanted: &str) -> bool {
        let end = self.at + wanted.chars().count();
        let found =
            self.text.get(self.at..end).is_some_and(|t| t.iter().copied().eq(wanted.chars()));
        if found {
            self.at = end;
        }
        found
    }

    /// `***=`, `***:` and `(?options)` at the very beginning.
    fn prefixes(&mut self) -> SqlResult<()> {
        if self.options.literal {
            return Ok(());
        }
        if self.text.len() >= 4 && self.eat("***") {
            match self.next() {
                Some('=') => {
                    let Options { fold, ascii, .. } = self.options;
                    self.options = Options { fold, ascii, literal: true, ..Options::default() };
                    return Ok(());
                }
                Some(':') => self.options.advanced = true,
                Some('?') => return Err(invalid("invalid regexp (reg version 0.8)")),
                _ => return Err(invalid(OPERAND)),
            }
        }
        let letter = self.text.get(self.at + 2).is_some_and(char::is_ascii_alphabetic);
        if !self.options.advanced || !letter || !self.eat("(?") {
            return Ok(());
        }
        while let Some(c) = self.peek().filter(char::is_ascii_alphabetic) {
            self.at += 1;
            if !self.options.set(c)? {
                return Err(invalid("invalid embedded option"));
            }
        }
        if !self.eat(")") {
            return Err(invalid("invalid embedded option"));
        }
        Ok(())
    }

    /// Goes over comments, and over white space where it does not count.
    fn skip(&mut self) {
        loop {
            let before = self.at;
            if self.options.expanded {
                while self.peek().is_some_and(|c| c.is_ascii_whitespace() || c == '\u{b}') {
                    self.at += 1;
                }
                if self.peek() == Some('#') {
                    while self.peek().is_some_and(|c| c != '\n') {
                        self.at += 1;
                    }
                }
            }
            if self.options.advanced && self.eat("(?#") {
                while self.next().is_some_and(|c| c != ')') {}
            }
            if self.at == before {
                return;
            }
        }
    }

    fn branches(&mut self, depth: usize) -> SqlResult<Vec<Vec<Piece>>> {
        if depth > DEPTH_MAX {
            return Err(SqlError::unsupported("a regular expression nested this deeply"));
        }
        let mut branches = Vec::new();
        loop {
            let mut branch = Vec::new();
            loop {
                self.skip();
                match self.peek() {
                    None | Some('|') => break,
                    Some(')') if depth > 0 => break,
                    Some(')') if self.options.advanced => {
                        return Err(invalid("parentheses () not balanced"));
                    }
                    Some(_) => branch.push(self.piece(depth)?),
                }
            }
            branches.push(branch);
            if !self.eat("|") {
                return Ok(branches);
            }
        }
    }

    /// A piece with its quantifier; conditions have none.
    fn piece(&mut self, depth: usize) -> SqlResult<Piece> {
        let groups = self.groups;
        let piece = self.atom(depth)?;
        if matches!(piece, Piece::At(_) | Piece::Look { .. }) {
            return Ok(piece);
        }
        self.skip();
        let (least, most) = match self.peek() {
            Some('*') => (0, None),
            Some('+') => (1, None),
            Some('?') => (0, Some(1)),
            Some('{') if self.counts_follow() => return self.counted(piece, groups),
            _ => return Ok(piece),
        };
        self.at += 1;
        let short = Some(self.options.advanced && self.eat("?"));
        Ok(Piece::Repeat { piece: Box::new(piece), least, most, short })
    }

    /// Whether a brace begins counts: a digit follows.
    fn counts_follow(&mut self) -> bool {
        let brace = self.at;
        self.at += 1;
        if self.options.expanded {
            self.skip();
        }
        let digit = self.peek().is_some_and(|c| c.is_ascii_digit());
        self.at = brace;
        digit
    }

    /// `{m}`, `{m,}`, `{m,n}` after a piece.
    fn counted(&mut self, piece: Piece, groups: usize) -> SqlResult<Piece> {
        self.at += 1;
        let least = self.count()?;
        let comma = self.eat(",");
        let most = match comma {
            true if self.peek_in_counts()? == '}' => None,
            true => Some(self.count()?),
            false => Some(least),
        };
        if self.peek_in_counts()? != '}' || most.is_some_and(|most| most < least) {
            return Err(invalid(COUNTS));
        }
        self.at += 1;
        let short = self.options.advanced && self.eat("?");
        if most == Some(0) {
            // A piece repeated zero times captures nothing and cannot be referenced.
            self.closed.retain(|group| *group <= groups);
            return Ok(Piece::Group(vec![vec![]], None));
        }
        let short = comma.then_some(short);
        Ok(Piece::Repeat { piece: Box::new(piece), least, most, short })
    }

    fn peek_in_counts(&mut self) -> SqlResult<char> {
        if self.options.expanded {
            self.skip();
        }
        self.peek().ok_or_else(|| invalid("braces {} not balanced"))
    }

    fn count(&mut self) -> SqlResult<u32> {
        let mut count = None;
        while let Some(digit) = self.peek_in_counts()?.to_digit(10) {
            self.at += 1;
            let next = count.unwrap_or(0) * 10 + digit;
            if next > TIMES_MAX {
                return Err(invalid(COUNTS));
            }
            count = Some(next);
        }
        count.ok_or_else(|| invalid(COUNTS))
    }

    fn atom(&mut self, depth: usize) -> SqlResult<Piece> {
        let lines = self.options.newline_anchors;
        let c = self.next().ok_or_else(|| SqlError::internal("a piece of nothing"))?;
        Ok(match c {
            '*' | '+' | '?' => return Err(invalid(OPERAND)),
            '{' => {
                self.at -= 1;
                if self.counts_follow() {
                    return Err(invalid(OPERAND));
                }
                self.at += 1;
                self.one(c)
            }
            '^' => Piece::At(Place::Begin(lines)),
            '$' => Piece::At(Place::End(lines)),
            '.' => Piece::One(Arc::new(Set::any(self.options.newline_stops))),
            '(' => return self.group(depth),
            '[' if self.eat("[:<:]]") => Piece::At(Place::WordBegin(self.options.ascii)),
            '[' if self.eat("[:>:]]") => Piece::At(Place::WordEnd(self.options.ascii)),
            '[' => Piece::One(Arc::new(self.bracket()?)),
            '\\' => match self.escape()? {
                Escape::Char(code) => Piece::One(Arc::new(self.set_of(code))),
                Escape::Class(name, negated) => {
                    let set = self.class(name)?;
                    Piece::One(Arc::new(if negated { set.complement() } else { set }))
                }
                Escape::At(place) => Piece::At(place),
                Escape::Reference(group) => {
                    Piece::Reference { group, ignores_case: self.options.fold }
                }
            },
            other => self.one(other),
        })
    }

    fn one(&self, c: char) -> Piece {
        Piece::One(Arc::new(self.set_of(u32::from(c))))
    }

    /// A character and what is the same in this pattern.
    fn set_of(&self, code: u32) -> Set {
        let c = char::from_u32(code).filter(|c| self.options.fold && self.knows(*c));
        let both = c.map(|c| [letters::lower(c), letters::upper(c)].map(u32::from));
        let codes = both.unwrap_or([code, code]);
        Set::new(codes.map(|code| (code, code)).to_vec())
    }

    /// Whether a character has a class and a case in this pattern.
    fn knows(&self, c: char) -> bool {
        !self.options.ascii || c.is_ascii()
    }

    fn class(&self, name: &str) -> SqlResult<Set> {
        let name = match name {
            "lower" | "upper" if self.options.fold => "alpha",
            name => name,
        };
        let set = class(name).ok_or_else(|| invalid("invalid character class"))?;
        Ok(if self.options.ascii { set.of_ascii() } else { set.clone() })
    }

    fn group(&mut self, depth: usize) -> SqlResult<Piece> {
        let mut captures = !self.looking;
        if self.options.advanced && self.eat("?") {
            let looks = [("=", true, false), ("!", true, true), ("<=", false, false)];
            let looks = looks.into_iter().chain([("<!", false, true)]);
            for (mark, ahead, negated) in looks {
                if self.eat(mark) {
                    let before = std::mem::replace(&mut self.looking, true);
                    let inside = self.closed_branches(depth)?;
                    self.looking = before;
                    return Ok(Piece::Look { inside, ahead, negated });
                }
            }
            if !self.eat(":") {
                return Err(invalid(OPERAND));
            }
            captures = false;
        }
        self.groups += usize::from(captures);
        if self.groups > GROUPS_MAX {
            return Err(invalid("regular expression is too complex"));
        }
        let number = self.groups;
        let inside = self.closed_branches(depth)?;
        if captures {
            self.closed.push(number);
        }
        Ok(Piece::Group(inside, captures.then_some(number)))
    }

    fn closed_branches(&mut self, depth: usize) -> SqlResult<Vec<Vec<Piece>>> {
        let inside = self.branches(depth + 1)?;
        if !self.eat(")") {
            return Err(invalid("parentheses () not balanced"));
        }
        Ok(inside)
    }

    fn escape(&mut self) -> SqlResult<Escape> {
        let c = self.next().ok_or_else(|| invalid(ESCAPE))?;
        let code = |c: char| Ok(Escape::Char(u32::from(c)));
        if !self.options.advanced || !c.is_ascii_alphanumeric() {
            return code(c);
        }
        match c {
            'a' => code('\u{7}'),
            'b' => code('\u{8}'),
            'B' => code('\\'),
            'e' => code('\u{1b}'),
            'f' => code('\u{c}'),
            'n' => code('\n'),
            'r' => code('\r'),
            't' => code('\t'),
            'v' => code('\u{b}'),
            'c' => {
                let control = self.next().ok_or_else(|| invalid(ESCAPE))?;
                Ok(Escape::Char(u32::from(control) & 0o37))
            }
            'u' => self.digits(16, 4, 4).map(Escape::Char),
            'U' => self.digits(16, 8, 8).map(Escape::Char),
            'x' => self.digits(16, 1, 255).map(Escape::Char),
            'd' | 'D' => Ok(Escape::Class("digit", c == 'D')),
            's' | 'S' => Ok(Escape::Class("space", c == 'S')),
            'w' | 'W' => Ok(Escape::Class("word", c == 'W')),
            'A' => Ok(Escape::At(Place::Begin(false))),
            'Z' => Ok(Escape::At(Place::End(false))),
            'm' => Ok(Escape::At(Place::WordBegin(self.options.ascii))),
            'M' => Ok(Escape::At(Place::WordEnd(self.options.ascii))),
            'y' => Ok(Escape::At(Place::WordEdge(self.options.ascii))),
            'Y' => Ok(Escape::At(Place::NoWordEdge(self.options.ascii))),
            '0'..='9' => self.numbered(c),
            _ => Err(invalid(ESCAPE)),
        }
    }

    /// A back reference or a character by its octal number: one digit that is not zero refers, more
    /// do if there are so many groups.
    fn numbered(&mut self, first: char) -> SqlResult<Escape> {
        let start = self.at - 1;
        self.at = start;
        if first != '0' {
            let number = self.digits(10, 1, 255)? as usize;
            if self.at == start + 1 || (number > 0 && number <= self.groups) {
                if self.looking || !self.closed.contains(&number) {
                    return Err(invalid("invalid backreference number"));
                }
                return Ok(Escape::Reference(number));
            }
            self.at = start;
        }
        let mut code = self.digits(8, 1, 3)?;
        if code > 0xff {
            // One digit too many.
            self.at -= 1;
            code >>= 3;
        }
        Ok(Escape::Char(code))
    }

    fn digits(&mut self, base: u32, least: usize, most: usize) -> SqlResult<u32> {
        let (mut code, mut count) = (0u32, 0);
        while count < most
            && let Some(digit) = self.peek().and_then(|c| c.to_digit(base))
        {
            code = code.wrapping_mul(base).wrapping_add(digit);
            self.at += 1;
            count += 1;
        }
        // Numbers that are no characters match nothing; larger ones are refused.
        if count < least || code > 0x7fff_fffe {
            return Err(invalid(ESCAPE));
        }
        Ok(code)
    }

    /// The set of a bracket expression; the opening bracket is already consumed.
    fn bracket(&mut self) -> SqlResult<Set> {
        let negated = self.eat("^");
        let start = self.at;
        let mut ranges: Vec<(u32, u32)> = Vec::new();
        loop {
            let c = self.peek().ok_or_else(|| invalid(BRACKETS))?;
            if c == ']' && self.at > start {
                self.at += 1;
                break;
            }
            if self.eat("[:") {
                let name = self.named(':')?;
                ranges.extend(self.class(&name)?.ranges());
                continue;
            }
            if self.eat("[=") {
                let code = self.element('=')?;
                ranges.extend(self.set_of(code).ranges());
                continue;
            }
            // A minus that is neither first nor last belongs to a range.
            if c == '-' && self.at > start && self.text.get(self.at + 1) != Some(&']') {
                return Err(invalid(RANGE));
            }
            let first = match self.bracket_char()? {
                Escape::Class(name, negated) => {
                    let set = self.class(name)?;
                    let others = negated.then(|| set.complement());
                    ranges.extend(others.unwrap_or(set).ranges());
                    continue;
                }
                Escape::Char(code) => code,
                Escape::At(_) | Escape::Reference(_) => return Err(invalid(ESCAPE)),
            };
            if self.peek() == Some('-') && self.text.get(self.at + 1) != Some(&']') {
                self.at += 1;
                self.range(first, &mut ranges)?;
            } else {
                ranges.extend(self.set_of(first).ranges());
            }
        }
        if negated && self.options.newline_stops {
            ranges.push((10, 10));
        }
        let set = Set::new(ranges);
        Ok(if negated { set.complement() } else { set })
    }

    /// A range whose first character and minus are already consumed.
    fn range(&mut self, first: u32, ranges: &mut Vec<(u32, u32)>) -> SqlResult<()> {
        if self.peek().is_none() {
            return Err(invalid(BRACKETS));
        }
        let end = self.bracket_char()?;
        let last = match end {
            _ if self.peek().is_none() => return Err(invalid(BRACKETS)),
            Escape::Char(last) if last >= first => last,
            _ => return Err(invalid(RANGE)),
        };
        ranges.push((first, last));
        if self.options.fold {
            for c in (first..=last.min(0x2_0000)).filter_map(char::from_u32) {
                if !self.knows(c) {
                    break;
                }
                let both = [letters::lower(c), letters::upper(c)].map(u32::from);
                ranges.extend(both.map(|code| (code, code)));
            }
        }
        Ok(())
    }

    fn bracket_char(&mut self) -> SqlResult<Escape> {
        if self.eat("[.") {
            return self.element('.').map(Escape::Char);
        }
        match self.next() {
            Some('\\') if self.options.advanced => {
                // In brackets nothing refers to a group.
                if self.peek().is_some_and(|c| matches!(c, '1'..='9')) {
                    let digits = self.text[self.at..].iter().take_while(|c| c.is_ascii_digit());
                    if digits.count() == 1 {
                        return Err(invalid(ESCAPE));
                    }
                }
                self.escape()
            }
            Some(c) => Ok(Escape::Char(u32::from(c))),
            None => Err(invalid(BRACKETS)),
        }
    }

    /// What stands up to `:]`, `=]` or `.]`.
    fn named(&mut self, mark: char) -> SqlResult<String> {
        let end = format!("{mark}]");
        let mut name = String::new();
        while !self.eat(&end) {
            name.push(self.next().ok_or_else(|| invalid(BRACKETS))?);
        }
        Ok(name)
    }

    fn element(&mut self, mark: char) -> SqlResult<u32> {
        let name = self.named(mark)?;
        let mut chars = name.chars();
        match (chars.next(), chars.next()) {
            (Some(c), None) => Ok(u32::from(c)),
            (None, _) => Err(invalid("invalid collating element")),
            _ => Err(SqlError::unsupported("a collating element by its name")),
        }
    }
}
