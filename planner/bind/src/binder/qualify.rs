//! `QUALIFY`: a condition on the results of window functions, which PostgreSQL lacks.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, SelectItem, VisitorMut};

use super::Binder;
use super::items::Place;
use crate::tree::Expr;

/// Replaces the aliases of a select list by their expressions, outside subqueries.
struct Aliases<'q> {
    list: &'q [SelectItem],
    depth: usize,
}

impl VisitorMut for Aliases<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, part: &mut ast::Expr) -> ControlFlow<()> {
        let (ast::Expr::Identifier(name), 0) = (&*part, self.depth) else {
            return ControlFlow::Continue(());
        };
        let aliased = self.list.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if folded(alias) == folded(name) => {
                Some(expr)
            }
            _ => None,
        });
        if let Some(expr) = aliased {
            *part = expr.clone();
        }
        ControlFlow::Continue(())
    }
}

impl Binder<'_> {
    /// Binds the condition. An alias of the select list comes before a column of the same name.
    pub(super) fn qualify(
        &mut self,
        condition: &ast::Expr,
        list: &[SelectItem],
    ) -> SqlResult<Expr> {
        let mut expanded = condition.clone();
        let _ = walk::visit_mut(&mut expanded, &mut Aliases { list, depth: 0 });
        let place = Place { name: "QUALIFY", has_sets: false, ..Place::SELECT };
        let bound = self.in_place(place, |binder| binder.condition(&expanded, "QUALIFY"))?;
        // The condition would test another value than the one that the row shows.
        if bound.is_volatile() && expanded != *condition {
            return Err(SqlError::unsupported("an alias in a volatile QUALIFY condition"));
        }
        Ok(bound)
    }
}
