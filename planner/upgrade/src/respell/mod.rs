//! Respells the stored texts that earlier releases read by rules which are gone. The new spelling
//! means the same to release 0.13.1 and to this one.
//!
//! [`words`] works on tokens, before any text is bound: `folding`, `hidden_types`, `literals` and
//! operators. `refused` repairs the texts that still do not bind, and `moments` needs resolved
//! ones.

mod folding;
mod hidden_types;
mod literals;
mod moments;
mod refused;

use std::ops::Range;

pub use folding::FOLDING_SETTING;
use hidden_types::HidingTypes;
pub(crate) use moments::moments;
use quorate_catalog::references::Text;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, Referrer, TableDef};
use quorate_syntax::offsets::byte_at;
use quorate_syntax::operators::before_prefix;
use quorate_syntax::tokens::tokenize;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
pub(crate) use refused::refused;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The definition that has a text.
#[derive(Clone, Copy)]
pub(crate) struct Holder<'a> {
    pub id: ObjectId,
    pub name: &'a QualifiedName,
    pub table: Option<&'a TableDef>,
    pub routine: Option<&'a RoutineDef>,
}

impl<'a> Holder<'a> {
    fn of(id: ObjectId, name: &'a QualifiedName) -> Self {
        Self { id, name, table: None, routine: None }
    }

    /// Whether the text is a body that is stored as it was written.
    fn is_written_body(self, text: &Text) -> bool {
        matches!(text, Text::Body(_)) && self.routine.is_some_and(|def| !def.has_standard_body())
    }
}

/// Gives the new spelling of a text; `None` to keep it.
type Respell<'f> = &'f dyn Fn(Holder<'_>, &str, &Text) -> Option<String>;

/// A definition with its new texts, if it has any.
fn respelled<D: Referrer>(def: &D, holder: Holder<'_>, new: Respell<'_>) -> SqlResult<Option<D>> {
    let mut def = def.clone();
    let mut is_changed = false;
    def.rewrite_texts(|sql, text| Ok(new(holder, sql, text).inspect(|_| is_changed = true)))?;
    Ok(is_changed.then_some(def))
}

/// Respells the texts of all definitions in a database.
pub(crate) fn respell_all(
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
    new: Respell<'_>,
) -> SqlResult<()> {
    for def in catalog.tables().filter(|def| def.damage.is_none()) {
        let holder = Holder { table: Some(def), ..Holder::of(def.id, &def.name) };
        if let Some(def) = respelled(&**def, holder, new)? {
            changed(def, change)?;
        }
    }
    for def in catalog.views() {
        if let Some(def) = respelled(&**def, Holder::of(def.id, &def.name), new)? {
            change.writes.push(codec::put_view(&def)?);
        }
    }
    for def in catalog.types() {
        if let Some(def) = respelled(&**def, Holder::of(def.id, &def.name), new)? {
            change.writes.push(codec::put_type(&def)?);
        }
    }
    for def in catalog.routines() {
        let holder = Holder { routine: Some(def), ..Holder::of(def.id, &def.name) };
        if let Some(def) = respelled(&**def, holder, new)? {
            change.writes.push(codec::put_routine(&def)?);
        }
    }
    Ok(())
}

/// The bytes of a token in its text.
fn bytes_of(token: &TokenWithSpan) -> Range<usize> {
    byte_at(token.span.start)..byte_at(token.span.end)
}

/// Whether a text may have an operator that a prefix operator follows directly.
fn may_join_operators(sql: &str) -> bool {
    sql.as_bytes().windows(2).any(|pair| {
        b"+-*/<>=~!@#%^&|?".contains(&pair[0]) && b"~@|!".contains(&pair[1]) && pair != b"||"
    })
}

/// `=~` as `= ~`, which earlier releases took it for.
fn split_operator(token: &Token) -> Option<String> {
    let Token::CustomBinaryOperator(symbol) = token else { return None };
    let (first, rest) = symbol.split_at_checked(before_prefix(symbol)?)?;
    Some(format!("{first} {rest}"))
}

/// Respells the names, operators and typed literals in the texts of a database.
pub(crate) fn words(
    before: &CatalogSnapshot,
    origin: u32,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let folds = folding::folds_all_letters(before, origin);
    change.notices.extend(folds.then(|| folding::warning(before)).flatten());
    let hiding = HidingTypes::of(before, origin);
    change.notices.extend(hiding.warnings());
    respell_all(before, change, &|holder, sql, text| {
        let folds = folds && !sql.is_ascii();
        // The parser folds all letters of the names in other texts.
        let folds_words = folds && holder.is_written_body(text);
        if !folds && !may_join_operators(sql) && !hiding.may_be_in(sql) && !literals::may_be_in(sql)
        {
            return None;
        }
        let tokens = tokenize(sql).ok()?;
        let mut new = sql.to_owned();
        for (at, token) in tokens.iter().enumerate().rev() {
            let spelled = split_operator(&token.token)
                .or_else(|| literals::typed(&tokens, at))
                .or_else(|| folding::folded(token).filter(|_| folds_words))
                .or_else(|| folding::folded_literal(&tokens, at).filter(|_| folds))
                .or_else(|| hiding.qualified(&tokens, at, holder, text));
            if let Some(spelled) = spelled {
                new.replace_range(bytes_of(token), &spelled);
            }
        }
        (new != sql).then_some(new)
    })
}
