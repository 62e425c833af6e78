//! Operators as PostgreSQL cuts them from a text.
//!
//! sqlparser takes all characters that an operator may have for one, so that `>-1` begins with an
//! operator `>-`. PostgreSQL's rules (`operator` in `scan.l`): a comment ends an operator, and one
//! of several characters ends in `+` or `-` only if it has one of `SPECIAL`.

use quorate_types::watchdog;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, TokenizerError};

use crate::offsets::{Offsets, byte_at};

/// Characters that no operator of the SQL standard has.
const SPECIAL: [char; 10] = ['~', '!', '@', '#', '^', '&', '|', '`', '?', '%'];

/// Comments right after an operator that are seen as such; what follows each is cut once more.
pub const COMMENTS_MAX: usize = 16;

/// The tokens of a text, white space and comments among them.
///
/// # Errors
/// What is neither token nor space, or does not end.
pub fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let mut out: Vec<TokenWithSpan> = Vec::new();
    let (mut rest, mut from) = (text, Location { line: 1, column: 1 });
    let mut comments = 0;
    let mut offsets = Offsets::of(text);
    loop {
        let first = out.len();
        let mut tokenizer = Tokenizer::new(&PostgreSqlDialect {}, rest);
        let done = tokenizer.tokenize_with_location_into_buf_with_mapper(&mut out, |token| {
            watchdog::step();
            token
        });
        let comment = out[first..].iter().position(|t| comment_in(&t.token).is_some());
        let comment = comment.filter(|_| comments < COMMENTS_MAX).map(|i| first + i);
        let end = comment.and_then(|i| {
            out.truncate(i + 1);
            before_comment(&mut out[i])
        });
        let next = end.map(|end| (byte_at(Offsets::of(rest).at(end)), behind(from, end)));
        for token in &mut out[first..] {
            token.span = Span::new(behind(from, token.span.start), behind(from, token.span.end));
        }
        let Some((bytes, place)) = next else {
            let Err(error) = done else { break };
            let start = out[first..].last().map_or(from, |last| last.span.end);
            let unread = text.get(byte_at(offsets.at(start))..).unwrap_or("");
            if let Some(length) = crate::unicode::length_of_string(unread) {
                (rest, from) = (&unread[length..], behind(start, end_of(&unread[..length])));
                let token = Token::UnicodeStringLiteral(String::new());
                out.push(TokenWithSpan::new(token, Span::new(start, from)));
                continue;
            }
            rest = rest.get(byte_at(Offsets::of(rest).at(error.location))..).unwrap_or("");
            let start = behind(from, error.location);
            let error = TokenizerError { location: start, ..error };
            let (value, length) = crate::escapes::read(rest, error)?;
            (rest, from) = (&rest[length..], behind(start, end_of(&rest[..length])));
            let token = Token::EscapedStringLiteral(value);
            out.push(TokenWithSpan::new(token, Span::new(start, from)));
            continue;
        };
        comments += 1;
        (rest, from) = (rest.get(bytes..).unwrap_or(""), place);
    }
    out = crate::unicode::read_all(text, out)?;
    if text.contains(TAXICAB) {
        out = with_taxicabs(out);
    }
    Ok(match out.iter().any(|t| matches!(t.token, Token::CustomBinaryOperator(_))) {
        true => out.into_iter().flat_map(cut).collect(),
        false => out,
    })
}

/// An operator of pgvector that sqlparser takes for three.
const TAXICAB: &str = "<+>";

fn with_taxicabs(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for token in tokens {
        match &mut out[..] {
            [.., first, plus]
                if [&first.token, &plus.token, &token.token]
                    == [&Token::Lt, &Token::Plus, &Token::Gt] =>
            {
                (first.token, first.span.end) =
                    (Token::CustomBinaryOperator(TAXICAB.into()), token.span.end);
                out.pop();
            }
            _ => out.push(token),
        }
    }
    out
}

/// Where in an operator a comment begins.
fn comment_in(token: &Token) -> Option<usize> {
    let Token::CustomBinaryOperator(text) = token else { return None };
    [text.find("--"), text.find("/*")].into_iter().flatten().min()
}

/// Cuts an operator off before the comment in it, whose place it returns.
fn before_comment(token: &mut TokenWithSpan) -> Option<Location> {
    let at = comment_in(&token.token)?;
    if let Token::CustomBinaryOperator(text) = &mut token.token {
        text.truncate(at);
    }
    token.span.end = moved(token.span.start, at);
    Some(token.span.end)
}

/// A place in a text that itself begins at `from`.
fn behind(from: Location, place: Location) -> Location {
    match place.line {
        1 => Location { line: from.line, column: from.column + place.column - 1 },
        line => Location { line: from.line + line - 1, column: place.column },
    }
}

/// The place after the last character of a text.
fn end_of(text: &str) -> Location {
    let column = text.chars().rev().take_while(|c| *c != '\n').count() as u64 + 1;
    Location { line: text.matches('\n').count() as u64 + 1, column }
}

/// A place some characters further on in its line.
fn moved(place: Location, by: usize) -> Location {
    Location { column: place.column + by as u64, ..place }
}

/// An operator, and each `+` or `-` that is none of its characters.
fn cut(token: TokenWithSpan) -> Vec<TokenWithSpan> {
    let Token::CustomBinaryOperator(text) = &token.token else { return vec![token] };
    let kept = match text.contains(SPECIAL) {
        true => text.len(),
        false => text.trim_end_matches(['+', '-']).len().max(1),
    };
    let span = |from, to| Span::new(moved(token.span.start, from), moved(token.span.start, to));
    let mut out = vec![TokenWithSpan::new(operator(&text[..kept]), span(0, kept))];
    for (i, sign) in text.char_indices().skip(kept) {
        let sign = if sign == '+' { Token::Plus } else { Token::Minus };
        out.push(TokenWithSpan::new(sign, span(i, i + 1)));
    }
    out
}

/// The token an operator is where nothing follows it.
fn operator(text: &str) -> Token {
    let alone = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize();
    match alone.map(|mut tokens| (tokens.pop(), tokens.is_empty())) {
        Ok((Some(token), true)) => token,
        _ => Token::CustomBinaryOperator(text.to_owned()),
    }
}
