//! `WITH`: queries that run once, are inlined, recur, or write.

use std::ops::ControlFlow;

use quorate_syntax::lacking::refuse_present;
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, SetExpr};

use super::items::{Attribute, Item, Named, State, Stored};
use super::modify::written_by;
use super::parts::{Alias, keeps_duplicates};
use super::query::{Bound, Output, Tail, columns_of};
use super::walks::Added;
use super::{Binder, error};
use crate::tree::{Col, Cte, CteId, Expr, Kind, Op, Rel, SetOperator};

/// The queries of a statement that take their reader's place. Each makes the plan deeper, so
/// further ones run by themselves.
const INLINED_MAX: usize = 300;

/// Calls a function for each relation that the rest of a statement consists of.
type Rest<'r> = &'r mut dyn FnMut(&mut dyn FnMut(&mut Rel));

fn mentions(query: &ast::Query, name: &str) -> bool {
    let found =
        walk::relations(query, |relation| match super::expr::name_parts(relation).as_slice() {
            [only] if only == name => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
    let hides =
        |with: &ast::With| with.cte_tables.iter().any(|cte| folded(&cte.alias.name) == name);
    found.is_break() && !query.with.as_ref().is_some_and(hides)
}

/// Whether a query stands for `SEARCH` or `CYCLE`.
fn is_clause(cte: &ast::Cte) -> bool {
    cte.alias.name.value == quorate_syntax::clauses::WALK
}

/// The queries of a `WITH RECURSIVE`, each after those that it reads.
fn in_order(with: &ast::With) -> SqlResult<Vec<&ast::Cte>> {
    let ast::With { recursive, cte_tables, with_token: _ } = with;
    let mut left: Vec<&ast::Cte> = cte_tables.iter().filter(|cte| !is_clause(cte)).collect();
    let mut ordered = Vec::new();
    while *recursive && !left.is_empty() {
        let waits = |cte: &ast::Cte| {
            left.iter().any(|other| {
                !std::ptr::eq(cte, *other) && mentions(&cte.query, &folded(&other.alias.name))
            })
        };
        let Some(next) = left.iter().position(|cte| !waits(cte)) else {
            return error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "mutual recursion between WITH items is not implemented",
            );
        };
        ordered.push(left.remove(next));
    }
    ordered.append(&mut left);
    Ok(ordered)
}

fn invalid<T>(name: &str, problem: &str) -> SqlResult<T> {
    error(
        SqlState::INVALID_RECURSION,
        format!("recursive reference to query \"{name}\" must not appear {problem}"),
    )
}

impl Binder<'_> {
    /// Binds the queries of a `WITH`, and brings their names into scope.
    pub(super) fn define(&mut self, with: Option<&ast::With>) -> SqlResult<()> {
        let Some(with) = with else { return Ok(()) };
        let first = self.named.len();
        let is_top = self.levels.is_empty() && first == 0 && !self.reader.is_stored;
        for cte in in_order(with)? {
            let ast::Cte { alias, query, materialized, from, closing_paren_token: _ } = cte;
            refuse_present(&[(from.is_some(), "FROM after a WITH query")])?;
            let (name, id) = (folded(&alias.name), CteId(self.ctes.len()));
            if self.named[first..].iter().any(|named| named.name == name) {
                return error(
                    SqlState::DUPLICATE_ALIAS,
                    format!("WITH query name \"{name}\" specified more than once"),
                );
            }
            self.ctes.push(None);
            let recurs = with.recursive && mentions(query, &name);
            let after =
                with.cte_tables.iter().skip_while(|earlier| !std::ptr::eq(*earlier, cte)).skip(1);
            let clauses: Vec<&ast::Cte> = after.take_while(|cte| is_clause(cte)).collect();
            if !recurs && !clauses.is_empty() {
                return Err(SqlError::syntax("WITH query is not recursive"));
            }
            let (outputs, state) = if is_top && written_by(&query.body).is_some() {
                if recurs {
                    let message = format!(
                        "recursive query \"{name}\" must not contain data-modifying statements"
                    );
                    return error(SqlState::INVALID_RECURSION, message);
                }
                let (modify, outputs) = self.modifying_query(query)?;
                let state = State::Writes(modify.returning.is_some());
                self.writes.push((id, modify));
                (outputs, state)
            } else {
                // The empty level keeps a query within from passing for the top one.
                let place = super::items::Place::plain("WITH");
                let bound = self.in_level(place, |binder| {
                    if recurs {
                        binder.recursive(cte, &clauses, id)
                    } else {
                        binder.typed_query(query)
                    }
                })?;
                let may_inline = *materialized != Some(ast::CteAsMaterialized::Materialized)
                    && !bound.rel.is_volatile();
                self.ctes[id.0] = Some(Cte {
                    rel: bound.rel,
                    outputs: bound.outputs.iter().map(|output| output.expr.clone()).collect(),
                });
                (bound.outputs, State::Ready { may_inline })
            };
            self.named.push(Named {
                outputs: renamed(outputs, alias)?,
                name,
                id,
                state,
                readers: 0,
                hidden: 0,
            });
        }
        Ok(())
    }

    /// Ends the scope of the queries from `first` on. One that has a single reader takes its place.
    pub(super) fn undefine(&mut self, first: usize, rest: Rest<'_>) {
        for Named { id, state, readers, .. } in self.named.split_off(first).into_iter().rev() {
            match (state, readers) {
                (State::Ready { .. }, 0) => self.ctes[id.0] = None,
                (State::Ready { may_inline: true }, 1) if self.inlined < INLINED_MAX => {
                    self.inlined += 1;
                    let mut cte = self.ctes[id.0].take();
                    rest(&mut |rel| inline(rel, id, &mut cte));
                    // A reader in another query that runs once, or in one that writes, leaves it
                    // there.
                    self.ctes[id.0] = cte;
                }
                _ => {}
            }
        }
    }

    /// The rows of the `WITH` query of a name, if there is one.
    pub(super) fn read_named(&mut self, name: &str) -> SqlResult<Option<(Rel, Item)>> {
        let visible = &mut self.named[self.reader.first_named..];
        let Some(named) = visible.iter_mut().rev().find(|named| named.name == name) else {
            return Ok(None);
        };
        named.readers += 1;
        let (id, outputs, hidden) = (named.id, named.outputs.clone(), named.hidden);
        let iteration = match named.state {
            State::Starting => return invalid(name, "within its non-recursive term"),
            State::Recurring(_) if named.readers > 1 => return invalid(name, "more than once"),
            State::Recurring(iteration) => Some(iteration),
            State::Writes(false) => {
                let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
                return error(SqlState::FEATURE_NOT_SUPPORTED, message);
            }
            State::Ready { .. } | State::Writes(true) => None,
        };
        let columns: Vec<Col> = outputs
            .iter()
            .map(|output| self.column_for(&format!("{name}.{}", output.name), &output.expr))
            .collect();
        let attributes = outputs
            .into_iter()
            .zip(&columns)
            .map(|(output, col)| Attribute::new(output.name, self.column(*col)));
        let mut item = Item::new(Some(name.to_owned()), attributes.collect());
        item.system = item.columns.split_off(columns.len() - hidden);
        let cte = self.ctes[id.0].as_ref();
        let outer = cte
            .iter()
            .flat_map(|query| query.rel.outer_columns())
            .map(|col| self.column(col))
            .collect();
        let op = match iteration {
            Some(iteration) => Op::WorkTable { id, columns, iteration: self.column(iteration) },
            None => Op::Cte {
                id,
                columns,
                outer,
                is_volatile: cte.is_some_and(|query| query.rel.is_volatile()),
            },
        };
        Ok(Some((Rel::leaf(op), item)))
    }

    fn recursive(&mut self, cte: &ast::Cte, clauses: &[&ast::Cte], id: CteId) -> SqlResult<Bound> {
        let (name, mut query) = (folded(&cte.alias.name), &*cte.query);
        while let (SetExpr::Query(inner), None) = (&*query.body, &query.with) {
            refuse_tail(query)?;
            query = inner;
        }
        let SetExpr::SetOperation { left, op: ast::SetOperator::Union, set_quantifier, right } =
            &*query.body
        else {
            let message = format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION \
                    [ALL] recursive-term"
            );
            return error(SqlState::INVALID_RECURSION, message);
        };
        refuse_tail(query)?;
        let place = self.named.len();
        self.named.push(Named {
            name: name.clone(),
            id,
            outputs: Vec::new(),
            state: State::Starting,
            readers: 0,
            hidden: 0,
        });
        self.define(query.with.as_ref())?;
        let mut start = self.branch(left).and_then(|bound| self.with_known_types(bound))?;
        let (added, first): (Vec<Added>, Vec<Output>) = self
            .added_columns(clauses, &renamed(start.outputs.clone(), &cte.alias)?)?
            .into_iter()
            .unzip();
        start.outputs.extend(first);
        self.named[place].hidden = added.len();
        let iteration = self.new_column("iteration", PgType::Int8);
        // A later row need not fit the digits that happen to hold the first ones.
        let mut outputs = start.outputs.clone();
        for Output { name, expr } in &mut outputs {
            let (ty, col) = (self.declared_type(expr), self.column_for(name, expr));
            (self.columns[col.index()].ty, self.columns[col.index()].domain) = (ty, None);
            *expr = self.column(col);
        }
        let is_distinct = !keeps_duplicates(*set_quantifier)?;
        self.named[place].state = State::Recurring(iteration);
        let step = self.step(right, (place, &cte.alias), &mut outputs, &added)?;
        check_step(&step.rel, id, &name, is_distinct)?;
        for (number, (first, next)) in (1..).zip(start.outputs.iter().zip(&step.outputs)) {
            self.check_recursive_collation((&name, number), &first.expr, &next.expr)?;
        }
        let lists = self.recursive_outputs(&outputs, [start.outputs, step.outputs], is_distinct)?;
        let op = Op::Recursive {
            id,
            columns: columns_of(&outputs),
            outputs: lists,
            is_distinct,
            iteration,
        };
        let mut rel = Rel { op, inputs: vec![start.rel, step.rel] };
        self.undefine(place + 1, &mut |each| each(&mut rel));
        self.named.pop();
        Ok(Bound { rel, outputs, stored: Stored::default() })
    }

    /// Binds the recursive term of the query at a place among the named ones. If the term needs a
    /// wider type for a column than the first term has, the column gets it and the term is bound
    /// again. PostgreSQL refuses such a query.
    fn step(
        &mut self,
        term: &SetExpr,
        (place, alias): (usize, &ast::TableAlias),
        outputs: &mut [Output],
        added: &[Added],
    ) -> SqlResult<Bound> {
        let (id, first_cte) = (self.named[place].id, self.ctes.len());
        loop {
            self.named[place].outputs = renamed(outputs.to_vec(), alias)?;
            self.named[place].readers = 0;
            let step = self.branch(term)?;
            let step = self.with_added(step, (id, outputs), added)?;
            if step.outputs.len() != outputs.len() {
                return Err(SqlError::syntax(
                    "each UNION query must have the same number of columns",
                ));
            }
            let mut has_widened = false;
            for (column, next) in outputs.iter_mut().zip(&step.outputs) {
                let both = vec![column.expr.clone(), next.expr.clone()];
                let overall = self.unified_column("UNION", String::new(), both)?.1.expr;
                let ty = self.declared_type(&overall);
                if ty != column.expr.ty {
                    let col = self.result_column(&column.name, ty, std::slice::from_ref(&overall));
                    (column.expr, has_widened) = (self.column(col), true);
                }
            }
            if !has_widened {
                return Ok(step);
            }
            self.ctes.truncate(first_cte);
        }
    }

    /// The recursive term with the columns of `SEARCH` and `CYCLE`.
    fn with_added(
        &mut self,
        mut step: Bound,
        (id, all): (CteId, &[Output]),
        added: &[Added],
    ) -> SqlResult<Bound> {
        let count = all.len() - added.len();
        if added.is_empty() || step.outputs.len() != count {
            return Ok(step);
        }
        let Some(columns) = work_table(&step.rel, id) else {
            return error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "with a SEARCH or CYCLE clause, the recursive reference must be at the top level \
                    of its right-hand SELECT",
            );
        };
        let before: Vec<Expr> = columns[count..].iter().map(|col| self.column(*col)).collect();
        let row = step
            .outputs
            .iter()
            .zip(all)
            .map(|(output, column)| self.convert(output.expr.clone(), column.expr.ty, false));
        let row = row.collect::<SqlResult<Vec<_>>>()?;
        for (place, column) in added.iter().enumerate() {
            step.outputs.push(Output {
                name: String::new(),
                expr: self.added_value(column, &row, &before[place..])?,
            });
            step.rel = step.rel.filter(self.goes_on(column, &before[place])?.into_iter().collect());
        }
        Ok(step)
    }

    /// The values of both terms in the types of the outputs.
    fn recursive_outputs(
        &mut self,
        outputs: &[Output],
        [start, step]: [Vec<Output>; 2],
        is_distinct: bool,
    ) -> SqlResult<Vec<Vec<Expr>>> {
        let mut lists = vec![Vec::new(), Vec::new()];
        for (output, (first, next)) in outputs.iter().zip(start.into_iter().zip(step)) {
            let (ty, both) = (output.expr.ty, [first.expr, next.expr]);
            if is_distinct {
                self.check_equality(ty)?;
            }
            for (list, value) in lists.iter_mut().zip(both) {
                list.push(self.convert(value, ty, false)?);
            }
        }
        Ok(lists)
    }
}

