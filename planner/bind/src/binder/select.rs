//! One `SELECT`, and the clauses that may follow any query.

use quorate_catalog::kv::{LockWait, RowLock};
use quorate_catalog::policies::PolicyCommand;
use quorate_syntax::locking::Clause;
use quorate_syntax::names::{column_name, folded};
use quorate_syntax::spelling::WITH_TIES;
use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::order::Direction;
use sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind};

use super::expr::unnested;
use super::grouping::{Grouping, values_of};
use super::items::{At, Level, Place, Stored};
use super::parts::{Select, check_wildcard, order_item};
use super::query::{Bound, Output, Tail};
use super::{Binder, error};
use crate::tree::{Col, Cols, Expr, JoinKind, Op, Rel, SetCall, SortKey};

/// Columns that a result may have (PostgreSQL's limit).
const OUTPUTS_MAX: usize = 1664;

/// A select list, with the syntax of the items that are single expressions.
#[derive(Default)]
pub(super) struct Listed<'q> {
    pub outputs: Vec<Output>,
    written: Vec<Option<&'q ast::Expr>>,
}

impl Listed<'_> {
    /// The output that an item of a clause means by its name, its number or its text.
    pub fn place_named(&self, expr: &ast::Expr, clause: &str) -> SqlResult<Option<usize>> {
        Ok(match (unnested(expr), super::literals::signed_number(expr)) {
            (ast::Expr::Identifier(name), _) => {
                let name = folded(name);
                let mut named =
                    self.outputs.iter().enumerate().filter(|(_, output)| output.name == name);
                let first = named.next();
                if named
                    .any(|(_, output)| first.is_some_and(|(_, first)| first.expr != output.expr))
                {
                    return Err(SqlError::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("{clause} \"{name}\" is ambiguous"),
                    )
                    .about(Mention::Name, &name));
                }
                first.map(|(place, _)| place)
            }
            (_, Some(digits)) if let Ok(number) = digits.parse::<i32>() => {
                let place = usize::try_from(i64::from(number) - 1)
                    .ok()
                    .filter(|place| *place < self.outputs.len());
                let message = || format!("{clause} position {number} is not in select list");
                Some(
                    place.ok_or_else(|| {
                        SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message())
                    })?,
                )
            }
            (ast::Expr::Value(value), _) if matches!(value.value, ast::Value::Placeholder(_)) => {
                None
            }
            (ast::Expr::Value(_), _) | (_, Some(_)) => {
                return Err(SqlError::syntax(format!("non-integer constant in {clause}")));
            }
            // Bound twice, a subquery would have other columns and so not be equal to itself.
            (wanted, _) => self
                .written
                .iter()
                .position(|written| written.is_some_and(|other| unnested(other) == wanted)),
        })
    }

    pub fn of(outputs: Vec<Output>) -> Self {
        Self { written: vec![None; outputs.len()], outputs }
    }
}

/// What is done to the rows of a query once its values can be computed.
#[derive(Default)]
pub(super) struct Finish {
    order: Vec<SortKey>,
    /// The keys of `DISTINCT`, and whether they are those of `DISTINCT ON`.
    distinct: Option<(Vec<Expr>, bool)>,
}

