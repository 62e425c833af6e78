//! Which unique index an ON CONFLICT clause means.

use std::slice::from_ref;

use quorate_batch::exec::access::{conjuncts, is_implied};
use quorate_catalog::expressions::parse;
use quorate_catalog::{ColumnId, IndexDef, IndexId, IndexState, TableDef};
use quorate_syntax::inference::Inference;
use quorate_syntax::names::folded;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;
use sqlparser::ast::{self, Expr};

use super::parts;
use crate::plan::build::Build;

/// The unique index a target names.
///
/// # Errors
/// `42P10` if there is none, `42704` for a constraint that is not there.
pub(super) fn arbiter(
    build: &mut Build<'_>,
    table: &TableDef,
    target: &ast::ConflictTarget,
) -> SqlResult<IndexId> {
    match target {
        ast::ConflictTarget::Columns(names) => {
            let wanted = names.iter().map(|name| column(table, &folded(name)));
            let wanted = wanted.collect::<SqlResult<Vec<_>>>()?;
            inferred(table, wanted, |index| index.predicate.is_none())
        }
        ast::ConflictTarget::OnConstraint(name) => {
            let name = name.0.last().and_then(|part| part.as_ident()).map(folded);
            let name = name.unwrap_or_default();
            if let Some(inference) = Inference::of_name(&name) {
                return by_expressions(build, table, &inference);
            }
            let found = unique(table).find(|index| index.constraint && local(&index.name) == name);
            found.map(|index| index.id).ok_or_else(|| {
                let message =
                    format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        }
    }
}

fn unique(table: &TableDef) -> impl Iterator<Item = &IndexDef> {
    table.indexes.iter().filter(|index| {
        (index.unique || index.id == IndexId::PRIMARY)
            && index.state == IndexState::Public
            && !(index.id == IndexId::PRIMARY && table.has_hidden_key())
    })
}

fn column(table: &TableDef, name: &str) -> SqlResult<ColumnId> {
    let column = table.column_named(name).ok_or_else(|| {
        let message = format!("column \"{name}\" does not exist");
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    Ok(column.id)
}

/// The unique index on exactly these parts.
fn inferred(
    table: &TableDef,
    mut wanted: Vec<ColumnId>,
    fits: impl Fn(&IndexDef) -> bool,
) -> SqlResult<IndexId> {
    wanted.sort_unstable();
    wanted.dedup();
    let is_on_them = |index: &&IndexDef| {
        let mut columns: Vec<_> = index.columns.iter().map(|c| c.column).collect();
        columns.sort_unstable();
        columns == wanted
    };
    let found = unique(table).filter(|index| fits(index)).find(is_on_them);
    found.map(|index| index.id).ok_or_else(no_index)
}

fn no_index() -> SqlError {
    SqlError::new(
        SqlState::INVALID_COLUMN_REFERENCE,
        "there is no unique or exclusion constraint matching the ON CONFLICT specification",
    )
}

fn by_expressions(
    build: &mut Build<'_>,
    table: &TableDef,
    inference: &Inference,
) -> SqlResult<IndexId> {
    let known = parts::as_read(build.catalog, build.database, table);
    let mut wanted = Vec::new();
    for sql in &inference.parts {
        let mut expr = parse(sql)?;
        while let Expr::Nested(inner) = expr {
            expr = *inner;
        }
        if let Expr::Identifier(name) = &expr {
            wanted.push(column(table, &folded(name))?);
            continue;
        }
        let expr = parts::as_condition(build, table, sql)?;
        let part = known.iter().find(|(_, part)| *part == expr);
        wanted.push(part.ok_or_else(no_index)?.0);
    }
    let given = match &inference.condition {
        Some(condition) => conjuncts(from_ref(&parts::as_condition(build, table, condition)?)),
        None => vec![],
    };
    inferred(table, wanted, |index| {
        let Some(predicate) = index.predicate else { return true };
        known.iter().any(|(id, part)| *id == predicate && is_implied(part, &given))
    })
}
