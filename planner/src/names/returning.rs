//! What RETURNING reads beside the written row: columns of joined tables, of `old` and of `new`.
//! They are carried along with that row, as further columns of it.

use std::ops::ControlFlow;

use quorate_catalog::TableDef;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{Expr, Query, SelectItem, SetExpr};

use super::Binder;
use super::output::Output;
use super::scope::{Level, Relation, ident};
use crate::plan::engine::Names;

/// Where a further column comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Carried {
    /// This place in the row before the statement.
    Old(usize),
    /// This place in the row after it.
    New(usize),
    /// A joined table; the SQL that reads it there.
    Joined(String),
}

/// What the column is called that is carried at a place.
pub fn carried_name(place: usize) -> String {
    format!("quorate_carried_{place}")
}

/// Resolves the select list of a query whose first table is the written one. What is left reads
/// that table alone, and the columns that are carried. `versions`: it may name `old` and `new`.
///
/// # Errors
/// What PostgreSQL says of names that are missing or ambiguous.
pub fn bind(
    mut query: Query,
    table: &TableDef,
    versions: bool,
    names: &Names<'_>,
) -> SqlResult<(Vec<SelectItem>, Vec<Carried>)> {
    let binder = Binder::new(names, false);
    let places = || (0..table.columns.len()).filter(|at| !table.columns[*at].hidden);
    let columns: Vec<_> = table.visible_columns().map(|c| Output::named(&c.name)).collect();
    let mut sources = Vec::new();
    let mut outer = Level::default();
    outer.tables.outer = versions;
    for (name, carried) in [("old", Carried::Old as fn(_) -> _), ("new", Carried::New)] {
        let mut row = Relation::new(name.to_owned(), &format!("quorate_{name}"), &columns);
        row.never_null = table.visible_columns().position(|column| !column.nullable);
        sources.extend(row.columns.iter().map(|c| c.read.clone()).zip(places().map(carried)));
        outer.tables.relations.push(row);
    }
    let outer = binder.with(&mut query, &outer)?;
    let SetExpr::Select(mut select) = *query.body else {
        return Err(SqlError::internal("RETURNING is no select list"));
    };
    let mut level = Level::within(&outer);
    binder.from(&mut select.from, &mut level)?;
    let mut items = binder.list(select.projection, &level)?;

    let (own, joined) = level.tables.relations.split_at(1);
    let written = |column: &str| Expr::CompoundIdentifier(vec![ident(&own[0].name), ident(column)]);
    for (of, column) in joined.iter().flat_map(|of| of.columns.iter().map(move |c| (of, c))) {
        let sql = format!("{}.{}", ident(&of.name).to_sql(), ident(&column.name).to_sql());
        sources.push((column.read.clone(), Carried::Joined(sql)));
    }
    let mut carried = Vec::new();
    let _ = walk::expressions_mut(&mut items, |expr| {
        if let Some((_, source)) = sources.iter().find(|(read, _)| read == expr) {
            *expr = written(&carried_name(carried.len()));
            carried.push(source.clone());
        } else if let Some(column) = own[0].columns.iter().find(|column| column.read == *expr) {
            *expr = written(&column.name);
        }
        ControlFlow::<()>::Continue(())
    });
    Ok((items, carried))
}
