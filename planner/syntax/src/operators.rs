//! Operators as PostgreSQL cuts them from a text.
//!
//! sqlparser takes all characters that an operator may have for one, so that `>-1` begins with an
//! operator `>-`. PostgreSQL's rules (`operator` in `scan.l`): a comment ends an operator, and one
//! of several characters ends in `+` or `-` only if it has one of `SPECIAL`.

use quorate_types::watchdog;
use sqlparser::ast::Expr;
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
    if out.windows(2).any(|pair| pair.iter().all(|token| is_operator(&token.token))) {
        out = joined(out, text);
    }
    Ok(match out.iter().any(|t| matches!(t.token, Token::CustomBinaryOperator(_))) {
        true => out.into_iter().flat_map(cut).collect(),
        false => out,
    })
}

/// The left operand of a prefix operator that sqlparser has no node for.
pub const NO_OPERAND: &str = "quorate_no_operand";

/// Whether an expression stands for the missing operand of a prefix operator.
pub fn is_no_operand(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(name) if name.value == NO_OPERAND && name.quote_style.is_none())
}

/// Whether a token is an operator, or a piece of one.
pub fn is_operator(token: &Token) -> bool {
    use Token::{Comma, DoubleColon, LBracket, LParen, Period, RBracket, RParen, SemiColon};
    match token {
        Token::Word(_)
        | Token::Whitespace(_)
        | Token::Number(..)
        | Token::SingleQuotedString(_)
        | Token::Placeholder(_)
        | Comma
        | DoubleColon
        | LBracket
        | LParen
        | Period
        | RBracket
        | RParen
        | SemiColon => false,
        Token::Eq | Token::Mul | Token::Minus => true,
        other => other.to_string().chars().all(|c| "+-*/<>=".contains(c) || SPECIAL.contains(&c)),
    }
}

/// Whether a token is a built-in prefix operator.
fn is_prefix(token: &Token) -> bool {
    use Token::{AtSign, DoubleExclamationMark, Minus, PGCubeRoot, PGSquareRoot, Plus, Tilde};
    matches!(
        token,
        Plus | Minus | Tilde | AtSign | PGSquareRoot | PGCubeRoot | DoubleExclamationMark
    )
}

/// The length of the first operator in a symbol that consists of one and of prefix operators, as
/// `=~` does.
pub fn before_prefix(symbol: &str) -> Option<usize> {
    let pieces = Tokenizer::new(&PostgreSqlDialect {}, symbol).tokenize().ok()?;
    let (first, rest) = pieces.split_first()?;
    (!rest.is_empty() && rest.iter().all(is_prefix)).then(|| first.to_string().len())
}

/// Joins the pieces of operators that sqlparser takes for several, such as `===` and `<+>`.
fn joined(tokens: Vec<TokenWithSpan>, text: &str) -> Vec<TokenWithSpan> {
    let mut offsets = Offsets::of(text);
    let mut out = Vec::with_capacity(tokens.len());
    for run in tokens.chunk_by(|a, b| is_operator(&a.token) && is_operator(&b.token)) {
        // sqlparser prints `- ~a` without its blank.
        if run[1..].iter().all(|piece| matches!(piece.token, Token::Plus | Token::Minus))
            || run.iter().all(|piece| is_prefix(&piece.token))
        {
            out.extend_from_slice(run);
            continue;
        }
        let span = Span::new(run[0].span.start, run[run.len() - 1].span.end);
        let [start, end] = [span.start, span.end].map(|place| byte_at(offsets.at(place)));
        let symbol = text.get(start..end).unwrap_or_default();
        out.push(TokenWithSpan::new(Token::CustomBinaryOperator(symbol.into()), span));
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
