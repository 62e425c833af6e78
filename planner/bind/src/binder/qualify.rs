//! `QUALIFY`: a condition on the results of window functions, which PostgreSQL lacks.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, SelectItem};

use super::Binder;
use super::items::Place;
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds the condition. A column comes before an alias of the same name, as in `GROUP BY`.
    pub(super) fn qualify(
        &mut self,
        condition: &ast::Expr,
        list: &[SelectItem],
    ) -> SqlResult<Expr> {
        let aliases = list.iter().filter_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } => Some((folded(alias), expr)),
            _ => None,
        });
        let level = self.level();
        let aliases = aliases.filter(|(name, _)| matches!(Self::column_in(level, name), Ok(None)));
        let aliases = Vec::from_iter(aliases);
        let mut expanded = condition.clone();
        let _ = walk::outer_expressions_mut(&mut expanded, |part| {
            if let ast::Expr::Identifier(name) = &*part
                && let Some(&(_, expr)) = aliases.iter().find(|(alias, _)| *alias == folded(name))
            {
                *part = expr.clone();
            }
            ControlFlow::<()>::Continue(())
        });
        let place = Place { name: "QUALIFY", has_sets: false, ..Place::SELECT };
        let bound = self.in_place(place, |binder| binder.condition(&expanded, "QUALIFY"))?;
        // The condition would test another value than the one that the row shows.
        if bound.is_volatile() && expanded != *condition {
            return Err(SqlError::unsupported("an alias in a volatile QUALIFY condition"));
        }
        Ok(bound)
    }
}
