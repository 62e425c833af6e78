//! Writes the operators of extensions with their schemas, for a session whose search path would not
//! find them. Which operator is meant follows from the types of its operands.

use std::ops::ControlFlow;

use quorate_catalog::TableDef;
use quorate_catalog::built_in::{PG_OPERATOR, Row};
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::routines::RoutineDef;
use quorate_syntax::deparse::name;
use quorate_syntax::print::ToSql;
use quorate_syntax::{tree, walk};
use quorate_types::array::element_of;
use quorate_types::{PgType, Simple};
use sqlparser::ast::{self, BinaryOperator, Expr, VisitMut};

use super::rewrite::taken;
use super::{Resolver, policy_query};
use crate::binder::{Inputs, Notes};
use crate::places::address;

/// The extension whose operator takes these operands.
fn extension_of(symbol: &str, operands: [PgType; 2]) -> Option<&'static str> {
    if operands.iter().any(|ty| matches!(ty, PgType::Simple(Simple::Vector(_)))) {
        return Some("vector");
    }
    let fits = |(ty, side): (&PgType, &str), row: Row| match ty {
        PgType::Unknown => true,
        PgType::Varchar(_) => row.number::<u32>(side) == PgType::Text.oid(),
        _ => row.number::<u32>(side) == ty.oid(),
    };
    let takes =
        |row: &Row| operands.iter().zip(["oprleft", "oprright"]).all(|side| fits(side, *row));
    // PostgreSQL's own operators come first.
    PG_OPERATOR.named(symbol).find(takes)?.extension()
}

impl Resolver<'_> {
    /// An operator with its schema, if it needs one.
    fn qualified(&self, symbol: &str, operands: [Option<PgType>; 2]) -> Option<BinaryOperator> {
        let extension = extension_of(symbol, [operands[0]?, operands[1]?])?;
        let schema = self.context.catalog.schema_of_extension(extension);
        let is_found = schema == "pg_catalog" || self.context.path.iter().any(|of| of == schema);
        (!is_found)
            .then(|| BinaryOperator::PGCustomBinaryOperator(vec![name(schema), symbol.into()]))
    }

    fn qualify_operators(&self, tree: &mut impl VisitMut, notes: &Notes) {
        let ty = |expr: &Expr| notes.types.get(&address(expr)).copied();
        let _ = walk::expressions_mut(tree, |whole| {
            let letter = if matches!(whole, Expr::ILike { .. }) { "*" } else { "" };
            match whole {
                Expr::BinaryOp { left, op, right } => {
                    let qualified = self.qualified(&op.to_string(), [ty(left), ty(right)]);
                    qualified.into_iter().for_each(|qualified| *op = qualified);
                }
                Expr::AnyOp { left, compare_op: op, right, .. }
                | Expr::AllOp { left, compare_op: op, right } => {
                    let element = ty(right).and_then(element_of);
                    let qualified = self.qualified(&op.to_string(), [ty(left), element]);
                    qualified.into_iter().for_each(|qualified| *op = qualified);
                }
                Expr::Like { negated, any: false, expr, pattern, escape_char: None }
                | Expr::ILike { negated, any: false, expr, pattern, escape_char: None } => {
                    let symbol = format!("{}~~{letter}", if *negated { "!" } else { "" });
                    if let Some(op) = self.qualified(&symbol, [ty(expr), ty(pattern)]) {
                        let [left, right] = [expr, pattern].map(|side| Box::new(taken(side)));
                        *whole = Expr::BinaryOp { left, op, right };
                    }
                }
                _ => {}
            }
            ControlFlow::<()>::Continue(())
        });
    }

    /// Qualifies the operators of a stored query.
    pub fn operators_of_query(&self, query: &mut ast::Query) {
        if let Some((_, notes, _)) = self.later(|binder| binder.noted_query(query)) {
            self.qualify_operators(query, &notes);
        }
    }

    /// Qualifies the operators of a statement in the stored body of a routine.
    pub fn operators_of_statement(&self, def: &RoutineDef, statement: &mut ast::Statement) {
        let Ok(types) = self.types_of(def) else { return };
        let inputs = Inputs { def, types: &types, is_resolved: true };
        let resolver = Resolver { variables: Some(&inputs), ..*self };
        if let Some((notes, _)) = resolver.later(|binder| binder.noted_statement(statement)) {
            self.qualify_operators(statement, &notes);
        }
    }

    /// Qualifies the operators of a stored expression.
    pub fn operators_of_expression(&self, expr: &mut Expr, table: Option<&TableDef>, role: &Role) {
        if let Some((_, notes)) = self.later(|binder| binder.noted(expr, table, role)) {
            self.qualify_operators(expr, &notes);
        } else if let Some(table) = table
            && let Ok(mut query) = tree::query(&policy_query(&expr.to_sql(), table))
        {
            // Only the condition of a policy has subqueries.
            self.operators_of_query(&mut query);
            if let ast::SetExpr::Select(select) = *query.body {
                select.selection.into_iter().for_each(|condition| *expr = condition);
            }
        }
    }
}
