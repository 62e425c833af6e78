//! Reads the name of a routine, with its arguments and their types.

use quorate_syntax::capitals::with_quotes;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::tokens::{is_word, syntax_error, tokenize};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::pseudo::Pseudo;
use sqlparser::ast::{ArrayElemTypeDef, DataType};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::lookup::{RoutineName, WrittenType};
use super::{Argument, Mode, RoutineKind};
use crate::names::Names;
use crate::names::reader::Reader;
use crate::names::syntax::written;
use crate::types::written::written_data_type;

/// The name of a routine, with its arguments if they follow.
pub fn name(r: &mut Reader<'_>, kind: Option<RoutineKind>) -> SqlResult<RoutineName> {
    let parts = r.parts()?;
    let candidates = vec![written(&parts)?];
    let has_arguments = r.peek().is_some_and(|next| next.token == Token::LParen);
    let mut routine = RoutineName { written: parts, candidates, arguments: None, kind };
    let start = r.at;
    routine.arguments = match has_arguments.then(|| arguments(r)).transpose() {
        // A built-in function may take types that no routine of a user can take.
        Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {
            r.at = start + 1;
            r.until_closed().ok_or(error)?;
            routine.candidates.clear();
            None
        }
        read => read?,
    };
    Ok(routine)
}

/// The routine that a text such as `f(integer)` names.
///
/// # Errors
/// `42601`, `3F000`
pub fn routine_named(text: &str, names: Names<'_>) -> SqlResult<RoutineName> {
    let text = &*with_quotes(text);
    let tokens = tokenize(text)?;
    let mut r = Reader::new(&tokens, text);
    let mut routine = name(&mut r, None)?;
    r.end()?;
    routine.resolve_names(names, false).map(|()| routine)
}

/// A list of arguments in brackets.
pub fn arguments(r: &mut Reader<'_>) -> SqlResult<Vec<Argument<WrittenType>>> {
    let is_open = r.take_token(&Token::LParen);
    let tokens = is_open.then(|| r.until_closed()).flatten().ok_or_else(|| r.error())?;
    // An aggregate without arguments is written with a star.
    let tokens = if matches!(tokens, [only] if only.token == Token::Mul) { &[] } else { tokens };
    if tokens.windows(2).any(|pair| is_word(pair.first(), "order") && is_word(pair.get(1), "by")) {
        return Err(SqlError::unsupported("an ordered-set aggregate"));
    }
    let mut list = Reader::new(tokens, r.text);
    let mut all = Vec::new();
    while !tokens.is_empty() && (all.is_empty() || list.take_token(&Token::Comma)) {
        let tokens = list.until_comma();
        let is_default =
            |token: &TokenWithSpan| token.token == Token::Eq || is_word(Some(token), "default");
        let (declared, default) = match tokens.iter().position(is_default) {
            Some(place) => (&tokens[..place], Some(r.text_of(&tokens[place + 1..]).to_owned())),
            None => (tokens, None),
        };
        let argument = argument(&mut Reader::new(declared, r.text))?;
        all.push(Argument { default, ..argument });
    }
    list.end().map(|()| all)
}

fn mode(r: &mut Reader<'_>) -> Option<Mode> {
    let modes: [(&[&str], Mode); 5] = [
        (&["in", "out"], Mode::InOut),
        (&["in"], Mode::In),
        (&["out"], Mode::Out),
        (&["inout"], Mode::InOut),
        (&["variadic"], Mode::Variadic),
    ];
    modes.into_iter().find(|(words, _)| r.take_all(words)).map(|(_, mode)| mode)
}

/// `[mode] [name] [mode] type`. The first word is a name unless all words form one type.
fn argument(r: &mut Reader<'_>) -> SqlResult<Argument<WrittenType>> {
    let first_mode = mode(r);
    let start = r.at;
    let _ = written_type(r);
    let has_name = r.at < r.tokens.len() && r.tokens.len() > start + 1;
    r.at = start;
    let name = has_name.then(|| r.name()).transpose()?;
    let mode = first_mode.or_else(|| mode(r)).unwrap_or(Mode::In);
    let ty = written_type(r)?;
    r.end().map(|()| Argument { name, mode, ty, default: None })
}

/// The next type. Its tokens are consumed even if it is refused.
pub fn written_type(r: &mut Reader<'_>) -> SqlResult<WrittenType> {
    let start = r.at;
    let mut parts = r.parts()?;
    if r.take_token(&Token::Mod) && r.take("type") {
        let column = parts.pop().unwrap_or_default();
        return match parts.is_empty() {
            true => Err(SqlError::syntax("improper %TYPE reference (too few dotted names)")),
            false => Ok(WrittenType::OfColumn(written(&parts)?, column)),
        };
    }
    match parts.join(".").trim_start_matches("pg_catalog.") {
        "void" => return Ok(WrittenType::Plain(PgType::Void.into())),
        name @ ("internal"
        | "cstring"
        | "any"
        | "anyrange"
        | "anymultirange"
        | "anycompatiblerange"
        | "anycompatiblenonarray") => {
            return Err(SqlError::unsupported(format_args!("the type {name} in a routine")));
        }
        name if let Some(pseudo) = Pseudo::named(name) => return Ok(WrittenType::Pseudo(pseudo)),
        _ => {}
    }
    // No type is longer than this, and the rest may be a whole body.
    let rest = &r.tokens[start..r.tokens.len().min(start + 32)];
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(rest.to_vec());
    let parsed = parser.parse_data_type();
    let mut ty = parsed.map_err(|error| syntax_error(&error, rest, r.text))?;
    r.at = start + parser.index().min(rest.len());
    if r.take("array") {
        ty = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(ty), None));
    }
    written_data_type(&ty).map(WrittenType::Plain)
}
