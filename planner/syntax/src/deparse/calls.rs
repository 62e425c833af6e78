//! Calls of functions, windows, and the constructs that look like calls.

use std::borrow::Cow;

use sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments,
    WindowFrameBound,
};

use super::Printer;
use super::expr::Binding;
use crate::names::folded;
use crate::print::{ToSql, literal};
use crate::spelling::{ROWS_FROM, VARIADIC};

/// Constructs of the grammar that sqlparser reads as calls.
const CONSTRUCTS: &str = "array coalesce greatest least nullif row grouping normalize current_date \
    current_time current_timestamp localtime localtimestamp current_user session_user user \
    current_catalog";

/// The argument of an expression that is written as a call of `word` with one argument.
pub(super) fn only_argument<'e>(expr: &'e Expr, word: &str) -> Option<Cow<'e, Expr>> {
    let Expr::Function(call) = expr else { return None };
    let [ast::ObjectNamePart::Identifier(name)] = call.name.0.as_slice() else { return None };
    match &call.args {
        _ if name.quote_style.is_some() || folded(name) != word => None,
        FunctionArguments::Subquery(query) => Some(Cow::Owned(Expr::Subquery(query.clone()))),
        FunctionArguments::List(list) => match list.args.as_slice() {
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(only))] => Some(Cow::Borrowed(only)),
            _ => None,
        },
        FunctionArguments::None => None,
    }
}

impl Printer {
    pub(super) fn function_name(&mut self, name: &ast::ObjectName) {
        let mut parts: Vec<&ast::Ident> =
            name.0.iter().filter_map(|part| part.as_ident()).collect();
        if parts.len() == 2 && folded(parts[0]) == "pg_catalog" {
            return self.ident(parts.remove(1));
        }
        match parts.as_slice() {
            [word] if word.quote_style.is_none() => match folded(word).as_str() {
                ROWS_FROM => self.push("ROWS FROM"),
                "left" | "right" => self.ident(word),
                word if CONSTRUCTS.split(' ').any(|known| known == word) => {
                    self.push(&word.to_uppercase());
                }
                word => self.push(word),
            },
            _ => self.dotted(parts),
        }
    }

    pub(super) fn argument(&mut self, arg: &FunctionArg) {
        let value = match arg {
            FunctionArg::Unnamed(value) => value,
            FunctionArg::Named { name, arg, .. } if name.value == VARIADIC => {
                self.push("VARIADIC ");
                arg
            }
            FunctionArg::Named { name, arg, .. } => {
                self.ident(name);
                self.push(" => ");
                arg
            }
            other => return self.push(&other.to_sql()),
        };
        match value {
            FunctionArgExpr::Expr(Expr::BinaryOp {
                left,
                op: ast::BinaryOperator::Assignment,
                right,
            }) => {
                self.expr(left);
                self.push(" => ");
                self.expr(right);
            }
            FunctionArgExpr::Expr(expr) => self.expr(expr),
            FunctionArgExpr::QualifiedWildcard(name) => {
                self.object(name);
                self.push(".*");
            }
            other => self.push(&other.to_sql()),
        }
    }

    fn function(&mut self, call: &ast::Function) {
        self.function_name(&call.name);
        match &call.args {
            FunctionArguments::None => {}
            FunctionArguments::Subquery(query) => self.subquery(query),
            FunctionArguments::List(list) => {
                let is_distinct =
                    list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
                self.push(if is_distinct { "(DISTINCT " } else { "(" });
                self.list(&list.args, Self::argument);
                for clause in &list.clauses {
                    match clause {
                        FunctionArgumentClause::OrderBy(order) => self.order(" ORDER BY ", order),
                        other => self.push(&format!(" {}", other.to_sql())),
                    }
                }
                self.push(")");
            }
        }
        if !call.within_group.is_empty() {
            self.order(" WITHIN GROUP (ORDER BY ", &call.within_group);
            self.push(")");
        }
        if let Some(condition) = &call.filter {
            self.enclosed_list(" FILTER (WHERE ", std::slice::from_ref(condition), ")");
        }
        if call.null_treatment == Some(ast::NullTreatment::IgnoreNulls) {
            self.push(" IGNORE NULLS");
        }
        self.push(if call.over.is_some() { " OVER " } else { "" });
        match &call.over {
            Some(ast::WindowType::NamedWindow(name)) => self.ident(name),
            Some(ast::WindowType::WindowSpec(window)) => self.window(window),
            None => {}
        }
    }

    pub(super) fn order(&mut self, words: &str, items: &[ast::OrderByExpr]) {
        self.push(words);
        self.list(items, |out, item| {
            let is_descending = item.options.asc == Some(false);
            out.key(&item.expr);
            out.push(if is_descending { " DESC" } else { "" });
            match item.options.nulls_first.filter(|first| *first != is_descending) {
                Some(true) => out.push(" NULLS FIRST"),
                Some(false) => out.push(" NULLS LAST"),
                None => {}
            }
        });
    }

