//! Writes the operators of extensions with their schemas, for a session whose search path would not
//! find them. Which operator is meant follows from the types of its operands.

use std::ops::ControlFlow;

use quorate_catalog::built_in::{PG_OPERATOR, Row};
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::{TableDef, extensions};
use quorate_syntax::deparse::{name, unnested};
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::{tree, walk};
use quorate_types::array::element_of;
use quorate_types::{PgType, Simple};
use sqlparser::ast::{
    self, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectNamePart, SelectItem,
    SetExpr, VisitMut,
};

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

fn nested(expr: Expr) -> Box<Expr> {
    Box::new(Expr::Nested(Box::new(expr)))
}

/// The fields of a written row.
fn fields(expr: &Expr) -> Option<Vec<&Expr>> {
    match unnested(expr) {
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let ast::FunctionArguments::List(list) = &call.args else { return None };
            list.args.iter().map(unnamed).collect()
        }
        _ => None,
    }
}

fn unnamed(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument { Some(expr) } else { None }
}

/// The expression of a query's first column.
fn first_column(mut body: &SetExpr) -> Option<&Expr> {
    loop {
        body = match body {
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            SetExpr::Select(select) => match select.projection.first()? {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    return Some(expr);
                }
                _ => return None,
            },
            _ => return None,
        };
    }
}

impl Resolver<'_> {
    /// An operator with its schema, if it needs one.
    fn qualified(&self, symbol: &str, operands: [Option<PgType>; 2]) -> Option<BinaryOperator> {
        let extension = extension_of(symbol, [operands[0]?, operands[1]?])?;
        let schema = self.unsearched_schema(extension)?;
        Some(BinaryOperator::PGCustomBinaryOperator(vec![name(schema), symbol.into()]))
    }

    /// The schema of an extension, unless the path has it.
    fn unsearched_schema(&self, extension: &str) -> Option<&str> {
        let schema = self.context.catalog.schema_of_extension(extension);
        let is_found = schema == "pg_catalog" || self.context.path.iter().any(|of| of == schema);
        (!is_found).then_some(schema)
    }

    /// `=` or `<>` of two rows as comparisons of their fields, if one of those needs a schema.
    fn by_fields(
        &self,
        op: &BinaryOperator,
        [left, right]: [&[&Expr]; 2],
        ty: impl Fn(&Expr) -> Option<PgType>,
    ) -> Option<Expr> {
        let joint = match op {
            BinaryOperator::Eq => BinaryOperator::And,
            BinaryOperator::NotEq => BinaryOperator::Or,
            _ => return None,
        };
        let qualified =
            |(left, right): (&Expr, &Expr)| self.qualified(&op.to_string(), [ty(left), ty(right)]);
        let pairs = || left.iter().copied().zip(right.iter().copied());
        pairs().find_map(qualified)?;
        let binary =
            |left, op, right| Expr::BinaryOp { left: nested(left), op, right: nested(right) };
        let each = pairs().map(|pair| {
            binary(pair.0.clone(), qualified(pair).unwrap_or_else(|| op.clone()), pair.1.clone())
        });
        each.reduce(|all, next| binary(all, joint.clone(), next)).map(|all| *nested(all))
    }

    /// Writes the schema of a function of `citext` that has the name of one of PostgreSQL's.
    fn qualify_overload(&self, call: &mut ast::Function, ty: impl Fn(&Expr) -> Option<PgType>) {
        let ast::FunctionArguments::List(list) = &call.args else { return };
        if let [ObjectNamePart::Identifier(local)] = &call.name.0[..]
            && let Some(first) = list.args.first().and_then(unnamed)
            && ty(first) == Some(PgType::Simple(Simple::Citext))
            && let Some(extension) = extensions::of_overload(&folded(local))
            && let Some(schema) = self.unsearched_schema(extension)
        {
            call.name.0.insert(0, ObjectNamePart::Identifier(Ident::new(name(schema))));
        }
    }

    fn qualify_operators(&self, tree: &mut impl VisitMut, notes: &Notes) {
        let ty = |expr: &Expr| notes.types.get(&address(expr)).copied();
        let _ = walk::expressions_mut(tree, |whole| {
            let letter = if matches!(whole, Expr::ILike { .. }) { "*" } else { "" };
            match whole {
                Expr::BinaryOp { left, op, right }
                    if let (Some(left), Some(right)) = (fields(left), fields(right)) =>
                {
                    let expanded = self.by_fields(op, [&left, &right], ty);
                    expanded.into_iter().for_each(|expanded| *whole = expanded);
                }
                Expr::Function(call) => self.qualify_overload(call, ty),
                Expr::InSubquery { expr, subquery, negated } => {
                    let symbol = if *negated { "<>" } else { "=" };
                    let column = first_column(&subquery.body).and_then(ty);
                    if let Some(compare_op) = self.qualified(symbol, [ty(expr), column]) {
                        let left = Box::new(taken(expr));
                        let right = Box::new(Expr::Subquery(subquery.clone()));
                        *whole = match negated {
                            true => Expr::AllOp { left, compare_op, right },
                            false => Expr::AnyOp { left, compare_op, right, is_some: false },
                        };
                    }
                }
                Expr::BinaryOp { left, op, right } => {
                    let qualified = self.qualified(&op.to_string(), [ty(left), ty(right)]);
                    qualified.into_iter().for_each(|qualified| *op = qualified);
                }
                Expr::AnyOp { left, compare_op: op, right, .. }
                | Expr::AllOp { left, compare_op: op, right } => {
                    let element = match &**right {
                        Expr::Subquery(query) => first_column(&query.body).and_then(ty),
                        array => ty(array).and_then(element_of),
                    };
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
