//! `CREATE DATABASE`, `ALTER DATABASE … RENAME` and `DROP DATABASE`.

use quorate_catalog::names::reader::Reader;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::locale::Locale;
use sqlparser::tokenizer::Token;

use super::{DatabaseOp, locale};
use crate::roles::RoleOp;
use crate::statement::DdlOp;

/// The statement after its first word; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !matches!(verb, "create" | "alter" | "drop") || !r.take("database") {
        return Ok(None);
    }
    let if_exists = verb == "drop" && r.take_all(&["if", "exists"]);
    let name = r.name()?;
    let op = match verb {
        "create" => create(name, r)?,
        "alter" if r.take_all(&["rename", "to"]) => DatabaseOp::Rename { name, to: r.name()? },
        "alter"
            if r.take_all(&["connection", "limit"])
                || r.take_all(&["with", "connection", "limit"]) =>
        {
            r.take_token(&Token::Eq);
            let sessions_max = limit(&String::from_iter(r.rest().iter().map(ToString::to_string)))?;
            return Ok(Some(DdlOp::Role(RoleOp::LimitDatabase { database: name, sessions_max })));
        }
        "alter" => return Ok(None),
        _ => {
            // Sessions connected to the database find it empty from then on.
            r.take("with");
            if r.take_token(&Token::LParen) && !(r.take("force") && r.take_token(&Token::RParen)) {
                return Err(r.error());
            }
            DatabaseOp::Drop { name, if_exists }
        }
    };
    r.end()?;
    Ok(Some(DdlOp::Database(op)))
}

/// The options of a `CREATE DATABASE`. The ones about storage have no effect.
fn create(name: String, r: &mut Reader<'_>) -> SqlResult<DatabaseOp> {
    let mut template = None;
    let mut owner = None;
    let mut others = Vec::new();
    r.take("with");
    while r.peek().is_some() {
        let option = match r.take_all(&["connection", "limit"]) {
            true => String::from("connection limit"),
            false => r.name()?,
        };
        r.take_token(&Token::Eq);
        let value = match r.advance().map(|token| &token.token) {
            Some(Token::Word(word)) if word.quote_style.is_some() => word.value.clone(),
            Some(Token::Word(word)) => word.value.to_lowercase(),
            Some(Token::SingleQuotedString(text)) => text.clone(),
            Some(Token::Minus) => r.advance().map(|n| format!("-{}", n.token)).unwrap_or_default(),
            Some(Token::Number(number, _)) => number.clone(),
            _ => {
                r.at -= 1;
                return Err(r.error());
            }
        };
        match option.as_str() {
            "template" => template = Some(value),
            "owner" => owner = Some(value).filter(|name| name != "default"),
            "encoding" if !["UTF8", "UTF-8", "DEFAULT"].contains(&&*value.to_uppercase()) => {
                return Err(SqlError::unsupported(format_args!("the encoding {value}")));
            }
            "encoding" | "strategy" | "collation_version" | "tablespace" | "oid" => {}
            "locale" | "lc_collate" | "lc_ctype" | "icu_locale" | "builtin_locale"
            | "locale_provider" => others.push((option, value)),
            "allow_connections" | "connection limit" | "is_template" => {
                others.push((option, value.to_lowercase()));
            }
            "icu_rules" => return Err(SqlError::unsupported("ICU_RULES")),
            _ => {
                let message = format!("option \"{option}\" not recognized");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    let begun = |name: &String| !matches!(&**name, "template0" | "template1" | "default");
    let template = template.filter(begun);
    let given = |name: &str| {
        let found = others.iter().find(|(option, value)| option == name && value != "default");
        found.map(|(_, value)| value.as_str())
    };
    check_flags(given)?;
    let is_needed = |locale: &Locale| template.is_some() || !locale::agree(Some(locale), None);
    let locale = locale::of(given)?.filter(is_needed);
    let sessions_max = given("connection limit").map_or(Ok(None), limit)?;
    Ok(DatabaseOp::Create { name, template, owner, locale, sessions_max })
}

/// The value of `CONNECTION LIMIT`; `None`: any number.
fn limit(written: &str) -> SqlResult<Option<u32>> {
    match written.parse::<i32>() {
        Ok(most @ -1..) => Ok(most.try_into().ok()),
        Ok(other) => {
            let message = format!("invalid connection limit: {other}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        Err(_) => Err(SqlError::syntax("connection_limit requires an integer value")),
    }
}

/// Refuses to close a database, or to protect it as a template.
fn check_flags<'a>(given: impl Fn(&str) -> Option<&'a str>) -> SqlResult<()> {
    let flag = |option: &str| match given(option) {
        None => Ok(None),
        Some("true" | "on" | "1") => Ok(Some(true)),
        Some("false" | "off" | "0") => Ok(Some(false)),
        Some(_) => Err(SqlError::syntax(format!("{option} requires a Boolean value"))),
    };
    if flag("allow_connections")? == Some(false) {
        return Err(SqlError::unsupported("ALLOW_CONNECTIONS false"));
    }
    if flag("is_template")? == Some(true) {
        return Err(SqlError::unsupported("IS_TEMPLATE true")
            .with_hint("Leave it out: its owner can copy any database."));
    }
    Ok(())
}
