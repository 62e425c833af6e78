//! `SELECT txn_status('token')`, which must be alone in its `SELECT`.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::names::TXN_STATUS;
use quorate_syntax::tokens::{is_word, word};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A call of `txn_status`, and the name of its result column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnStatusCall {
    /// The argument.
    pub token: TokenSource,
    /// The name of the column: the alias, or that of the function.
    pub column: String,
}

/// Where the token of `txn_status` comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenSource {
    /// A literal.
    Text(String),
    /// The client's first parameter.
    Parameter,
}

/// Types a token may be cast to.
const TEXTS: [&str; 2] = ["text", "varchar"];

/// Parses the tokens after `SELECT`, if they are that call and nothing else.
///
/// # Errors
/// `0A000` for a token that is computed.
pub(crate) fn fate(r: &mut Reader<'_>) -> SqlResult<Option<TxnStatusCall>> {
    if r.advance().and_then(word).is_none_or(|name| name != TXN_STATUS)
        || !r.take_token(&Token::LParen)
    {
        return Ok(None);
    }
    let Some(arguments) = r.until_closed() else { return Ok(None) };
    let Some(alias) = alias(r) else { return Ok(None) };
    let token = source(arguments).ok_or_else(|| not_given(r, arguments))?;
    Ok(Some(TxnStatusCall { token, column: alias.unwrap_or_else(|| TXN_STATUS.to_owned()) }))
}

/// The alias after a call, if nothing else is there; `Some(None)`: nothing at all.
fn alias(r: &mut Reader<'_>) -> Option<Option<String>> {
    let name = match r.peek().map(|t| &t.token) {
        None => return Some(None),
        _ if r.take("as") => r.name().ok()?,
        Some(Token::Word(word)) if word.keyword == Keyword::NoKeyword => r.name().ok()?,
        Some(_) => return None,
    };
    r.end().ok()?;
    Some(Some(name))
}

/// A literal or the client's first parameter, cast to a text or not at all.
fn source(arguments: &[TokenWithSpan]) -> Option<TokenSource> {
    let is_type = |token: &TokenWithSpan| TEXTS.iter().any(|ty| is_word(Some(token), ty));
    let given = match arguments {
        [given] => given,
        [given, colons, ty] if colons.token == Token::DoubleColon && is_type(ty) => given,
        [cast, open, given, by, ty, close]
            if is_word(Some(cast), "cast")
                && open.token == Token::LParen
                && is_word(Some(by), "as")
                && is_type(ty)
                && close.token == Token::RParen =>
        {
            given
        }
        _ => return None,
    };
    match &given.token {
        Token::SingleQuotedString(text) => Some(TokenSource::Text(text.clone())),
        Token::Placeholder(name) if name == "$1" => Some(TokenSource::Parameter),
        _ => None,
    }
}

fn not_given(r: &Reader<'_>, arguments: &[TokenWithSpan]) -> SqlError {
    let error = SqlError::unsupported("txn_status() of anything but one literal or one parameter")
        .with_hint("Compute it before: SELECT txn_status('…') or SELECT txn_status($1)");
    match arguments.first() {
        Some(first) => error.at(r.position(first)),
        None => error,
    }
}
