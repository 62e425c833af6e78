//! `WHERE CURRENT OF`: a condition on the primary key, whose values the session adds to the
//! parameters.

use std::sync::Arc;

use quorate_catalog::TableDef;
use quorate_syntax::names::folded;
use quorate_syntax::spelling::CURRENT_OF;
use quorate_types::error::SqlResult;
use sqlparser::ast::{Expr, FromTable, Statement};

use super::build::Build;
use super::qualified::parse;
use crate::dml::plan::{quoted, target_of};

/// Puts the condition into a statement that names a cursor; answers that name, and the table.
pub(super) fn by_key(
    build: &mut Build<'_>,
    statement: &mut Statement,
) -> SqlResult<Option<(String, Arc<TableDef>)>> {
    let (target, selection) = match statement {
        Statement::Update(update) => (Some(&update.table), &mut update.selection),
        Statement::Delete(delete) => {
            let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
            (from.first(), &mut delete.selection)
        }
        _ => return Ok(None),
    };
    let (Some(target), Some(Expr::CompoundIdentifier(names))) = (target, &*selection) else {
        return Ok(None);
    };
    let cursor = match names.as_slice() {
        [mark, cursor] if mark.value == CURRENT_OF => folded(cursor),
        _ => return Ok(None),
    };
    let (table, alias) = target_of(build, &target.relation)?;
    let mut equal = Vec::new();
    for column in table.primary().columns.iter().filter_map(|part| table.column(part.column)) {
        build.params.push(Some(column.ty));
        let (alias, column) = (quoted(&alias), quoted(&column.name));
        equal.push(format!("{alias}.{column} = ${}", build.params.len()));
    }
    *selection = Some(parse(&equal.join(" AND "))?);
    Ok(Some((cursor, table)))
}
