//! Qualifies the name in `name[…]`, which releases before format 44 stored as it was written. A
//! column that was added later could take it over.

use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::Resolver;
use quorate_catalog::names::public_alone;
use quorate_catalog::references::Text;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::{Reads, ViewDef};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, Referrer, TableDef};
use quorate_ddl::bind::Build;
use quorate_syntax::tokens::{is_word, tokenize};
use quorate_types::error::SqlResult;
use quorate_types::{FormatSettings, style};
use sqlparser::tokenizer::Token;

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

/// The text that `resolve` gives, if it has fewer such names. Some always stay, like the columns of
/// a policy's own table.
fn qualified(sql: &str, resolve: impl FnOnce() -> SqlResult<String>) -> Option<String> {
    let count = Some(bare_names(sql)).filter(|count| *count > 0)?;
    resolve().ok().filter(|new| bare_names(new) < count)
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
    style::with(FormatSettings::default(), || rewrite(before, &resolver, change))
}

fn rewrite(
    catalog: &CatalogSnapshot,
    resolver: &Resolver<'_>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let query = |id: ObjectId, sql: &str, reads: &Reads| {
        qualified(sql, || {
            let columns = catalog.columns_by_id(id);
            let names = Vec::from_iter(columns.into_iter().map(|column| column.name));
            resolver.query(sql, reads, &names).map(|resolved| resolved.sql)
        })
    };
    for view in catalog.views().filter(|view| view.uses.is_some()) {
        if let Some(sql) = query(view.id, &view.sql, &view.reads) {
            change.writes.push(codec::put_view(&ViewDef { sql, ..ViewDef::clone(view) })?);
        }
    }
    for def in catalog.routines().filter(|def| def.has_resolved_body()) {
        if let Some(body) = qualified(&def.body, || resolver.body(def)) {
            change.writes.push(codec::put_routine(&RoutineDef { body, ..RoutineDef::clone(def) })?);
        }
    }
    for table in catalog.tables() {
        let has_texts = table.materialized.is_some() || !table.rules.policies.is_empty();
        if !has_texts || table.damage.is_some() {
            continue;
        }
        let mut new = TableDef::clone(table);
        if let Some(stored) = new.materialized.as_mut().filter(|stored| stored.uses.is_some())
            && let Some(sql) = query(table.id, &stored.sql, &stored.reads)
        {
            stored.sql = sql;
        }
        new.rewrite_texts(|sql, text| match text {
            Text::Policy => Ok(qualified(sql, || resolver.policy(sql, table).map(|found| found.0))),
            _ => Ok(None),
        })?;
        if new != **table {
            changed(new, change)?;
        }
    }
    Ok(())
}
