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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{StatementKind, parse};

    #[test]
    fn options_of_other_systems_are_read() {
        let op = |text: &str| match parse(text).expect(text).remove(0).kind {
            StatementKind::Ddl(DdlOp::Database(op)) => op,
            other => panic!("{text}: {other:?}"),
        };
        let create = |template: Option<&str>, owner: Option<&str>| DatabaseOp::Create {
            name: String::from("shop"),
            template: template.map(str::to_owned),
            owner: owner.map(str::to_owned),
        };
        assert_eq!(op("CREATE DATABASE shop"), create(None, None));
        let text = "create database shop with owner = me encoding 'UTF8' lc_collate='C' \
             connection limit -1";
        assert_eq!(op(text), create(None, Some("me")));
        let text = "CREATE DATABASE \"shop\" TEMPLATE template0 OWNER DEFAULT";
        assert_eq!(op(text), create(None, None));
        let text = "CREATE DATABASE shop WITH TEMPLATE \"Old\"";
        assert_eq!(op(text), create(Some("Old"), None));
        let drop = DatabaseOp::Drop { name: String::from("shop"), if_exists: true };
        assert_eq!(op("DROP DATABASE IF EXISTS shop WITH (FORCE)"), drop);
        assert!(parse("CREATE DATABASE shop ENCODING 'LATIN1'").is_err());
    }
}
