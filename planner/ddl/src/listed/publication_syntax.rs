//! Reads `CREATE PUBLICATION` and `ALTER PUBLICATION`.

use quorate_catalog::listed::publications::Operation;
use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::text::parse_bool;
use sqlparser::tokenizer::Token;

use super::ListedAction;
use super::publications::{NamedTable, PublicationChange, Verb};
use super::syntax::dictionary_options;
use crate::roles;

fn operations(list: &str) -> SqlResult<Vec<Operation>> {
    let words = list.split(',').map(str::trim).filter(|_| !list.trim().is_empty());
    let operation = |word: &str| {
        let is_meant = |operation: &Operation| operation.word().eq_ignore_ascii_case(word);
        Operation::ALL.into_iter().find(is_meant).ok_or_else(|| {
            let option = "publication option \"publish\"";
            SqlError::syntax(format!("unrecognized value for {option}: \"{word}\""))
        })
    };
    let named = words.map(operation).collect::<SqlResult<Vec<_>>>()?;
    Ok(Operation::ALL.into_iter().filter(|operation| named.contains(operation)).collect())
}

fn options(r: &mut Reader<'_>, change: &mut PublicationChange) -> SqlResult<()> {
    for (name, value) in dictionary_options(r)? {
        let truth = || {
            let refusal = |_| SqlError::syntax(format!("{name} requires a Boolean value"));
            value.as_deref().map_or(Ok(true), parse_bool).map_err(refusal)
        };
        let is_repeated = match (name.as_str(), &value) {
            ("publish", Some(list)) => change.operations.replace(operations(list)?).is_some(),
            ("publish", None) => return Err(SqlError::syntax("publish requires a parameter")),
            ("publish_via_partition_root", _) => change.is_via_root.replace(truth()?).is_some(),
            ("publish_generated_columns", Some(which)) if which == "none" => false,
            ("publish_generated_columns", _) => {
                return Err(SqlError::unsupported("publishing generated columns"));
            }
            _ => {
                let message = format!("unrecognized publication parameter: \"{name}\"");
                return Err(SqlError::syntax(message));
            }
        };
        if is_repeated {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
    }
    Ok(())
}

fn table(r: &mut Reader<'_>) -> SqlResult<NamedTable> {
    let is_only = r.take("only");
    let mut table = NamedTable { name: r.object()?, is_only, columns: None, filter: None };
    r.take_token(&Token::Mul);
    if r.take_token(&Token::LParen) {
        table.columns = Some(r.separated(Reader::name)?);
        r.expect_token(&Token::RParen)?;
    }
    if r.take("where") {
        let inside = r.take_token(&Token::LParen).then(|| r.until_closed()).flatten();
        let inside = inside.filter(|tokens| !tokens.is_empty()).ok_or_else(|| r.error())?;
        table.filter = Some(r.text_of(inside).to_owned());
    }
    Ok(table)
}

/// Tables and schemas. A name without a keyword is of the same kind as the one before it.
fn objects(r: &mut Reader<'_>, change: &mut PublicationChange) -> SqlResult<()> {
    let mut are_tables = None;
    loop {
        if r.take("table") {
            are_tables = Some(true);
        } else if r.take_all(&["tables", "in", "schema"]) {
            are_tables = Some(false);
        }
        match are_tables.ok_or_else(|| SqlError::syntax("invalid publication object list"))? {
            true => change.tables.push(table(r)?),
            false if r.take("current_schema") => change.schemas.push(None),
            false => change.schemas.push(Some(r.name()?)),
        }
        if !r.take_token(&Token::Comma) {
            return Ok(());
        }
    }
}

pub(super) fn create(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    let mut change = PublicationChange::new(Verb::Create);
    change.has_all_tables = r.take_all(&["for", "all", "tables"]);
    if !change.has_all_tables && r.take("for") {
        objects(r, &mut change)?;
    }
    if r.take("with") {
        options(r, &mut change)?;
    }
    Ok(ListedAction::Publish(Box::new(change)))
}

pub(super) fn alter(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    let verb = match () {
        () if r.take_all(&["owner", "to"]) => {
            return Ok(ListedAction::Owner(roles::syntax::role(r)?));
        }
        () if r.take_all(&["rename", "to"]) => return Ok(ListedAction::Rename(r.name()?)),
        () if r.take("add") => Verb::Add,
        () if r.take("drop") => Verb::Drop,
        () if !r.take("set") => return Err(r.error()),
        () if r.peek().is_some_and(|next| next.token == Token::LParen) => Verb::SetOptions,
        () => Verb::Set,
    };
    let mut change = PublicationChange::new(verb);
    match verb {
        Verb::SetOptions => options(r, &mut change)?,
        _ => objects(r, &mut change)?,
    }
    let has_clause = |table: &NamedTable| table.columns.is_some() || table.filter.is_some();
    if verb == Verb::Drop && change.tables.iter().any(has_clause) {
        return Err(SqlError::syntax(
            "cannot use a column list or a WHERE clause when removing a table from a publication",
        ));
    }
    Ok(ListedAction::Publish(Box::new(change)))
}
