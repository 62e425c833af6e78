//! Writes the operators of extensions with their schemas, for a session whose search path would not
//! find them. Which operator is meant follows from the types of its operands.

use std::ops::ControlFlow;

use quorate_catalog::built_in::operator_taking;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::{TableDef, extensions};
use quorate_syntax::deparse::{name, unnested};
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::{tree, walk};
use quorate_types::array::element_of;
use quorate_types::simple::vector::Precision;
use quorate_types::{PgType, Simple};
use sqlparser::ast::{
    self, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectNamePart, VisitMut,
};

use super::rewrite::taken;
use super::{Resolver, policy_query};
use crate::binder::{Inputs, Notes};
use crate::places::{address, address_of_query};

/// The extension whose operator takes these operands.
fn extension_of(symbol: &str, operands: [PgType; 2]) -> Option<&'static str> {
    if operands.iter().any(|ty| Precision::of(*ty).is_some()) {
        return Some("vector");
    }
    operator_taking(symbol, operands)?.extension()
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

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: nested(left), op, right: nested(right) }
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

    /// A comparison of two rows as comparisons of their fields, if one of those needs a schema.
    fn by_fields(
        &self,
        op: &BinaryOperator,
        [left, right]: [&[&Expr]; 2],
        ty: impl Fn(&Expr) -> Option<PgType>,
    ) -> Option<Expr> {
        use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        let qualified = |op: &BinaryOperator, (left, right): (&Expr, &Expr)| {
            self.qualified(&op.to_string(), [ty(left), ty(right)])
        };
        let compared = |op: &BinaryOperator, pair| {
            let op = qualified(op, pair).unwrap_or_else(|| op.clone());
            binary(pair.0.clone(), op, pair.1.clone())
        };
        let pairs = || left.iter().copied().zip(right.iter().copied());
        pairs().find_map(|pair| qualified(op, pair))?;
        let mut earlier = pairs().rev();
        let mut all = compared(op, earlier.next()?);
        for pair in earlier {
            let unless_equal = |strict, rest| {
                binary(compared(strict, pair), Or, binary(compared(&Eq, pair), And, rest))
            };
            all = match op {
                Eq => binary(compared(op, pair), And, all),
                NotEq => binary(compared(op, pair), Or, all),
                Lt | LtEq => unless_equal(&Lt, all),
                Gt | GtEq => unless_equal(&Gt, all),
                _ => return None,
            };
        }
        Some(*nested(all))
    }

    /// A row and a subquery whose fields of `citext` are in lower case, if that type's operators
    /// need a schema. Their comparison cannot name an operator for each field.
    fn in_lower_case(
        &self,
        row: &[&Expr],
        query: &ast::Query,
        notes: &Notes,
    ) -> Option<(Expr, Box<ast::Query>)> {
        self.unsearched_schema("citext")?;
        let citext = PgType::Simple(Simple::Citext);
        let is_folded = |(field, column): (&&Expr, &PgType)| {
            let field = notes.types.get(&address(field));
            *column == citext && field.is_some_and(|ty| [citext, PgType::Unknown].contains(ty))
        };
        let columns = notes.outputs.get(&address_of_query(query))?;
        let folds = Vec::from_iter(row.iter().zip(columns).map(is_folded));
        folds.contains(&true).then_some(())?;
        let list = |items: &[String]| {
            let item = |(sql, is_folded): (&String, &bool)| match is_folded {
                true => format!("lower(({sql})::text)"),
                false => sql.clone(),
            };
            Vec::from_iter(items.iter().zip(&folds).map(item)).join(", ")
        };
        let row = list(&Vec::from_iter(row.iter().map(|field| field.to_sql())));
        let names = Vec::from_iter((1..=folds.len()).map(|at| format!("c{at}")));
        let selected = list(&names);
        let names = names.join(", ");
        let query = format!("SELECT {selected} FROM ({}) compared({names})", query.to_sql());
        tree::expression(&format!("ROW({row})")).ok().zip(tree::query(&query).ok())
    }

    fn fold_row(&self, row: &mut Expr, query: &mut ast::Query, notes: &Notes) {
        if let Some(folded) = fields(row).and_then(|row| self.in_lower_case(&row, query, notes)) {
            *row = folded.0;
            *query = *folded.1;
        }
    }

    /// Writes the schema of a function of an extension that has the name of one of PostgreSQL's.
    fn qualify_overload(&self, call: &mut ast::Function, ty: impl Fn(&Expr) -> Option<PgType>) {
        let ast::FunctionArguments::List(list) = &call.args else { return };
        if let [ObjectNamePart::Identifier(local)] = &call.name.0[..]
            && let Some(first) = list.args.first().and_then(unnamed)
            && let Some(first @ PgType::Simple(_)) = ty(first)
            && let Some(extension) = extensions::of_overload(&folded(local))
            && extensions::of_type(first.typname()) == Some(extension)
            && let Some(schema) = self.unsearched_schema(extension)
        {
            call.name.0.insert(0, ObjectNamePart::Identifier(Ident::new(name(schema))));
        }
    }

    fn qualify_operators(&self, tree: &mut impl VisitMut, notes: &Notes) {
        let ty = |expr: &Expr| notes.types.get(&address(expr)).copied();
        let first_column =
            |query: &ast::Query| notes.outputs.get(&address_of_query(query))?.first().copied();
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
                Expr::InSubquery { expr: left, subquery: query, .. } if fields(left).is_some() => {
                    self.fold_row(left, query, notes);
                }
                Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. }
                    if fields(left).is_some() =>
                {
                    if let Expr::Subquery(query) = &mut **right {
                        self.fold_row(left, query, notes);
                    }
                }
                Expr::InSubquery { expr, subquery, negated } => {
                    let symbol = if *negated { "<>" } else { "=" };
                    let column = first_column(subquery);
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
                        Expr::Subquery(query) => first_column(query),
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

    /// The notes for a statement in the stored body of a routine.
    pub(super) fn notes_of_statement(
        &self,
        def: &RoutineDef,
        statement: &ast::Statement,
    ) -> Option<Notes> {
        let types = self.types_of(def).ok()?;
        let inputs =
            Inputs { def, types: &types, collation: Default::default(), is_resolved: true };
        let resolver = Resolver { variables: Some(&inputs), ..*self };
        resolver.later(|binder| binder.noted_statement(statement)).map(|(notes, _)| notes)
    }

    /// Qualifies the operators of a statement in the stored body of a routine.
    pub fn operators_of_statement(&self, def: &RoutineDef, statement: &mut ast::Statement) {
        if let Some(notes) = self.notes_of_statement(def, statement) {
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
