//! Reads the statements on listed objects.

use quorate_catalog::listed::ListedKind;
use quorate_catalog::names::reader::{DropOptions, ReadObjects, Reader};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{
    ListedAction, ListedOp, Options, Remapping, events, operator_syntax, publication_syntax,
};
use crate::roles;
use crate::statement::DdlOp;

/// Takes the words that name a kind.
pub(crate) fn kind(r: &mut Reader<'_>) -> Option<ListedKind> {
    let is_next = |at: usize, word| quorate_syntax::tokens::is_word(r.tokens.get(r.at + at), word);
    if is_next(0, "operator") && (is_next(1, "class") || is_next(1, "family")) {
        return None;
    }
    let mut kinds = ListedKind::ALL.into_iter().filter(|kind| *kind != ListedKind::Extension);
    kinds.find(|kind| r.take_all(&Vec::from_iter(kind.words().split(' '))))
}

/// A statement on one object.
fn on(kind: ListedKind, name: QualifiedName, action: ListedAction) -> DdlOp {
    DdlOp::Listed(ListedOp::new(kind, vec![name], action))
}

/// Reads the name of an object, with the types of an operator or a cast.
pub(crate) fn signature(
    r: &mut Reader<'_>,
    kind: ListedKind,
) -> SqlResult<operator_syntax::Signature> {
    match kind {
        ListedKind::Operator | ListedKind::Cast => operator_syntax::signature(r, kind),
        _ => Ok((r.object()?, Vec::new())),
    }
}

/// Options in brackets. A value is a string, a number or a name.
fn options(r: &mut Reader<'_>) -> SqlResult<Vec<(String, Option<Vec<String>>)>> {
    let value = |r: &mut Reader<'_>| match r.peek().map(|next| &next.token) {
        Some(Token::Number(digits, _)) => Ok(Vec::from_iter(r.advance().map(|_| digits.clone()))),
        _ => r.string().map(|text| vec![text]).or_else(|_| r.parts()),
    };
    let option = |r: &mut Reader<'_>| {
        Ok((r.name()?, r.take_token(&Token::Eq).then(|| value(r)).transpose()?))
    };
    r.expect_token(&Token::LParen)?;
    let all = r.separated(option)?;
    if r.take_token(&Token::RParen) { Ok(all) } else { Err(r.error()) }
}

pub(super) fn dictionary_options(r: &mut Reader<'_>) -> SqlResult<Options> {
    let plain =
        |(name, value): (String, Option<Vec<String>>)| (name, value.and_then(|mut of| of.pop()));
    Ok(options(r)?.into_iter().map(plain).collect())
}

fn new_configuration(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    match options(r)?.as_slice() {
        [(option, Some(parts))] if option == "copy" => {
            let source = quorate_catalog::names::syntax::written(parts)?;
            Ok(ListedAction::CreateConfiguration(Some(source)))
        }
        [(option, Some(parts))] if option == "parser" => match parts.last() {
            Some(parser) if parser == "default" => Ok(ListedAction::CreateConfiguration(None)),
            _ => Err(SqlError::unsupported("a text search parser other than the default")),
        },
        _ => Err(SqlError::syntax("a text search configuration needs either PARSER or COPY")),
    }
}

fn new_dictionary(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    let mut options = dictionary_options(r)?;
    let template = options.extract_if(.., |(name, _)| name == "template").last();
    Ok(ListedAction::CreateDictionary(template.and_then(|of| of.1).unwrap_or_default(), options))
}

fn remap(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    let verb = ["add", "alter", "drop"].into_iter().find(|verb| r.take_all(&[verb, "mapping"]));
    let verb = verb.ok_or_else(|| r.error())?;
    let if_exists = verb == "drop" && r.take_all(&["if", "exists"]);
    let types = if r.take("for") { r.separated(Reader::name)? } else { Vec::new() };
    let remapping = match verb {
        "alter" if r.take("replace") => {
            let old = r.object()?;
            r.expect_word("with")?;
            Remapping::Replace(old, r.object()?)
        }
        _ if types.is_empty() => return Err(r.error()),
        "drop" => Remapping::Drop { if_exists },
        _ => {
            r.expect_word("with")?;
            let dictionaries = r.separated(Reader::object)?;
            if verb == "add" {
                Remapping::Add(dictionaries)
            } else {
                Remapping::Alter(dictionaries)
            }
        }
    };
    Ok(ListedAction::Remap(types, remapping))
}

/// The statement after its first word; `None` if it is about something else.
pub fn statement(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let Some(kind) = kind(r).filter(|_| first != "refresh") else { return Ok(None) };
    if matches!(kind, ListedKind::Operator | ListedKind::Cast) {
        return Ok(Some(DdlOp::Listed(operator_syntax::statement(first, kind, r)?)));
    }
    if first == "drop" {
        let (names, DropOptions { if_exists, cascade }) = r.dropped()?;
        let action = ListedAction::Drop { if_exists, cascade };
        return Ok(Some(DdlOp::Listed(ListedOp::new(kind, names, action))));
    }
    let name = r.object()?;
    let action = match (first, kind) {
        ("create", ListedKind::Configuration) => new_configuration(r)?,
        ("create", ListedKind::Dictionary) => new_dictionary(r)?,
        ("create", ListedKind::EventTrigger) => events::create(r)?,
        (_, ListedKind::EventTrigger) => events::alter(r)?,
        ("create", ListedKind::Publication) => publication_syntax::create(r)?,
        (_, ListedKind::Publication) => publication_syntax::alter(r)?,
        _ if r.take_all(&["owner", "to"]) => ListedAction::Owner(roles::syntax::role(r)?),
        // Stored values and definitions have the name.
        _ if r.take("rename") || r.take("set") => {
            return Err(SqlError::unsupported(format_args!(
                "renaming or moving a {}",
                kind.words()
            )));
        }
        (_, ListedKind::Configuration) => remap(r)?,
        (_, ListedKind::Dictionary) => ListedAction::SetOptions(dictionary_options(r)?),
        (_, ListedKind::Extension | ListedKind::Operator | ListedKind::Cast) => return Ok(None),
    };
    r.end().map(|()| Some(on(kind, name, action)))
}