fn refuse_tail(query: &ast::Query) -> SqlResult<()> {
    let clause = match Tail::of(query)? {
        tail if !tail.order.is_empty() => "ORDER BY",
        tail if tail.offset.is_some() => "OFFSET",
        tail if tail.count.is_some() => "LIMIT",
        tail if !tail.locks.is_empty() => "FOR UPDATE/SHARE",
        _ => return Ok(()),
    };
    error(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("{clause} in a recursive query is not implemented"),
    )
}

fn renamed(mut outputs: Vec<Output>, alias: &ast::TableAlias) -> SqlResult<Vec<Output>> {
    let alias = Alias::of(alias)?;
    if alias.columns.len() > outputs.len() {
        let (name, has, wants) = (folded(alias.name), outputs.len(), alias.columns.len());
        let message = format!(
            "WITH query \"{name}\" has {has} columns available but {wants} columns specified"
        );
        return error(SqlState::INVALID_COLUMN_REFERENCE, message);
    }
    outputs.iter_mut().zip(&alias.columns).for_each(|(output, name)| output.name = folded(name));
    Ok(outputs)
}

/// Refuses a recursive term that reads the work table where it cannot, or that never ends.
fn check_step(rel: &Rel, id: CteId, name: &str, is_distinct: bool) -> SqlResult<()> {
    let mut top = rel;
    while matches!(top.op, Op::Compute(_)) {
        top = &top.inputs[0];
    }
    // An aggregate without groups returns a row even if the work table is empty.
    if matches!(&top.op, Op::Aggregate { keys, .. } if keys.is_empty())
        && !is_distinct
        && is_direct(&top.inputs[0], id)
    {
        let message = "aggregate functions are not allowed in a recursive query's recursive term";
        return error(SqlState::INVALID_RECURSION, message);
    }
    check_places(rel, id, name)
}

