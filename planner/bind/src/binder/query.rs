//! Queries: their `WITH`, set operations and `VALUES`.

use std::borrow::Cow;

use quorate_catalog::ObjectId;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, SetExpr};

pub(super) use super::items::Output;
use super::items::{Attribute, Item, Place, Stored};
use super::parts::{Query, keeps_duplicates};
use super::select::Listed;
use super::{Binder, error};
use crate::tree::{Col, Cols, Expr, Op, Rel, SetOperator};

/// How deep the operators of a query may be, with those of its views and subqueries.
const DEPTH_MAX: usize = 4_000;

/// A bound query. Each output is a column of its rows, or a literal or parameter without a type.
#[derive(Debug)]
pub(super) struct Bound {
    pub rel: Rel,
    pub outputs: Vec<Output>,
    pub stored: Stored,
}

impl Bound {
    /// The table and the key of the one stored row behind each row.
    pub fn only_table(&self) -> Option<(ObjectId, Col)> {
        match (self.stored.obstacle, self.stored.rows.as_slice()) {
            (None, [row]) => Some((row.table, row.key)),
            _ => None,
        }
    }

    pub fn into_item(self) -> (Rel, Item) {
        let columns = self
            .outputs
            .into_iter()
            .map(|output| Attribute::new(output.name, output.expr))
            .collect();
        (self.rel, Item { stored: self.stored, ..Item::new(None, columns) })
    }
}

/// The clauses after the body of a query.
#[derive(Default, Clone)]
pub(super) struct Tail<'q> {
    pub order: &'q [ast::OrderByExpr],
    pub count: Option<Cow<'q, ast::Expr>>,
    pub offset: Option<&'q ast::Expr>,
    pub locks: &'q [ast::LockClause],
}

impl<'q> Tail<'q> {
    /// Adds the clauses of a query. Brackets around a query do not separate its clauses.
    fn with(mut self, query: &Query<'q>) -> SqlResult<Self> {
        fn once(is_set: bool, clause: &str) -> SqlResult<()> {
            if is_set {
                Err(SqlError::syntax(format!("multiple {clause} clauses not allowed")))
            } else {
                Ok(())
            }
        }
        if !query.order.is_empty() {
            self.order = once(!self.order.is_empty(), "ORDER BY").map(|()| query.order)?;
        }
        for count in query.limit.map(Cow::Borrowed).into_iter().chain(query.fetch.clone()) {
            once(self.count.replace(count).is_some(), "LIMIT")?;
        }
        if let Some(offset) = query.offset {
            once(self.offset.replace(offset).is_some(), "OFFSET")?;
        }
        if !query.locks.is_empty() {
            self.locks = query.locks;
        }
        Ok(self)
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
            && self.count.is_none()
            && self.offset.is_none()
            && self.locks.is_empty()
    }

    pub fn of(query: &'q ast::Query) -> SqlResult<Self> {
        Self::default().with(&Query::of(query)?)
    }
}

/// The operator of a set operation, its name, and whether duplicates are dropped afterwards.
fn operator_of(op: ast::SetOperator, is_all: bool) -> (SetOperator, &'static str, bool) {
    match op {
        ast::SetOperator::Union => (SetOperator::Append, "UNION", !is_all),
        ast::SetOperator::Intersect => (SetOperator::Intersect(is_all), "INTERSECT", false),
        ast::SetOperator::Except | ast::SetOperator::Minus => {
            (SetOperator::Except(is_all), "EXCEPT", false)
        }
    }
}

