//! Calls of aggregates. The query that an aggregate belongs to computes it, and the expression
//! reads its result as a column.

use quorate_functions::aggregates;
use quorate_functions::resolve::postgres;
use quorate_syntax::lacking::refuse_present;
use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::can_be_key;
use quorate_types::order::Direction;
use sqlparser::ast;

use super::items::Place;
use super::parts::{Call, order_item};
use super::sharing::share;
use super::{Binder, error};
use crate::tree::{AggregateCall, Cols, Expr, Fold, Kind, SortKey};

/// Aggregates of an ordered set. The registry has them as functions of a sorted array.
pub(super) fn is_ordered_set(name: &str) -> bool {
    matches!(name, "mode" | "percentile_cont" | "percentile_disc")
}

/// Refuses what only an aggregate may have.
pub(super) fn refuse_clauses(name: &str, call: &Call<'_>) -> SqlResult<()> {
    let clause = match call.aggregate_clause() {
        _ if call.has_star() => format!("{name}(*)"),
        Some(clause) => clause.to_owned(),
        None => return Ok(()),
    };
    error(
        SqlState::WRONG_OBJECT_TYPE,
        format!("{clause} specified, but {name} is not an aggregate function"),
    )
}

/// Refuses a type that cannot be sorted or grouped. `operator` says which is needed. Unlike in
/// PostgreSQL, `json` can, by its text.
fn check_key(ty: PgType, operator: &str) -> SqlResult<()> {
    if can_be_key(ty) || ty == PgType::Json {
        return Ok(());
    }
    let message = format!("could not identify an {operator} operator for type {}", ty.sql_name());
    error(SqlState::UNDEFINED_FUNCTION, message)
}

/// The error for an untyped argument of a polymorphic function.
pub(super) fn untyped() -> SqlError {
    SqlError::new(
        SqlState::DATATYPE_MISMATCH,
        "could not determine polymorphic type because input has type unknown",
    )
}

