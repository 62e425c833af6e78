//! Groups, their aggregates, and `DISTINCT`.
//!
//! Over a table, aggregates run beside the data if they cannot fail on the way and do not depend on
//! how rows fall into pages: counts, exact sums and averages, and extremes, of plain columns. With
//! `GROUP BY` that is done only where statistics expect few groups.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::logical_expr::{self as df, LogicalPlanBuilder, lit};
use quorate_bind::tree::{AggregateCall, Col, Expr, Kind};
use quorate_rows::plan::{Node, Plan};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::expr::{column, name_of};
use super::{Lowerer, conditions, unqualified};
use crate::aggregates::{Call, Input};
use crate::error::OrSql as _;
use crate::program::{Aggregates, Reader};
use crate::values::is_ordinary;

/// Groups that are few for a page.
const GROUPS_MAX: f64 = 2_000.0;

/// Whether an aggregate has a small state that can be merged with another.
fn is_mergeable(call: &AggregateCall) -> bool {
    !call.is_distinct && call.order.is_empty() && Call::is_mergeable(call.name, call.ty)
}

/// Other aggregates keep their rows. That pays if they need to in any case, and groups can spill.
pub(super) fn runs(call: &AggregateCall, has_groups: bool) -> bool {
    if call.fold.is_some() {
        return false;
    }
    is_mergeable(call)
        || has_groups && (call.is_distinct || !call.order.is_empty() || call.name.ends_with("_agg"))
}

/// Whether the nodes of every release aggregate the values of a type.
fn is_known_to_all(ty: PgType) -> bool {
    is_ordinary(ty)
        && !matches!(ty, PgType::Time | PgType::Bytea | PgType::Name | PgType::Rounded(..))
}

/// A call as a scan program has it. `place` finds an argument among the program's columns.
fn travelling(
    call: &AggregateCall,
    place: impl Fn(&Expr) -> Option<usize>,
) -> Option<(String, Option<usize>)> {
    let column = match (call.name, call.args.as_slice()) {
        _ if !is_mergeable(call) || call.filter.is_some() => return None,
        ("count", []) => None,
        ("count" | "min" | "max" | "sum" | "avg", [arg]) => Some(place(arg)?),
        _ => return None,
    };
    Some((call.name.to_owned(), column))
}

/// An argument that is NULL for the rows that a `FILTER` drops.
fn guarded(arg: &Expr, filter: Option<&Expr>) -> Expr {
    filter.map_or_else(
        || arg.clone(),
        |filter| {
            Expr::new(Kind::Case, arg.ty, vec![filter.clone(), arg.clone(), Expr::null(arg.ty)])
        },
    )
}

impl Lowerer<'_, '_> {
    fn call(&self, call: &AggregateCall) -> SqlResult<df::Expr> {
        let value = |expr: &Expr| {
            self.exprs().value(&self.bound(&guarded(expr, call.filter.as_ref()))?, expr.ty)
        };
        let types = call.args.iter().map(|arg| arg.ty.plain()).collect();
        if is_mergeable(call) {
            let arg = value(call.args.first().unwrap_or(&Expr::boolean(true)))?;
            return Ok(Call::new(call.name, types, call.ty, Input::Values).udaf().call(vec![arg]));
        }
        let keeps = call
            .filter
            .as_ref()
            .map_or(Ok(lit(true)), |expr| self.exprs().value(&self.bound(expr)?, PgType::Bool));
        let args = call.args.iter().chain(call.order.iter().map(|key| &key.expr)).map(value);
        let order = call.order.iter().map(|key| (key.expr.ty, key.direction)).collect();
        let aggregate = Call::new(
            call.name,
            types,
            call.ty,
            Input::Rows { is_distinct: call.is_distinct, order },
        );
        Ok(aggregate.udaf().call([keeps].into_iter().chain(args).collect::<SqlResult<_>>()?))
    }

    /// The value that a column has in the first row of each group.
    fn first(&self, col: Col, value: &Expr) -> SqlResult<df::Expr> {
        let (ty, value) = (self.type_of(col), self.bound(value)?);
        Ok(Call::new("first", vec![ty], ty, Input::Values)
            .udaf()
            .call(vec![self.exprs().value(&value, ty)?])
            .alias(name_of(col)))
    }

