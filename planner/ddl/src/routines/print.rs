//! Prints routines and their bodies.

use std::ops::ControlFlow;

use quorate_catalog::routines::lookup::visible_name;
use quorate_catalog::routines::{
    Argument, BodyForm, Mode, Parallel, RoutineDef, RoutineKind, Volatility,
};
use quorate_syntax::deparse::{self, name};
use quorate_syntax::names::folded;
use quorate_syntax::offsets::byte_at;
use quorate_syntax::print::literal;
use quorate_syntax::tokens::tokenize;
use quorate_syntax::{tree, walk};
use sqlparser::ast::{Expr, SelectItem, SetExpr, Statement, Value};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::print::Shown;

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
        let mut statement =
            tree::query_or_write(sql).ok().filter(|statement| !tree::writes(statement))?;
        self.with_operators(|resolver| resolver.operators_of_statement(def, &mut statement));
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
        if def.has_standard_body() { self.statements(def).join(";\n") } else { def.body.clone() }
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

    /// `pg_get_function_arg_default`
    pub fn argument_default(&self, argument: &Argument) -> Option<String> {
        Some(self.expression(argument.default.as_ref()?))
    }

    fn argument(&self, def: &RoutineDef, argument: &Argument, with_default: bool) -> String {
        let mode = match argument.mode {
            Mode::In if def.kind == RoutineKind::Procedure => "IN ",
            Mode::In | Mode::Table => "",
            Mode::Out => "OUT ",
            Mode::InOut => "INOUT ",
            Mode::Variadic => "VARIADIC ",
        };
        let written = argument
            .name
            .as_ref()
            .map(|argument_name| name(argument_name) + " ")
            .unwrap_or_default();
        let default = with_default.then(|| self.argument_default(argument)).flatten();
        let default = default.map(|sql| format!(" DEFAULT {sql}"));
        let ty = argument.ty.sql(self.catalog, self.path);
        format!("{mode}{written}{ty}{}", default.unwrap_or_default())
    }

    /// The list in the brackets of `CREATE FUNCTION`.
    pub fn arguments(&self, def: &RoutineDef, with_defaults: bool) -> String {
        let listed = def.arguments.iter().filter(|argument| argument.mode != Mode::Table);
        listed
            .map(|argument| self.argument(def, argument, with_defaults))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// What follows `RETURNS`; `None` for a procedure.
    pub fn result(&self, def: &RoutineDef) -> Option<String> {
        let columns = def.arguments.iter().filter(|argument| argument.mode == Mode::Table);
        let columns: Vec<_> = columns.map(|argument| self.argument(def, argument, false)).collect();
        let ty = def.result.sql(self.catalog, self.path);
        (def.kind != RoutineKind::Procedure).then(|| match def.returns_set {
            _ if !columns.is_empty() => format!("TABLE({})", columns.join(", ")),
            true => format!("SETOF {ty}"),
            false => ty,
        })
    }

    /// The statement that creates a routine.
    pub fn routine(&self, def: &RoutineDef) -> String {
        let word = def.kind.word();
        let properties = &def.properties;
        let mut lines = vec![format!(
            "CREATE OR REPLACE {} {}({})",
            word.to_uppercase(),
            visible_name(&def.name, &[]),
            self.arguments(def, true)
        )];
        lines.extend(self.result(def).map(|result| format!(" RETURNS {result}")));
        lines.push(format!(" LANGUAGE {}", def.language.name()));
        let words = [
            (properties.volatility == Volatility::Immutable, " IMMUTABLE"),
            (properties.volatility == Volatility::Stable, " STABLE"),
            (properties.parallel == Parallel::Safe, " PARALLEL SAFE"),
            (properties.parallel == Parallel::Restricted, " PARALLEL RESTRICTED"),
            (properties.is_strict, " STRICT"),
            (properties.is_security_definer, " SECURITY DEFINER"),
            (properties.is_leakproof, " LEAKPROOF"),
        ];
        let mut clauses: String =
            words.iter().filter(|clause| clause.0).map(|clause| clause.1).collect();
        let cost = properties.cost.iter().filter(|cost| *cost != "100");
        clauses.extend(cost.map(|cost| format!(" COST {cost}")));
        let rows = properties.rows.iter().filter(|rows| *rows != "1000");
        clauses.extend(rows.map(|rows| format!(" ROWS {rows}")));
        lines.extend(Some(clauses).filter(|clauses| !clauses.is_empty()));
        for (setting, value) in &properties.settings {
            let values =
                if setting == "search_path" { list_elements(value) } else { vec![value.clone()] };
            let values: Vec<String> = values.iter().map(|value| literal(value)).collect();
            lines.push(format!(" SET {} TO {}", name(setting), values.join(", ")));
        }
        let source = self.source(def);
        let mut quote = format!("${word}");
        while source.contains(&quote) {
            quote.push('x');
        }
        let body =
            self.standard_body(def).unwrap_or_else(|| format!("AS {quote}${source}{quote}$"));
        lines.push(body + "\n");
        lines.join("\n")
    }
}

/// The elements of a setting that is a list of names, such as `search_path`.
fn list_elements(value: &str) -> Vec<String> {
    let mut is_quoted = false;
    let elements = value.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let unquoted = |element: &str| match element.trim().strip_prefix('"') {
        Some(rest) => rest.strip_suffix('"').unwrap_or(rest).replace("\"\"", "\""),
        None => element.trim().to_owned(),
    };
    elements.map(unquoted).collect()
}
