//! Finds the places in a syntax tree to which the binder attaches its notes.

use std::ops::ControlFlow;

use quorate_syntax::deparse::unnested;
use quorate_syntax::walk;
use sqlparser::ast::{self, TableFactor};

use crate::binder::At;

pub(crate) fn at_ident(ident: &ast::Ident) -> At {
    At(ident.span.start.line)
}

pub(crate) fn name_parts(name: &ast::ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(quorate_syntax::names::folded).collect()
}

pub(crate) fn at_name(name: &ast::ObjectName) -> At {
    name.0.first().and_then(|part| part.as_ident()).map_or(At(0), at_ident)
}

/// The place of the first name or value in an expression.
pub(crate) fn at_expr(expr: &ast::Expr) -> At {
    let first = walk::expressions(expr, |part| match part {
        ast::Expr::Identifier(name) => ControlFlow::Break(at_ident(name)),
        ast::Expr::CompoundIdentifier(parts) => ControlFlow::Break(at_ident(&parts[0])),
        ast::Expr::Function(call) => ControlFlow::Break(at_name(&call.name)),
        ast::Expr::Value(value) => ControlFlow::Break(At(value.span.start.line)),
        _ => ControlFlow::Continue(()),
    });
    first.break_value().unwrap_or(At(0))
}

/// The places of an operator's operands, which no other operation has.
pub(crate) fn at_operands(expr: &ast::Expr) -> Option<[At; 2]> {
    use ast::Expr::{AllOp, AnyOp, BinaryOp, UnaryOp};
    match expr {
        BinaryOp { left, right, .. } | AnyOp { left, right, .. } | AllOp { left, right, .. } => {
            Some([at_expr(left), at_expr(right)])
        }
        // The number of operators before the first value tells nested ones apart.
        UnaryOp { expr: operand, .. } => {
            let mut depth = 0;
            let mut inner = unnested(operand);
            while let UnaryOp { expr, .. } = inner {
                inner = unnested(expr);
                depth += 1;
            }
            Some([At(u64::MAX - depth), at_expr(operand)])
        }
        _ => None,
    }
}

pub(crate) fn alias_of(factor: &TableFactor) -> Option<&ast::TableAlias> {
    use TableFactor::{Derived, Function, NestedJoin, Table, UNNEST};
    match factor {
        Table { alias, .. }
        | Derived { alias, .. }
        | Function { alias, .. }
        | UNNEST { alias, .. }
        | NestedJoin { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

/// The place of an item, or of the first one in a join that has no alias.
pub(crate) fn at_factor(factor: &TableFactor) -> At {
    match (alias_of(factor), factor) {
        (Some(alias), _) => at_ident(&alias.name),
        (_, TableFactor::Table { name, .. } | TableFactor::Function { name, .. }) => at_name(name),
        (_, TableFactor::NestedJoin { table_with_joins, .. }) => {
            at_factor(&table_with_joins.relation)
        }
        _ => At(0),
    }
}

pub(crate) fn address(expr: &ast::Expr) -> usize {
    std::ptr::from_ref(expr).addr()
}

pub(crate) fn address_of_query(query: &ast::Query) -> usize {
    std::ptr::from_ref(query).addr()
}

/// Whether an item of `FROM` is the name of a relation.
pub(crate) fn table_name(factor: &TableFactor) -> Option<&ast::ObjectName> {
    if let TableFactor::Table { name, .. } = factor { Some(name) } else { None }
}

pub(crate) fn is_table(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Table { args: None, .. })
}
