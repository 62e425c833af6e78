//! Reads the statements on privileges and owners.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::roles::{RIGHTS, Rights, Sort};
use quorate_catalog::routines::RoutineKind;
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{AccessOp, Issuer, Named, Objects};
use crate::roles::RoleOp;
use crate::roles::syntax::{role, roles};
use crate::routines;
use crate::statement::{DdlOp, Parsed};

/// How a statement begins.
#[derive(Clone, Copy)]
struct Verb {
    revoke: bool,
    /// `REVOKE GRANT OPTION FOR`
    option: bool,
}

/// The statement that begins with `GRANT` or `REVOKE`.
pub fn grant(revoke: bool, r: &mut Reader<'_>) -> SqlResult<Parsed> {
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
    let Some(on) = objects(r)? else {
        r.rest();
        let message = "there are no such objects that rights could be on";
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
        let tag = if revoke { "REVOKE" } else { "GRANT" };
        return Ok(Parsed::Skipped(tag, Some(notice)));
    };
    let op = to_whom(what, on, Verb { revoke, option }, r)?;
    r.end()?;
    Ok(Parsed::Change(DdlOp::Access(op)))
}

fn to_whom(what: Vec<Named>, on: Objects, verb: Verb, r: &mut Reader<'_>) -> SqlResult<AccessOp> {
    let Verb { revoke, option } = verb;
    r.expect_word(if revoke { "from" } else { "to" })?;
    let roles = roles(r)?.into_iter();
    let roles = roles.map(|name| (name != "public").then_some(name)).collect();
    let option = option || r.take_all(&["with", "grant", "option"]);
    let granted_by = r.take_all(&["granted", "by"]).then(|| role(r)).transpose()?;
    let cascade = r.take("cascade");
    let issuer = Issuer::default();
    r.take("restrict");
    Ok(AccessOp::Grant { what, on, roles, revoke, cascade, option, granted_by, issuer })
}

fn members(revoke: bool, admin: bool, r: &mut Reader<'_>) -> SqlResult<Parsed> {
    let of = roles(r)?;
    r.expect_word(if revoke { "from" } else { "to" })?;
    let members = roles(r)?;
    let admin = admin || r.take_all(&["with", "admin", "option"]);
    if r.take_all(&["granted", "by"]) {
        role(r)?;
    }
    let _ = r.take("cascade") || r.take("restrict");
    r.end()?;
    Ok(Parsed::Change(DdlOp::Role(RoleOp::Members {
        roles: of,
        members,
        revoke,
        admin,
        alters_group: false,
    })))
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
    if next.is_some_and(|token| matches!(token.token, Token::Comma | Token::Period))
        || is_word(next, "to")
        || is_word(next, "from")
    {
        return Ok(Some(Objects::Named(Sort::Table, names(r, Sort::Table)?)));
    }
    if r.take("all") {
        let (sort, kind) = several(r)?;
        r.expect_words(&["in", "schema"])?;
        let schemas = plain_names(r)?;
        return Ok(Some(match sort {
            Sort::Routine => Objects::RoutinesIn(kind, schemas),
            _ => Objects::AllIn(sort, schemas),
        }));
    }
    if let Some(kind) = routines::syntax::kind(r) {
        return Ok(Some(Objects::Routines(routines::syntax::names(r, kind)?)));
    }
    if r.take("domain") {
        return Ok(Some(Objects::Domains(names(r, Sort::Type)?)));
    }
    if r.take("language") {
        return Ok(Some(Objects::Languages(plain_names(r)?)));
    }
    if ["large", "foreign", "tablespace", "parameter"].iter().any(|word| r.take(word)) {
        return Ok(None);
    }
    let sorts = [
        ("sequence", Sort::Sequence),
        ("schema", Sort::Schema),
        ("database", Sort::Database),
        ("type", Sort::Type),
    ];
    let sort = sorts.iter().find(|(word, _)| r.take(word)).map_or(Sort::Table, |(_, sort)| *sort);
    if sort == Sort::Table {
        r.take("table");
    }
    Ok(Some(Objects::Named(sort, names(r, sort)?)))
}

fn one_name(r: &mut Reader<'_>, sort: Sort) -> SqlResult<QualifiedName> {
    match sort {
        Sort::Schema | Sort::Database => r.name().map(|name| QualifiedName::unqualified(&name)),
        _ => r.object(),
    }
}

fn names(r: &mut Reader<'_>, sort: Sort) -> SqlResult<Vec<QualifiedName>> {
    r.separated(|r| one_name(r, sort))
}

