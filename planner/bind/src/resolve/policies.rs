//! The stored form of a policy's condition. It may have subqueries, so it is resolved as the
//! `WHERE` of a query over its table.

use std::ops::ControlFlow;

use quorate_catalog::TableDef;
use quorate_catalog::views::{Reads, Uses};
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::{tree, walk};
use quorate_types::error::SqlResult;
use sqlparser::ast::{self, AccessExpr, Expr, SetExpr, VisitorMut};

use super::{Resolver, cannot_be_stored};

/// The query for the rows of a table that a condition admits.
pub fn policy_query(sql: &str, table: &TableDef) -> String {
    format!("SELECT 1 FROM {} WHERE ({sql}\n)", table.name.sql_with_schema())
}

/// Takes the table's name off the columns outside subqueries, which PostgreSQL shows without it.
struct Unqualified {
    depth: usize,
}

impl VisitorMut for Unqualified {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let (0, Expr::CompoundIdentifier(parts)) = (self.depth, &*expr)
            && let [_, column] = &parts[..]
        {
            *expr = Expr::Identifier(column.clone());
        }
        // `t.a[1]` is parsed as two steps from `t`.
        if let (0, Expr::CompoundFieldAccess { root, access_chain }) = (self.depth, expr)
            && matches!(**root, Expr::Identifier(_))
            && let [AccessExpr::Dot(column @ Expr::Identifier(_)), AccessExpr::Subscript(_), ..] =
                &access_chain[..]
        {
            **root = column.clone();
            access_chain.remove(0);
        }
        ControlFlow::Continue(())
    }
}

impl Resolver<'_> {
    /// Resolves the condition of a policy, and tells which columns of any relation it reads.
    ///
    /// # Errors
    /// Those of binding the condition.
    pub fn policy(&self, sql: &str, table: &TableDef) -> SqlResult<(String, Uses)> {
        let resolved = self.query(&policy_query(sql, table), &Reads::new(), &[])?;
        let SetExpr::Select(select) = *tree::query(&resolved.sql)?.body else {
            return Err(cannot_be_stored());
        };
        let mut condition = select.selection.ok_or_else(cannot_be_stored)?;
        let _ = walk::visit_mut(&mut condition, &mut Unqualified { depth: 0 });
        Ok((deparse::expression(&condition, Brackets::All), resolved.uses))
    }
}
