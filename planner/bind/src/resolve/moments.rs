//! Spells out the literals such as `'now'` that a stored text reads at each use. A new definition
//! would read them once, so they become casts from text.

use std::collections::HashMap;
use std::ops::ControlFlow;

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_syntax::deparse::unnested;
use quorate_syntax::walk;
use quorate_types::PgType;
use sqlparser::ast::{self, DataType, Expr, ValueWithSpan, VisitMut, VisitorMut};

use super::Resolver;
use super::constants::{cast, data_type, number};
use super::rewrite::{keys_of, order_of};
use crate::binder::{At, Notes};
use crate::places::at_expr;

struct Moments<'a> {
    /// The literals that are still to be replaced.
    types: HashMap<At, Option<PgType>>,
    /// The places in their select lists of the keys that repeat an item.
    listed: HashMap<At, usize>,
    catalog: &'a CatalogSnapshot,
}

impl Moments<'_> {
    /// Such a literal as a text, and the type that it is read as.
    fn take(&mut self, literal: &ValueWithSpan) -> Option<(Expr, PgType)> {
        let ty = self.types.remove(&At(literal.span.start.line))??;
        Some((Expr::Nested(Box::new(cast(Expr::Value(literal.clone()), DataType::Text))), ty))
    }

    /// A key that repeats an item of the select list is not bound itself, so its literals have no
    /// notes. It refers to the item instead.
    fn refer_to_items(&self, keys: Vec<&mut Expr>) {
        for key in keys {
            if let Some(place) = self.listed.get(&at_expr(key)) {
                *key = number(place + 1);
            }
        }
    }

    fn spelled_out(&mut self, whole: &Expr) -> Option<Expr> {
        match whole {
            Expr::Cast { expr, data_type, .. } if let Expr::Value(literal) = unnested(expr) => {
                Some(cast(self.take(literal)?.0, data_type.clone()))
            }
            Expr::TypedString(typed) => {
                Some(cast(self.take(&typed.value)?.0, typed.data_type.clone()))
            }
            Expr::Value(literal) => {
                let (text, ty) = self.take(literal)?;
                Some(cast(text, data_type(ty, self.catalog)?))
            }
            _ => None,
        }
    }
}

impl VisitorMut for Moments<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        self.refer_to_items(order_of(&mut query.order_by));
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        self.refer_to_items(keys_of(&mut select.distinct, &mut select.group_by));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.spelled_out(expr).into_iter().for_each(|spelled| *expr = spelled);
        ControlFlow::Continue(())
    }
}

impl Resolver<'_> {
    /// Replaces the noted literals by casts from text. Returns whether there were any.
    fn spell_out(&self, tree: &mut impl VisitMut, notes: Notes) -> bool {
        let Notes { moments: types, listed, .. } = notes;
        let has_any = types.values().any(Option::is_some);
        if has_any {
            let _ = walk::visit_mut(tree, &mut Moments { types, listed, catalog: self.target() });
        }
        has_any
    }

    /// Writes each literal such as `'now'` in a stored expression as a cast from text. Returns
    /// whether it had any.
    pub fn moments_of_expression(
        &self,
        expr: &mut Expr,
        table: Option<&TableDef>,
        role: &Role,
    ) -> bool {
        let noted = self.later(|binder| binder.noted(expr, table, role));
        noted.is_some_and(|(_, notes)| self.spell_out(expr, notes))
    }

    /// Does the same in a statement of a routine's stored body.
    pub fn moments_of_statement(&self, def: &RoutineDef, statement: &mut ast::Statement) -> bool {
        let notes = self.notes_of_statement(def, statement);
        notes.is_some_and(|notes| self.spell_out(statement, notes))
    }
}
