//! Tokens of a text, their places, and errors that point at them.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::RESERVED_CHARACTERS;
use quorate_types::text::cut_name;
use sqlparser::keywords::Keyword;
use sqlparser::parser::ParserError;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Whitespace};

use crate::locking::LockStrength;
pub use crate::offsets::position;
use crate::offsets::{Offsets, byte_at};

/// The tokens of a text without white space and comments. All strings are in single quotes.
pub fn tokenize(text: &str) -> SqlResult<Vec<TokenWithSpan>> {
    let mut tokens = crate::operators::tokenize(text).map_err(|e| {
        let place = position(Offsets::of(text).at(e.location));
        let message = match e.message.as_str() {
            crate::escapes::INVALID_BYTES => return quorate_types::binary::not_utf8().at(place),
            m if m.contains("string literal") => "unterminated quoted string".into(),
            m if m.contains("comment") => "unterminated /* comment".into(),
            m if m.contains("delimited identifier") || m.contains("close delimiter") => {
                "unterminated quoted identifier".into()
            }
            other => format!("syntax error: {other}"),
        };
        SqlError::syntax(message).at(place)
    })?;
    tokens.retain(|t| !matches!(t.token, Token::Whitespace(_)));
    if let Some(token) = tokens.iter().find(|token| is_hexadecimal_number(token)) {
        let error = SqlError::syntax("trailing junk after numeric literal");
        return Err(error.at(position(Offsets::of(text).at(token.span.start))));
    }
    let mut tokens = joined(tokens);
    let mut offsets = Offsets::of(text);
    for token in &mut tokens {
        token.span = Span::new(offsets.at(token.span.start), offsets.at(token.span.end));
        as_plain_string(&mut token.token);
    }
    refuse_reserved_characters(text, &tokens)?;
    // Placeholders with names are our own, within plans.
    let number = |p: &str| p.len() > 1 && p[1..].bytes().all(|b| b.is_ascii_digit());
    let mut slices = Slices::default();
    let mut near = |token: &Token| match token {
        Token::Placeholder(p) if !number(p) => Some("$"),
        // Elsewhere sqlparser takes what follows for the name of one.
        token if slices.is_wrong(token) => Some(":"),
        _ => None,
    };
    if let Some((near, token)) = tokens.iter().find_map(|t| Some((near(&t.token)?, t))) {
        let error = SqlError::syntax(format!("syntax error at or near \"{near}\""));
        return Err(error.at(position(token.span.start)));
    }
    Ok(tokens)
}

/// Gives every form of a string one token, so that each is accepted wherever one is.
fn as_plain_string(token: &mut Token) {
    let text = match token {
        Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => text,
        Token::DollarQuotedString(quoted) => &mut quoted.value,
        _ => return,
    };
    *token = Token::SingleQuotedString(std::mem::take(text));
}

/// sqlparser reads `0x1f` as `x'1f'`, which is one character longer.
fn is_hexadecimal_number(token: &TokenWithSpan) -> bool {
    let start = token.span.start;
    let end = token.span.end;
    matches!(&token.token, Token::HexStringLiteral(digits)
        if start.line == end.line && end.column == start.column + digits.len() as u64 + 2)
}

/// Refuses identifiers that contain the separator characters of stored names.
fn refuse_reserved_characters(text: &str, tokens: &[TokenWithSpan]) -> SqlResult<()> {
    if !text.contains(RESERVED_CHARACTERS) {
        return Ok(());
    }
    let is_one = |t: &&TokenWithSpan| {
        matches!(&t.token, Token::Word(w)
            if w.value.contains(RESERVED_CHARACTERS))
    };
    match tokens.iter().find(is_one) {
        Some(token) => {
            let message = "U+FFFE and U+FFFF are no characters, and stand in no name";
            Err(SqlError::new(SqlState::INVALID_NAME, message).at(position(token.span.start)))
        }
        None => Ok(()),
    }
}

