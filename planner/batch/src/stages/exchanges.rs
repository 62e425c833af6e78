//! Decides which rows must travel between nodes.
//!
//! Each task scans the ranges that its node leads. A join needs no exchange if both sides are
//! divided by the shard key that it compares, or if one side reads only reference tables. Otherwise
//! a small hash table is sent to all tasks, or both sides are shuffled by their keys.

use std::collections::BTreeMap;

use datafusion::common::JoinType;
use quorate_bind::tree::{Col, Expr};
use quorate_catalog::kv::{SharedSnapshot, Span};
use quorate_catalog::sharding::Bucket;
use quorate_types::array::element_of;
use quorate_types::{PgType, Simple};

use crate::formula::Yield;
use crate::lower::integer_column;
use crate::scan::TableScan;
use crate::steps::{Aggregation, Exchange, Join, Phase, Step, Work};
use crate::values::is_ordinary;

/// The deepest expression that is sent.
const EXPR_DEPTH_MAX: usize = 24;

/// Whether all steps can be sent, and the last one reads all its input before its first row. Until
/// each task has done so, the query can run again.
pub fn can_distribute(root: &Step) -> bool {
    let mut top = root;
    while let Work::Compute(_) | Work::Count(_) = top.work {
        top = &top.inputs[0];
    }
    matches!(top.work, Work::Aggregate(_) | Work::Sort(_)) && root.all().all(can_travel)
}

/// The tags of row types and of users' ranges hold only on the node that has planned the statement.
fn is_portable(ty: PgType) -> bool {
    let ty = element_of(ty).unwrap_or(ty);
    !matches!(ty, PgType::Simple(Simple::Row(_) | Simple::Reg(_)))
        && quorate_types::UserRange::in_type(ty).is_none()
}

fn is_sendable(expr: &Expr, depth: usize) -> bool {
    depth > 0 && is_portable(expr.ty) && expr.args.iter().all(|arg| is_sendable(arg, depth - 1))
}

fn can_travel(step: &Step) -> bool {
    let is_sendable = |expr| is_sendable(expr, EXPR_DEPTH_MAX);
    step.columns.iter().all(|(_, ty)| is_portable(*ty))
        && match &step.work {
            Work::Feed(_) => false,
            Work::Filter(condition) => is_sendable(condition),
            Work::Compute(values) => values.iter().all(|(_, value, _)| is_sendable(value)),
            Work::Join(join) => join.condition.iter().all(is_sendable),
            _ => true,
        }
}

/// Whether each task can compute the same rows by itself.
fn reads_only_copies(step: &Step) -> bool {
    step.all().all(|step| match &step.work {
        Work::Scan(scan) => scan.is_reference,
        work => matches!(work, Work::Filter(_) | Work::Compute(_) | Work::Count(_) | Work::Join(_)),
    })
}

/// The steps with their exchanges, and with the result in one task. `None` if a span of a shard
/// group crosses buckets.
pub fn distributed(root: &Step, shared: &SharedSnapshot) -> Option<Step> {
    let mut planner = Planner { shared, tasks: shared.addresses.len(), buckets: BTreeMap::new() };
    Some(planner.place(root)?.gathered().step)
}

/// A step with the tasks that run it.
struct Placed {
    step: Step,
    tasks: usize,
    /// Columns whose equal values are in one task, each with its shard group if that decides.
    keys: Vec<(Col, Option<u32>)>,
}

impl Placed {
    fn sent(self, exchange: Exchange, tasks: usize) -> Self {
        let keys = match &exchange {
            Exchange::Shuffle(keys) if keys.len() == 1 => vec![(keys[0], None)],
            _ => Vec::new(),
        };
        Self { step: self.step.then(Work::Exchange(exchange, self.tasks)), tasks, keys }
    }

    fn gathered(self) -> Self {
        if self.tasks == 1 { self } else { self.sent(Exchange::Gather, 1) }
    }

    /// The same tasks run a step above this one.
    fn below(self, step: &Step) -> Self {
        Self { step: step.with_inputs(vec![self.step]), ..self }
    }

    fn group_of(&self, col: Col) -> Option<u32> {
        self.keys.iter().find_map(|(key, group)| group.filter(|_| *key == col))
    }
}

struct Planner<'a> {
    shared: &'a SharedSnapshot,
    tasks: usize,
    /// The task that reads a bucket, for all tables of its group.
    buckets: BTreeMap<Bucket, usize>,
}

