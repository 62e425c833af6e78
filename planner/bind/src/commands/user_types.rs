//! `ALTER DOMAIN`, drops of types, and the forms of `ALTER TYPE` that sqlparser lacks.

use quorate_catalog::operations::NewCheck;
use quorate_catalog::routines::lookup::WrittenType;
use quorate_catalog::type_ddl::{DropMode, FieldChange, TypeAlteration};
use quorate_catalog::{DdlOp, DefaultExpr};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::print::ToSql;
use quorate_syntax::spelling;
use quorate_syntax::tokens::{self, parser_error};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::objects::ReadObjects;
use super::reader::Reader;

/// The statement after `ALTER` or `DROP`; `None` if it is another one.
pub(super) fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let domain = r.take("domain");
    if verb == "create" || !(domain || r.take("type")) {
        return Ok(None);
    }
    if verb == "drop" {
        let (names, if_exists, cascade) = r.dropped()?;
        return Ok(Some(DdlOp::DropType { names, mode: DropMode { if_exists, domain, cascade } }));
    }
    let name = r.object()?;
    let alteration = if r.take_all(&["set", "schema"]) {
        TypeAlteration::SetSchema(r.name()?)
    } else if domain {
        of_domain(r)?
    } else if r.take_all(&["rename", "attribute"]) {
        let from = r.name()?;
        let to = if r.take("to") { r.name()? } else { return Err(r.error()) };
        let _ = r.take("restrict") || r.take("cascade");
        TypeAlteration::RenameField(from, to)
    } else if tokens::is_word(r.tokens.get(r.at + 1), "attribute") {
        let mut changes = vec![field_change(r)?];
        while r.take_token(&Token::Comma) {
            changes.push(field_change(r)?);
        }
        TypeAlteration::Fields(changes)
    } else {
        return Ok(None);
    };
    r.end()?;
    Ok(Some(DdlOp::AlterType { name, alteration, domain }))
}

fn field_change(r: &mut Reader<'_>) -> SqlResult<FieldChange> {
    let ty = |r: &mut Reader<'_>| match super::routines::written_type(r)? {
        WrittenType::Plain(ty) if ty != PgType::Void.into() => Ok(ty),
        _ => Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, "a field has a pseudo-type")),
    };
    let change = if r.take_all(&["add", "attribute"]) {
        FieldChange::Add(r.name()?, ty(r)?)
    } else if r.take_all(&["drop", "attribute"]) {
        let if_exists = r.take_all(&["if", "exists"]);
        FieldChange::Drop(r.name()?, if_exists)
    } else if r.take_all(&["alter", "attribute"]) {
        let (name, _) = (r.name()?, r.take_all(&["set", "data"]));
        FieldChange::SetType(name, if r.take("type") { ty(r)? } else { return Err(r.error()) })
    } else {
        return Err(r.error());
    };
    let _ = r.take("restrict") || r.take("cascade");
    Ok(change)
}

fn of_domain(r: &mut Reader<'_>) -> SqlResult<TypeAlteration> {
    Ok(if r.take_all(&["rename", "to"]) {
        TypeAlteration::Rename(r.name()?)
    } else if r.take_all(&["set", "default"]) {
        TypeAlteration::SetDefault(Some(DefaultExpr { sql: expression(r.rest(), r.text)? }))
    } else if r.take_all(&["drop", "default"]) {
        TypeAlteration::SetDefault(None)
    } else if r.take_all(&["set", "not", "null"]) {
        TypeAlteration::SetNullable(false)
    } else if r.take_all(&["drop", "not", "null"]) {
        TypeAlteration::SetNullable(true)
    } else if r.take_all(&["drop", "constraint"]) {
        let (if_exists, name) = (r.take_all(&["if", "exists"]), r.name()?);
        let _ = r.take("restrict") || r.take("cascade");
        TypeAlteration::DropCheck(name, if_exists)
    } else if r.take_all(&["rename", "constraint"]) {
        let from = r.name()?;
        if !r.take("to") {
            return Err(r.error());
        }
        TypeAlteration::RenameCheck(from, r.name()?)
    } else if r.take("add") {
        let name = r.take("constraint").then(|| r.name()).transpose()?;
        let opened = r.take("check") && r.take_token(&Token::LParen);
        let inside = opened.then(|| r.until_closed()).flatten().ok_or_else(|| r.error())?;
        if r.take_all(&["not", "valid"]) {
            return Err(SqlError::unsupported("NOT VALID in a domain"));
        }
        TypeAlteration::AddCheck(NewCheck {
            name,
            sql: expression(inside, r.text)?,
            columns: vec![],
        })
    } else if r.take("validate") {
        return Err(SqlError::unsupported("VALIDATE in a domain"));
    } else {
        return Err(r.error());
    })
}

/// The text that the catalog keeps of an expression.
fn expression(all: &[TokenWithSpan], text: &str) -> SqlResult<String> {
    let all = spelling::known(tokens::plain(all))?;
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(all);
    let expr = parser.parse_expr().map_err(parser_error)?;
    match parser.peek_token() {
        end if end.token == Token::EOF => Ok(expr.to_sql()),
        more => Err(tokens::error_near(&more, text)),
    }
}
