//! Groups, their aggregates, and `DISTINCT`.
//!
//! Over a table, aggregates run beside the data if they cannot fail on the way and do not depend on
//! how rows fall into pages: counts, exact sums and averages, and extremes, of plain columns. With
//! `GROUP BY` that is done only where statistics expect few groups.

use quorate_bind::tree::{AggregateCall, Col, Expr, Kind};
use quorate_rows::plan::{Node, Plan};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use super::{Computed, Lowerer, as_key, conditions};
use crate::aggregates::{Call, Input};
use crate::counters::Counter;
use crate::formula::Yield;
use crate::program::{Aggregates, Reader};
use crate::scan::TableScan;
use crate::steps::{Aggregation, Columns, FEW_GROUPS, Phase, Step, Work, place_of};
use crate::values::is_ordinary;

/// Whether an aggregate has a small state that can be merged with another.
fn is_mergeable(call: &AggregateCall) -> bool {
    !call.is_distinct && call.order.is_empty() && Call::is_mergeable(call.name, call.ty)
}

/// Other aggregates keep their rows. That pays if they need to in any case, and groups can spill.
pub(super) fn runs(calls: &[(Col, AggregateCall)], has_groups: bool) -> bool {
    let keeps_rows = |call: &AggregateCall| {
        call.is_distinct
            || !call.order.is_empty()
            || quorate_functions::aggregates::collects(call.name)
    };
    let runs = |call: &AggregateCall| {
        call.fold.is_none() && (is_mergeable(call) || has_groups && keeps_rows(call))
    };
    calls.iter().all(|(_, call)| runs(call)) || distinct_argument(calls).is_some()
}

/// The argument of aggregates that all take its distinct values, and are mergeable then.
fn distinct_argument(calls: &[(Col, AggregateCall)]) -> Option<&Expr> {
    let args @ [arg] = &calls.first()?.1.args[..] else { return None };
    let takes_it = |(_, call): &(Col, AggregateCall)| {
        let is_plain = call.fold.is_none() && call.filter.is_none() && call.order.is_empty();
        is_plain && call.is_distinct && call.args == args && Call::is_mergeable(call.name, call.ty)
    };
    (is_ordinary(arg.ty) && calls.iter().all(takes_it)).then_some(arg)
}

