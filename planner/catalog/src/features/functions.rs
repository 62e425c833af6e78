//! The built-in functions that a change of the catalog needs. Every node binds a stored text, so
//! a definition may call only what all of them have.

use quorate_functions::REGISTRY;
use quorate_functions::registry::Release;
use quorate_syntax::names::folded;
use quorate_syntax::tokens::tokenize;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::Token;

use crate::listed::Listed;
use crate::references::{Referrer, Target};
use crate::routines::aggregates::SupportFunction;
use crate::schemas::PG_CATALOG;
use crate::store::change::CatalogChange;
use crate::store::codec::{RowChange, catalog_span};
use crate::store::objects::Object;
use crate::store::snapshot::CatalogSnapshot;

/// The names before a parenthesis that have no schema, or `pg_catalog`. Tokens serve for PL/pgSQL
/// too. A resolved text calls a user's routine with its schema.
fn called_in(sql: &str) -> Vec<String> {
    let tokens = tokenize(sql).unwrap_or_default();
    let word = |place: usize| match &tokens[place].token {
        Token::Word(word) => Some(folded(&word.to_ident(tokens[place].span))),
        _ => None,
    };
    let is_of_a_user = |place: usize| {
        place >= 2
            && tokens[place - 1].token == Token::Period
            && word(place - 2).as_deref() != Some(PG_CATALOG)
    };
    let calls = (1..tokens.len()).filter(|place| tokens[*place].token == Token::LParen);
    calls.map(|place| place - 1).filter(|place| !is_of_a_user(*place)).filter_map(word).collect()
}

fn called_by(def: &impl Referrer) -> Vec<String> {
    let mut names = Vec::new();
    def.inspect(|_, target| {
        if let Target::Text(sql, _) = target {
            names.extend(called_in(sql));
        }
    });
    names
}

fn built_in(function: &SupportFunction) -> Option<String> {
    match function {
        SupportFunction::BuiltIn(name) => Some(name.clone()),
        SupportFunction::Routine(_) => None,
    }
}

/// The names of the built-in functions that a definition may call.
fn functions_of(object: &Object) -> Vec<String> {
    match object {
        Object::Table(def) => called_by(&**def),
        Object::Type(def) => called_by(&**def),
        Object::View(def) => called_by(&**def),
        Object::Routine(def) => {
            let steps = def.aggregate.iter().flat_map(|of| of.finish.iter().chain([&of.step]));
            steps.filter_map(built_in).chain(called_by(&**def)).collect()
        }
        Object::Listed(def) => match &def.body {
            Listed::Operator(operator) => Vec::from_iter(built_in(&operator.function)),
            Listed::Cast(cast) => cast.function.iter().filter_map(built_in).collect(),
            _ => called_by(&**def),
        },
        Object::Collation(_) | Object::Sequence(_) | Object::Schema(_) => Vec::new(),
    }
}

impl CatalogChange {
    /// The newest built-in function that the change's definitions call, with its release, if that
    /// is later than `known`.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn function_after(
        &self,
        known: Option<Release>,
        catalog: &CatalogSnapshot,
    ) -> SqlResult<Option<(Release, String)>> {
        if REGISTRY.all().all(|function| function.since <= known) {
            return Ok(None);
        }
        let span = catalog_span();
        let mut names = Vec::new();
        for write in self.writes.iter().filter(|write| span.contains(&write.key)) {
            let row = RowChange::of(catalog, &write.key, write.value.as_deref())?;
            if let RowChange::Object(_, Some(object)) = row {
                names.extend(functions_of(&object));
            }
        }
        let added = names.into_iter().filter_map(|name| Some((REGISTRY.since(&name)?, name)));
        Ok(added.max().filter(|(since, _)| Some(*since) > known))
    }
}