impl Binder<'_> {
    pub(super) fn select_list<'q>(&mut self, items: &'q [SelectItem]) -> SqlResult<Listed<'q>> {
        let mut list = Listed::default();
        for item in items {
            let (outputs, written) = match item {
                SelectItem::UnnamedExpr(ast::Expr::Identifier(name))
                    if name.value == quorate_syntax::spelling::NO_COLUMNS =>
                {
                    continue;
                }
                SelectItem::UnnamedExpr(expr) => (self.expanded(expr)?, Some(expr)),
                SelectItem::ExprWithAlias { expr, alias } => match self.expanded(expr)? {
                    mut one if one.len() == 1 && column_name(expr) != "*" => {
                        one[0].name = folded(alias);
                        (one, Some(expr))
                    }
                    several => (several, None),
                },
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    options,
                ) => (check_wildcard(options).and_then(|()| self.star(name))?, None),
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::Expr(row),
                    options,
                ) => {
                    check_wildcard(options)?;
                    (self.expr(row).and_then(|row| self.all_fields(row))?, None)
                }
                SelectItem::Wildcard(options) => {
                    let at = At(options.wildcard_token.0.span.start.line);
                    (check_wildcard(options).and_then(|()| self.all_columns(at))?, None)
                }
                SelectItem::ExprWithAliases { expr: _, aliases: _ } => {
                    return Err(SqlError::syntax("syntax error at or near \"(\""));
                }
            };
            if let Some(ast::Expr::Cast { data_type, kind: _, expr: _, array: _, format: _ }) =
                written.map(unnested)
                && self.domain_named(data_type).is_none()
            {
                outputs.iter().for_each(|output| self.leave_domain(&output.expr));
            }
            list.written.extend(outputs.iter().map(|_| written.filter(|_| outputs.len() == 1)));
            list.outputs.extend(outputs);
        }
        if list.outputs.len() > OUTPUTS_MAX {
            return error(
                SqlState::TOO_MANY_COLUMNS,
                format!("target lists can have at most {OUTPUTS_MAX} entries"),
            );
        }
        Ok(list)
    }

    fn all_columns(&mut self, at: At) -> SqlResult<Vec<Output>> {
        let items = &self.level().items;
        if items.is_empty() {
            return Err(SqlError::syntax("SELECT * with no tables specified is not valid"));
        }
        let columns: Vec<_> = items
            .iter()
            .filter(|item| !item.is_joined)
            .flat_map(|item| item.columns.clone())
            .collect();
        self.note_star(at, &columns);
        Ok(columns
            .iter()
            .map(|attribute| Output { name: attribute.name.clone(), expr: self.read(attribute) })
            .collect())
    }

    /// An item of `ORDER BY`, `GROUP BY` or `DISTINCT ON`: an output's name or number, or else an
    /// expression.
    pub(super) fn listed_or_new(
        &mut self,
        expr: &ast::Expr,
        list: &mut Listed<'_>,
        clause: &str,
    ) -> SqlResult<Expr> {
        let place = list.place_named(expr, clause)?;
        let Some(place) = place else { return self.expr(expr) };
        self.note_listed(expr, place);
        let output = &mut list.outputs[place].expr;
        *output = self.known(std::mem::take(output))?;
        Ok(output.clone())
    }

    #[recursive::recursive]
    pub(super) fn select(&mut self, select: &ast::Select, tail: &Tail<'_>) -> SqlResult<Bound> {
        let select = Select::of(select)?;
        let mut rel = self.from(select.from)?;
        if let Some(condition) = select.selection {
            let (place, clause) = match std::mem::take(&mut self.filter_is_policy) {
                true => ("policy expressions", "POLICY"),
                false => ("WHERE", "WHERE"),
            };
            let condition =
                self.in_place(Place::plain(place), |binder| binder.condition(condition, clause))?;
            rel = rel.filter(condition.conjuncts());
        }
        let first_cte = self.ctes.len();
        self.level().place = Place::SELECT;
        self.define_windows(select.named_window)?;
        let mut list = self.select_list(select.projection)?;
        let having = select
            .having
            .map(|expr| self.in_place(Place::HAVING, |binder| binder.condition(expr, "HAVING")));
        let mut having = having.transpose()?;
        let qualify = select.qualify.map(|condition| self.qualify(condition, select.projection));
        let mut qualify = qualify.transpose()?;
        self.separate_keys(select.group_by, &mut list);
        let mut finish = self.order_and_distinct(tail, select.distinct, &mut list)?;
        let grouping = self.group_by(select.group_by, &mut list)?;
        let level = self.level();
        let is_grouped = grouping.is_some()
            || having.is_some()
            || !level.aggregates.is_empty()
            || !level.groupings.is_empty();
        let mut sets = std::mem::take(&mut level.sets);
        let mut windows = window_operators(level);
        let obstacle = [
            (finish.distinct.is_some(), "DISTINCT clause"),
            (grouping.is_some(), "GROUP BY clause"),
            (having.is_some(), "HAVING clause"),
            (is_grouped, "aggregate functions"),
            (!windows.is_empty(), "window functions"),
            (!sets.is_empty(), "set-returning functions in the target list"),
        ];
        let obstacle = obstacle.into_iter().find_map(|(has, what)| has.then_some(what));
        if is_grouped {
            let grouping =
                grouping.unwrap_or(Grouping { keys: Vec::new(), sets: vec![Vec::new()] });
            rel = self.with_sets(
                rel,
                take_sets(&mut sets, grouping.keys.iter().flat_map(Expr::columns).collect()),
            );
            let mut listed: Vec<&mut Expr> = values_of(&mut list.outputs).collect();
            listed.extend(finish.order.iter_mut().map(|key| &mut key.expr));
            listed.extend(finish.distinct.iter_mut().flat_map(|(keys, _)| keys));
            let mut above: Vec<&mut Expr> = having.iter_mut().chain(&mut qualify).collect();
            above.extend(sets.iter_mut().flat_map(|call| &mut call.args));
            above.extend(windows.iter_mut().flat_map(Op::exprs_mut));
            rel = self.aggregated(rel, grouping, [listed, above], first_cte)?;
            rel = rel.filter(having.map(Expr::conjuncts).unwrap_or_default());
        }
        self.level().sets = sets;
        rel = windows
            .into_iter()
            .fold(rel, Rel::then)
            .filter(qualify.map(Expr::conjuncts).unwrap_or_default());
        self.finished(rel, list, finish, (tail, obstacle))
    }

    pub(super) fn order_and_distinct(
        &mut self,
        tail: &Tail<'_>,
        distinct: Option<&ast::Distinct>,
        list: &mut Listed<'_>,
    ) -> SqlResult<Finish> {
        let mut order = Vec::new();
        let mut sorted = Vec::new();
        for item in tail.order {
            let (expr, direction) = order_item(item)?;
            let expr = self.listed_or_new(expr, list, "ORDER BY")?;
            self.check_has_order(&expr)?;
            order.push(self.sort_key(expr.clone(), direction)?);
            sorted.push(self.known(expr)?);
        }
        let invalid = |message| error(SqlState::INVALID_COLUMN_REFERENCE, message);
        let distinct = match distinct {
            None | Some(ast::Distinct::All) => None,
            Some(ast::Distinct::Distinct) => {
                for output in values_of(&mut list.outputs) {
                    *output = self.known(std::mem::take(output))?;
                }
                if !sorted.iter().all(|key| list.outputs.iter().any(|output| output.expr == *key)) {
                    return invalid(
                        "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                    );
                }
                Some((list.outputs.iter().map(|output| output.expr.clone()).collect(), false))
            }
            Some(ast::Distinct::On(items)) => {
                let key = |expr| {
                    self.listed_or_new(expr, list, "DISTINCT ON")
                        .and_then(|bound| self.known(bound))
                };
                let keys: Vec<Expr> = items.iter().map(key).collect::<SqlResult<_>>()?;
                let leading = sorted.iter().take_while(|expr| keys.contains(expr)).count();
                for key in keys.iter().filter(|key| !sorted[..leading].contains(key)) {
                    if leading < sorted.len() {
                        return invalid(
                            "SELECT DISTINCT ON expressions must match initial ORDER BY \
                                expressions",
                        );
                    }
                    order.push(self.sort_key(key.clone(), Direction::default())?);
                }
                Some((keys, true))
            }
        };
        distinct
            .iter()
            .flat_map(|(keys, _)| keys)
            .try_for_each(|key: &Expr| self.check_equality(key.ty))?;
        Ok(Finish { order, distinct })
    }

    /// Computes the values of a query, then applies `DISTINCT`, the order, locks and limits.
    /// `obstacle` is the construct that keeps its rows from being locked.
    pub(super) fn finished(
        &mut self,
        mut rel: Rel,
        Listed { mut outputs, .. }: Listed<'_>,
        Finish { mut order, mut distinct }: Finish,
        (tail, obstacle): (&Tail<'_>, Option<&'static str>),
    ) -> SqlResult<Bound> {
        let mut sets = std::mem::take(&mut self.level().sets);
        let mut keys: Vec<&mut Expr> = order.iter_mut().map(|key| &mut key.expr).collect();
        keys.extend(distinct.iter_mut().flat_map(|(keys, _)| keys));
        // As in PostgreSQL, what is volatile, costly or a set is computed after the sort if it can
        // be.
        let set_columns: Cols = sets.iter().map(|call| call.column).collect();
        let has_set =
            |expr: &Expr| !set_columns.is_empty() && !expr.columns().is_disjoint(&set_columns);
        if tail.order.is_empty() && !keys.is_empty() || keys.iter().any(|key| has_set(key)) {
            rel = self.with_sets(rel, std::mem::take(&mut sets));
        }
        let mut early = Vec::new();
        let mut late = Vec::new();
        let mut may_follow_change = false;
        for Output { name, expr } in &mut outputs {
            // Without a sort, a value sees the settings that the values before it have changed.
            may_follow_change |=
                keys.is_empty() && self.calls.may_configure() && expr.is_volatile();
            let is_late = !sets.is_empty() && has_set(expr)
                || expr.is_volatile()
                || expr.has_subquery()
                || may_follow_change && expr.as_column().is_none();
            let is_key = keys.iter().any(|key| **key == *expr);
            if expr.ty != PgType::Unknown {
                self.materialize(
                    name,
                    expr,
                    if is_late && !is_key { &mut late } else { &mut early },
                    false,
                );
            }
        }
        for key in keys {
            self.materialize("key", key, &mut early, true);
        }
        rel = rel.compute(early);
        let ties = order.iter().map(|key| key.expr.clone()).collect();
        if let Some((keys, _)) = distinct.take_if(|(_, is_on)| !*is_on) {
            rel = rel.then(Op::Distinct(keys));
        }
        if !order.is_empty() {
            rel = rel.then(Op::Sort(self.ordered_keys(order)?));
        }
        if let Some((keys, _)) = distinct {
            rel = rel.then(Op::Distinct(keys));
        }
        rel = self.with_sets(rel, sets);
        rel = self.locked(rel.compute(late), tail.locks, obstacle)?;
        let mut stored = Stored { obstacle, ..Stored::default() };
        for item in &self.level().items {
            stored.rows.extend(&item.stored.rows);
            stored.obstacle = stored.obstacle.or(item.stored.obstacle);
        }
        Ok(Bound { rel: self.limited(rel, tail, ties)?, outputs, stored })
    }

    /// Replaces an expression by a column of the current query that has its value. `may_share`
    /// permits the column of an equal volatile expression.
    fn materialize(
        &mut self,
        name: &str,
        expr: &mut Expr,
        values: &mut Vec<(Col, Expr)>,
        may_share: bool,
    ) {
        if expr
            .as_column()
            .is_some_and(|col| self.facts[col.index()].level + 1 == self.levels.len())
        {
            return;
        }
        let known = values
            .iter()
            .find(|(_, known)| known == expr)
            .filter(|_| may_share)
            .map(|(col, _)| *col);
        let col = known.unwrap_or_else(|| self.column_for(name, expr));
        let value = std::mem::replace(expr, self.column(col));
        values.extend(known.is_none().then_some((col, value)));
    }

    fn limited(&mut self, rel: Rel, tail: &Tail<'_>, ties: Vec<Expr>) -> SqlResult<Rel> {
        let tied = tail.count.as_ref().and_then(|expr| super::calls::argument_of(expr, WITH_TIES));
        if tied.is_some() && ties.is_empty() {
            return Err(SqlError::syntax("WITH TIES cannot be specified without ORDER BY clause"));
        }
        if let Some(ast::Expr::Value(count)) = tied.as_deref().map(unnested)
            && count.value == ast::Value::Null
            && self.is_strict()
        {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return error(SqlState::INVALID_ROW_COUNT_IN_LIMIT, message);
        }
        let mut bind = |expr: Option<&ast::Expr>, clause: &'static str| {
            let Some(expr) = expr else { return Ok(Expr::null(PgType::Int8)) };
            let value = self.in_place(Place::plain(clause), |binder| binder.expr(expr))?;
            self.refuse_own_columns(&value, clause)?;
            self.argument(value, PgType::Int8, clause)
        };
        let offset = bind(tail.offset, "OFFSET")?;
        let count = bind(tied.as_deref().or(tail.count.as_deref()), "LIMIT")?;
        Ok(match (&tail.count, tail.offset) {
            (None, None) => rel,
            _ => rel.then(Op::Limit {
                count,
                offset,
                ties: if tied.is_some() { ties } else { Vec::new() },
            }),
        })
    }

    fn locked(
        &mut self,
        mut rel: Rel,
        clauses: &[ast::LockClause],
        obstacle: Option<&str>,
    ) -> SqlResult<Rel> {
        let mut locks: Vec<(Expr, RowLock)> = Vec::new();
        for Clause { table, strength, wait } in clauses.iter().map(Clause::of) {
            let word = strength.clause();
            let items = self
                .level()
                .items
                .iter()
                .filter(|item| item.name.is_some() && (table.is_none() || item.name == table));
            let items: Vec<Stored> = items.map(|item| item.stored.clone()).collect();
            if let Some(what) = obstacle.or(items.iter().find_map(|stored| stored.obstacle)) {
                let message = match what.starts_with("the ") {
                    true => format!("{word} cannot be applied to {what}"),
                    false => format!("{word} is not allowed with {what}"),
                };
                return error(SqlState::FEATURE_NOT_SUPPORTED, message);
            }
            if let (Some(table), true) = (&table, items.is_empty()) {
                let message =
                    format!("relation \"{table}\" in {word} clause not found in FROM clause");
                return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
                    .about(Mention::Relation, table));
            }
            for row in items.iter().flat_map(|stored| &stored.rows) {
                let table = self.context.catalog.table_by_id(row.table);
                if let Some(view) = table.filter(|table| table.materialized.is_some()) {
                    let name = view.name.local();
                    let message = format!("cannot lock rows in materialized view \"{name}\"");
                    return error(SqlState::WRONG_OBJECT_TYPE, message);
                }
                self.lock_access(row.access);
                self.admit(&mut rel, row.key, PolicyCommand::Update)?;
                self.locks = self.locks.max(Some(strength));
                let key = self.column(row.key);
                match locks.iter_mut().find(|(expr, _)| *expr == key) {
                    Some((_, held)) => {
                        held.strength = held.strength.max(strength);
                        held.wait = if [held.wait, wait].contains(&LockWait::NoWait) {
                            LockWait::NoWait
                        } else {
                            held.wait.max(wait)
                        };
                    }
                    None => locks.push((key, RowLock::of_query(strength, wait))),
                }
            }
        }
        Ok(if locks.is_empty() { rel } else { rel.then(Op::Lock(locks)) })
    }
}