/// Whether a scan program aggregates the values of a type.
fn can_travel(ty: PgType) -> bool {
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

/// A call with its result and its arguments.
type LoweredCall = ((Col, PgType), Call, Vec<Col>);

/// The step for some groups and calls.
fn aggregated(input: Step, mut groups: Vec<Col>, calls: Vec<LoweredCall>) -> Step {
    groups.sort_unstable();
    groups.dedup();
    let args = calls.iter().flat_map(|(.., args)| args);
    let mut needed = input.columns.clone();
    needed.retain(|(col, _)| groups.contains(col) || args.clone().any(|arg| arg == col));
    let typed = |col: &Col| place_of(&needed, *col).map(|place| needed[place]);
    let results = calls.iter().map(|(result, ..)| *result);
    let columns: Columns = groups.iter().filter_map(typed).chain(results).collect();
    let calls = calls.into_iter().map(|(_, call, args)| (call, args)).collect();
    let work = Work::Aggregate(Aggregation { groups, calls, phase: Phase::Whole });
    Step { columns, ..input.keeping(needed).then(work) }
}

fn plain_types(call: &AggregateCall) -> Vec<PgType> {
    call.args.iter().map(|arg| arg.ty.plain()).collect()
}

impl Lowerer<'_, '_> {
    fn call(&mut self, rows: &mut Computed, call: &AggregateCall) -> SqlResult<(Call, Vec<Col>)> {
        let always = Expr::boolean(true);
        let guarded = |arg| guarded(arg, call.filter.as_ref());
        let (input, args) = if is_mergeable(call) {
            let arg = guarded(call.args.first().unwrap_or(&always));
            let is_computed = arg.ty == PgType::Numeric(None) && arg.as_column().is_none();
            let adds = is_computed && matches!(call.name, "sum" | "avg");
            (if adds { Input::Addends } else { Input::Values }, vec![arg])
        } else {
            self.needs_order |= call.order.is_empty() && !call.is_distinct;
            let keeps = call.filter.clone().unwrap_or(always);
            let args = call.args.iter().chain(call.order.iter().map(|key| &key.expr)).map(guarded);
            let order = call.order.iter().map(|key| (key.expr.ty, key.direction)).collect();
            let input = Input::Rows { is_distinct: call.is_distinct, order };
            (input, [keeps].into_iter().chain(args).collect())
        };
        let yields =
            |arg: &Expr| if input == Input::Addends { Yield::Addend } else { Yield::Value(arg.ty) };
        let args = args.iter().map(|arg| self.column_for(rows, arg, yields(arg)));
        let args = args.collect::<SqlResult<_>>()?;
        Ok((Call::new(call.name, plain_types(call), call.ty, input), args))
    }

    /// The call for the value that a column has in the first row of each group.
    fn first(&self, col: Col, arg: Col) -> LoweredCall {
        let ty = self.type_of(col);
        ((col, ty), Call::new("first", vec![ty], ty, Input::Values), vec![arg])
    }

    pub(super) fn aggregate(
        &mut self,
        plan: &Plan,
        keys: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
    ) -> SqlResult<Step> {
        let input = &plan.inputs[0];
        if (keys.is_empty() || plan.is_known && plan.rows <= FEW_GROUPS)
            && super::takes(input, self.planned.placement)
            && let Some(merged) = self.beside_data(input, keys, calls)?
        {
            return Ok(merged);
        }
        let mut rows = Computed::of(self.plan(input, None)?);
        let mut groups = Vec::new();
        let mut aggregates = Vec::new();
        for (col, key) in keys {
            if is_ordinary(key.ty) {
                self.assign(&mut rows, *col, key)?;
                groups.push(*col);
            } else {
                groups.push(self.column_for(&mut rows, key, Yield::Key)?);
                let arg = self.column_for(&mut rows, key, Yield::Value(self.type_of(*col)))?;
                aggregates.push(self.first(*col, arg));
            }
        }
        if let Some(arg) = distinct_argument(calls) {
            return self.over_distinct(rows, (groups, aggregates), arg, calls);
        }
        for (col, call) in calls {
            let (lowered, args) = self.call(&mut rows, call)?;
            aggregates.push(((*col, call.ty), lowered, args));
        }
        Ok(aggregated(rows.finish(), groups, aggregates))
    }

    /// Aggregates of the distinct values of one argument, as groups of groups. `firsts` are the
    /// calls for the keys that Arrow cannot compare.
    fn over_distinct(
        &mut self,
        mut rows: Computed,
        (groups, firsts): (Vec<Col>, Vec<LoweredCall>),
        arg: &Expr,
        calls: &[(Col, AggregateCall)],
    ) -> SqlResult<Step> {
        let value = self.column_for(&mut rows, arg, Yield::Value(arg.ty))?;
        let mut last = Vec::from_iter(firsts.iter().map(|((col, _), ..)| self.first(*col, *col)));
        last.extend(calls.iter().map(|(col, call)| {
            (
                (*col, call.ty),
                Call::new(call.name, plain_types(call), call.ty, Input::Values),
                vec![value],
            )
        }));
        let values = aggregated(rows.finish(), [&groups[..], &[value]].concat(), firsts);
        Ok(aggregated(Step { rows: None, ..values }, groups, last))
    }

    pub(super) fn distinct(&mut self, plan: &Plan, keys: &[Expr]) -> SqlResult<Step> {
        let mut rows = Computed::of(self.plan(&plan.inputs[0], None)?);
        let groups = keys.iter().map(|key| self.column_for(&mut rows, key, as_key(key.ty)));
        let groups = groups.collect::<SqlResult<Vec<_>>>()?;
        let others = plan.live.iter().filter(|col| !groups.contains(col));
        let firsts = others.map(|col| self.first(*col, *col)).collect();
        Ok(aggregated(rows.finish(), groups, firsts))
    }

    /// Merges the states that a scan program returns for each page, if there can be such a program.
    fn beside_data(
        &mut self,
        input: &Plan,
        keys: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
    ) -> SqlResult<Option<Step>> {
        let Node::Scan(scan) = &input.node else { return Ok(None) };
        if !crate::program::can_read(&scan.table) {
            return Ok(None);
        }
        let mut columns = scan.table.columns.clone();
        columns.retain(|(_, col)| input.live.contains(col));
        let place = |expr: &Expr| {
            let is_it = |col: Col| expr.as_column() == Some(col) && self.type_of(col) == expr.ty;
            columns.iter().position(|(_, col)| is_it(*col) && can_travel(expr.ty))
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
        let counter = self.counters.len();
        let meter = self.builder.meter(input);
        let counts_groups = meter.is_some();
        self.counters.push(Counter { meter, usage: None });
        let mut columns = self.typed(keys.iter().map(|(col, _)| *col));
        let mut merging = Vec::new();
        for (col, call) in calls {
            let merge = Call::new(call.name, plain_types(call), call.ty, Input::States);
            let states = merge.state_types().into_iter().map(|ty| (self.new_column(), ty));
            let states = Vec::from_iter(states);
            merging.push(((*col, call.ty), merge, states.iter().map(|(col, _)| *col).collect()));
            columns.extend(states);
        }
        if counts_groups {
            travelling.push((String::from("count"), None));
            columns.push((self.new_column(), PgType::Int8));
        }
        let reader = reader.summarizing(Aggregates { groups, calls: travelling })?;
        let table = TableScan { counts_groups, ..self.table((input, scan), reader, counter)? };
        let states = Step::leaf(Work::Scan(Box::new(table)), columns);
        Ok(Some(aggregated(states, keys.iter().map(|(col, _)| *col).collect(), merging)))
    }
}
