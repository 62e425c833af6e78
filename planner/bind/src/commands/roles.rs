//! `CREATE ROLE` and related statements, `GRANT` and `REVOKE`, and object ownership.

use quorate_catalog::DdlOp;
use quorate_catalog::grants::{AccessOp, Issuer, Named, Objects};
use quorate_catalog::role_ops::{CURRENT, NewPassword, RoleOp, RoleOptions, SESSION};
use quorate_catalog::roles::{RIGHTS, Rights, Sort};
use quorate_catalog::routines::RoutineKind;
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::Token;

use super::objects::ReadObjects;
use super::reader::Reader;
use super::routines;
use crate::StatementKind;

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub(super) fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if verb == "alter"
        && let Some(op) = in_database(r)?
    {
        return Ok(Some(DdlOp::Role(op)));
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
            return Ok(Some(RoleOp::SetInDatabase { database, role: name, setting, value }));
        }
    }
    r.at = start;
    Ok(None)
}

fn create(r: &mut Reader<'_>, user: bool) -> SqlResult<RoleOp> {
    let name = r.name()?;
    let mut options = RoleOptions { login: Some(user), ..RoleOptions::default() };
    let (mut member_of, mut members) = (Vec::new(), Vec::new());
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
        return Ok(RoleOp::Set { name, setting, value });
    }
    let (add, drop) = (r.take_all(&["add", "user"]), r.take_all(&["drop", "user"]));
    if add || drop {
        // ALTER GROUP
        return Ok(RoleOp::Members {
            roles: vec![name],
            members: roles(r)?,
            revoke: drop,
            admin: false,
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
    let part = |token: &Token| match token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        Token::DollarQuotedString(text) => text.value.clone(),
        Token::Comma => String::from(", "),
        other => other.to_string(),
    };
    Ok(Some((setting, Some(r.rest().iter().map(|token| part(&token.token)).collect()))))
}

fn option(r: &mut Reader<'_>, options: &mut RoleOptions) -> SqlResult<()> {
    let encrypted = r.take("encrypted");
    if r.take("password") {
        let error = r.error();
        options.password = Some(match r.advance().map(|token| &token.token) {
            Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) => {
                NewPassword::Plain(text.clone())
            }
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
pub(super) fn role(r: &mut Reader<'_>) -> SqlResult<String> {
    r.take("group");
    if r.take("current_user") || r.take("current_role") {
        return Ok(CURRENT.to_owned());
    }
    if r.take("session_user") {
        return Ok(SESSION.to_owned());
    }
    r.name()
}

pub(super) fn roles(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    let mut names = vec![role(r)?];
    while r.take_token(&Token::Comma) {
        names.push(role(r)?);
    }
    Ok(names)
}

/// The statement that begins with `GRANT` or `REVOKE`.
pub(super) fn grant(revoke: bool, r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let option = revoke && r.take_all(&["grant", "option", "for"]);
    let admin = revoke && r.take_all(&["admin", "option", "for"]);
    let from = r.at;
    let what = match privileges(r) {
        Ok(what) if r.take("on") => what,
        _ => {
            r.at = from;
            return members(revoke, admin, r);
        }
    };
    let is_language = is_word(r.peek(), "language");
    let Some(on) = objects(r)? else {
        r.rest();
        let (state, message) = match revoke && is_language {
            true => (SqlState::WARNING, "nothing was revoked: every role can use the languages"),
            false => (
                SqlState::SUCCESSFUL_COMPLETION,
                "there are no such objects that rights could be on",
            ),
        };
        let notice = SqlError::new(state, message);
        let tag = if revoke { "REVOKE" } else { "GRANT" };
        return Ok(StatementKind::Noted(tag.to_owned(), Box::new(notice)));
    };
    let op = to_whom(what, on, (revoke, option), r)?;
    r.end()?;
    Ok(StatementKind::Ddl(DdlOp::Access(op)))
}

fn to_whom(
    what: Vec<Named>,
    on: Objects,
    (revoke, option): (bool, bool),
    r: &mut Reader<'_>,
) -> SqlResult<AccessOp> {
    if !r.take(if revoke { "from" } else { "to" }) {
        return Err(r.error());
    }
    let roles = roles(r)?.into_iter();
    let roles = roles.map(|name| (name != "public").then_some(name)).collect();
    let option = option || r.take_all(&["with", "grant", "option"]);
    let granted_by = r.take_all(&["granted", "by"]).then(|| role(r)).transpose()?;
    let (cascade, issuer) = (r.take("cascade"), Issuer::default());
    r.take("restrict");
    Ok(AccessOp::Grant { what, on, roles, revoke, cascade, option, granted_by, issuer })
}

fn members(revoke: bool, admin: bool, r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let of = roles(r)?;
    if !r.take(if revoke { "from" } else { "to" }) {
        return Err(r.error());
    }
    let members = roles(r)?;
    let admin = admin || r.take_all(&["with", "admin", "option"]);
    if r.take_all(&["granted", "by"]) {
        role(r)?;
    }
    let _ = r.take("cascade") || r.take("restrict");
    r.end()?;
    Ok(StatementKind::Ddl(DdlOp::Role(RoleOp::Members { roles: of, members, revoke, admin })))
}

fn privileges(r: &mut Reader<'_>) -> SqlResult<Vec<Named>> {
    let mut all = Vec::new();
    loop {
        let word = r.name()?;
        let rights = match word.as_str() {
            "all" => {
                r.take("privileges");
                None
            }
            "temp" => Some(Rights::TEMPORARY),
            word => {
                let known = RIGHTS.iter().find(|(.., name)| name.eq_ignore_ascii_case(word));
                Some(known.ok_or_else(|| r.error())?.0)
            }
        };
        let columns = r.list()?.into_iter().map(|name| match name.strip_prefix('"') {
            Some(quoted) => quoted.trim_end_matches('"').replace("\"\"", "\""),
            None => name.to_lowercase(),
        });
        all.push(Named { rights, columns: columns.collect() });
        if !r.take_token(&Token::Comma) {
            return Ok(all);
        }
    }
}

/// The sort of `TABLES`, `SEQUENCES` and so on, and for routines their kind.
fn several(r: &mut Reader<'_>) -> SqlResult<(Sort, Option<RoutineKind>)> {
    let sorts = [
        ("tables", Sort::Table, None),
        ("sequences", Sort::Sequence, None),
        ("types", Sort::Type, None),
        ("schemas", Sort::Schema, None),
        ("functions", Sort::Routine, Some(RoutineKind::Function)),
        ("procedures", Sort::Routine, Some(RoutineKind::Procedure)),
        ("routines", Sort::Routine, None),
    ];
    let found = sorts.into_iter().find(|(word, ..)| r.take(word));
    found.map(|(_, sort, kind)| (sort, kind)).ok_or_else(|| r.error())
}

/// The objects of a grant; `None` for kinds on which Quorate has no privileges.
fn objects(r: &mut Reader<'_>) -> SqlResult<Option<Objects>> {
    // A table may have the name of a kind of object.
    let next = r.tokens.get(r.at + 1);
    if next.is_some_and(|it| matches!(it.token, Token::Comma | Token::Period))
        || is_word(next, "to")
        || is_word(next, "from")
    {
        return Ok(Some(Objects::Named(Sort::Table, names(r, Sort::Table)?)));
    }
    if r.take("all") {
        let (sort, kind) = several(r)?;
        if !r.take_all(&["in", "schema"]) {
            return Err(r.error());
        }
        let schemas = names(r, Sort::Schema)?;
        return Ok(Some(match sort {
            Sort::Routine => Objects::RoutinesIn(kind, schemas),
            _ => Objects::AllIn(sort, schemas),
        }));
    }
    if let Some(kind) = routines::kind(r) {
        return Ok(Some(Objects::Routines(routines::names(r, kind, false)?)));
    }
    if ["language", "large", "foreign", "tablespace", "parameter"].iter().any(|word| r.take(word)) {
        return Ok(None);
    }
    let sorts = [
        ("sequence", Sort::Sequence),
        ("schema", Sort::Schema),
        ("database", Sort::Database),
        ("type", Sort::Type),
        ("domain", Sort::Type),
    ];
    let sort = sorts.iter().find(|(word, _)| r.take(word)).map_or(Sort::Table, |(_, sort)| *sort);
    if sort == Sort::Table {
        r.take("table");
    }
    Ok(Some(Objects::Named(sort, names(r, sort)?)))
}

fn one_name(r: &mut Reader<'_>, sort: Sort) -> SqlResult<String> {
    match sort {
        Sort::Schema | Sort::Database => r.name(),
        _ => r.object(),
    }
}

fn names(r: &mut Reader<'_>, sort: Sort) -> SqlResult<Vec<String>> {
    let mut names = vec![one_name(r, sort)?];
    while r.take_token(&Token::Comma) {
        names.push(one_name(r, sort)?);
    }
    Ok(names)
}

/// `ALTER DEFAULT PRIVILEGES`; `None` if it is another statement.
pub(super) fn default_privileges(r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    if !r.take_all(&["default", "privileges"]) {
        return Ok(None);
    }
    let (mut makers, mut schemas) = (Vec::new(), Vec::new());
    loop {
        if r.take_all(&["for", "role"]) || r.take_all(&["for", "user"]) {
            makers = roles(r)?;
        } else if r.take_all(&["in", "schema"]) {
            schemas = names(r, Sort::Schema)?;
        } else {
            break;
        }
    }
    let revoke = r.take("revoke");
    if !revoke && !r.take("grant") {
        return Err(r.error());
    }
    let option = revoke && r.take_all(&["grant", "option", "for"]);
    let what = privileges(r)?;
    if !r.take("on") {
        return Err(r.error());
    }
    let (sort, _) = several(r)?;
    let on = Objects::Later { sort, makers, schemas };
    let op = to_whom(what, on, (revoke, option), r)?;
    r.end()?;
    Ok(Some(StatementKind::Ddl(DdlOp::Access(op))))
}

/// `REASSIGN OWNED BY … TO …`, after its first word.
pub(super) fn reassign(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    if !r.take_all(&["owned", "by"]) {
        return Err(r.error());
    }
    let from = roles(r)?;
    if !r.take("to") {
        return Err(r.error());
    }
    let to = role(r)?;
    r.end()?;
    Ok(StatementKind::Ddl(DdlOp::Access(AccessOp::Reassign { from, to })))
}

/// Kinds of objects that `OWNER TO` accepts, with the command tag; no sort if Quorate lacks them.
const OWNED: [(&str, &str, Option<Sort>); 11] = [
    ("table", "ALTER TABLE", Some(Sort::Table)),
    ("materialized view", "ALTER MATERIALIZED VIEW", Some(Sort::Table)),
    ("view", "ALTER VIEW", Some(Sort::Table)),
    ("type", "ALTER TYPE", Some(Sort::Type)),
    ("domain", "ALTER DOMAIN", Some(Sort::Type)),
    ("collation", "ALTER COLLATION", Some(Sort::Type)),
    ("sequence", "ALTER SEQUENCE", Some(Sort::Sequence)),
    ("schema", "ALTER SCHEMA", Some(Sort::Schema)),
    ("database", "ALTER DATABASE", Some(Sort::Database)),
    ("extension", "ALTER EXTENSION", None),
    ("language", "ALTER LANGUAGE", None),
];

/// `… OWNER TO` after `ALTER`; `None` if it is another statement.
pub(super) fn owner(r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    if let Some(kind) = routines::kind(r) {
        let routine = routines::name(r, kind)?;
        if !r.take_all(&["owner", "to"]) {
            return Ok(None);
        }
        let op = AccessOp::Owner {
            sort: Sort::Routine,
            name: routine.written.join("."),
            tag: format!("ALTER {}", routine.word().to_uppercase()),
            routine: Some(routine),
            if_exists: false,
            to: role(r)?,
            issuer: Issuer::default(),
        };
        return r.end().map(|()| Some(StatementKind::Ddl(DdlOp::Access(op))));
    }
    let takes =
        |(kind, ..): &&(&str, &str, Option<Sort>)| r.take_all(&kind.split(' ').collect::<Vec<_>>());
    let Some((_, tag, sort)) = OWNED.iter().find(takes) else { return Ok(None) };
    let Some(sort) = *sort else {
        while !r.take_all(&["owner", "to"]) {
            if r.advance().is_none() {
                return Ok(None);
            }
        }
        r.rest();
        return Ok(Some(StatementKind::Nothing(tag)));
    };
    let if_exists = r.take_all(&["if", "exists"]);
    r.take("only");
    let Ok(mut name) = one_name(r, sort) else { return Ok(None) };
    name.extend((*tag == "ALTER COLLATION").then_some(quorate_catalog::collations::MARK));
    r.take_token(&Token::Mul);
    if !r.take_all(&["owner", "to"]) {
        return Ok(None);
    }
    let (to, tag, issuer) = (role(r)?, (*tag).to_owned(), Issuer::default());
    if r.take_token(&Token::Comma) {
        return Ok(None);
    }
    r.end()?;
    let op = AccessOp::Owner { sort, name, routine: None, if_exists, to, tag, issuer };
    Ok(Some(StatementKind::Ddl(DdlOp::Access(op))))
}

/// What follows `OWNER TO` among other actions.
pub(super) fn table_owner(r: &mut Reader<'_>, name: &str, if_exists: bool) -> SqlResult<DdlOp> {
    let (name, tag, issuer) = (name.to_owned(), String::from("ALTER TABLE"), Issuer::default());
    let (sort, to) = (Sort::Table, role(r)?);
    Ok(DdlOp::Access(AccessOp::Owner { sort, name, routine: None, if_exists, to, tag, issuer }))
}
