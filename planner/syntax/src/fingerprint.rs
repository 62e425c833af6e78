//! Fingerprints, which decide whether two statements share a plan.
//!
//! Literals are lifted into parameters only where PostgreSQL would plan the same with any other
//! literal of the type: beside operators, in lists and VALUES, in WHERE, ON and SET. Ordinals,
//! LIMIT, typed literals, type modifiers, GROUP BY, ORDER BY, the select list and arguments of
//! functions stay. The fingerprint holds each literal's type class.

use std::fmt::Write;

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::text::from_text;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::print;
use crate::tokens::{position, word};

/// A literal lifted out of a statement: the value of a parameter after the client's own.
#[derive(Debug, Clone, PartialEq)]
pub struct Literal {
    /// The literal's type; `None` for a string, which gets its type from where it stands.
    pub ty: Option<PgType>,
    /// The literal's value; of a string, the text.
    pub value: Datum<'static>,
    /// The literal's position: a character of the whole text, counted from 1.
    pub position: usize,
}

impl Literal {
    /// The value in the type planning found for it.
    pub fn value_as(&self, ty: PgType) -> SqlResult<Datum<'static>> {
        match (&self.ty, &self.value) {
            (None, Datum::Bytes(text)) => {
                from_text(&String::from_utf8_lossy(text), ty).map_err(|e| e.at(self.position))
            }
            _ => Ok(self.value.clone()),
        }
    }
}

/// Lifted literals of one statement, at most: a large INSERT is planned by its own text.
const LIFTED_MAX: usize = 512;

/// Words after which a literal may be lifted.
const BEFORE: [&str; 12] =
    ["and", "or", "not", "where", "between", "like", "ilike", "then", "else", "when", "in", "on"];

/// Parameters a statement may have (the wire protocol's limit).
pub const PARAMS_MAX: usize = 65_535;

/// The highest `$n`, up to [`PARAMS_MAX`]: it sizes lists before the binder refuses a higher one.
pub fn highest_parameter(tokens: &[TokenWithSpan]) -> usize {
    let number = |t: &TokenWithSpan| match &t.token {
        Token::Placeholder(p) => p.strip_prefix('$')?.parse::<usize>().ok(),
        _ => None,
    };
    tokens.iter().filter_map(number).max().unwrap_or(0).min(PARAMS_MAX)
}

/// A statement with parameters in the places of all its values.
pub fn without_values(text: &str) -> String {
    redacted(text, true)
}

/// Like [`without_values`], for a text that leaves the cluster: comments may hold values too.
pub fn without_values_or_comments(text: &str) -> String {
    redacted(text, false).trim().to_owned()
}

/// The comments of a text.
pub fn comments(text: &str) -> Vec<String> {
    let tokens = crate::operators::tokenize(text).unwrap_or_default();
    tokens.iter().filter_map(|token| comment_of(&token.token).map(str::to_owned)).collect()
}

fn comment_of(token: &Token) -> Option<&str> {
    match token {
        Token::Whitespace(
            Whitespace::SingleLineComment { comment, .. } | Whitespace::MultiLineComment(comment),
        ) => Some(comment),
        _ => None,
    }
}

/// The places of values that are written as names: a password in double quotes, and the value of an
/// application's setting.
fn secret_words(tokens: &[TokenWithSpan]) -> Vec<usize> {
    let mut all =
        tokens.iter().enumerate().filter(|placed| !matches!(placed.1.token, Token::Whitespace(_)));
    let first = all.clone().find_map(|(_, token)| word(token));
    if !matches!(first.as_deref(), Some("set" | "alter" | "create")) {
        return Vec::new();
    }
    let (mut places, mut is_setting, mut is_dotted) = (Vec::new(), false, false);
    let mut is_role = false;
    while let Some((_, token)) = all.next() {
        match (word(token).as_deref(), &token.token) {
            (Some("role" | "user"), _) => is_role = true,
            (Some("password"), _) if is_role => {
                let is_null = |token| word(token).as_deref() == Some("null");
                places
                    .extend(all.next().filter(|placed| !is_null(placed.1)).map(|placed| placed.0));
            }
            (Some("set"), _) => is_setting = true,
            (_, Token::Period) => is_dotted = is_setting,
            (Some("to"), _) | (_, Token::Eq) if is_dotted => {
                places.extend(all.next().map(|placed| placed.0))
            }
            _ => {}
        }
    }
    places
}

