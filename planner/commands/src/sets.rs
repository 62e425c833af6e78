//! `SET`, `SHOW` and so on, in all the spellings PostgreSQL takes.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::tokens::word;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

use crate::command::{TxnModes, modes};
use crate::kind::StatementKind;
use crate::{backups, cluster};

/// What a setting is set to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SetValue {
    /// `DEFAULT`
    Default,
    /// One value or several.
    Values(Vec<String>),
}

impl SetValue {
    fn one(value: impl Into<String>) -> Self {
        Self::Values(vec![value.into()])
    }
}

/// Parses what follows `SET`.
pub(crate) fn set(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    if r.take_all(&["session", "characteristics", "as", "transaction"]) {
        return Ok(StatementKind::SetCharacteristics(modes(r)?));
    }
    if r.take_all(&["transaction", "snapshot"]) {
        let modes = TxnModes { snapshot: Some(r.string()?), ..TxnModes::default() };
        return Ok(StatementKind::SetTransaction(modes));
    }
    if r.take("transaction") {
        return Ok(StatementKind::SetTransaction(modes(r)?));
    }
    if r.take("constraints") {
        return constraints(r);
    }
    let local = r.take("local");
    if !local && r.take_all(&["session", "authorization"]) {
        return Ok(StatementKind::Set("session_authorization".into(), values(r)?, false));
    }
    if !local {
        r.take("session");
    }
    let (name, value) = special(r)?;
    Ok(StatementKind::Set(name, value, local))
}

/// A setting with its value; some have a form of their own.
fn special(r: &mut Reader<'_>) -> SqlResult<(String, SetValue)> {
    if r.take_all(&["time", "zone"]) {
        return Ok(("timezone".into(), zone(r)?));
    }
    if r.take_all(&["session", "authorization"]) {
        return Ok(("session_authorization".into(), values(r)?));
    }
    if r.take_all(&["xml", "option"]) {
        return Ok(("xmloption".into(), values(r)?));
    }
    if r.take("names") {
        let value = if r.peek().is_none() { SetValue::Default } else { values(r)? };
        return Ok(("client_encoding".into(), value));
    }
    let name = setting_name(r)?;
    if r.take_token(&Token::Eq) || r.take("to") {
        return Ok((name, values(r)?));
    }
    match name.as_str() {
        "role" => Ok((name, values(r)?)),
        "schema" => Ok(("search_path".into(), values(r)?)),
        "catalog" => Err(SqlError::unsupported("SET CATALOG")),
        _ => Err(r.error()),
    }
}

/// Parses what follows `SET CONSTRAINTS`.
fn constraints(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let names = if r.take("all") { Vec::new() } else { r.separated(Reader::parts)? };
    let deferred = r.take("deferred");
    match deferred || r.take("immediate") {
        true => Ok(StatementKind::SetConstraints { names, deferred }),
        false => Err(r.error()),
    }
}

/// Parses what follows `SET TIME ZONE`.
fn zone(r: &mut Reader<'_>) -> SqlResult<SetValue> {
    if r.take("local") {
        return Ok(SetValue::Default);
    }
    if !r.take("interval") {
        return values(r);
    }
    if r.take_token(&Token::LParen) {
        r.until_closed().ok_or_else(|| r.error())?;
    }
    let error = r.error();
    let Some(Token::SingleQuotedString(text)) = r.advance().map(|t| &t.token) else {
        return Err(error);
    };
    let mut fields = Vec::new();
    while let Some(field) = r.peek().and_then(word) {
        fields.push(field);
        r.advance();
    }
    let fields: Vec<&str> = fields.iter().map(String::as_str).collect();
    let number = text.trim().trim_start_matches(['-', '+']).bytes().all(|b| b.is_ascii_digit());
    match fields.as_slice() {
        ["hour"] if number => Ok(SetValue::one(format!("interval '{text} hours'"))),
        [] | ["hour"] | ["hour", "to", "minute"] => Ok(SetValue::one(format!("interval '{text}'"))),
        _ => Err(SqlError::syntax("time zone interval must be HOUR or HOUR TO MINUTE")),
    }
}

fn values(r: &mut Reader<'_>) -> SqlResult<SetValue> {
    if r.take("default") {
        return Ok(SetValue::Default);
    }
    let mut out = Vec::new();
    loop {
        let error = r.error();
        let sign = match r.take_token(&Token::Minus) {
            true => Some("-"),
            false => r.take_token(&Token::Plus).then_some(""),
        };
        let value = match (r.advance().map(|t| &t.token), sign) {
            (Some(Token::Number(n, _)), sign) => format!("{}{n}", sign.unwrap_or("")),
            (Some(Token::SingleQuotedString(s)), None) => s.clone(),
            (Some(Token::Word(w)), None) => match w.quote_style {
                Some(_) => w.value.clone(),
                None => w.value.to_lowercase(),
            },
            _ => return Err(error),
        };
        out.push(value);
        if !r.take_token(&Token::Comma) {
            return Ok(SetValue::Values(out));
        }
    }
}

/// The name of a setting, in lower case: `a`, `a.b`, `TIME ZONE`, ….
fn setting_name(r: &mut Reader<'_>) -> SqlResult<String> {
    if r.take_all(&["time", "zone"]) {
        return Ok("timezone".into());
    }
    if r.take_all(&["transaction", "isolation", "level"]) {
        return Ok("transaction_isolation".into());
    }
    if r.take_all(&["session", "authorization"]) {
        return Ok("session_authorization".into());
    }
    let mut name = r.name()?.to_lowercase();
    while r.take_token(&Token::Period) {
        name.push('.');
        name.push_str(&r.name()?.to_lowercase());
    }
    Ok(name)
}

/// Parses what follows `SHOW`.
pub(crate) fn show(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    if r.take_all(&["last", "transaction"]) {
        return Ok(StatementKind::Show(Some("last transaction".into())));
    }
    if r.take_all(&["backups", "from"]) {
        return Ok(StatementKind::Backup(backups::show(r)?));
    }
    if let Some(command) = cluster::show(r)? {
        return Ok(StatementKind::Cluster(command));
    }
    Ok(match setting_name(r)? {
        name if name == "all" => StatementKind::Show(None),
        name => StatementKind::Show(Some(name)),
    })
}

/// Parses what follows `RESET`.
pub(crate) fn reset(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    Ok(match setting_name(r)? {
        name if name == "all" => StatementKind::Reset(None),
        name => StatementKind::Reset(Some(name)),
    })
}

/// Parses what follows `DISCARD`. Plans are rebuilt automatically when needed.
pub(crate) fn discard(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let kinds: [(&str, StatementKind); 5] = [
        ("all", StatementKind::DiscardAll),
        ("plans", StatementKind::Nothing("DISCARD PLANS")),
        ("sequences", StatementKind::DiscardSequences),
        ("temp", StatementKind::DiscardTemporary),
        ("temporary", StatementKind::DiscardTemporary),
    ];
    let found = kinds.into_iter().find(|(word, _)| r.take(word));
    found.map(|(_, kind)| kind).ok_or_else(|| r.error())
}
