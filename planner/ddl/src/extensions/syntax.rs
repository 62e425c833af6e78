//! Reads the statements on extensions.

use quorate_catalog::names::reader::Reader;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

use super::{ExtensionOp, NewExtension};
use crate::statement::DdlOp;

fn version(r: &mut Reader<'_>) -> SqlResult<String> {
    let error = r.error();
    match r.advance().map(|token| &token.token) {
        Some(Token::Word(word)) => Ok(word.value.clone()),
        Some(Token::SingleQuotedString(text)) => Ok(text.clone()),
        _ => Err(error),
    }
}

fn create(r: &mut Reader<'_>) -> SqlResult<ExtensionOp> {
    let if_not_exists = r.take_all(&["if", "not", "exists"]);
    let name = r.name()?;
    let mut schema = None;
    let mut wanted = None;
    r.take("with");
    loop {
        if r.take("schema") {
            schema = Some(r.name()?);
        } else if r.take("version") {
            wanted = Some(version(r)?);
        } else if !r.take("cascade") {
            return Ok(ExtensionOp::Create(NewExtension {
                name,
                if_not_exists,
                schema,
                version: wanted,
                owner: None,
            }));
        }
    }
}

fn drop(r: &mut Reader<'_>) -> SqlResult<ExtensionOp> {
    let if_exists = r.take_all(&["if", "exists"]);
    let names = r.separated(Reader::name)?;
    let cascade = !r.take("restrict") && r.take("cascade");
    Ok(ExtensionOp::Drop { names, if_exists, cascade })
}

fn alter(r: &mut Reader<'_>) -> SqlResult<ExtensionOp> {
    let name = r.name()?;
    if r.take("add") || r.take("drop") {
        return Err(SqlError::unsupported("changing the objects of an extension"));
    }
    if r.take_all(&["set", "schema"]) {
        return Ok(ExtensionOp::SetSchema(name, r.name()?));
    }
    r.expect_word("update")?;
    Ok(ExtensionOp::Update(name, r.take("to").then(|| version(r)).transpose()?))
}

/// The statement after its first word; `None` if it is about something else.
pub fn statement(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let op = match first {
        _ if !r.take("extension") => return Ok(None),
        "create" => create(r)?,
        "drop" => drop(r)?,
        "alter" => alter(r)?,
        _ => return Ok(None),
    };
    r.end().map(|()| Some(DdlOp::Extension(op)))
}