fn redacted(text: &str, keeps_comments: bool) -> String {
    let Ok(tokens) = crate::operators::tokenize(text) else { return String::from("?") };
    let mut last = highest_parameter(&tokens);
    let mut out = String::with_capacity(text.len().min(1024));
    let secret = secret_words(&tokens);
    for (at, token) in tokens.iter().enumerate() {
        match &token.token {
            Token::Word(_) if secret.contains(&at) => out.push('?'),
            Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::UnicodeStringLiteral(_)
            | Token::NationalStringLiteral(_)
            | Token::SingleQuotedByteStringLiteral(_)
            | Token::HexStringLiteral(_) => {
                last += 1;
                // Writing to a string cannot fail.
                let _ = write!(out, "${last}");
            }
            other if !keeps_comments && comment_of(other).is_some() => out.push(' '),
            other => out.push_str(&print::token(other)),
        }
    }
    out
}

/// A statement without its numbers and strings, and these.
pub fn take_values(text: &str) -> (String, Vec<Literal>) {
    let (mut shape, mut values) = (String::new(), Vec::new());
    for token in crate::operators::tokenize(text).unwrap_or_default() {
        match literal_of(&token.token) {
            Some(literal) => values.push(literal),
            None => shape.push_str(&print::token(&token.token)),
        }
    }
    (shape, values)
}

/// Replaces literals by parameters where that is safe.
pub fn lift(mut tokens: Vec<TokenWithSpan>, params: usize) -> (Vec<TokenWithSpan>, Vec<Literal>) {
    let first = tokens.first().and_then(word);
    let plain = matches!(first.as_deref(), Some("select" | "insert" | "update" | "delete"));
    if params > 0 || !plain {
        return (tokens, Vec::new());
    }
    let places = liftable_places(&tokens);
    if places.len() > LIFTED_MAX {
        return (tokens, Vec::new());
    }
    let mut lifted = Vec::new();
    for at in places {
        if let Some(mut literal) = literal_of(&tokens[at].token) {
            // Only a string can be found to be wrong when it is bound.
            if literal.ty.is_none() {
                literal.position = position(tokens[at].span.start);
            }
            lifted.push(literal);
            tokens[at].token = Token::Placeholder(format!("${}", lifted.len()));
        }
    }
    (tokens, lifted)
}

fn literal_of(token: &Token) -> Option<Literal> {
    match token {
        Token::SingleQuotedString(text) => {
            let value = text.clone().into();
            Some(Literal { ty: None, value, position: 0 })
        }
        // The number's type depends on its sign.
        Token::Number(digits, _) if digits == "2147483648" => None,
        Token::Number(digits, false) => number(digits),
        _ => None,
    }
}

fn number(digits: &str) -> Option<Literal> {
    if digits.bytes().all(|b| b.is_ascii_digit()) {
        if let Ok(n) = digits.parse::<i32>() {
            let value = Datum::Int(n.into());
            return Some(Literal { ty: Some(PgType::Int4), value, position: 0 });
        }
        let n = digits.parse::<i64>().ok()?;
        let value = Datum::Int(n);
        return Some(Literal { ty: Some(PgType::Int8), value, position: 0 });
    }
    if digits.bytes().any(|b| !b.is_ascii_digit() && b != b'.') {
        return None;
    }
    let Numeric::Finite { mantissa, scale } = Numeric::parse(digits).ok()? else { return None };
    let (mantissa, scale) = (mantissa.to_i128()?, i8::try_from(scale).ok()?);
    if mantissa.unsigned_abs() >= 10u128.pow(37) || scale > 37 {
        return None;
    }
    Some(Literal {
        ty: Some(PgType::Numeric(Some((38, scale)))),
        value: Datum::Decimal(mantissa),
        position: 0,
    })
}

/// Places of literals that may be lifted.
fn liftable_places(tokens: &[TokenWithSpan]) -> Vec<usize> {
    let mut out = Vec::new();
    // One entry per open bracket: whether literals may be lifted there now.
    let mut open = vec![false];
    // Whether this is inside the conflict target of ON CONFLICT.
    let mut infers = false;
    // Whether the next SET begins assignments. Any other is a name.
    let mut updates = is(tokens, 0, "update");
    for (i, token) in tokens.iter().enumerate() {
        let here = open.last_mut();
        let Some(here) = here else { return Vec::new() };
        match &token.token {
            Token::LParen => {
                let inner = *here && opens_expression(tokens, i);
                open.push(inner);
            }
            // The items of an array determine its type together.
            Token::LBracket => open.push(false),
            Token::RParen | Token::RBracket => {
                open.pop();
            }
            Token::Word(w) if w.quote_style.is_none() => {
                let opens = tokens.get(i + 1).is_some_and(|next| next.token == Token::LParen);
                match w.value.to_ascii_lowercase().as_str() {
                    "conflict" => infers = i > 0 && is(tokens, i - 1, "on"),
                    "where" | "values" | "set" | "on" | "do" if is_label(tokens, i) => {}
                    "do" => (infers, updates) = (false, is(tokens, i + 1, "update")),
                    "where" if infers => {}
                    "where" => *here = true,
                    "values" => *here |= opens,
                    "set" => *here |= std::mem::take(&mut updates),
                    "on" => {
                        let distinct = i > 0 && is(tokens, i - 1, "distinct");
                        *here = !distinct && !is(tokens, i + 1, "conflict");
                    }
                    "select" | "from" | "group" | "having" | "order" | "limit" | "offset"
                    | "fetch" | "returning" | "window" | "union" | "intersect" | "except"
                    | "over" | "join" | "for" => *here = false,
                    _ => {}
                }
            }
            Token::SingleQuotedString(_) | Token::Number(..)
                if *here && may_follow(tokens, i) && !casts(tokens, i) && !computed(tokens, i) =>
            {
                out.push(i);
            }
            _ => {}
        }
    }
    out
}

