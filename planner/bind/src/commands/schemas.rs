//! `CREATE SCHEMA`, `ALTER SCHEMA` and `DROP SCHEMA`.

use quorate_catalog::DdlOp;
use quorate_catalog::schemas::SchemaOp;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

use super::reader::Reader;
use super::roles::role;

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub(super) fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !r.take("schema") {
        return Ok(None);
    }
    let op = match verb {
        "create" => {
            let if_not_exists = r.take_all(&["if", "not", "exists"]);
            let named = if r.take("authorization") { None } else { Some(r.name()?) };
            let owner =
                (named.is_none() || r.take("authorization")).then(|| role(r)).transpose()?;
            let Some(name) = named.or_else(|| owner.clone()) else { return Err(r.error()) };
            if r.peek().is_some() {
                return Err(SqlError::unsupported("a CREATE SCHEMA with what is in it"));
            }
            SchemaOp::Create { name, if_not_exists, owner }
        }
        "drop" => {
            let if_exists = r.take_all(&["if", "exists"]);
            let mut names = vec![r.name()?];
            while r.take_token(&Token::Comma) {
                names.push(r.name()?);
            }
            let cascade = r.take("cascade");
            r.take("restrict");
            SchemaOp::Drop { names, if_exists, cascade }
        }
        _ => {
            let name = r.name()?;
            if !r.take_all(&["rename", "to"]) {
                return Ok(None);
            }
            SchemaOp::Rename(name, r.name()?)
        }
    };
    r.end()?;
    Ok(Some(DdlOp::Schema(op)))
}
