//! What is around a SELECT: WITH, set operations, brackets, LIMIT.

use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::tokens::parser_error;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    self, Cte, Expr, LimitClause, OrderBy, OrderByKind, Query, SetExpr, TableAlias, Value,
};
use sqlparser::parser::Parser;

use super::scope::{Level, ident};
use super::{Binder, Output, unique_name};

impl Binder<'_> {
    /// Resolves the names of a query; the columns of its result.
    pub(super) fn query(&self, query: &mut Query, around: &Level<'_>) -> SqlResult<Vec<Output>> {
        open_brackets(query)?;
        let level = self.with(query, around)?;
        if let Some(limit) = &mut query.limit_clause {
            self.limit(limit, &level)?;
        }
        if let SetExpr::Select(select) = query.body.as_mut() {
            // Nobody refers to the result of the whole statement.
            let free = self.free_names && around.around.is_none();
            return self.select(select, query.order_by.as_mut(), &level, free);
        }
        let columns = self.body(&mut query.body, &level)?;
        if let Some(order) = &mut query.order_by {
            order_of_union(order, &columns)?;
        }
        Ok(columns)
    }

    /// The level that has the queries of a WITH.
    pub(super) fn with<'l>(
        &self,
        query: &mut Query,
        around: &'l Level<'l>,
    ) -> SqlResult<Level<'l>> {
        let mut level = Level::within(around);
        if let Some(with) = &mut query.with {
            for cte in &mut with.cte_tables {
                let columns = self.with_query(cte, with.recursive, &level)?;
                level.with.push((folded(&cte.alias.name), columns));
            }
        }
        Ok(level)
    }

    /// The columns of a part of a set operation.
    fn body(&self, body: &mut SetExpr, level: &Level<'_>) -> SqlResult<Vec<Output>> {
        match body {
            SetExpr::Select(select) => self.select(select, None, level, false),
            SetExpr::Query(query) => self.query(query, level),
            SetExpr::SetOperation { left, right, .. } => {
                let mut columns = self.body(left, level)?;
                let others = self.body(right, level)?;
                for (i, column) in columns.iter_mut().enumerate() {
                    // The other side may have another type, and is stored elsewhere.
                    let other = others.get(i).and_then(|other| other.ty);
                    (column.ty, column.origin) = (other.filter(|_| other == column.ty), None);
                }
                Ok(columns)
            }
            SetExpr::Values(values) => {
                for expr in values.rows.iter_mut().flat_map(|row| row.iter_mut()) {
                    self.expression(expr, level)?;
                }
                let width = values.rows.first().map_or(0, |row| row.len());
                Ok((1..=width).map(|i| Output::named(format!("column{i}"))).collect())
            }
            // sqlparser leaves out what follows the name.
            SetExpr::Table(_) => Err(SqlError::unsupported("TABLE as a query")
                .with_hint("Write SELECT * FROM and the name.")),
            _ => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "WITH clause containing a data-modifying statement must be at the top level",
            )),
        }
    }

    /// The columns of a query of a WITH.
    fn with_query(
        &self,
        cte: &mut Cte,
        recursive: bool,
        level: &Level<'_>,
    ) -> SqlResult<Vec<Output>> {
        let name = folded(&cte.alias.name);
        let what = format!("WITH query \"{name}\"");
        if !recursive {
            let columns = self.query(&mut cte.query, level)?;
            return with_aliases(&mut cte.alias, columns, &what);
        }
        // DataFusion wants the columns of a recursive query named before its second part.
        if let SetExpr::SetOperation { left, right, .. } = cte.query.body.as_mut()
            && cte.query.with.is_none()
        {
            let first = self.body(left, level)?;
            name_all(&mut cte.alias, &first);
            let columns = with_aliases(&mut cte.alias, first, &what)?;
            let mut own = Level::within(level);
            own.with.push((name, columns.clone()));
            self.body(right, &own)?;
            return Ok(columns);
        }
        let columns = match cte.query.body.as_mut() {
            // Opened, its brackets would make a recursion of a UNION that is none.
            brackets @ SetExpr::Query(_) => self.body(brackets, level)?,
            _ => self.query(&mut cte.query, level)?,
        };
        name_all(&mut cte.alias, &columns);
        with_aliases(&mut cte.alias, columns, &what)
    }

    fn limit(&self, limit: &mut LimitClause, level: &Level<'_>) -> SqlResult<()> {
        let bounds = match limit {
            LimitClause::LimitOffset { limit, offset, .. } => {
                [limit.as_mut(), offset.as_mut().map(|offset| &mut offset.value)]
            }
            LimitClause::OffsetCommaLimit { offset, limit } => [Some(offset), Some(limit)],
        };
        bounds.into_iter().flatten().try_for_each(|bound| self.expression(bound, level))
    }
}

/// A query that this module wrote.
pub(super) fn parse(sql: &str) -> SqlResult<Query> {
    Ok(*Parser::new(&Postgres)
        .try_with_sql(sql)
        .map_err(parser_error)?
        .parse_query()
        .map_err(parser_error)?)
}

