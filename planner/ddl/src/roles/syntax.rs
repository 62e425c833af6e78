//! Reads the statements on roles and on stored settings.

use quorate_catalog::names::reader::Reader;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::Token;

use super::{CURRENT, NewPassword, RoleOp, RoleOptions, SESSION};
use crate::grants::{AccessOp, Issuer};
use crate::statement::DdlOp;

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if verb == "alter"
        && let Some(op) = in_database(r)?
    {
        return Ok(Some(DdlOp::Role(op)));
    }
    if verb == "drop" && r.take_all(&["owned", "by"]) {
        let roles = roles(r)?;
        let cascade = !r.take("restrict") && r.take("cascade");
        r.end()?;
        return Ok(Some(DdlOp::Access(AccessOp::DropOwned {
            roles,
            cascade,
            issuer: Issuer::default(),
        })));
    }
    let for_all: [&[&str]; 3] = [&["system"], &["role", "all"], &["user", "all"]];
    if verb == "alter" && for_all.iter().any(|words| r.take_all(words)) {
        let (setting, value) = assignment(r)?.ok_or_else(|| r.error())?;
        r.end()?;
        return Ok(Some(DdlOp::Role(RoleOp::SetForAll { setting, value })));
    }
    let user = r.take("user");
    if r.take("mapping") || !(user || r.take("role") || r.take("group")) {
        return Ok(None);
    }
    let op = match verb {
        "create" => create(r, user)?,
        "alter" => alter(r)?,
        "drop" => {
            let if_exists = r.take_all(&["if", "exists"]);
            RoleOp::Drop { names: roles(r)?, if_exists }
        }
        _ => return Ok(None),
    };
    r.end()?;
    Ok(Some(DdlOp::Role(op)))
}

/// `DATABASE d SET …` or `ROLE r IN DATABASE d SET …`. Nothing is consumed if neither follows.
fn in_database(r: &mut Reader<'_>) -> SqlResult<Option<RoleOp>> {
    let start = r.at;
    let is_role = r.take("role") || r.take("user");
    let name = if is_role && !r.take("all") { role(r).ok() } else { None };
    if (!is_role || r.take("in")) && r.take("database") {
        let database = r.name()?;
        if !r.take_all(&["set", "tablespace"])
            && let Some((setting, value)) = assignment(r)?
        {
            r.end()?;
            return Ok(Some(RoleOp::SetInDatabase {
                database,
                role: name,
                setting,
                value,
                keeps_restricted: false,
            }));
        }
    }
    r.at = start;
    Ok(None)
}

fn create(r: &mut Reader<'_>, user: bool) -> SqlResult<RoleOp> {
    let name = r.name()?;
    let mut options = RoleOptions { login: Some(user), ..RoleOptions::default() };
    let mut member_of = Vec::new();
    let mut members = Vec::new();
    r.take("with");
    while r.peek().is_some() {
        if r.take_all(&["in", "role"]) || r.take_all(&["in", "group"]) {
            member_of.extend(roles(r)?);
        } else if r.take("role") || r.take("user") {
            members.extend(roles(r)?.into_iter().map(|name| (name, false)));
        } else if r.take("admin") {
            members.extend(roles(r)?.into_iter().map(|name| (name, true)));
        } else if r.take("sysid") {
            r.advance();
        } else {
            option(r, &mut options)?;
        }
    }
    Ok(RoleOp::Create { name, options, member_of, members })
}

fn alter(r: &mut Reader<'_>) -> SqlResult<RoleOp> {
    let name = role(r)?;
    if r.take_all(&["rename", "to"]) {
        return Ok(RoleOp::Rename(name, r.name()?));
    }

    if let Some((setting, value)) = assignment(r)? {
        return Ok(RoleOp::Set { name, setting, value, keeps_restricted: false });
    }
    let add = r.take_all(&["add", "user"]);
    let drop = r.take_all(&["drop", "user"]);
    if add || drop {
        // ALTER GROUP
        return Ok(RoleOp::Members {
            roles: vec![name],
            members: roles(r)?,
            revoke: drop,
            admin: false,
            alters_group: true,
        });
    }
    let mut options = RoleOptions::default();
    r.take("with");
    while r.peek().is_some() {
        option(r, &mut options)?;
    }
    Ok(RoleOp::Alter { name, options })
}

