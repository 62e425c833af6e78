//! Queries and their clauses.

use sqlparser::ast::{self, Expr, SelectItem, SelectItemQualifiedWildcardKind, SetExpr};

use super::calls::only_argument;
use super::{INDENT, Printer};
use crate::clauses::WALK;
use crate::names::folded;
use crate::print::ToSql;
use crate::spelling::{NO_COLUMNS, WITH_TIES};

/// The body of a query without the brackets that enclose nothing else.
fn unwrapped(mut body: &SetExpr) -> &SetExpr {
    while let SetExpr::Query(query) = body
        && query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty()
    {
        body = &query.body;
    }
    body
}

/// The operator of a set operation with its quantifier.
fn operator_of(body: &SetExpr) -> Option<String> {
    let SetExpr::SetOperation { op, set_quantifier, .. } = body else { return None };
    let word = if *op == ast::SetOperator::Minus { &ast::SetOperator::Except } else { op };
    Some(format!("{word}{}", if *set_quantifier == ast::SetQuantifier::All { " ALL" } else { "" }))
}

impl Printer {
    pub(super) fn subquery(&mut self, query: &ast::Query) {
        self.bracketed(true, |out| out.query(query));
    }

    #[recursive::recursive]
    pub(super) fn query(&mut self, query: &ast::Query) {
        let indent = self.indent;
        if let Some(with) = &query.with {
            self.with(with);
        }
        self.body(&query.body);
        if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(items), .. }) =
            &query.order_by
        {
            self.clause(1, "");
            self.order(" ORDER BY ", items);
        }
        self.limits(query);
        // A definition can have a locking clause only where it locks no row.
        self.indent = indent;
    }

    fn limits(&mut self, query: &ast::Query) {
        let (limit, offset) = match &query.limit_clause {
            Some(ast::LimitClause::LimitOffset { limit, offset, .. }) => (limit, offset),
            _ => (&None, &None),
        };
        if let Some(offset) = offset {
            self.clause(1, "OFFSET ");
            self.expr(&offset.value);
        }
        let one = Expr::value(ast::Value::Number("1".into(), false));
        let fetched = query.fetch.as_ref().map(|fetch| fetch.quantity.as_ref().unwrap_or(&one));
        let Some(count) = limit.as_ref().or(fetched) else { return };
        match only_argument(count, WITH_TIES) {
            Some(count) => {
                self.clause(1, "FETCH FIRST (");
                self.expr(&count);
                self.push(") ROWS WITH TIES");
            }
            None => {
                self.clause(1, "LIMIT ");
                self.expr(count);
            }
        }
    }

    fn with(&mut self, with: &ast::With) {
        self.indent += INDENT;
        self.push(if with.recursive { " WITH RECURSIVE " } else { " WITH " });
        for (place, named) in with.cte_tables.iter().enumerate() {
            if let (WALK, SetExpr::Select(walk)) = (&*named.alias.name.value, &*named.query.body) {
                walk.projection.iter().for_each(|item| self.walk(item));
                continue;
            }
            self.push(if place > 0 { ", " } else { "" });
            self.alias(&named.alias);
            self.push(" AS ");
            named.materialized.iter().for_each(|words| self.push(&format!("{words} ")));
            self.push("(");
            self.line_at(self.indent, "");
            self.query(&named.query);
            self.line_at(self.indent, ")");
        }
        self.indent -= INDENT;
        self.line_at(self.indent, "");
    }

    /// A part of a `SEARCH` or `CYCLE` clause, which is spelled as a call.
    fn walk(&mut self, item: &SelectItem) {
        let SelectItem::ExprWithAlias { expr: Expr::Function(call), alias } = item else { return };
        let ast::FunctionArguments::List(list) = &call.args else { return };
        let kind = call.name.to_sql().to_uppercase();
        if kind == "MARK" {
            for (words, value) in [" TO ", " DEFAULT "].into_iter().zip(&list.args) {
                self.push(words);
                self.argument(value);
            }
            self.push(" USING ");
        } else {
            let search = format!(" SEARCH {kind} FIRST BY ");
            self.push(if kind == "CYCLE" { " CYCLE " } else { &search });
            self.list(&list.args, Self::argument);
            self.push(" SET ");
        }
        self.ident(alias);
    }

    #[recursive::recursive]
    fn body(&mut self, body: &SetExpr) {
        match unwrapped(body) {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(query) => self.subquery(query),
            SetExpr::Values(values) => {
                self.indent += INDENT;
                self.push(" VALUES ");
                self.list(&values.rows, |out, row| {
                    for (place, cell) in row.content.iter().enumerate() {
                        out.push(if place == 0 { "(" } else { "," });
                        out.expr(cell);
                    }
                    out.push(")");
                });
            }
            operation @ SetExpr::SetOperation { left, right, .. } => {
                let (operator, indent) = (operator_of(operation), self.indent);
                let left_operator = operator_of(unwrapped(left));
                let is_enclosed = left_operator.is_some() && left_operator != operator;
                self.branch(left, is_enclosed);
                match is_enclosed {
                    true => self.push(" "),
                    false => self.line_at(indent, ""),
                }
                self.push(&operator.unwrap_or_default());
                let is_enclosed = operator_of(unwrapped(right)).is_some();
                match is_enclosed {
                    true => self.push(" "),
                    false => self.line_at(indent, ""),
                }
                self.branch(right, is_enclosed);
            }
            other => self.push(&other.to_sql()),
        }
    }

    /// One side of a set operation.
    fn branch(&mut self, side: &SetExpr, is_enclosed: bool) {
        let indent = self.indent;
        if is_enclosed {
            self.push("(");
            self.indent += INDENT;
            self.line_at(self.indent, "");
        }
        self.body(side);
        self.indent = indent;
        if is_enclosed {
            self.line_at(indent, ")");
        }
    }

    fn select(&mut self, select: &ast::Select) {
        self.indent += INDENT;
        self.push(" SELECT");
        match &select.distinct {
            Some(ast::Distinct::Distinct) => self.push(" DISTINCT"),
            Some(ast::Distinct::On(keys)) => {
                self.push(" DISTINCT ON ");
                self.bracketed(true, |out| out.list(keys, Self::key));
            }
            Some(ast::Distinct::All) | None => {}
        }
        for (place, item) in select.projection.iter().enumerate() {
            self.output(place, item);
        }
        for (place, item) in select.from.iter().enumerate() {
            self.push(if place > 0 { "," } else { "" });
            self.clause(3, if place > 0 { " " } else { "FROM " });
            self.joins(item, false);
        }
        self.condition(2, "WHERE ", select.selection.as_ref());
        if let ast::GroupByExpr::Expressions(keys, _) = &select.group_by
            && !keys.is_empty()
        {
            self.clause(2, "GROUP BY ");
            self.list(keys, Self::grouping);
        }
        self.condition(1, "HAVING ", select.having.as_ref());
        if !select.named_window.is_empty() {
            self.clause(2, "WINDOW ");
        }
        self.list(&select.named_window, |out, ast::NamedWindowDefinition(name, window)| {
            out.ident(name);
            out.push(" AS ");
            match window {
                ast::NamedWindowExpr::NamedWindow(other) => out.ident(other),
                ast::NamedWindowExpr::WindowSpec(window) => out.window(window),
            }
        });
        self.condition(1, "QUALIFY ", select.qualify.as_ref());
    }

    fn condition(&mut self, offset: usize, word: &str, condition: Option<&Expr>) {
        if let Some(condition) = condition {
            self.clause(offset, word);
            self.expr(condition);
        }
    }

    fn output(&mut self, place: usize, item: &SelectItem) {
        if let SelectItem::UnnamedExpr(Expr::Identifier(name)) = item
            && folded(name) == NO_COLUMNS
        {
            return;
        }
        self.push(if place > 0 { "," } else { " " });
        let before = std::mem::take(&mut self.out);
        match item {
            SelectItem::UnnamedExpr(expr) => self.expr(expr),
            SelectItem::ExprWithAlias { expr, alias } => {
                self.expr(expr);
                self.push(" AS ");
                self.ident(alias);
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                self.object(name);
                self.push(".*");
            }
            other => self.push(&other.to_sql()),
        }
        let text = std::mem::replace(&mut self.out, before);
        if text.starts_with('\n') {
            self.out.truncate(self.out.trim_end_matches(' ').len());
        } else if place > 0 {
            self.clause(4, "");
        }
        self.push(&text);
    }

    fn grouping(&mut self, item: &Expr) {
        let set = |out: &mut Self, keys: &[Expr], is_enclosed: bool| {
            out.bracketed(is_enclosed, |out| out.list(keys, Self::key));
        };
        let (word, sets, are_enclosed) = match item {
            Expr::Rollup(sets) => ("ROLLUP", sets, false),
            Expr::Cube(sets) => ("CUBE", sets, false),
            Expr::GroupingSets(sets) => ("GROUPING SETS ", sets, true),
            Expr::Tuple(keys) => return set(self, keys, true),
            key => return self.key(key),
        };
        self.push(word);
        self.bracketed(true, |out| {
            out.list(sets, |out, keys| set(out, keys, are_enclosed || keys.len() != 1));
        });
    }
}