#[recursive::recursive]
fn check_places(rel: &Rel, id: CteId, name: &str) -> SqlResult<()> {
    fn reads(rel: &Rel, id: CteId) -> bool {
        rel.contains(&|op| {
            matches!(op, Op::WorkTable { id: table_id, .. } if *table_id == id)
                || in_subquery(op, id)
        })
    }
    fn in_subquery(op: &Op, id: CteId) -> bool {
        op.exprs().iter().any(|expr| {
            expr.contains(
                &|part| matches!(&part.kind, Kind::Subquery(subquery) if reads(&subquery.rel, id)),
            )
        })
    }
    let has = |place: usize| reads(&rel.inputs[place], id);
    match &rel.op {
        op if in_subquery(op, id) => return invalid(name, "within a subquery"),
        Op::SetOperation(SetOperator::Intersect(true), ..) if has(0) || has(1) => {
            return invalid(name, "within INTERSECT");
        }
        Op::SetOperation(SetOperator::Except(is_all), ..) if has(1) || *is_all && has(0) => {
            return invalid(name, "within EXCEPT");
        }
        _ => {}
    }
    rel.inputs.iter().try_for_each(|input| check_places(input, id, name))
}

/// Whether the work table is an item of the `FROM` clause that a relation is.
fn is_direct(rel: &Rel, id: CteId) -> bool {
    match &rel.op {
        Op::WorkTable { id: table_id, .. } => *table_id == id,
        Op::Filter(_) | Op::Join(..) => rel.inputs.iter().any(|input| is_direct(input, id)),
        _ => false,
    }
}

/// The columns of the work table, if the rows of a relation still have them.
fn work_table(rel: &Rel, id: CteId) -> Option<&[Col]> {
    match &rel.op {
        Op::WorkTable { id: table_id, columns, .. } if *table_id == id => Some(columns),
        Op::Filter(_) | Op::Join(..) | Op::Compute(_) | Op::Window(..) => {
            rel.inputs.iter().find_map(|input| work_table(input, id))
        }
        _ => None,
    }
}

/// Puts a query in the place of its reader.
#[recursive::recursive]
fn inline(rel: &mut Rel, id: CteId, cte: &mut Option<Cte>) {
    if let Op::Cte { id: cte_id, columns, .. } = &rel.op
        && let Some(Cte { rel: rows, outputs }) = cte.take_if(|_| *cte_id == id)
    {
        *rel = rows.compute(columns.iter().copied().zip(outputs).collect());
        return;
    }
    // Inside a subquery or a recursion it might run many times, so it stays as it is there.
    let inputs = if matches!(rel.op, Op::Recursive { .. }) {
        &mut rel.inputs[..1]
    } else {
        &mut rel.inputs[..]
    };
    inputs.iter_mut().for_each(|input| inline(input, id, cte));
}
