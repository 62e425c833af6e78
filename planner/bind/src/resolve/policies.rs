//! The stored form of a policy's condition. It may have subqueries, so it is resolved as the
//! `WHERE` of a query over its table.

use std::ops::ControlFlow;

use quorate_catalog::TableDef;
use quorate_catalog::views::{Reads, Uses};
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::{tree, walk};
use quorate_types::error::SqlResult;
use sqlparser::ast::{AccessExpr, Expr, SetExpr};

use super::{Resolver, cannot_be_stored};

/// The query for the rows of a table that a condition admits.
pub fn policy_query(sql: &str, table: &TableDef) -> String {
    format!("SELECT 1 FROM {} WHERE ({sql}\n)", table.name.sql_with_schema())
}

/// Takes the table's name off a column. PostgreSQL shows those outside subqueries without it.
fn unqualify(expr: &mut Expr) -> ControlFlow<()> {
    if let Expr::CompoundIdentifier(parts) = &*expr
        && let [_, column] = &parts[..]
    {
        *expr = Expr::Identifier(column.clone());
    }
    // `t.a[1]` is parsed as two steps from `t`.
    if let Expr::CompoundFieldAccess { root, access_chain } = expr
        && matches!(**root, Expr::Identifier(_))
        && let [AccessExpr::Dot(column @ Expr::Identifier(_)), AccessExpr::Subscript(_), ..] =
            &access_chain[..]
    {
        **root = column.clone();
        access_chain.remove(0);
    }
    ControlFlow::Continue(())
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
        let _ = walk::outer_expressions_top_down(&mut condition, unqualify);
        Ok((deparse::expression(&condition, Brackets::All), resolved.uses))
    }
}