impl Planner<'_> {
    #[recursive::recursive]
    fn place(&mut self, step: &Step) -> Option<Placed> {
        Some(match &step.work {
            Work::Scan(scan) => self.scan(step, scan)?,
            Work::Compute(values) => {
                let mut placed = self.place(&step.inputs[0])?;
                for (col, value, yields) in values {
                    let is_kept = matches!(yields, Yield::Value(ty) if is_ordinary(*ty));
                    let source = integer_column(value).or(value.as_column()).filter(|_| is_kept);
                    let key = placed.keys.iter().find(|(key, _)| Some(*key) == source).copied();
                    placed.keys.extend(key.map(|(_, group)| (*col, group)));
                }
                placed.below(step)
            }
            Work::Sort(order) => {
                let sorted = self.place(&step.inputs[0])?.below(step).gathered();
                Placed { step: sorted.step.then(Work::Merge(order.clone())), ..sorted }
            }
            Work::Append => {
                let inputs = step.inputs.iter().map(|input| self.place(input));
                let inputs = inputs.collect::<Option<Vec<_>>>()?;
                let tasks = inputs.iter().map(|input| input.tasks).min()?;
                let fitted = |input: Placed| if tasks == 1 { input.gathered() } else { input };
                let inputs = inputs.into_iter().map(|input| fitted(input).step).collect();
                Placed { step: step.with_inputs(inputs), tasks, keys: Vec::new() }
            }
            Work::Aggregate(aggregation) => self.aggregate(step, aggregation)?,
            Work::Join(join) => self.join(step, join)?,
            Work::Filter(_) | Work::Count(_) => self.place(&step.inputs[0])?.below(step),
            Work::Feed(_) | Work::Merge(_) | Work::Exchange(..) => return None,
        })
    }

    fn scan(&mut self, step: &Step, scan: &TableScan) -> Option<Placed> {
        let mut shares = vec![Vec::new(); self.tasks];
        for span in scan.shares.concat().into_iter().filter(|span| !span.is_empty()) {
            let parts = self.shared.parts_of(&span);
            if scan.shard_key.is_none() {
                parts.into_iter().for_each(|(task, part): (_, Span)| shares[task].push(part));
                continue;
            }
            let bucket = Bucket::of(&span.start).filter(|bucket| span.end <= bucket.end())?;
            shares[*self.buckets.entry(bucket).or_insert(parts.first()?.0)].push(span);
        }
        let work = Work::Scan(Box::new(TableScan { shares, ..scan.clone() }));
        let keys = scan.shard_key.iter().map(|(col, group)| (*col, Some(*group))).collect();
        Some(Placed { step: Step { work, ..step.clone() }, tasks: self.tasks, keys })
    }

    fn aggregate(&mut self, step: &Step, whole: &Aggregation) -> Option<Placed> {
        let mut input = self.place(&step.inputs[0])?;
        input.keys.retain(|(key, _)| whole.groups.contains(key));
        if input.tasks == 1 || !input.keys.is_empty() {
            return Some(input.below(step));
        }
        let merging = step.in_two_phases();
        if let Some(merging) = &merging {
            input = input.below(&merging.inputs[0]);
            if step.has_few_groups() {
                return Some(input.gathered().below(merging));
            }
        }
        let last = merging.as_ref().unwrap_or(step);
        let mut placed =
            input.sent(Exchange::Shuffle(whole.groups.clone()), self.tasks).below(last);
        if let Work::Aggregate(aggregation) = &mut placed.step.work {
            aggregation.phase = Phase::Partitioned;
        }
        Some(placed)
    }

    /// A side of a join that each task reads whole.
    fn copied(&self, step: &Step) -> Placed {
        Placed { step: step.clone(), tasks: self.tasks, keys: Vec::new() }
    }

    fn join(&mut self, step: &Step, join: &Join) -> Option<Placed> {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right, RightAnti, RightSemi};
        // A side that the join preserves must not be in several tasks at once.
        let may_copy_table = matches!(join.kind, Inner | Right | RightSemi | RightAnti);
        let may_copy_probes = matches!(join.kind, Inner | Left | LeftSemi | LeftAnti);
        let [table, probes] = &step.inputs[..] else { return None };
        let mut built = self.place(table)?;
        let mut probing = self.place(probes)?;
        let is_on_shard_key = |[key, probe]: &[Col; 2]| {
            built.group_of(*key).is_some_and(|group| Some(group) == probing.group_of(*probe))
        };
        let is_small = |(table, probes): (f64, f64)| table * (self.tasks - 1) as f64 <= probes;
        if built.tasks == 1 && probing.tasks == 1 || join.keys.iter().any(is_on_shard_key) {
            // The partners are in the same task already.
        } else if may_copy_table && probing.tasks > 1 && reads_only_copies(table) {
            built = self.copied(table);
        } else if may_copy_probes && built.tasks > 1 && reads_only_copies(probes) {
            probing = self.copied(probes);
        } else if may_copy_table
            && probing.tasks > 1
            && table.rows.zip(probes.rows).is_some_and(is_small)
        {
            built = built.sent(Exchange::Broadcast, self.tasks);
        } else {
            let keys = |side: usize| join.keys.iter().map(|pair| pair[side]).collect();
            built = built.sent(Exchange::Shuffle(keys(0)), self.tasks);
            probing = probing.sent(Exchange::Shuffle(keys(1)), self.tasks);
        }
        // Any task may add rows with NULL for the other side.
        built.keys.retain(|_| may_copy_probes);
        probing.keys.retain(|_| may_copy_table);
        let keys = [built.keys, probing.keys].concat();
        Some(Placed {
            step: step.with_inputs(vec![built.step, probing.step]),
            tasks: built.tasks,
            keys,
        })
    }
}