fn is(tokens: &[TokenWithSpan], i: usize, what: &str) -> bool {
    crate::tokens::is_word(tokens.get(i), what)
}

/// Whether a word follows a dot or `AS`, where any keyword is a name.
fn is_label(tokens: &[TokenWithSpan], i: usize) -> bool {
    i > 0 && (tokens[i - 1].token == Token::Period || is(tokens, i - 1, "as"))
}

/// A literal that is cast is converted when it is planned, as PostgreSQL does.
fn casts(tokens: &[TokenWithSpan], i: usize) -> bool {
    matches!(
        tokens.get(i + 1).map(|t| &t.token),
        Some(Token::DoubleColon | Token::SingleQuotedString(_) | Token::LBracket)
    ) || is(tokens, i + 1, "at")
        || is(tokens, i + 1, "collate")
        || is(tokens, i + 1, "escape")
}

/// Whether a literal is part of a constant that is computed when the statement is planned, and may
/// fail then: `1 / 0`. What divides by zero always fails.
fn computed(tokens: &[TokenWithSpan], i: usize) -> bool {
    let at = |i: Option<usize>| i.and_then(|i| tokens.get(i)).map(|t| &t.token);
    let computes = |token: Option<&Token>| {
        matches!(token, Some(Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod))
    };
    let literal = |token: Option<&Token>| {
        matches!(token, Some(Token::Number(..) | Token::SingleQuotedString(_)))
    };
    let before = at(i.checked_sub(1));
    let zero = |token: &Token| match token {
        Token::Number(digits, _) => digits.bytes().all(|b| matches!(b, b'0' | b'.')),
        _ => false,
    };
    computes(at(Some(i + 1))) && literal(at(Some(i + 2)))
        || computes(before) && literal(at(i.checked_sub(2)))
        || matches!(before, Some(Token::Div | Token::Mod)) && zero(&tokens[i].token)
}

fn is_operator(token: &Token) -> bool {
    matches!(
        token,
        Token::Eq
            | Token::Neq
            | Token::Lt
            | Token::Gt
            | Token::LtEq
            | Token::GtEq
            | Token::Plus
            | Token::Minus
            | Token::Mul
            | Token::Div
            | Token::Mod
            | Token::StringConcat
    )
}

/// Whether a bracket opens an expression or a list of them, and not arguments or columns.
fn opens_expression(tokens: &[TokenWithSpan], i: usize) -> bool {
    may_follow(tokens, i) || i.checked_sub(1).is_some_and(|i| is(tokens, i, "values"))
}

fn may_follow(tokens: &[TokenWithSpan], i: usize) -> bool {
    let Some(before) = i.checked_sub(1).and_then(|i| tokens.get(i)) else { return false };
    match &before.token {
        Token::LParen | Token::Comma => true,
        token if is_operator(token) => true,
        Token::Word(w) if w.quote_style.is_none() => {
            BEFORE.contains(&w.value.to_ascii_lowercase().as_str())
        }
        _ => false,
    }
}

/// The fingerprint: the tokens, and the type class of each lifted literal.
pub fn fingerprint(tokens: &[TokenWithSpan], lifted: &[Literal]) -> String {
    let mut out = String::with_capacity(tokens.len() * 6);
    for token in tokens {
        match &token.token {
            Token::Word(w) if w.quote_style.is_none() => {
                out.extend(w.value.chars().flat_map(char::to_lowercase));
            }
            other => {
                out.push_str(&print::token(other));
            }
        }
        out.push(' ');
    }
    for literal in lifted {
        match literal.ty {
            Some(ty) => {
                let _ = write!(out, "/{ty}");
            }
            None => out.push_str("/?"),
        }
    }
    out
}
