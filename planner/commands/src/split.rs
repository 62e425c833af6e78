//! `ALTER TABLE … SPLIT AT VALUES (…), …`: where ranges are to be cut, and `UNSPLIT`: where not.

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::sharding::{Bucket, ShardGroup};
use quorate_catalog::{CatalogSnapshot, IndexDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum};
use quorate_types::names::QualifiedName;
use quorate_types::text;
use sqlparser::tokenizer::Token;

use crate::cluster::{ClusterCommand, number};
use crate::kind::StatementKind;

/// What is split.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SplitTarget {
    /// The rows of a table.
    Table(QualifiedName),
    /// The entries of an index.
    Index(QualifiedName),
}

/// The statement after `ALTER`; `None` if it is another one.
pub(crate) fn split_at(r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    let table = r.take("table");
    if !table && !r.take("index") {
        return Ok(None);
    }
    let name = r.object()?;
    if table && r.take_all(&["split", "into"]) {
        return Ok(Some(StatementKind::Cluster(ClusterCommand::SplitInto(name, number(r)?))));
    }
    if table && r.take_all(&["isolate", "values"]) {
        let values = row(r)?;
        let node = r.take_all(&["to", "node"]).then(|| number(r)).transpose()?;
        let command = ClusterCommand::Isolate { table: name, values, node };
        return Ok(Some(StatementKind::Cluster(command)));
    }
    let target = if table { SplitTarget::Table(name) } else { SplitTarget::Index(name) };
    let split = r.take("split");
    if !split && !r.take("unsplit") {
        return Ok(None);
    }
    if !split && r.take("all") {
        return Ok(Some(StatementKind::UnsplitAt(target, None)));
    }
    r.expect_word("at")?;
    r.expect_word("values")?;
    let rows = r.separated(row)?;
    Ok(Some(match split {
        true => StatementKind::SplitAt(target, rows),
        false => StatementKind::UnsplitAt(target, Some(rows)),
    }))
}

pub(crate) fn row(r: &mut Reader<'_>) -> SqlResult<Vec<Option<String>>> {
    r.expect_token(&Token::LParen)?;
    let mut values = Vec::new();
    loop {
        if r.take("null") {
            values.push(None);
        } else {
            let sign = if r.take_token(&Token::Minus) { "-" } else { "" };
            let error = r.error();
            values.push(Some(match r.advance().map(|t| &t.token) {
                Some(Token::Number(n, _)) => format!("{sign}{n}"),
                Some(Token::SingleQuotedString(s)) if sign.is_empty() => s.clone(),
                Some(Token::Word(w)) if w.value.eq_ignore_ascii_case("true") => "true".into(),
                Some(Token::Word(w)) if w.value.eq_ignore_ascii_case("false") => "false".into(),
                _ => return Err(error),
            }));
        }
        if r.take_token(&Token::RParen) {
            return Ok(values);
        }
        r.expect_token(&Token::Comma)?;
    }
}

/// The keys to cut at: one for each row of values, which are the first columns of the key.
pub fn split_keys(
    catalog: &CatalogSnapshot,
    target: &SplitTarget,
    rows: &[Vec<Option<String>>],
) -> SqlResult<Vec<Bytes>> {
    let (table, index) = find(catalog, target)?;
    rows.iter().map(|row| split_key(table, index, row)).collect()
}

/// The least span that has all rows or entries, or else their group.
pub fn key_span(catalog: &CatalogSnapshot, target: &SplitTarget) -> SqlResult<Span> {
    let (table, index) = find(catalog, target)?;
    Ok(match table.group_of(index.id) {
        Some((group, _)) => group.span(),
        None => Span::of_prefix(table.index_prefix(index.id)),
    })
}

/// The shard group of a table.
///
/// # Errors
/// `42809` if it has none.
pub fn group_of<'c>(
    catalog: &'c CatalogSnapshot,
    table: &QualifiedName,
) -> SqlResult<&'c ShardGroup> {
    catalog.expect_table(table)?.group().ok_or_else(|| {
        let message = format!("table \"{table}\" has no shard key");
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
    })
}

/// The bucket of a value of a table's shard key.
///
/// # Errors
/// `42809` without a shard key, `22023` unless there is one value, or an error of its type.
pub fn bucket_of(
    catalog: &CatalogSnapshot,
    table: &QualifiedName,
    values: &[Option<String>],
) -> SqlResult<Bucket> {
    let group = group_of(catalog, table)?;
    let (Some(key), [Some(value)]) = (catalog.expect_table(table)?.shard_key(), values) else {
        let message = "a shard key has one value, which is not NULL";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    group.bucket_of(&text::from_text(value, key.ty)?, key.ty)
}

fn find<'a>(
    catalog: &'a CatalogSnapshot,
    target: &SplitTarget,
) -> SqlResult<(&'a TableDef, &'a IndexDef)> {
    Ok(match target {
        SplitTarget::Table(name) => {
            let table = catalog.expect_table(name)?;
            (table, table.primary())
        }
        SplitTarget::Index(name) => {
            let (table, index) = catalog.index(name).ok_or_else(|| {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("index \"{name}\" does not exist"),
                )
            })?;
            (table, index)
        }
    })
}

fn split_key(table: &TableDef, index: &IndexDef, row: &[Option<String>]) -> SqlResult<Bytes> {
    if row.len() > index.columns.len() {
        return Err(SqlError::syntax(format!(
            "SPLIT AT gives {} values, the key has {} columns",
            row.len(),
            index.columns.len()
        )));
    }
    let mut key = table.index_prefix(index.id).to_vec();
    for (part, value) in index.columns.iter().zip(row) {
        let column = table
            .column(part.column)
            .ok_or_else(|| SqlError::internal("an index of an unknown column"))?;
        match value {
            Some(value) => {
                keyenc::encode(
                    &text::from_text(value, column.ty)?,
                    table.key_type(index, column),
                    &mut key,
                )?;
            }
            None => keyenc::encode(&Datum::Null, column.ty, &mut key)?,
        }
    }
    match (table.group_of(index.id), table.bucket_in(index.id, &key)) {
        (None, _) => Ok(key.into()),
        (_, Some((bucket, _))) if row.len() == 1 => Ok(bucket.start()),
        (_, Some((bucket, _))) => Ok(bucket.key(&key)),
        (_, None) => {
            let message = "the values to split at do not include the shard key";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("SPLIT INTO and ISOLATE cut a shard group between its buckets."))
        }
    }
}
