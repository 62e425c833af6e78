//! `SELECT txn_status('token')`, which must be alone in its `SELECT`. The status of an id is an
//! ordinary function, but alone it also takes a `bigint`, as in earlier releases.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::names::TXN_STATUS;
use quorate_syntax::tokens::{is_word, word};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A call of a status function, and the name of its result column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnStatusCall {
    /// The function.
    pub query: TxnStatusQuery,
    /// The name of the column: the alias, or the function as it was called.
    pub column: String,
}

/// A function that reports the outcome of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnStatusQuery {
    /// `txn_status('token')`
    TxnStatus(TokenSource),
    /// `pg_xact_status(id)`, `txid_status(id)`
    XactStatus(TokenSource),
}

/// Where the token of `txn_status`, or the id of `pg_xact_status`, comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenSource {
    /// A literal.
    Text(String),
    /// The client's first parameter.
    Parameter,
}

/// Types a token may be cast to, and an id.
const TEXTS: [&str; 2] = ["text", "varchar"];

const NUMBERS: [&str; 3] = ["xid8", "bigint", "int8"];

/// Parses the tokens after `SELECT`, if they are one of these functions and nothing else.
///
/// # Errors
/// `0A000` for a token that is computed.
pub(crate) fn fate(r: &mut Reader<'_>) -> SqlResult<Option<TxnStatusCall>> {
    let is_one = |name: &String| [TXN_STATUS, "pg_xact_status", "txid_status"].contains(&&**name);
    let named = r.advance().and_then(word).filter(is_one);
    let Some(name) = named else { return Ok(None) };
    if !r.take_token(&Token::LParen) {
        return Ok(None);
    }
    let Some(arguments) = r.until_closed() else { return Ok(None) };
    let Some(alias) = alias(r) else { return Ok(None) };
    let query = match name.as_str() {
        TXN_STATUS => TxnStatusQuery::TxnStatus(
            source(arguments, &TEXTS).ok_or_else(|| not_given(&name, r, arguments))?,
        ),
        _ if let Some(id) = source(arguments, &NUMBERS) => TxnStatusQuery::XactStatus(id),
        _ => return Ok(None),
    };
    Ok(Some(TxnStatusCall { query, column: alias.unwrap_or(name) }))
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

/// A literal or the client's first parameter, cast to one of these types or not at all.
fn source(arguments: &[TokenWithSpan], types: &[&str]) -> Option<TokenSource> {
    let is_type = |token: &TokenWithSpan| types.iter().any(|ty| is_word(Some(token), ty));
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
        Token::Number(text, _) if types == NUMBERS => Some(TokenSource::Text(text.clone())),
        Token::Placeholder(name) if name == "$1" => Some(TokenSource::Parameter),
        _ => None,
    }
}

fn not_given(name: &str, r: &Reader<'_>, arguments: &[TokenWithSpan]) -> SqlError {
    let what = format_args!("{name}() of anything but one literal or one parameter");
    let error = SqlError::unsupported(what)
        .with_hint(format!("Compute it before: SELECT {name}('…') or SELECT {name}($1)"));
    match arguments.first() {
        Some(first) => error.at(r.position(first)),
        None => error,
    }
}
