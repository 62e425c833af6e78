//! `CREATE DATABASE` and `DROP DATABASE`.

use quorate_catalog::DdlOp;
use quorate_catalog::databases::DatabaseOp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::Token;

use super::reader::Reader;

/// The statement after `CREATE` or `DROP`; `None` if it is about something else.
pub(super) fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !matches!(verb, "create" | "drop") || !r.take("database") {
        return Ok(None);
    }
    let if_exists = verb == "drop" && r.take_all(&["if", "exists"]);
    let name = r.name()?;
    let op = match verb {
        "create" => {
            let (template, owner) = options(r)?;
            DatabaseOp::Create { name, template, owner }
        }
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

/// The template and the owner. The other options only restate what holds here anyway.
fn options(r: &mut Reader<'_>) -> SqlResult<(Option<String>, Option<String>)> {
    let (mut template, mut owner) = (None, None);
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
            "encoding" | "locale" | "lc_collate" | "lc_ctype" | "strategy"
            | "collation_version" | "tablespace" | "allow_connections" | "connection limit"
            | "is_template" | "oid" | "locale_provider" => {}
            _ => {
                let message = format!("option \"{option}\" not recognized");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    let begun = |name: &String| !matches!(&**name, "template0" | "template1" | "default");
    Ok((template.filter(begun), owner))
}