impl Binder<'_> {
    pub(super) fn query(&mut self, query: &ast::Query) -> SqlResult<Bound> {
        let bound = self.query_with(query, Tail::default())?;
        self.note_outputs(query, bound.outputs.iter().map(|output| output.expr.ty));
        Ok(bound)
    }

    #[recursive::recursive]
    fn query_with<'q>(&mut self, query: &'q ast::Query, outer: Tail<'q>) -> SqlResult<Bound> {
        let query = Query::of(query)?;
        let (tail, first) = (outer.with(&query)?, self.named.len());
        self.define(query.with)?;
        let mut bound = self.body(query.body, tail)?;
        self.undefine(first, &mut |each| each(&mut bound.rel));
        // The parser's limits keep a statement with few relations shallow.
        if self.columns.len() + self.accesses.len() > 200 && bound.rel.depth() > DEPTH_MAX {
            let message = format!("the statement has more than {DEPTH_MAX} levels of operators");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(bound)
    }

    /// A query all of whose outputs are columns: an untyped one is text.
    pub(super) fn typed_query(&mut self, query: &ast::Query) -> SqlResult<Bound> {
        let bound = self.query(query)?;
        self.with_known_types(bound)
    }

    /// Gives an output that repeats another a column of its own. A grouping set may have only one.
    pub(super) fn with_distinct_columns(&mut self, mut bound: Bound) -> Bound {
        let (mut seen, mut values) = (Cols::new(), Vec::new());
        for Output { name, expr } in &mut bound.outputs {
            if expr.as_column().is_some_and(|col| !seen.insert(col)) {
                let col = self.column_for(name, expr);
                values.push((col, std::mem::replace(expr, self.column(col))));
            }
        }
        Bound { rel: bound.rel.compute(values), ..bound }
    }

    pub(super) fn with_known_types(&mut self, mut bound: Bound) -> SqlResult<Bound> {
        let mut values = Vec::new();
        for Output { name, expr } in
            bound.outputs.iter_mut().filter(|output| output.expr.ty == PgType::Unknown)
        {
            let value = self.known(std::mem::take(expr))?;
            let col = self.column_for(name, &value);
            *expr = self.column(col);
            values.push((col, value));
        }
        Ok(Bound { rel: bound.rel.compute(values), ..bound })
    }

    #[recursive::recursive]
    pub(super) fn body<'q>(&mut self, body: &'q SetExpr, tail: Tail<'q>) -> SqlResult<Bound> {
        match body {
            SetExpr::Select(select) => self
                .in_level(Place::plain("FROM clause of their own query level"), |binder| {
                    binder.select(select, &tail)
                }),
            SetExpr::Query(query) => self.query_with(query, tail),
            SetExpr::Values(values) => {
                let bound = self.in_level(Place::list("VALUES"), |binder| binder.values(values))?;
                self.with_tail(bound, &tail, "*VALUES*")
            }
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let sides = [self.branch(left)?, self.branch(right)?];
                let bound = self.set_operation(*op, *set_quantifier, sides)?;
                self.with_tail(bound, &tail, "")
            }
            SetExpr::Table(_) => Err(SqlError::syntax("syntax error at or near \"TABLE\"")),
            _ => error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "WITH clause containing a data-modifying statement must be at the top level",
            ),
        }
    }

    /// One side of a set operation.
    pub(super) fn branch(&mut self, side: &SetExpr) -> SqlResult<Bound> {
        if let SetExpr::Query(query) = side
            && !query.locks.is_empty()
        {
            return error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT",
            );
        }
        self.body(side, Tail::default())
    }

    /// Orders and limits `VALUES`, which has a name, or a set operation, which has none.
    fn with_tail(&mut self, bound: Bound, tail: &Tail<'_>, name: &str) -> SqlResult<Bound> {
        if tail.is_empty() {
            return Ok(bound);
        }
        self.in_level(Place::with_sets("ORDER BY"), |binder| {
            let mut list = Listed::of(bound.outputs.clone());
            let (rel, item) = bound.into_item();
            let item = binder.adopt(Item { name: Some(name.to_owned()), ..item });
            binder.level().items.push(item);
            let finish = binder.order_and_distinct(tail, None, &mut list)?;
            let is_listed = |expr: &ast::OrderByExpr| {
                matches!(
                    super::expr::unnested(&expr.expr),
                    ast::Expr::Identifier(_) | ast::Expr::Value(_)
                )
            };
            if name.is_empty() && !tail.order.iter().all(is_listed) {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
                )
                .with_detail(
                    "Only result column names can be used, not expressions or functions.",
                ));
            }
            let obstacle = if name.is_empty() { "UNION/INTERSECT/EXCEPT" } else { "VALUES" };
            binder.finished(rel, list, finish, (tail, Some(obstacle)))
        })
    }

    fn values(&mut self, values: &ast::Values) -> SqlResult<Bound> {
        let ast::Values { rows: listed, explicit_row: _, value_keyword: _ } = values;
        let mut columns: Vec<Vec<Expr>> = Vec::new();
        for (number, row) in listed.iter().enumerate() {
            let mut cells = Vec::new();
            for cell in &row.content {
                cells.extend(self.expanded(cell)?.into_iter().map(|output| output.expr));
            }
            if number == 0 {
                columns.resize(cells.len(), Vec::new());
            } else if cells.len() != columns.len() {
                return Err(SqlError::syntax("VALUES lists must all be the same length"));
            }
            columns.iter_mut().zip(cells).for_each(|(column, cell)| column.push(cell));
        }
        let (mut rows, mut outputs) = (vec![Vec::new(); listed.len()], Vec::new());
        for (number, cells) in (1..).zip(columns) {
            let (cells, output) =
                self.unified_column("VALUES", format!("column{number}"), cells)?;
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell));
            outputs.push(output);
        }
        Ok(Bound {
            rel: Rel::leaf(Op::Values(columns_of(&outputs), rows)),
            outputs,
            stored: Stored::default(),
        })
    }

    /// A new column for values of several rows or queries, and the values in its type.
    pub(super) fn unified_column(
        &mut self,
        what: &str,
        name: String,
        values: Vec<Expr>,
    ) -> SqlResult<(Vec<Expr>, Output)> {
        let declared: Vec<PgType> = values
            .iter()
            .map(|expr| if expr.ty == PgType::Unknown { expr.ty } else { self.declared_type(expr) })
            .collect();
        let domain = self.shared_domain(&values);
        let (values, ty) = self.unify(what, values)?;
        let col = self.result_column(&name, ty, &values);
        self.columns[col.index()].domain = domain;
        if declared.iter().all(|known| *known == ty) {
            self.facts[col.index()].declared = ty;
        }
        Ok((values, Output { name, expr: self.column(col) }))
    }

    pub(super) fn set_operation(
        &mut self,
        op: ast::SetOperator,
        quantifier: ast::SetQuantifier,
        [left, right]: [Bound; 2],
    ) -> SqlResult<Bound> {
        let (operator, word, is_distinct) = operator_of(op, keeps_duplicates(quantifier)?);
        if left.outputs.len() != right.outputs.len() {
            return Err(SqlError::syntax(format!(
                "each {word} query must have the same number of columns"
            )));
        }
        let (mut lists, mut outputs) = (vec![Vec::new(), Vec::new()], Vec::new());
        for (first, second) in left.outputs.into_iter().zip(right.outputs) {
            let mut sides = [first.expr, second.expr];
            let conflict = self.conflict_of_sides(&mut sides);
            let (values, output) = self.unified_column(word, first.name, sides.into())?;
            if let Some(col) = output.expr.as_column() {
                self.facts[col.index()].is_indeterminate = conflict.is_some();
            }
            if is_distinct || operator != SetOperator::Append {
                conflict.map_or(Ok(()), Err)?;
                self.check_equality(output.expr.ty)?;
                let derived = self.common_collation(values.iter());
                if let Some(rival) = derived.rival.filter(|_| self.reader.depth == 0) {
                    return Err(super::derivation::mismatch(derived, rival));
                }
            }
            lists.iter_mut().zip(values).for_each(|(list, value)| list.push(value));
            outputs.push(output);
        }
        let op = Op::SetOperation(operator, columns_of(&outputs), lists);
        let mut rel = Rel { op, inputs: vec![left.rel, right.rel] };
        if is_distinct {
            rel =
                rel.then(Op::Distinct(outputs.iter().map(|output| output.expr.clone()).collect()));
        }
        Ok(Bound {
            rel,
            outputs,
            stored: Stored { rows: Vec::new(), obstacle: Some("UNION/INTERSECT/EXCEPT") },
        })
    }
}

pub(super) fn columns_of(outputs: &[Output]) -> Vec<Col> {
    outputs.iter().filter_map(|output| output.expr.as_column()).collect()
}
