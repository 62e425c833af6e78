//! `ALTER LARGE OBJECT`, and `GRANT` and `REVOKE` on one. Large objects are rows, so each of these
//! statements is a block that calls built-in routines.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::print::{literal, quoted};
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

/// An expression for the next object.
fn object(r: &mut Reader<'_>) -> SqlResult<String> {
    match r.peek().map(|next| &next.token) {
        Some(Token::Number(digits, _)) if r.advance().is_some() => {
            Ok(format!("{}::oid", literal(digits)))
        }
        _ => Err(r.error()),
    }
}

/// An expression for the next role.
fn role(r: &mut Reader<'_>) -> SqlResult<String> {
    let special =
        ["current_user", "current_role", "session_user"].into_iter().find(|word| r.take(word));
    Ok(match special {
        Some(word) => format!("pg_catalog.quote_ident({word})::regrole"),
        None => format!("{}::regrole", literal(&quoted(&r.name()?))),
    })
}

fn grantee(r: &mut Reader<'_>) -> SqlResult<String> {
    if r.take("public") { Ok(String::from("0::oid::regrole")) } else { role(r) }
}

/// Whether a privilege is for reading, and whether it is for writing.
fn privilege(r: &mut Reader<'_>) -> SqlResult<[bool; 2]> {
    if r.take_all(&["all", "privileges"]) || r.take("all") {
        return Ok([true; 2]);
    }
    let reads = r.take("select");
    if reads || r.take("update") { Ok([reads, !reads]) } else { Err(r.error()) }
}

fn grant(r: &mut Reader<'_>, grants: bool) -> SqlResult<String> {
    if r.tokens.iter().any(|token| is_word(Some(token), "option")) {
        return Err(SqlError::unsupported("a grant option on a large object"));
    }
    let privileges = r.separated(privilege)?;
    let [reads, writes] = [0, 1].map(|which| privileges.iter().any(|has| has[which]));
    r.expect_words(&["on", "large", "object"])?;
    let objects = r.separated(object)?;
    r.expect_words(&[if grants { "to" } else { "from" }])?;
    let roles = r.separated(grantee)?;
    let _ = r.take("cascade") || r.take("restrict");
    let pairs = objects.iter().flat_map(|object| roles.iter().map(move |role| (object, role)));
    let call = |(object, role)| {
        format!(
            "PERFORM pg_catalog.pg_grant_large_object({object}, {role}, \
             {reads}, {writes}, {grants});"
        )
    };
    Ok(pairs.map(call).collect())
}

/// The block and the tag of the statement after its first word; `None` if it is about something
/// else.
pub(crate) fn command(
    first: &str,
    r: &mut Reader<'_>,
) -> SqlResult<Option<(String, &'static str)>> {
    let is_on_one = |r: &Reader<'_>| {
        let is_it = |three: &[_]| {
            three
                .iter()
                .zip(["on", "large", "object"])
                .all(|(token, word)| is_word(Some(token), word))
        };
        r.tokens.windows(3).any(is_it)
    };
    let (calls, tag) = match first {
        "alter" if r.take_all(&["large", "object"]) => {
            let object = object(r)?;
            r.expect_words(&["owner", "to"])?;
            let call = format!("PERFORM pg_catalog.pg_give_large_object({object}, {});", role(r)?);
            (call, "ALTER LARGE OBJECT")
        }
        "grant" if is_on_one(r) => (grant(r, true)?, "GRANT"),
        "revoke" if is_on_one(r) => (grant(r, false)?, "REVOKE"),
        _ => return Ok(None),
    };
    r.end()?;
    Ok(Some((format!("BEGIN {calls} END"), tag)))
}
