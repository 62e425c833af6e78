//! Qualifies the name in `name[…]`, which releases before format 44 stored as it was written. A
//! column that was added later could take it over.

use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::Resolver;
use quorate_catalog::names::public_alone;
use quorate_catalog::references::Text;
use quorate_catalog::{CatalogChange, CatalogSnapshot};
use quorate_ddl::bind::Build;
use quorate_syntax::tokens::{is_word, tokenize};
use quorate_types::error::SqlResult;
use quorate_types::{FormatSettings, style};
use sqlparser::tokenizer::Token;

use crate::respell::{Holder, respell_all};

/// The number of unqualified names with a subscript in a text.
fn bare_names(sql: &str) -> usize {
    let Some(Ok(tokens)) = sql.contains('[').then(|| tokenize(sql)) else { return 0 };
    let token = |at: usize| tokens.get(at).map(|found| &found.token);
    let is_bare = |at: &usize| {
        matches!(token(*at), Some(Token::Word(_)))
            && !is_word(tokens.get(*at), "array")
            && token(at + 1) == Some(&Token::LBracket)
            && token(at + 2) != Some(&Token::RBracket)
            && at.checked_sub(1).and_then(token) != Some(&Token::Period)
    };
    (0..tokens.len()).filter(is_bare).count()
}

/// A text as it is resolved now, if it is of a kind that can have such names.
fn resolved(resolver: &Resolver<'_>, holder: Holder<'_>, sql: &str, text: &Text) -> Option<String> {
    let catalog = resolver.context.catalog;
    match text {
        Text::Policy => Some(resolver.policy(sql, holder.table?).ok()?.0),
        Text::Body(_) => resolver.body(holder.routine.filter(|def| def.has_standard_body())?).ok(),
        Text::Query => {
            let of_view = catalog.view_by_id(holder.id).map(|view| &view.reads);
            let reads = of_view.or_else(|| Some(&holder.table?.materialized.as_ref()?.reads))?;
            let names = catalog.columns_by_id(holder.id).into_iter().map(|column| column.name);
            Some(resolver.query(sql, reads, &Vec::from_iter(names)).ok()?.sql)
        }
        Text::Expression(_) | Text::Argument(..) => None,
    }
}

/// Resolves such definitions of one database again.
pub(crate) fn qualify(
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let catalog = Arc::new(before.clone());
    let path = public_alone();
    let build = Build::stored(&catalog, &path, system);
    // As for a rename, the texts are bound as stored ones.
    let resolver = Resolver { renamed: Some(&catalog), ..build.resolver() };
    style::with(FormatSettings::default(), || {
        respell_all(before, change, &|holder, sql, text| {
            // Some always stay, like the columns of a policy's own table.
            let count = Some(bare_names(sql)).filter(|count| *count > 0)?;
            resolved(&resolver, holder, sql, text).filter(|new| bare_names(new) < count)
        })
    })
}