/// Where a colon may stand: once between the brackets after a value, and in an object of SQL/JSON.
#[derive(Debug, Default)]
struct Slices {
    /// For each bracket that is open, the colons that may follow.
    open: Vec<Colons>,
    after_value: bool,
    after_json_object: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Colons {
    None,
    One,
    Many,
}

impl Slices {
    /// Takes the next token; `true` if it is a colon that does not belong there.
    fn is_wrong(&mut self, token: &Token) -> bool {
        match token {
            Token::LBracket if self.after_value => self.open.push(Colons::One),
            Token::LParen if self.after_json_object => self.open.push(Colons::Many),
            Token::LBracket | Token::LParen => self.open.push(Colons::None),
            Token::RBracket | Token::RParen => _ = self.open.pop(),
            Token::Colon => {
                self.after_value = false;
                match self.open.last_mut() {
                    Some(one @ Colons::One) => *one = Colons::None,
                    Some(Colons::Many) => {}
                    _ => return true,
                }
            }
            _ => {}
        }
        self.after_json_object = matches!(token, Token::Word(word)
            if ["json_object", "json_objectagg"].iter()
                .any(|name| word.value.eq_ignore_ascii_case(name)));
        self.after_value = match token {
            Token::Word(word) => word.keyword != Keyword::ARRAY,
            token => matches!(token, Token::RParen | Token::RBracket | Token::Placeholder(_)),
        };
        false
    }
}

/// String literals with a line break between them are one.
fn joined(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for token in tokens {
        if let Some(last) = out.last_mut()
            && let (Token::SingleQuotedString(before), Token::SingleQuotedString(more)) =
                (&mut last.token, &token.token)
            && token.span.start.line > last.span.end.line
        {
            before.push_str(more);
            last.span.end = token.span.end;
            continue;
        }
        out.push(token);
    }
    out
}

/// Truncates names that are too long, as PostgreSQL does, and returns a notice for each.
pub fn cut_names(tokens: &mut [TokenWithSpan]) -> Vec<SqlError> {
    let mut notices = Vec::new();
    for token in tokens {
        let Token::Word(word) = &mut token.token else { continue };
        let length = cut_name(&word.value).len();
        if length == word.value.len() {
            continue;
        }
        let whole = match word.quote_style {
            Some(_) => word.value.clone(),
            None => word.value.to_lowercase(),
        };
        word.value.truncate(length);
        let message =
            format!("identifier \"{whole}\" will be truncated to \"{}\"", cut_name(&whole));
        notices.push(SqlError::new(SqlState::NAME_TOO_LONG, message));
    }
    notices
}

/// Whether a token is white space.
pub fn is_space(token: &Token) -> bool {
    matches!(
        token,
        Token::Whitespace(
            Whitespace::Space
                | Whitespace::Newline
                | Whitespace::Tab
                | Whitespace::SingleLineComment { .. }
                | Whitespace::MultiLineComment(_)
        )
    )
}

/// The tokens of each statement.
pub fn split(tokens: Vec<TokenWithSpan>) -> Vec<Vec<TokenWithSpan>> {
    let mut out = Vec::new();
    let mut current: Vec<TokenWithSpan> = Vec::new();
    // The `END`s that the body of a routine still needs. Its semicolons do not end the statement.
    let mut open = 0;
    for token in tokens {
        let is = |word| is_word(Some(&token), word);
        if open > 0 {
            open += i32::from(is("case")) - i32::from(is("end"));
        } else if is("atomic")
            && is_word(current.last(), "begin")
            && is_word(current.first(), "create")
        {
            open = 1;
        }
        match token.token {
            Token::SemiColon if open > 0 => current.push(token),
            Token::SemiColon if current.is_empty() => {}
            Token::SemiColon => out.push(std::mem::take(&mut current)),
            Token::EOF => {}
            _ => current.push(token),
        }
    }
    if !current.is_empty() {
        out.push(current);
    }
    out
}

/// The text from the first to the last of some tokens.
pub fn text_of<'a>(text: &'a str, tokens: &[TokenWithSpan]) -> &'a str {
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else { return "" };
    let start = byte_at(first.span.start);
    let end = byte_at(last.span.end);
    text.get(start..end).unwrap_or("")
}

/// `42601` at a token.
pub fn error_near(token: &TokenWithSpan, text: &str) -> SqlError {
    if token.token == Token::EOF {
        return SqlError::syntax("syntax error at end of input").at(text.chars().count() + 1);
    }
    let shown = text_of(text, std::slice::from_ref(token));
    let shown = if shown.is_empty() { token.token.to_string() } else { shown.to_owned() };
    SqlError::syntax(format!("syntax error at or near \"{shown}\"")).at(position(token.span.start))
}

/// PostgreSQL's error for the position where sqlparser gives up.
pub fn syntax_error(error: &ParserError, tokens: &[TokenWithSpan], text: &str) -> SqlError {
    let message = match error {
        ParserError::RecursionLimitExceeded => {
            let message = "stack depth limit exceeded";
            return SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message);
        }
        ParserError::ParserError(m) | ParserError::TokenizerError(m) => m,
    };
    if let Some(place) = place_in(message)
        && let Some(at) = tokens.iter().position(|t| t.span.start == place)
    {
        return error_near(&tokens[at], text);
    }
    if message.contains("found: EOF") {
        return SqlError::syntax("syntax error at end of input").at(text.chars().count() + 1);
    }
    SqlError::syntax(format!("syntax error: {message}"))
}