    /// An item of `ORDER BY`, `GROUP BY` or `PARTITION BY`.
    pub(super) fn key(&mut self, expr: &Expr) {
        let expr = super::unnested(expr);
        let is_call = matches!(expr, Expr::Function(call) if call.args != FunctionArguments::None);
        let is_constant = match expr {
            Expr::Cast { expr, .. } => matches!(**expr, Expr::Value(_)),
            _ => matches!(expr, Expr::Value(_)),
        };
        let is_name = matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let is_enclosed = is_call || !is_name && !is_constant && self.is_sparing();
        self.bracketed(is_enclosed, |out| out.expr(expr));
    }

    pub(super) fn window(&mut self, window: &ast::WindowSpec) {
        self.push("(");
        let start = self.out.len();
        let space = |out: &mut Self| out.push(if out.out.len() > start { " " } else { "" });
        self.dotted(&window.window_name);
        if !window.partition_by.is_empty() {
            space(self);
            self.push("PARTITION BY ");
            self.list(&window.partition_by, Self::key);
        }
        let (keys, excluded) = crate::frames::Excluded::in_keys(&window.order_by);
        if !keys.is_empty() {
            space(self);
            self.order("ORDER BY ", keys);
        }
        if let Some(ast::WindowFrame { units, start_bound, end_bound }) = &window.window_frame {
            space(self);
            self.push(&format!("{units} {}", if end_bound.is_some() { "BETWEEN " } else { "" }));
            self.frame_bound(start_bound);
            if let Some(end) = end_bound {
                self.push(" AND ");
                self.frame_bound(end);
            }
        }
        excluded.iter().for_each(|rows| self.push(&format!(" EXCLUDE {}", rows.words())));
        self.push(")");
    }

    fn frame_bound(&mut self, bound: &WindowFrameBound) {
        let (offset, word) = match bound {
            WindowFrameBound::Preceding(Some(offset)) => (offset, " PRECEDING"),
            WindowFrameBound::Following(Some(offset)) => (offset, " FOLLOWING"),
            other => return self.push(&other.to_sql()),
        };
        self.operand(offset, Binding::Whole);
        self.push(word);
    }

    /// A construct whose operands stand between keywords. A missing operand has no keyword.
    fn worded(&mut self, parts: &[(&str, Option<&Expr>)]) {
        for (words, operand) in parts.iter().filter_map(|(words, expr)| Some((words, (*expr)?))) {
            self.push(words);
            self.operand(operand, Binding::Sum);
        }
        self.push(")");
    }

    /// A call, or any expression that has no other place in the printer.
    pub(super) fn call_like(&mut self, expr: &Expr) {
        match expr {
            Expr::Function(call) => self.function(call),
            Expr::Extract { field, expr, .. } => {
                let field = field.to_sql().trim_matches('\'').to_lowercase();
                let is_word = field.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
                let field = if is_word { field } else { literal(&field) };
                self.worded(&[(&format!("EXTRACT({field} FROM "), Some(expr))]);
            }
            Expr::AtTimeZone { timestamp, time_zone } => self.bracketed(true, |out| {
                out.operand(timestamp, Binding::Whole);
                out.push(" AT TIME ZONE ");
                out.operand(time_zone, Binding::Whole);
            }),
            Expr::Position { expr, r#in } => {
                self.worded(&[("POSITION((", Some(expr)), (") IN (", Some(r#in))]);
                self.push(")");
            }
            Expr::Ceil { expr, .. } => self.worded(&[("ceil(", Some(expr))]),
            Expr::Floor { expr, .. } => self.worded(&[("floor(", Some(expr))]),
            Expr::Substring { expr, substring_from, substring_for, shorthand, special } => {
                let [open, from, count] = match (shorthand, special) {
                    (true, _) => ["substr(", ", ", ", "],
                    (_, true) => ["\"substring\"(", ", ", ", "],
                    _ => ["SUBSTRING(", " FROM ", " FOR "],
                };
                let (start, length) = (substring_from.as_deref(), substring_for.as_deref());
                self.worded(&[(open, Some(expr)), (from, start), (count, length)]);
            }
            Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => self.worded(&[
                ("OVERLAY(", Some(expr)),
                (" PLACING ", Some(overlay_what)),
                (" FROM ", Some(overlay_from)),
                (" FOR ", overlay_for.as_deref()),
            ]),
            Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
                let listed = trim_characters.iter().flatten();
                self.push(&format!("TRIM({}", trim_where.unwrap_or(ast::TrimWhereField::Both)));
                for characters in trim_what.as_deref().into_iter().chain(listed) {
                    self.push(" ");
                    self.expr(characters);
                }
                self.worded(&[(" FROM ", Some(expr))]);
            }
            other => self.push(&other.to_sql()),
        }
    }
}
