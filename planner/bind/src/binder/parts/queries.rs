//! The parts of queries.

use std::borrow::Cow;

use quorate_syntax::lacking::refuse_present;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::order::Direction;
use sqlparser::ast;

/// A query with the clauses around its body.
pub struct Query<'q> {
    pub with: Option<&'q ast::With>,
    pub body: &'q ast::SetExpr,
    pub order: &'q [ast::OrderByExpr],
    pub limit: Option<&'q ast::Expr>,
    pub fetch: Option<Cow<'q, ast::Expr>>,
    pub offset: Option<&'q ast::Expr>,
    pub locks: &'q [ast::LockClause],
}

impl<'q> Query<'q> {
    pub fn of(query: &'q ast::Query) -> SqlResult<Self> {
        #[rustfmt::skip]
        let ast::Query {
            with, body, order_by, limit_clause, fetch, locks, for_clause, settings, format_clause,
            pipe_operators,
        } = query;
        refuse_present(&[
            (for_clause.is_some(), "FOR XML, FOR JSON or FOR BROWSE"),
            (settings.is_some(), "SETTINGS"),
            (format_clause.is_some(), "FORMAT"),
            (!pipe_operators.is_empty(), "a pipe operator"),
        ])?;
        let order = match order_by {
            None => &[][..],
            Some(ast::OrderBy {
                kind: ast::OrderByKind::Expressions(items),
                interpolate: None,
            }) => items,
            Some(other) => return Err(SqlError::unsupported(other)),
        };
        let (limit, offset) = match limit_clause {
            None => (None, None),
            Some(ast::LimitClause::LimitOffset { limit, offset, limit_by }) => {
                refuse_present(&[(!limit_by.is_empty(), "LIMIT BY")])?;
                (limit.as_ref(), offset.as_ref().map(|ast::Offset { value, rows: _ }| value))
            }
            Some(_) => return Err(SqlError::syntax("LIMIT #,# syntax is not supported")),
        };
        let one = || Cow::Owned(ast::Expr::value(ast::Value::Number("1".into(), false)));
        // `WITH TIES` reaches the parser as a `LIMIT`.
        let fetch = match fetch {
            None => None,
            Some(ast::Fetch { quantity, with_ties: false, percent: false }) => {
                Some(quantity.as_ref().map_or_else(one, Cow::Borrowed))
            }
            Some(other) => return Err(SqlError::unsupported(other)),
        };
        Ok(Self { with: with.as_ref(), body, order, limit, fetch, offset, locks })
    }
}

/// One `SELECT`.
pub struct Select<'q> {
    pub distinct: Option<&'q ast::Distinct>,
    pub projection: &'q [ast::SelectItem],
    pub from: &'q [ast::TableWithJoins],
    pub selection: Option<&'q ast::Expr>,
    pub group_by: &'q ast::GroupByExpr,
    pub having: Option<&'q ast::Expr>,
    pub named_window: &'q [ast::NamedWindowDefinition],
    pub qualify: Option<&'q ast::Expr>,
}

impl<'q> Select<'q> {
    pub fn of(select: &'q ast::Select) -> SqlResult<Self> {
        #[rustfmt::skip]
        let ast::Select {
            distinct, projection, from, selection, group_by, having, named_window, qualify, into,
            select_modifiers, top, exclude, lateral_views, prewhere, connect_by, cluster_by,
            distribute_by, sort_by, value_table_mode, flavor, select_token: _, optimizer_hints: _,
            top_before_distinct: _, window_before_qualify: _,
        } = select;
        refuse_present(&[
            (into.is_some(), "SELECT INTO in this place"),
            (select_modifiers.is_some(), "a modifier of SELECT"),
            (top.is_some(), "TOP"),
            (exclude.is_some(), "EXCLUDE"),
            (!lateral_views.is_empty(), "LATERAL VIEW"),
            (prewhere.is_some(), "PREWHERE"),
            (!connect_by.is_empty(), "CONNECT BY"),
            (!cluster_by.is_empty(), "CLUSTER BY"),
            (!distribute_by.is_empty(), "DISTRIBUTE BY"),
            (!sort_by.is_empty(), "SORT BY"),
            (value_table_mode.is_some(), "SELECT AS"),
            (*flavor != ast::SelectFlavor::Standard, "FROM before SELECT"),
        ])?;
        let (distinct, selection, having) =
            (distinct.as_ref(), selection.as_ref(), having.as_ref());
        Ok(Self {
            distinct,
            projection,
            from,
            selection,
            group_by,
            having,
            named_window,
            qualify: qualify.as_ref(),
        })
    }
}

/// The value and the direction of an item of `ORDER BY`.
pub fn order_item(item: &ast::OrderByExpr) -> SqlResult<(&ast::Expr, Direction)> {
    let ast::OrderByExpr { expr, options: ast::OrderByOptions { asc, nulls_first }, with_fill } =
        item;
    refuse_present(&[(with_fill.is_some(), "WITH FILL")])?;
    let descending = *asc == Some(false);
    Ok((expr, Direction { descending, nulls_first: nulls_first.unwrap_or(descending) }))
}

/// Refuses the options of a `*`. As in PostgreSQL, an alias has no effect.
pub fn check_wildcard(options: &ast::WildcardAdditionalOptions) -> SqlResult<()> {
    #[rustfmt::skip]
    let ast::WildcardAdditionalOptions {
        opt_ilike, opt_exclude, opt_except, opt_replace, opt_rename, opt_alias: _,
        wildcard_token: _,
    } = options;
    refuse_present(&[
        (opt_ilike.is_some(), "* ILIKE"),
        (opt_exclude.is_some(), "* EXCLUDE"),
        (opt_except.is_some(), "* EXCEPT"),
        (opt_replace.is_some(), "* REPLACE"),
        (opt_rename.is_some(), "* RENAME"),
    ])
}

/// Whether a set operation keeps duplicates.
pub fn keeps_duplicates(quantifier: ast::SetQuantifier) -> SqlResult<bool> {
    match quantifier {
        ast::SetQuantifier::All => Ok(true),
        ast::SetQuantifier::None | ast::SetQuantifier::Distinct => Ok(false),
        ast::SetQuantifier::ByName
        | ast::SetQuantifier::AllByName
        | ast::SetQuantifier::DistinctByName => Err(SqlError::unsupported("BY NAME")),
    }
}
