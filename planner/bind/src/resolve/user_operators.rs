//! Writes the operators and casts of users in their stored form.

use quorate_catalog::listed::Listed;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_syntax::objects::{name_of, operator_of};
use quorate_syntax::operators::NO_OPERAND;
use quorate_syntax::print::ToSql;
use quorate_syntax::tree;
use sqlparser::ast::{
    BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
};

use super::constants::cast;
use super::rewrite::{Rewriter, taken};
use crate::places::{at_expr, at_operands};

/// What replaces a part of an expression, once its operands have been rewritten.
pub(super) enum Replacement {
    Operator(BinaryOperator),
    /// The name of a cast's function; `None` for a cast through text.
    Cast(Option<Vec<String>>),
}

impl Rewriter<'_> {
    /// The replacement for an expression that still has the places of the text.
    pub(super) fn replacement(&self, expr: &Expr) -> Option<Replacement> {
        if let Expr::Cast { expr, data_type, .. } = expr
            && !self.notes.casts.is_empty()
        {
            let name = match self.notes.casts.get(&(at_expr(expr), data_type.to_string()))? {
                Some(SupportFunction::Routine(id)) => {
                    Some(self.catalog.routine_by_id(*id)?.stored_name().to_vec())
                }
                Some(SupportFunction::BuiltIn(name)) => Some(vec![name.clone()]),
                None => None,
            };
            return Some(Replacement::Cast(name));
        }
        let places = (!self.notes.operators.is_empty()).then(|| at_operands(expr))??;
        let def = self.catalog.listed_by_id(*self.notes.operators.get(&places)?)?;
        let Listed::Operator(operator) = &def.body else { return None };
        let parts = [def.name.local(), def.name.schema(), &operator.symbol].map(String::from);
        Some(Replacement::Operator(operator_of(&parts)))
    }
}

fn call(name: &[String], argument: Expr) -> Option<Expr> {
    let mut call = tree::expression(&format!("{}()", name_of(name).to_sql())).ok()?;
    let Expr::Function(function) = &mut call else { return None };
    let FunctionArguments::List(list) = &mut function.args else { return None };
    list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)));
    Some(call)
}

impl Replacement {
    pub fn apply(self, expr: &mut Expr) -> Option<()> {
        match (self, &mut *expr) {
            (Self::Operator(op), Expr::UnaryOp { expr: operand, .. }) => {
                let left = Box::new(Expr::Identifier(Ident::new(NO_OPERAND)));
                *expr = Expr::BinaryOp { left, op, right: Box::new(taken(operand)) };
            }
            (
                Self::Operator(stored),
                Expr::BinaryOp { op, .. }
                | Expr::AnyOp { compare_op: op, .. }
                | Expr::AllOp { compare_op: op, .. },
            ) => *op = stored,
            (Self::Cast(Some(name)), Expr::Cast { expr: operand, .. }) => {
                **operand = call(&name, taken(operand))?
            }
            (Self::Cast(None), Expr::Cast { expr: operand, .. }) => {
                **operand = cast(taken(operand), DataType::Text)
            }
            _ => return None,
        }
        Some(())
    }
}
