//! What a GROUP BY determines without DataFusion knowing it: such columns are grouped by, too.

use std::ops::ControlFlow;

use quorate_batch::aggregates;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{Expr, GroupByExpr, Query, Select, Visitor};

use super::exprs::side_taken;
use super::query::unnested;
use super::scope::Tables;

/// Adds to a bound GROUP BY the merged columns of `USING` whose side it has, and the columns that
/// are read of a table whose primary key it has, in subqueries or behind outer joins.
///
/// # Errors
/// `42803` if a subquery reads another column.
pub(super) fn complete(select: &mut Select, tables: &Tables) -> SqlResult<()> {
    let GroupByExpr::Expressions(groups, _) = &mut select.group_by else { return Ok(()) };
    let is_set = |e: &Expr| matches!(e, Expr::GroupingSets(_) | Expr::Cube(_) | Expr::Rollup(_));
    if groups.is_empty() || groups.iter().any(is_set) {
        return Ok(());
    }
    for merged in tables.columns.iter().map(|column| &column.read) {
        if side_taken(merged).is_some_and(|side| has(groups, side)) && !has(groups, merged) {
            groups.push(merged.clone());
        }
    }
    let mut inner = Reads { groups, depth: 0, skipped: 0, found: Vec::new() };
    let _ = walk::visit(&select.projection, &mut inner);
    let _ = walk::visit(&select.having, &mut inner);
    let found = inner.found;
    for table in &tables.relations {
        let by_key = !table.key.is_empty() && table.key.iter().all(|key| has(groups, key));
        for column in &table.columns {
            let counts = |inner: bool| inner || by_key && tables.outer;
            if !found.iter().any(|(read, inner)| *read == column.read && counts(*inner)) {
                continue;
            }
            if !by_key {
                let name = format!("{}.{}", table.name, column.name);
                let message = format!("subquery uses ungrouped column \"{name}\" from outer query");
                return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
            }
            groups.push(column.read.clone());
        }
    }
    Ok(())
}

fn has(groups: &[Expr], expr: &Expr) -> bool {
    groups.iter().any(|group| unnested(group) == expr)
}

/// Finds the columns outside of aggregates and of what is grouped by.
struct Reads<'a> {
    groups: &'a [Expr],
    /// Subqueries around the place.
    depth: usize,
    /// Expressions from the one that is skipped down to the place.
    skipped: usize,
    /// Each, and whether it stands in a subquery.
    found: Vec<(Expr, bool)>,
}

impl Visitor for Reads<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let aggregates = self.depth == 0
            && matches!(expr, Expr::Function(call) if call.over.is_none()
                && aggregates::is_one(&call.name.to_string().to_lowercase()));
        if self.skipped > 0 || aggregates || has(self.groups, expr) {
            self.skipped += 1;
        } else if matches!(expr, Expr::CompoundIdentifier(_)) {
            self.found.push((expr.clone(), self.depth > 0));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.skipped = self.skipped.saturating_sub(1);
        ControlFlow::Continue(())
    }
}
