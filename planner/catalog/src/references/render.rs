//! Writes the names of objects into SQL text, at their references.

use std::ops::Range;

use quorate_syntax::byte_at;
use quorate_syntax::names::folded;
use quorate_syntax::print::{identifier, literal};
use quorate_syntax::tokens::{is_word, tokenize};
use quorate_types::array::array_of;
use quorate_types::error::SqlResult;
use quorate_types::full_name::{PUBLIC, local, parts};
use quorate_types::text::{from_text, to_text};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{Form, Reference};
use crate::defs::{ObjectId, Reads};
use crate::snapshot::CatalogSnapshot;
use crate::user_types::TypeKind;

/// Bytes of a text, and what replaces them.
type Edit = (Range<usize>, String);

/// The words by which a text may refer to an object.
pub(super) fn spellings(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<String> {
    let mut words = Vec::from_iter(catalog.name_by_id(id).map(|name| local(name).to_owned()));
    if let Some(TypeKind::Enum(own)) = catalog.type_by_id(id).map(|def| &def.kind) {
        words.extend(own.def().labels.iter().map(|(_, label)| label.clone()));
    }
    words
}

/// The text with a schema before each name that needs one, so that no search path matters.
///
/// # Errors
/// `42601` if it is no SQL.
pub fn qualified(
    sql: &str,
    references: &[Reference],
    catalog: &CatalogSnapshot,
) -> SqlResult<String> {
    edited(sql, references, |reference, tokens| {
        let name = catalog.name_by_id(reference.id).filter(|name| parts(name).0 != PUBLIC);
        Ok(Vec::from_iter(name.and_then(|name| named(reference.form, tokens, &full(name, false)))))
    })
}

/// The text that means the same after a change of the catalog.
pub(super) fn after_change(
    sql: &str,
    (references, reads): (&[Reference], &Reads),
    [before, after]: [&CatalogSnapshot; 2],
) -> SqlResult<String> {
    // A `WITH` query could hide a relation of the same name.
    let has_with = tokenize(sql)?.iter().any(|token| is_word(Some(token), "with"));
    edited(sql, references, |reference, tokens| {
        let (Some(old), Some(new)) =
            (before.name_by_id(reference.id), after.name_by_id(reference.id))
        else {
            return Ok(Vec::new());
        };
        let name = full(new, has_with && matches!(reference.form, Form::Relation(_)));
        let name = named(reference.form, tokens, &name).filter(|_| old != new);
        let other = match reference.form {
            Form::Relation(alias) => aliased((reference.id, reads), tokens, alias, [before, after]),
            Form::Label | Form::Labels => relabeled(reference, &tokens[0], [before, after])?,
            Form::Quoted | Form::Type => None,
        };
        Ok(name.into_iter().chain(other).collect())
    })
}

/// Applies the edits for each reference, which sees the tokens from its own on.
fn edited(
    sql: &str,
    references: &[Reference],
    edits: impl Fn(&Reference, &[TokenWithSpan]) -> SqlResult<Vec<Edit>>,
) -> SqlResult<String> {
    let (tokens, mut all) = (tokenize(sql)?, Vec::new());
    for reference in references {
        if let Ok(place) =
            tokens.binary_search_by_key(&reference.at, |token| byte_at(token.span.start))
        {
            all.extend(edits(reference, &tokens[place..])?);
        }
    }
    all.sort_by_key(|(bytes, _)| bytes.start);
    let (mut text, mut done) = (String::new(), 0);
    for (bytes, new) in all {
        text.extend([&sql[done..bytes.start], &new]);
        done = bytes.end;
    }
    Ok(text + &sql[done..])
}

fn bytes_of(tokens: &[TokenWithSpan]) -> Range<usize> {
    byte_at(tokens[0].span.start)..byte_at(tokens[tokens.len() - 1].span.end)
}

/// The tokens of the dotted name at the start.
fn dotted(tokens: &[TokenWithSpan]) -> &[TokenWithSpan] {
    let more =
        tokens[1..].chunks_exact(2).take_while(|pair| pair[0].token == Token::Period).count();
    &tokens[..=2 * more]
}

fn full(name: &str, needs_schema: bool) -> String {
    match parts(name) {
        (PUBLIC, own) if !needs_schema => identifier(own),
        (schema, own) => format!("{}.{}", identifier(schema), identifier(own)),
    }
}

fn named(form: Form, tokens: &[TokenWithSpan], name: &str) -> Option<Edit> {
    match form {
        Form::Relation(_) | Form::Type => Some((bytes_of(dotted(tokens)), name.to_owned())),
        Form::Quoted => Some((bytes_of(&tokens[..1]), literal(name))),
        Form::Label | Form::Labels => None,
    }
}

fn name_in(token: &TokenWithSpan) -> Option<String> {
    if let Token::Word(word) = &token.token {
        Some(folded(&word.to_ident(token.span)))
    } else {
        None
    }
}

/// The alias under which the rest of a query goes on seeing a relation and its columns as before.
fn aliased(
    (id, reads): (ObjectId, &Reads),
    tokens: &[TokenWithSpan],
    alias: Option<usize>,
    [before, after]: [&CatalogSnapshot; 2],
) -> Option<Edit> {
    let name = dotted(tokens);
    let (mut seen_as, mut listed, mut end) = (name_in(name.last()?)?, Vec::new(), name.len() - 1);
    if let Some(at) = alias {
        end = tokens.iter().position(|token| byte_at(token.span.start) == at)?;
        seen_as = name_in(&tokens[end])?;
        if tokens.get(end + 1).is_some_and(|token| token.token == Token::LParen) {
            let count = tokens[end..].iter().position(|token| token.token == Token::RParen)?;
            listed.extend(tokens[end + 1..end + count].iter().filter_map(name_in));
            end += count;
        }
    }
    let (old, mut new) = (before.columns_by_id(id), after.columns_by_id(id));
    // The query does not see columns that are younger than it.
    if let Some((_, size)) = reads.iter().find(|(own, _)| *own == id) {
        let next = before.table_by_id(id).map_or(size + 1, |own| own.first_unknown_column(*size));
        new.retain(|own| own.id.0 < next);
    }
    let seen = |column: &crate::ColumnDef| match old.iter().position(|own| own.id == column.id) {
        Some(place) => listed.get(place).unwrap_or(&old[place].name).clone(),
        None => column.name.clone(),
    };
    let mut columns: Vec<String> = new.iter().map(seen).collect();
    columns.truncate(
        columns
            .iter()
            .zip(&new)
            .rposition(|(seen, own)| *seen != own.name)
            .map_or(0, |last| last + 1),
    );
    if columns == listed && (alias.is_some() || after.name_by_id(id).map(local) == Some(&seen_as)) {
        return None;
    }
    let list = columns.iter().map(|own| identifier(own)).collect::<Vec<_>>().join(", ");
    let list = if columns.is_empty() { list } else { format!("({list})") };
    Some((
        bytes_of(name).end..bytes_of(&tokens[..=end]).end,
        format!(" {}{list}", identifier(&seen_as)),
    ))
}

fn relabeled(
    reference: &Reference,
    token: &TokenWithSpan,
    catalogs: [&CatalogSnapshot; 2],
) -> SqlResult<Option<Edit>> {
    let text = match &token.token {
        Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::UnicodeStringLiteral(text) => text,
        Token::DollarQuotedString(own) => &own.value,
        _ => return Ok(None),
    };
    let [Some(mut old), Some(mut new)] =
        catalogs.map(|own| own.type_by_id(reference.id).map(|def| def.ty()))
    else {
        return Ok(None);
    };
    if reference.form == Form::Labels {
        (old, new) = (array_of(old)?, array_of(new)?);
    }
    let value = from_text(text, old)?;
    let label = to_text(&value, new)?
        .filter(|label| to_text(&value, old).ok().flatten().as_ref() != Some(label));
    Ok(label.map(|label| (bytes_of(std::slice::from_ref(token)), literal(&label))))
}