/// `(SELECT …) ORDER BY …` is one SELECT to PostgreSQL.
fn open_brackets(query: &mut Query) -> SqlResult<()> {
    while let SetExpr::Query(inner) = query.body.as_mut() {
        if !inner.locks.is_empty() {
            return Ok(());
        }
        let repeated =
            |clause: &str| SqlError::syntax(format!("multiple {clause} clauses not allowed"));
        let inner = std::mem::replace(inner.as_mut(), parse("SELECT 1")?);
        query.body = inner.body;
        match (&query.order_by, inner.order_by) {
            (Some(_), Some(_)) => return Err(repeated("ORDER BY")),
            (None, order) => query.order_by = order,
            (Some(_), None) => {}
        }
        match (&query.limit_clause, inner.limit_clause) {
            (Some(_), Some(_)) => return Err(repeated("LIMIT")),
            (None, limit) => query.limit_clause = limit,
            (Some(_), None) => {}
        }
        match (&query.with, inner.with) {
            (Some(_), Some(_)) => return Err(repeated("WITH")),
            (None, with) => query.with = with,
            (Some(_), None) => {}
        }
    }
    Ok(())
}

/// Gives the alias of a recursive query a name for each column.
fn name_all(alias: &mut TableAlias, columns: &[Output]) {
    let more = columns.iter().skip(alias.columns.len());
    let more: Vec<_> = more
        .map(|column| ast::TableAliasColumnDef { name: ident(&column.name), data_type: None })
        .collect();
    alias.columns.extend(more);
}

/// The columns under the names of an alias, which may have fewer; the alias gets them all.
pub(super) fn with_aliases(
    alias: &mut TableAlias,
    mut columns: Vec<Output>,
    what: &str,
) -> SqlResult<Vec<Output>> {
    if alias.columns.is_empty() {
        return Ok(columns);
    }
    let (has, given) = (columns.len(), alias.columns.len());
    if given > has {
        let message = format!("{what} has {has} columns available but {given} columns specified");
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    for (column, alias) in columns.iter_mut().zip(&alias.columns) {
        column.name = folded(&alias.name);
    }
    for i in 0..has {
        let (before, rest) = columns.split_at_mut(i);
        let column = &mut rest[0];
        column.inner = unique_name(&column.name, |name| before.iter().any(|c| c.inner == name));
    }
    alias.columns = columns
        .iter()
        .map(|column| ast::TableAliasColumnDef { name: ident(&column.inner), data_type: None })
        .collect();
    Ok(columns)
}

/// The rows of a set operation are sorted by its columns alone.
fn order_of_union(order: &mut OrderBy, columns: &[Output]) -> SqlResult<()> {
    let OrderByKind::Expressions(items) = &mut order.kind else {
        return Err(SqlError::syntax("syntax error at or near \"ALL\""));
    };
    for item in items {
        match unnested(&item.expr) {
            Expr::Identifier(name) => {
                let name = folded(name);
                let mut found = columns.iter().filter(|column| column.name == name);
                let column = found.next().ok_or_else(|| {
                    let message = format!("column \"{name}\" does not exist");
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                if found.next().is_some() {
                    return Err(ambiguous("ORDER BY", &name));
                }
                item.expr = Expr::Identifier(ident(&column.inner));
            }
            expr => match position(expr, "ORDER BY", columns.len())? {
                Some(_) => {}
                None => {
                    let message = "invalid UNION/INTERSECT/EXCEPT ORDER BY clause";
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_detail(
                            "Only result column names can be used, not expressions or functions.",
                        ));
                }
            },
        }
    }
    Ok(())
}

/// What is within brackets.
pub(super) fn unnested(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => unnested(inner),
        other => other,
    }
}

/// An output name of two columns.
pub(super) fn ambiguous(clause: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("{clause} \"{name}\" is ambiguous"))
}

/// The column, from 0, that a number in ORDER BY or GROUP BY stands for; `None` if the expression
/// is no constant.
pub(super) fn position(expr: &Expr, clause: &str, columns: usize) -> SqlResult<Option<usize>> {
    let (constant, is_negative) = match unnested(expr) {
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => (expr.as_ref(), true),
        _ => (expr, false),
    };
    let Expr::Value(value) = constant else { return Ok(None) };
    let number = match &value.value {
        Value::Number(digits, _) => digits.parse::<usize>().ok(),
        Value::Placeholder(_) => return Ok(None),
        _ if is_negative => return Ok(None),
        _ => None,
    };
    let Some(number) = number else {
        return Err(SqlError::syntax(format!("non-integer constant in {clause}")));
    };
    if is_negative {
        let message = format!("{clause} position -{number} is not in select list");
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    match number.checked_sub(1).filter(|at| *at < columns) {
        Some(at) => Ok(Some(at)),
        None => {
            let message = format!("{clause} position {number} is not in select list");
            Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message))
        }
    }
}