    pub(super) fn aggregate(
        &mut self,
        plan: &Plan,
        keys: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
    ) -> SqlResult<LogicalPlanBuilder> {
        let (input, has_few_groups) =
            (&plan.inputs[0], keys.is_empty() || plan.is_known && plan.rows <= GROUPS_MAX);
        if has_few_groups
            && super::takes(input, self.planned.placement)
            && let Some(merged) = self.beside_data(input, keys, calls)?
        {
            return Ok(merged);
        }
        let (mut groups, mut aggregates) = (Vec::new(), Vec::new());
        for (col, key) in keys {
            if is_ordinary(key.ty) {
                groups.push(self.assigned(*col, key)?);
            } else {
                groups.push(self.exprs().key(&self.bound(key)?)?.alias(self.new_name()));
                aggregates.push(self.first(*col, key)?);
            }
        }
        for (col, call) in calls {
            aggregates.push(self.call(call)?.alias(name_of(*col)));
        }
        self.plan(input, None)?.aggregate(groups, aggregates).or_sql()
    }

    pub(super) fn distinct(&mut self, plan: &Plan, keys: &[Expr]) -> SqlResult<LogicalPlanBuilder> {
        let (mut groups, mut others) = (Vec::new(), plan.live.clone());
        for key in keys {
            groups.push(
                match others
                    .iter()
                    .position(|col| key.as_column() == Some(*col) && is_ordinary(key.ty))
                {
                    Some(place) => column(others.remove(place)),
                    None => self.exprs().key(&self.bound(key)?)?.alias(self.new_name()),
                },
            );
        }
        let firsts =
            others.into_iter().map(|col| self.first(col, &Expr::column(col, self.type_of(col))));
        let firsts = firsts.collect::<SqlResult<Vec<_>>>()?;
        self.plan(&plan.inputs[0], None)?.aggregate(groups, firsts).or_sql()
    }

    /// Merges the states that a scan program returns for each page, if there can be such a program.
    fn beside_data(
        &mut self,
        input: &Plan,
        keys: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
    ) -> SqlResult<Option<LogicalPlanBuilder>> {
        let Node::Scan(scan) = &input.node else { return Ok(None) };
        let mut columns = scan.table.columns.clone();
        columns.retain(|(_, col)| input.live.contains(col));
        let place = |expr: &Expr| {
            let is_it = |col: Col| expr.as_column() == Some(col) && self.type_of(col) == expr.ty;
            columns.iter().position(|(_, col)| is_it(*col) && is_known_to_all(expr.ty))
        };
        let travelling = |(_, call): &(Col, AggregateCall)| travelling(call, place);
        let groups = keys
            .iter()
            .map(|(col, key)| place(key).filter(|_| self.type_of(*col).arrow() == key.ty.arrow()));
        let (Some(groups), Some(mut travelling)) = (
            groups.collect::<Option<Vec<_>>>(),
            calls.iter().map(travelling).collect::<Option<Vec<_>>>(),
        ) else {
            return Ok(None);
        };

        let (reader, rest) =
            Reader::new(&scan.table, &conditions(scan, self.builder.frame)?, &columns)?;
        if !rest.is_empty() {
            return Ok(None);
        }
        let meter = self.builder.meter(input).map(|meter| (meter, true));
        travelling.extend(meter.iter().map(|_| (String::from("count"), None)));
        let reader = reader.summarizing(Aggregates { groups, calls: travelling })?;
        let names: Vec<String> = reader.schema().fields().iter().map(|_| self.new_name()).collect();
        let fields = reader
            .schema()
            .fields()
            .iter()
            .zip(&names)
            .map(|(field, name)| Field::new(name, field.data_type().clone(), true));
        let (schema, mut states) = (
            Arc::new(Schema::new(fields.collect::<Vec<_>>())),
            names.iter().map(|name| unqualified(name)),
        );
        let groups: Vec<df::Expr> = keys
            .iter()
            .zip(states.by_ref())
            .map(|((col, _), key)| key.alias(name_of(*col)))
            .collect();
        let merged = calls.iter().map(|(col, call)| {
            let aggregate = Call::new(
                call.name,
                call.args.iter().map(|arg| arg.ty.plain()).collect(),
                call.ty,
                Input::States,
            );
            let states = states.by_ref().take(aggregate.state_types().len()).collect();
            aggregate.udaf().call(states).alias(name_of(*col))
        });
        self.table(scan, (reader, schema), meter)?
            .aggregate(groups, merged.collect::<Vec<_>>())
            .or_sql()
            .map(Some)
    }
}