/// `… at Line: 3, Column: 7`
fn place_in(message: &str) -> Option<Location> {
    let (_, rest) = message.rsplit_once("Line: ")?;
    let (line, rest) = rest.split_once(", Column: ")?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    Some(Location { line: line.parse().ok()?, column: digits.parse().ok()? })
}

/// The word a token is, in lower case; `None` for quoted identifiers and everything else.
pub fn word(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(w) if w.quote_style.is_none() => Some(w.value.to_lowercase()),
        _ => None,
    }
}

/// Whether a token is one of these words.
pub fn is_word(token: Option<&TokenWithSpan>, word: &str) -> bool {
    match token.map(|t| &t.token) {
        Some(Token::Word(w)) => w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word),
        _ => false,
    }
}

/// The locking clauses, in their order. A clause follows a statement's FROM, so that `FOR` in
/// `substring(… for …)` is none: it is not followed by these words.
pub fn lock_strengths(tokens: &[TokenWithSpan]) -> Vec<LockStrength> {
    let mut out = Vec::new();
    for i in 0..tokens.len() {
        if let Some((strength, length)) = lock_at(tokens, i) {
            out.extend(std::iter::repeat_n(
                strength,
                locked_tables(&tokens[i + length..]).0.len().max(1),
            ));
        }
    }
    out
}

/// The locking clause that starts at a token, and how many tokens it has.
fn lock_at(tokens: &[TokenWithSpan], i: usize) -> Option<(LockStrength, usize)> {
    let is = |n: usize, word: &str| is_word(tokens.get(i + n), word);
    if !is(0, "for") {
        return None;
    }
    if is(1, "update") {
        Some((LockStrength::Update, 2))
    } else if is(1, "share") {
        Some((LockStrength::Share, 2))
    } else if is(1, "key") && is(2, "share") {
        Some((LockStrength::KeyShare, 3))
    } else if is(1, "no") && is(2, "key") && is(3, "update") {
        Some((LockStrength::NoKeyUpdate, 4))
    } else {
        None
    }
}

/// The names in `OF a, b` at the start of some tokens, and the number of tokens in that list.
fn locked_tables(tokens: &[TokenWithSpan]) -> (Vec<&[TokenWithSpan]>, usize) {
    let is_separator = |at: &usize| {
        tokens.get(*at).is_some_and(|token| matches!(token.token, Token::Comma | Token::Period))
    };
    match (2..).step_by(2).find(|at| !is_separator(at)) {
        Some(end) if is_word(tokens.first(), "of") && end <= tokens.len() => {
            (tokens[1..end].split(|token| token.token == Token::Comma).collect(), end)
        }
        _ => (Vec::new(), 0),
    }
}

/// The tokens with every locking clause as one of the two sqlparser knows, for one table, and
/// `TABLE x` as the query it stands for.
pub fn plain(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut out = Vec::with_capacity(tokens.len() + 2);
    let mut i = 0;
    if is_word(tokens.first(), "table") {
        let make = |token| TokenWithSpan::new(token, tokens[0].span);
        out.push(make(Token::make_keyword("SELECT")));
        out.push(make(Token::Mul));
        out.push(make(Token::make_keyword("FROM")));
        i = 1;
    }
    while i < tokens.len() {
        match lock_at(tokens, i) {
            Some((_, length)) => {
                let clause = [&tokens[i], &tokens[i + length - 1]];
                let rest = &tokens[i + length..];
                let (tables, listed) = locked_tables(rest);
                let is = |word| is_word(rest.get(listed), word);
                let wait = rest[listed..]
                    .iter()
                    .take(usize::from(is("nowait")) + 2 * usize::from(is("skip")));
                for table in tables.iter().take(tables.len().saturating_sub(1)) {
                    out.extend(
                        clause
                            .into_iter()
                            .chain(&rest[..1])
                            .chain(*table)
                            .chain(wait.clone())
                            .cloned(),
                    );
                }
                let last =
                    tables.last().into_iter().flat_map(|table| rest[..1].iter().chain(*table));
                out.extend(clause.into_iter().chain(last).cloned());
                i += length + listed;
            }
            None => {
                out.push(tokens[i].clone());
                i += 1;
            }
        }
    }
    out
}

/// An error of sqlparser without a position, for a text that the client did not write.
pub fn parser_error(error: ParserError) -> SqlError {
    match error {
        ParserError::TokenizerError(message) | ParserError::ParserError(message) => {
            SqlError::syntax(format!("syntax error: {message}"))
        }
        ParserError::RecursionLimitExceeded => {
            SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "the statement is nested too deeply")
        }
    }
}