impl Binder<'_> {
    /// Checks that equal values of a type can be found, as in `GROUP BY` or `DISTINCT`.
    pub(super) fn check_equality(&mut self, ty: PgType) -> SqlResult<()> {
        self.require_operator("=", [ty; 2]);
        check_key(ty, "equality")
    }

    /// A sort key for a bound expression.
    pub(super) fn sort_key(&mut self, expr: Expr, direction: Direction) -> SqlResult<SortKey> {
        let expr = self.known(expr)?;
        check_key(expr.ty, "ordering")?;
        self.check_key_collation(&expr)?;
        Ok(SortKey { expr, direction })
    }

    /// An `ORDER BY` whose items are expressions only.
    pub(super) fn sort_keys(&mut self, order: &[ast::OrderByExpr]) -> SqlResult<Vec<SortKey>> {
        let key = |item| {
            let (expr, direction) = order_item(item)?;
            let expr = self.expr(expr)?;
            self.check_has_order(&expr)?;
            self.sort_key(expr, direction)
        };
        order.iter().map(key).collect()
    }

    /// The arguments of an aggregate in their resolved types, and the type of its result.
    pub(super) fn resolve_aggregate(
        &mut self,
        name: &'static str,
        args: Vec<Expr>,
        call: &Call<'_>,
    ) -> SqlResult<(Vec<Expr>, PgType)> {
        if name == "count" && args.is_empty() && !call.has_star() {
            let message = "count(*) must be used to call a parameterless aggregate function";
            return error(SqlState::WRONG_OBJECT_TYPE, message);
        }
        self.check_explicit_collations(&args)?;
        let args = self.shown_by(name, args)?;
        let resolved =
            aggregates::resolve(name, &args.iter().map(Expr::as_arg).collect::<Vec<_>>())?;
        let convert = |(arg, ty)| self.convert(arg, ty, false);
        Ok((
            args.into_iter().zip(resolved.args).map(convert).collect::<SqlResult<_>>()?,
            resolved.ret,
        ))
    }

    pub(super) fn filter_of(&mut self, call: &Call<'_>) -> SqlResult<Option<Expr>> {
        let bind =
            |expr| self.in_place(Place::plain("FILTER"), |binder| binder.condition(expr, "FILTER"));
        call.filter.map(bind).transpose()
    }

    pub(super) fn aggregate(&mut self, name: &str, call: &Call<'_>) -> SqlResult<Expr> {
        if !call.within_group.is_empty() && (call.is_distinct || !call.order.is_empty()) {
            return Err(SqlError::syntax("cannot use DISTINCT or ORDER BY with WITHIN GROUP"));
        }
        // An aggregate of an enclosing query may stand in the arguments; `register` checks that.
        let place = self.level().place;
        let within = Place { has_aggregates: true, has_windows: true, has_sets: true, ..place };
        let windows = self.level().windows.len();
        let sets = self.level().sets.len();
        let (written, order) = self.in_place(within, |binder| {
            let args = binder.arguments(name, call.args)?;
            let order = if call.within_group.is_empty() { call.order } else { call.within_group };
            if let ([key], "mode" | "percentile_disc") = (order, name)
                && matches!(key.expr, ast::Expr::Value(_))
                && binder.expr(&key.expr)?.ty == PgType::Unknown
            {
                return Err(untyped());
            }
            Ok((args, binder.sort_keys(order)?))
        })?;
        let folding = self.user_aggregate(call.name, &written)?;
        let is_built_in = aggregates::is_one(name) || name == "grouping";
        if folding.is_none() && !is_built_in && call.within_group.is_empty() {
            return self.scalar_call(name.to_owned(), call, written);
        }
        let (fold, args) = match folding {
            Some((fold, args)) if call.within_group.is_empty() => (Some(fold), args),
            _ => {
                self.require_function(name, &written);
                (None, super::calls::fixed(name, written)?)
            }
        };
        if self.level().windows.len() > windows {
            return error(
                SqlState::GROUPING_ERROR,
                "aggregate function calls cannot contain window function calls",
            );
        }
        if self.level().sets.len() > sets {
            let message = "aggregate function calls cannot contain set-returning function calls";
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
        let mut filter = self.filter_of(call)?;
        if let (true, Some(value)) = (call.ignores_nulls, args.first()) {
            refuse_present(&[(value.is_volatile(), "IGNORE NULLS of a volatile value")])?;
            let is_present = self.known(value.clone())?.is_null().negated();
            filter = Some(Expr::all(filter.into_iter().chain([is_present]).collect()));
        }
        match aggregates::named(name) {
            _ if let Some(fold) = fold => {
                let is_distinct = call.is_distinct;
                let ty = fold.result.ty;
                let mut keys = args.iter().filter(|_| is_distinct);
                keys.try_for_each(|arg| self.check_equality(arg.ty))?;
                let plain = AggregateCall::plain(Fold::NAME, args, ty);
                self.register(AggregateCall {
                    is_distinct,
                    filter,
                    order,
                    fold: Some(fold),
                    ..plain
                })
            }
            _ if name == "grouping" => {
                refuse_clauses(name, call).and_then(|()| self.grouping(args))
            }
            Some(name) if call.within_group.is_empty() => {
                self.plain_aggregate(name, args, (order, filter), call)
            }
            _ => self.ordered_set(name, args, order, filter),
        }
    }

    fn plain_aggregate(
        &mut self,
        name: &'static str,
        args: Vec<Expr>,
        (order, filter): (Vec<SortKey>, Option<Expr>),
        call: &Call<'_>,
    ) -> SqlResult<Expr> {
        let is_distinct = call.is_distinct;
        let (mut args, ty) = self.resolve_aggregate(name, args, call)?;
        if is_distinct {
            args = args.into_iter().map(|arg| self.with_equality(arg)).collect::<SqlResult<_>>()?;
            args.iter().try_for_each(|arg| self.check_equality(arg.ty))?;
        }
        self.register(AggregateCall { name, args, ty, is_distinct, filter, order, fold: None })
    }

    fn ordered_set(
        &mut self,
        name: &str,
        direct: Vec<Expr>,
        order: Vec<SortKey>,
        filter: Option<Expr>,
    ) -> SqlResult<Expr> {
        let innermost = |parts: &mut dyn Iterator<Item = &Expr>| {
            parts.flat_map(Expr::columns).map(|col| self.facts[col.index()].level).max()
        };
        let level = innermost(&mut order.iter().map(|key| &key.expr).chain(&filter));
        if level.is_some() && innermost(&mut direct.iter()) > level && self.is_strict() {
            let message = "outer-level aggregate cannot contain a lower-level variable in its \
                direct arguments";
            return error(SqlState::GROUPING_ERROR, message);
        }
        let ([key], true) = (order.as_slice(), is_ordered_set(name)) else {
            return match name {
                "rank" | "dense_rank" | "percent_rank" | "cume_dist" => {
                    self.hypothetical(name, direct, &order, filter)
                }
                _ if postgres::knows(name) && !is_ordered_set(name) => {
                    let message = format!(
                        "{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"
                    );
                    error(SqlState::WRONG_OBJECT_TYPE, message)
                }
                _ => Err(SqlError::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("function {name} does not exist with these arguments"),
                )
                .about(Mention::Function, name)),
            };
        };
        // There are no arrays of arrays, so each array is collected as a row.
        let mut value = key.expr.clone();
        let ty = key.expr.ty;
        let is_array = matches!(ty, PgType::Array(_)) && name != "percentile_cont";
        if is_array {
            if direct.iter().any(|expr| matches!(expr.ty, PgType::Array(_))) {
                return Err(SqlError::unsupported("several percentiles of arrays"));
            }
            value = share(vec![self.shareable(value)], |array| {
                let row = self.numbered_row(array.clone())?;
                let is_null = array[0].clone().is_null();
                Ok(Expr::new(Kind::Case, row.ty, vec![is_null, Expr::null(row.ty), row]))
            })?;
        }
        let resolved = aggregates::resolve("array_agg", &[value.as_arg()])?;
        let args = vec![self.convert(value, resolved.args[0], false)?];
        // A key that equals the argument is not evaluated a second time.
        let order = vec![SortKey { expr: args[0].clone(), direction: key.direction }];
        let call = AggregateCall {
            filter,
            order,
            ..AggregateCall::plain("array_agg", args, resolved.ret)
        };
        let values = self.register(call)?;
        let result = self.call(name, direct.into_iter().chain([values]).collect())?;
        Ok(if is_array { Expr::new(Kind::Field(0), ty, vec![result]) } else { result })
    }

    /// The level of the innermost query whose columns some expressions read.
    pub(super) fn level_of(&self, columns: &Cols, what: &str) -> SqlResult<usize> {
        let innermost = columns.iter().map(|col| self.facts[col.index()].level).max();
        let place = innermost.unwrap_or(usize::MAX).min(self.levels.len() - 1);
        let level = &self.levels[place];
        if level.aggregates.iter().any(|(col, _)| columns.contains(col)) {
            return error(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested");
        }
        if !level.place.has_aggregates {
            return error(
                SqlState::GROUPING_ERROR,
                format!("{what} are not allowed in {}", level.place.name),
            );
        }
        Ok(place)
    }

    /// Adds a call to the query that it belongs to, and returns its column.
    pub(super) fn register(&mut self, mut call: AggregateCall) -> SqlResult<Expr> {
        let ty = call.ty;
        self.ordered_aggregate(&mut call)?;
        let result = self.column_of_aggregate(call)?;
        let is_typed = result.ty == Expr::null(ty).ty;
        let result = if is_typed { result } else { self.convert(result, ty, false)? };
        self.with_equality(result)
    }

    fn column_of_aggregate(&mut self, call: AggregateCall) -> SqlResult<Expr> {
        let mut columns = Cols::new();
        let parts =
            || call.args.iter().chain(&call.filter).chain(call.order.iter().map(|key| &key.expr));
        parts().for_each(|part| part.add_columns(&mut columns));
        let level = self.level_of(&columns, "aggregate functions")?;
        let known = self.levels[level].aggregates.iter().find(|(_, known)| *known == call);
        if let Some((col, _)) = known.filter(|_| !parts().any(Expr::is_volatile)) {
            return Ok(self.column(*col));
        }
        let col = self.result_column(call.name, call.ty, &call.args);
        self.facts[col.index()].level = level;
        self.levels[level].aggregates.push((col, call));
        Ok(self.column(col))
    }

    fn grouping(&mut self, args: Vec<Expr>) -> SqlResult<Expr> {
        if args.len() > 31 {
            return error(
                SqlState::TOO_MANY_ARGUMENTS,
                "GROUPING must have fewer than 32 arguments",
            );
        }
        let level =
            self.level_of(&args.iter().flat_map(Expr::columns).collect(), "grouping operations")?;
        if let Some((col, _)) =
            self.levels[level].groupings.iter().find(|(_, grouped)| *grouped == args)
        {
            return Ok(self.column(*col));
        }
        let col = self.new_column("grouping", PgType::Int4);
        self.facts[col.index()].level = level;
        self.levels[level].groupings.push((col, args));
        Ok(self.column(col))
    }
}