/// Takes the calls out of `sets` that some columns need.
fn take_sets(sets: &mut Vec<SetCall>, mut needed: Cols) -> Vec<SetCall> {
    for call in sets.iter().rev() {
        if needed.contains(&call.column) {
            needed.extend(call.args.iter().flat_map(Expr::columns));
        }
    }
    sets.extract_if(.., |call| needed.contains(&call.column)).collect()
}

impl Binder<'_> {
    /// Joins each row with the results of set-returning functions. Calls of one depth run side by
    /// side.
    pub(super) fn with_sets(&mut self, mut rel: Rel, mut sets: Vec<SetCall>) -> Rel {
        while !sets.is_empty() {
            let waiting: Cols = sets.iter().map(|call| call.column).collect();
            let is_ready = |call: &mut SetCall| {
                call.args.iter().all(|arg| arg.columns().is_disjoint(&waiting))
            };
            let mut ready: Vec<SetCall> = sets.extract_if(.., is_ready).collect();
            // A volatile argument is computed for each row, even if it reads no column.
            let mut values = Vec::new();
            let args = ready.iter_mut().flat_map(|call| &mut call.args).flat_map(|arg| {
                match arg.as_set_routine() {
                    Some(_) => &mut arg.args[..],
                    None => std::slice::from_mut(arg),
                }
            });
            for arg in args.filter(|arg| arg.is_volatile()) {
                let col = self.column_for("argument", arg);
                values.push((col, std::mem::replace(arg, self.column(col))));
            }
            let results = Rel::leaf(Op::Sets(ready, None));
            rel = rel.compute(values).join(JoinKind::Inner, results, Vec::new());
        }
        rel
    }
}

/// Takes the calls of window functions out of a query, as one operator for each window.
fn window_operators(level: &mut Level) -> Vec<Op> {
    let keys = std::mem::take(&mut level.window_keys);
    let mut calls = std::mem::take(&mut level.windows);
    let mut operators = Vec::from_iter((!keys.is_empty()).then_some(Op::Compute(keys)));
    while let Some((_, window, _)) = calls.last().cloned() {
        let over_it = calls.extract_if(.., |(_, other, _)| *other == window);
        let over_it = over_it.map(|(col, _, call)| (col, call)).collect();
        operators.push(Op::Window(window, over_it));
    }
    operators
}