/// The setting and the value of a `SET` or `RESET`, if one follows.
fn assignment(r: &mut Reader<'_>) -> SqlResult<Option<(Option<String>, Option<String>)>> {
    if r.take("reset") {
        let setting = if r.take("all") { None } else { Some(r.parts()?.join(".")) };
        return Ok(Some((setting, None)));
    }
    if !r.take("set") {
        return Ok(None);
    }
    let setting = Some(r.parts()?.join("."));
    if !r.take("to") && !r.take_token(&Token::Eq) || r.peek().is_none() {
        return Err(r.error());
    }
    if r.take("default") {
        return Ok(Some((setting, None)));
    }
    let tokens = r.rest();
    // In a search path, a text is the name of one schema. A lone text may also be the whole list.
    let is_path = setting.as_ref().is_some_and(|name| name.eq_ignore_ascii_case("search_path"));
    let is_name = |text: &str| is_path && (tokens.len() > 1 || !text.contains([',', '"']));
    let part = |token: &Token| match token {
        Token::SingleQuotedString(text) if is_name(text) => {
            quorate_types::names::identifier_sql(text)
        }
        Token::Word(word) if is_path && word.quote_style.is_some() => {
            quorate_types::names::identifier_sql(&word.value)
        }
        Token::SingleQuotedString(text) => text.clone(),
        Token::Word(word) if word.quote_style.is_some() => word.value.clone(),
        Token::Comma => String::from(", "),
        other => other.to_string(),
    };
    Ok(Some((setting, Some(tokens.iter().map(|token| part(&token.token)).collect()))))
}

fn option(r: &mut Reader<'_>, options: &mut RoleOptions) -> SqlResult<()> {
    let encrypted = r.take("encrypted");
    if r.take("password") {
        let error = r.error();
        options.password = Some(match r.advance().map(|token| &token.token) {
            Some(Token::SingleQuotedString(text)) => NewPassword::Plain(text.clone()),
            Some(Token::Word(word)) if word.value.eq_ignore_ascii_case("null") => NewPassword::None,
            _ => return Err(error),
        });
        return Ok(());
    }
    if encrypted {
        return Err(r.error());
    }
    if r.take_all(&["valid", "until"]) {
        let error = r.error();
        return match r.advance().map(|token| &token.token) {
            Some(Token::SingleQuotedString(text)) => {
                options.valid_until = Some(text.clone());
                Ok(())
            }
            _ => Err(error),
        };
    }
    if r.take_all(&["connection", "limit"]) {
        let minus = r.take_token(&Token::Minus);
        let error = r.error();
        let Some(Token::Number(number, _)) = r.advance().map(|token| &token.token) else {
            return Err(error);
        };
        let number: i64 = number.parse().map_err(|_| error)?;
        options.sessions_max = Some(if minus { -number } else { number });
        return Ok(());
    }
    let error = r.error();
    let word = r.name()?;
    let (on, word) = match word.strip_prefix("no") {
        Some(rest) => (false, rest),
        None => (true, word.as_str()),
    };
    let place = match word {
        "superuser" => &mut options.superuser,
        "inherit" => &mut options.inherit,
        "createrole" | "createuser" => &mut options.create_role,
        "createdb" => &mut options.create_db,
        "login" => &mut options.login,
        "replication" => &mut options.replication,
        "bypassrls" => &mut options.bypass_rls,
        _ => return Err(error),
    };
    *place = Some(on);
    Ok(())
}

/// The name of a role, or one of the placeholders [`CURRENT`] and [`SESSION`].
pub(crate) fn role(r: &mut Reader<'_>) -> SqlResult<String> {
    r.take("group");
    if r.take("current_user") || r.take("current_role") {
        return Ok(CURRENT.to_owned());
    }
    if r.take("session_user") {
        return Ok(SESSION.to_owned());
    }
    r.name()
}

pub(crate) fn roles(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    r.separated(role)
}
