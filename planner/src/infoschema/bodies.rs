//! The resolved bodies of routines, as a session sees them.

use std::ops::ControlFlow;

use quorate_catalog::routines::{BodyForm, RoutineDef};
use quorate_syntax::names::folded;
use quorate_syntax::offsets::byte_at;
use quorate_syntax::tokens::tokenize;
use quorate_syntax::{deparse, tree, walk};
use sqlparser::ast::{Expr, SelectItem, SetExpr, Statement, Value};

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::shown::Shown;

/// Gives the inputs their names back. In a statement with relations they keep their numbers, which
/// no column can hide.
fn name_inputs(statement: &mut Statement, def: &RoutineDef, sql: &str) {
    if sql.contains("FROM") {
        return;
    }
    let name = |number: &str| {
        let place = number.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
        def.inputs().nth(place)?.name.as_ref()
    };
    let _ = walk::expressions_mut(statement, |part| {
        if let Expr::Value(value) = part
            && let Value::Placeholder(number) = &value.value
            && let Some(name) = name(number)
        {
            *part = Expr::Identifier(sqlparser::ast::Ident::with_quote('"', name));
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The expression of a `SELECT` that stands for `RETURN`.
fn returned(statement: &Statement) -> Option<&Expr> {
    let Statement::Query(query) = statement else { return None };
    let SetExpr::Select(select) = &*query.body else { return None };
    match (&select.projection[..], &select.from[..], &select.selection) {
        ([SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }], [], None) => {
            Some(expr)
        }
        _ => None,
    }
}

impl Shown<'_> {
    fn localized(&self, def: &RoutineDef, sql: &str) -> Option<Statement> {
        let mut statement = tree::query_or_write(sql).ok().filter(|it| !tree::writes(it))?;
        self.localize(&mut statement);
        name_inputs(&mut statement, def, sql);
        Some(statement)
    }

    /// A text whose routines lack the first part of their stored names.
    fn without_overloads(&self, sql: &str) -> String {
        let word = |token: &TokenWithSpan| match &token.token {
            Token::Word(word) => Some(folded(&word.to_ident(token.span))),
            _ => None,
        };
        let mut text = sql.to_owned();
        for name in tokenize(sql).unwrap_or_default().windows(5).rev() {
            let parts: Option<Vec<String>> = name.iter().step_by(2).map(word).collect();
            if name.iter().skip(1).step_by(2).all(|dot| dot.token == Token::Period)
                && parts.is_some_and(|parts| self.catalog.stored_routine(&parts).is_some())
            {
                text.replace_range(byte_at(name[0].span.start)..byte_at(name[2].span.start), "");
            }
        }
        text
    }

    fn statements(&self, def: &RoutineDef) -> Vec<String> {
        let shown = |sql: &str| match self.localized(def, sql) {
            Some(Statement::Query(query)) => {
                deparse::query(&query, self.brackets).trim_start().to_owned()
            }
            _ => self.without_overloads(sql),
        };
        def.statements().into_iter().map(shown).collect()
    }

    /// `pg_proc.prosrc`
    pub fn source(&self, def: &RoutineDef) -> String {
        match &def.written {
            Some(written) => written.clone(),
            None if def.has_resolved_body() => self.statements(def).join(";\n"),
            None => def.body.clone(),
        }
    }

    /// `pg_get_function_sqlbody`
    pub fn standard_body(&self, def: &RoutineDef) -> Option<String> {
        def.has_standard_body().then_some(())?;
        if def.form == Some(BodyForm::Return)
            && let Some(value) = self.localized(def, &def.body).as_ref().and_then(returned)
        {
            return Some(format!("RETURN {}", deparse::expression(value, self.brackets)));
        }
        let lines = self.statements(def).into_iter().map(|sql| format!(" {sql};\n"));
        Some(format!("BEGIN ATOMIC\n{}END", String::from_iter(lines)))
    }
}