fn plain_names(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    Ok(names(r, Sort::Schema)?.iter().map(|name| name.local().to_owned()).collect())
}

/// `ALTER DEFAULT PRIVILEGES`; `None` if it is another statement.
pub fn default_privileges(r: &mut Reader<'_>) -> SqlResult<Option<Parsed>> {
    if !r.take_all(&["default", "privileges"]) {
        return Ok(None);
    }
    let mut makers = Vec::new();
    let mut schemas = Vec::new();
    loop {
        if r.take_all(&["for", "role"]) || r.take_all(&["for", "user"]) {
            makers = roles(r)?;
        } else if r.take_all(&["in", "schema"]) {
            schemas = plain_names(r)?;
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
    r.expect_word("on")?;
    let (sort, _) = several(r)?;
    let on = Objects::Later { sort, makers, schemas };
    let op = to_whom(what, on, Verb { revoke, option }, r)?;
    r.end()?;
    Ok(Some(Parsed::Change(DdlOp::Access(op))))
}

/// `REASSIGN OWNED BY … TO …`, after its first word.
pub fn reassign(r: &mut Reader<'_>) -> SqlResult<Parsed> {
    r.expect_words(&["owned", "by"])?;
    let from = roles(r)?;
    r.expect_word("to")?;
    let to = role(r)?;
    r.end()?;
    Ok(Parsed::Change(DdlOp::Access(AccessOp::Reassign { from, to })))
}

/// Kinds of objects that `OWNER TO` accepts, with the command tag; no sort if Quorate lacks them.
const OWNED: [(&str, &str, Option<Sort>); 11] = [
    ("table", "ALTER TABLE", Some(Sort::Table)),
    ("materialized view", "ALTER MATERIALIZED VIEW", Some(Sort::Table)),
    ("view", "ALTER VIEW", Some(Sort::Table)),
    ("type", "ALTER TYPE", Some(Sort::Type)),
    ("domain", "ALTER DOMAIN", Some(Sort::Type)),
    ("collation", "ALTER COLLATION", Some(Sort::Collation)),
    ("sequence", "ALTER SEQUENCE", Some(Sort::Sequence)),
    ("schema", "ALTER SCHEMA", Some(Sort::Schema)),
    ("database", "ALTER DATABASE", Some(Sort::Database)),
    ("extension", "ALTER EXTENSION", None),
    ("language", "ALTER LANGUAGE", None),
];

/// `… OWNER TO` after `ALTER`; `None` if it is another statement.
pub fn owner(r: &mut Reader<'_>) -> SqlResult<Option<Parsed>> {
    if let Some(kind) = routines::syntax::kind(r) {
        let routine = quorate_catalog::routines::syntax::name(r, kind)?;
        if !r.take_all(&["owner", "to"]) {
            return Ok(None);
        }
        let op = AccessOp::Owner {
            sort: Sort::Routine,
            name: QualifiedName::unqualified(&routine.written.join(".")),
            tag: format!("ALTER {}", routine.word().to_uppercase()),
            routine: Some(routine),
            if_exists: false,
            to: role(r)?,
            issuer: Issuer::default(),
        };
        return r.end().map(|()| Some(Parsed::Change(DdlOp::Access(op))));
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
        return Ok(Some(Parsed::Skipped(tag, None)));
    };
    let if_exists = r.take_all(&["if", "exists"]);
    r.take("only");
    let Ok(name) = one_name(r, sort) else { return Ok(None) };

    r.take_token(&Token::Mul);
    if !r.take_all(&["owner", "to"]) {
        return Ok(None);
    }
    let to = role(r)?;
    let tag = (*tag).to_owned();
    let issuer = Issuer::default();
    if r.take_token(&Token::Comma) {
        return Ok(None);
    }
    r.end()?;
    let op = AccessOp::Owner { sort, name, routine: None, if_exists, to, tag, issuer };
    Ok(Some(Parsed::Change(DdlOp::Access(op))))
}

/// What follows `OWNER TO` among other actions.
pub(crate) fn table_owner(
    r: &mut Reader<'_>,
    name: &QualifiedName,
    if_exists: bool,
) -> SqlResult<DdlOp> {
    let name = name.to_owned();
    let tag = String::from("ALTER TABLE");
    let issuer = Issuer::default();
    let sort = Sort::Table;
    let to = role(r)?;
    Ok(DdlOp::Access(AccessOp::Owner { sort, name, routine: None, if_exists, to, tag, issuer }))
}
