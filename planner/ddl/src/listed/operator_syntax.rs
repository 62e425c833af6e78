//! Reads the statements on operators and casts.

use quorate_catalog::listed::ListedKind;
use quorate_catalog::listed::operators::CastContext;
use quorate_catalog::names::reader::Reader;
use quorate_catalog::names::syntax::written;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::routines::{self, RoutineKind};
use quorate_syntax::operators::{before_prefix, is_operator};
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::operators::{NewCast, NewOperator};
use super::{ListedAction, ListedOp};
use crate::roles;

/// A name with the types that tell it from others.
pub(crate) type Signature = (QualifiedName, Vec<WrittenType>);

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

/// A symbol, perhaps after a schema.
fn symbol(r: &mut Reader<'_>) -> SqlResult<QualifiedName> {
    let mut parts = Vec::new();
    while r.peek().is_some_and(|next| matches!(next.token, Token::Word(_))) {
        parts.push(r.name()?);
        r.expect_token(&Token::Period)?;
    }
    let token = r.peek().filter(|next| is_operator(&next.token) && next.token != Token::RArrow);
    let token = &token.ok_or_else(|| r.error())?.token;
    r.advance();
    // These would be taken for built-in operators.
    if *token == Token::DoubleEq
        || before_prefix(&token.to_string()).is_some()
        || r.peek().is_some_and(|next| is_operator(&next.token))
    {
        let next = r.peek().map(|next| &next.token).filter(|next| is_operator(next));
        let symbol = format!("{token}{}", next.map(Token::to_string).unwrap_or_default());
        return Err(SqlError::unsupported(format_args!("an operator with the symbol {symbol}"))
            .with_hint("Choose another symbol, such as ===."));
    }
    parts.push(token.to_string());
    written(&parts)
}

fn operand(r: &mut Reader<'_>) -> SqlResult<WrittenType> {
    if is_word(r.peek(), "setof") {
        return Err(invalid("SETOF type not allowed for operator argument"));
    }
    routines::syntax::written_type(r)
}

fn function(r: &mut Reader<'_>) -> SqlResult<RoutineName> {
    routines::syntax::name(r, Some(RoutineKind::Function))
}

/// `symbol (left, right)` or `(source AS target)`
pub(crate) fn signature(r: &mut Reader<'_>, kind: ListedKind) -> SqlResult<Signature> {
    let is_cast = kind == ListedKind::Cast;
    let name = if is_cast { QualifiedName::unqualified("") } else { symbol(r)? };
    r.expect_token(&Token::LParen)?;
    let mut types = Vec::from_iter((is_cast || !r.take("none")).then(|| operand(r)).transpose()?);
    if is_cast {
        r.expect_word("as")?
    } else {
        r.expect_token(&Token::Comma)?
    }
    if r.take("none") {
        return Err(SqlError::syntax("postfix operators are not supported"));
    }
    types.push(operand(r)?);
    r.expect_token(&Token::RParen).map(|()| (name, types))
}

/// The value of a hint. An operator is noted by its symbol, and a function by its name.
fn hint(r: &mut Reader<'_>) -> SqlResult<String> {
    if !r.take_token(&Token::Eq) {
        return Ok(String::new());
    }
    let value = r.until_comma().iter().rev().find(|token| token.token != Token::RParen);
    Ok(value.map(|token| token.token.to_string().to_lowercase()).unwrap_or_default())
}

fn create_operator(r: &mut Reader<'_>) -> SqlResult<(Signature, ListedAction)> {
    let name = symbol(r)?;
    r.expect_token(&Token::LParen)?;
    let options = r.until_closed().ok_or_else(|| r.error())?;
    let r = &mut Reader::new(options, r.text);
    let [mut left, mut right] = [None, None];
    let mut called = None;
    let mut hints = Vec::new();
    while r.at == 0 || r.take_token(&Token::Comma) {
        let option = r.name()?;
        match option.as_str() {
            "leftarg" if r.take_token(&Token::Eq) => left = Some(operand(r)?),
            "rightarg" if r.take_token(&Token::Eq) => right = Some(operand(r)?),
            "function" | "procedure" if r.take_token(&Token::Eq) => called = Some(function(r)?),
            _ => hints.push((option, hint(r)?)),
        }
    }
    r.end()?;
    let function = called.ok_or_else(|| invalid("operator function must be specified"))?;
    let types = match (left, right) {
        (None, None) => return Err(invalid("operator argument types must be specified")),
        (_, None) => return Err(invalid("operator right argument type must be specified")),
        (left, right) => left.into_iter().chain(right).collect(),
    };
    Ok(((name, types), ListedAction::CreateOperator(Box::new(NewOperator { function, hints }))))
}

fn create_cast(r: &mut Reader<'_>) -> SqlResult<(Signature, ListedAction)> {
    let signature = signature(r, ListedKind::Cast)?;
    let function = if r.take_all(&["with", "function"]) {
        Some(function(r)?)
    } else if r.take_all(&["without", "function"]) {
        return Err(SqlError::unsupported("a cast WITHOUT FUNCTION")
            .with_hint("Use WITH INOUT or WITH FUNCTION."));
    } else {
        r.expect_word("with").and_then(|()| r.expect_word("inout")).map(|()| None)?
    };
    let context = match () {
        () if r.take_all(&["as", "implicit"]) => CastContext::Implicit,
        () if r.take_all(&["as", "assignment"]) => CastContext::Assignment,
        () => CastContext::Explicit,
    };
    Ok((signature, ListedAction::CreateCast(Box::new(NewCast { function, context }))))
}

/// The statement after its first word and those of the kind.
pub(super) fn statement(first: &str, kind: ListedKind, r: &mut Reader<'_>) -> SqlResult<ListedOp> {
    let one = |(signature, action)| (vec![signature], action);
    let (signatures, action) = match (first, kind) {
        ("create", ListedKind::Cast) => one(create_cast(r)?),
        ("create", _) => one(create_operator(r)?),
        ("drop", _) => {
            let if_exists = r.take_all(&["if", "exists"]);
            let all = r.separated(|r| signature(r, kind))?;
            let cascade = !r.take("restrict") && r.take("cascade");
            (all, ListedAction::Drop { if_exists, cascade })
        }
        (_, ListedKind::Cast) => return Err(SqlError::syntax("syntax error at or near \"CAST\"")),
        _ => {
            let signature = signature(r, kind)?;
            if !r.take_all(&["owner", "to"]) {
                return Err(SqlError::unsupported("ALTER OPERATOR … SET")
                    .with_hint("Drop the operator, and create it again."));
            }
            one((signature, ListedAction::Owner(roles::syntax::role(r)?)))
        }
    };
    r.end().map(|()| ListedOp::with_types(kind, signatures, action))
}
