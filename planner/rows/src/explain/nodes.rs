//! Operators as the nodes of PostgreSQL's plans.
//!
//! PostgreSQL has no nodes for filters and computed columns, so these become part of their inputs.

use quorate_bind::tree::{Col, Cols, Effect, Expr, JoinKind, Kind, Op, SetOperator};
use quorate_types::keyenc::Datum;
use quorate_types::names::identifier_sql;

use super::Options;
use super::exprs::{Names, subplan_name};
use super::formats::{Item, Value};
use crate::actual::{Counts, StageCounts};
use crate::ops::keys::is_always_pruned;
use crate::plan::{Change, Lookup, Main, Node, Plan, Planned, Scan, Selection};

/// The bytes that a value of variable length is taken to have.
const VARIABLE_WIDTH: u64 = 32;

struct Printer<'p> {
    planned: &'p Planned,
    options: Options,
    names: Names<'p>,
    /// Whether the statement has several tables, so that columns need their names.
    qualifies: bool,
    /// Whether each subquery has been shown.
    shown: Vec<bool>,
}

/// The top node of a statement.
pub(super) fn of(planned: &Planned, options: Options, params: &[Datum<'static>]) -> Item {
    let mut tables = 0;
    for plan in planned.trees() {
        plan.visit(&mut |node| tables += usize::from(matches!(node, Node::Scan(_))));
    }
    let names = Names::new(planned, params);
    let shown = vec![false; planned.subplans.len()];
    let mut printer = Printer { planned, options, names, qualifies: tables > 1, shown };
    let mut top = match &planned.main {
        Main::Query(query) => printer.selection(query),
        Main::Change(change) => printer.change(change),
    };
    let mut ctes = Vec::new();
    for (id, query) in planned.ctes.iter().enumerate() {
        let write = planned
            .writes
            .iter()
            .find(|write| write.0.0 == id)
            .map(|write| printer.change(&write.1));
        let item = write.or_else(|| query.as_ref().map(|selection| printer.selection(selection)));
        ctes.extend(item.map(|item| Item { label: Some(format!("CTE {}", cte_name(id))), ..item }));
    }
    top.children.splice(..0, ctes);
    top
}

/// Whether a plan reads only a partition that the statement's literals exclude.
fn is_pruned(mut plan: &Plan) -> bool {
    while let Node::Op(Op::Compute(_) | Op::Filter(_) | Op::Sort(_)) = &plan.node {
        plan = &plan.inputs[0];
    }
    matches!(&plan.node, Node::Scan(scan) if is_always_pruned(scan))
}

fn cte_name(id: usize) -> String {
    format!("cte_{}", id + 1)
}

fn named(kind: &'static str, property: &'static str, name: &str) -> Item {
    let mut item = Item::new(kind);
    item.title += &format!(" on {}", identifier_sql(name));
    item.identity.extend([(property, name.into()), ("Alias", name.into())]);
    item
}

fn grouping(kind: &'static str, title: &str, strategy: &str) -> Item {
    Item {
        title: title.to_owned(),
        identity: vec![("Strategy", strategy.into())],
        ..Item::new(kind)
    }
}

fn listed(mut item: Item, name: &'static str, values: Vec<String>) -> Item {
    item.details.extend((!values.is_empty()).then_some((name, Value::List(values))));
    item
}

/// Adds the stages of a query that has run on several nodes.
fn with_stages(item: Item, stages: &[StageCounts]) -> Item {
    let line = |StageCounts { output, tasks, rows, bytes }: &StageCounts| {
        format!("{output} (nodes={tasks} rows={rows} bytes={bytes})")
    };
    let mut item = listed(item, "Stages", stages.iter().map(line).collect());
    let bytes = Value::count(stages.iter().map(|stage| stage.bytes).sum());
    item.details.extend((!stages.is_empty()).then_some(("Bytes Sent", bytes)));
    item
}

impl Printer<'_> {
    fn selection(&mut self, query: &Selection) -> Item {
        let item = self.item(&query.plan);
        let mut item = self.with_subplans(item, query.outputs.iter().collect());
        if let Some(output) = item.details.iter_mut().find(|detail| detail.0 == "Output") {
            output.1 = Value::List(self.names.each(&query.outputs));
        }
        item
    }

    fn change(&mut self, Change { modify, source, .. }: &Change) -> Item {
        let source = self.item(source);
        let name = modify.table.name.local();
        let (first, rest) = modify.command.name().split_at(1);
        let title = format!("{first}{}", rest.to_lowercase());
        let identity = vec![("Operation", title.as_str().into())];
        let mut item = Item { title, identity, ..Item::new("ModifyTable") }.on(name, name);
        if let Some(conflict) = &modify.conflict {
            let action =
                if conflict.action.effect == Effect::Update { "UPDATE" } else { "NOTHING" };
            item.details.push(("Conflict Resolution", action.into()));
        }
        let cost = source.cost;
        let rows = source.rows;
        let counts = Counts { is_batched: false, ..source.counts };
        let item = Item { cost, rows, counts, children: vec![source], ..item };
        self.with_subplans(
            item,
            modify.clone().exprs_mut().into_iter().map(|expr| &*expr).collect(),
        )
    }

    /// Adds the plans of the subqueries in some expressions.
    fn with_subplans(&mut self, mut item: Item, exprs: Vec<&Expr>) -> Item {
        let planned = self.planned;
        let mut exprs = exprs;
        exprs.reverse();
        while let Some(expr) = exprs.pop() {
            exprs.extend(expr.args.iter().rev());
            let Kind::Planned(place, outer) = &expr.kind else { continue };
            if !std::mem::replace(&mut self.shown[*place], true) {
                let subplan = &planned.subplans[*place];
                let plan = self.item(&subplan.plan);
                let plan = self.with_subplans(plan, subplan.values.iter().collect());
                item.children.push(Item { label: Some(subplan_name(*place, outer, expr)), ..plan });
                exprs.extend(&subplan.probes);
            }
        }
        item
    }

    /// The node of an operator, with its numbers.
    #[recursive::recursive]
    fn item(&mut self, plan: &Plan) -> Item {
        let mut item = match &plan.node {
            Node::Batch(inner) => return self.item(inner),
            Node::Groups(_) | Node::ReadAhead(_) => return self.item(&plan.inputs[0]),
            Node::Op(Op::Lock(locks)) if locks[0].1.for_write => return self.item(&plan.inputs[0]),
            _ if plan.is_nearest() || plan.sorts_late_rows => return self.item(&plan.inputs[0]),
            Node::Scan(scan) => self.scan(scan, plan),
            Node::SystemSearch(Op::System(table, _), keys) => {
                let conditions = keys.iter().map(|(key, value)| {
                    let operator = if key.is_pattern { "~" } else { "=" };
                    format!(
                        "({} {operator} {})",
                        table.columns[key.place].0,
                        self.names.expr(value)
                    )
                });
                let item = Item::new("Index Scan").on(&table.name, &table.name);
                item.with("Index Cond", conditions.collect())
            }
            Node::Lookup(lookup) => self.lookup(lookup, plan),
            Node::Op(Op::Join(kind, on)) => self.join(*kind, on, plan, &plan.inputs[1]),
            Node::Op(Op::Filter(conditions)) => self.filter(conditions, plan),
            Node::Op(Op::Compute(values)) => {
                let input = self.item(&plan.inputs[0]);
                self.define(values);
                input
            }
            _ => {
                let is_union = matches!(
                    plan.node,
                    Node::Merge(..) | Node::Op(Op::SetOperation(SetOperator::Append, ..))
                );
                let shown = plan.inputs.iter().filter(|input| !is_union || !is_pruned(input));
                let children: Vec<Item> = shown.map(|input| self.item(input)).collect();
                Item { children, ..self.plain(plan) }
            }
        };
        let width = |col: &Col| {
            u64::try_from(self.planned.columns[col.index()].ty.typlen()).unwrap_or(VARIABLE_WIDTH)
        };
        (item.cost, item.rows, item.counts) = (plan.cost, plan.rows, plan.actual.counts());
        item.width = plan.live.iter().map(width).sum();
        item.details.retain(|detail| !matches!(detail.0, "Output" | "Executor"));
        item.details.extend(item.counts.is_batched.then(|| ("Executor", "batch".into())));
        item = with_stages(item, &plan.actual.stages());
        if self.options.verbose && !plan.live.is_empty() {
            let columns = plan.live.iter().map(|col| self.names.column(*col));
            item.details.insert(0, ("Output", Value::List(columns.collect())));
        }
        self.with_subplans(item, plan.node.exprs())
    }

    fn define(&mut self, values: &[(Col, Expr)]) {
        for (col, value) in values {
            let text = self.names.expr(value);
            self.names.define(*col, text);
        }
    }

    /// Adds conditions that have been tested on so many rows.
    fn filtered(&self, mut item: Item, conditions: &[Expr], plan: &Plan, examined: u64) -> Item {
        item = item.with("Filter", self.names.each(conditions));
        item.counts = plan.actual.counts();
        if self.options.analyze && !conditions.is_empty() {
            let removed = item.per_loop(examined.saturating_sub(item.counts.rows));
            item.details.push(("Rows Removed by Filter", removed));
        }
        item
    }

    fn scan(&mut self, scan: &Scan, plan: &Plan) -> Item {
        let alias = self.names.add_table(&scan.table);
        self.names.near = Some(plan.defined());
        let mut item = self.names.scan(scan, &alias, plan.is_sorted);
        item = self.filtered(item, &scan.filter, plan, plan.actual.counts().examined);
        if item.counts.cached > 0 {
            item.details.push(("Rows From Column Cache", item.per_loop(item.counts.cached)));
        }
        item.details.extend(scan.ahead.map(|_| ("Batched", Value::Plain(true.to_string()))));
        self.names.near = self.qualifies.then(Cols::new);
        item
    }

    fn filter(&mut self, conditions: &[Expr], plan: &Plan) -> Item {
        let input = self.item(&plan.inputs[0]);
        let examined = input.counts.rows;
        let filters = ["Scan", "Join", "Loop", "Aggregate", "Result"];
        let is_free = filters.iter().any(|filter| input.kind.ends_with(filter))
            && input.details.iter().all(|detail| detail.0 != "Filter");
        let item =
            if is_free { input } else { Item { children: vec![input], ..Item::new("Result") } };
        self.filtered(item, conditions, plan, examined)
    }

    /// Look-ups are shown as the hash join that they became, if they never ran.
    fn lookup(&mut self, lookup: &Lookup, plan: &Plan) -> Item {
        let has_run = |plan: &Plan| plan.actual.counts().loops > 0;
        let fallback = lookup.fallback.as_ref().filter(|_| has_run(&plan.inputs[2].inputs[0]));
        if let Some((_, on)) = fallback.filter(|_| !has_run(&plan.inputs[1])) {
            return self.join(lookup.kind, on, plan, &plan.inputs[2]);
        }
        let mut item = self.join(lookup.kind, &lookup.on, plan, &plan.inputs[1]);
        item.children[1].details.push(("Batched", Value::Plain(true.to_string())));
        if let Some((rows, _)) = fallback {
            item.details.push(("Hashed After Rows", Value::count(*rows)));
            let hash = self.hash(&plan.inputs[2]);
            item.children.push(hash);
        }
        item
    }

    /// A hash table has the numbers of its input, as in PostgreSQL.
    fn hash(&mut self, plan: &Plan) -> Item {
        let input = self.item(&plan.inputs[0]);
        let Item { cost, rows, width, counts, .. } = input;
        let counts = Counts { first_us: counts.total_us, ..counts };
        let cost = crate::plan::Cost { startup: cost.total, ..cost };
        let item = Item { cost, rows, width, counts, children: vec![input], ..Item::new("Hash") };
        self.with_subplans(item, plan.node.exprs())
    }

    fn equalities(&self, keys: &[[Expr; 2]]) -> Vec<String> {
        keys.iter()
            .map(|[inner, outer]| {
                format!("({} = {})", self.names.expr(outer), self.names.expr(inner))
            })
            .collect()
    }

    fn join(&mut self, kind: JoinKind, on: &[Expr], plan: &Plan, right: &Plan) -> Item {
        let keys = if let Node::Hashed { keys, .. } = &right.node { &keys[..] } else { &[] };
        let children = vec![
            self.item(&plan.inputs[0]),
            if keys.is_empty() { self.item(right) } else { self.hash(right) },
        ];
        let mut item = Item::new(if keys.is_empty() { "Nested Loop" } else { "Hash Join" });
        let name = format!("{kind:?}");
        if kind != JoinKind::Inner {
            item.title = format!("{} {name} Join", item.kind.trim_end_matches(" Join"));
        }
        item.identity.push(("Join Type", Value::Text(name)));
        Item {
            children,
            ..item.with("Hash Cond", self.equalities(keys)).with("Join Filter", self.names.each(on))
        }
    }

    /// An operator that is a node of its own, without its inputs.
    fn plain(&mut self, plan: &Plan) -> Item {
        let op = match &plan.node {
            Node::Op(op) => op,
            Node::Gate(conditions) => {
                return Item::new("Result").with("One-Time Filter", self.names.each(conditions));
            }
            Node::Hashed { keys, .. } => {
                return Item::new("Materialize").with("Hash Cond", self.equalities(keys));
            }
            Node::Merge(_, order, _) => {
                return listed(Item::new("Merge Append"), "Sort Key", self.names.order(order));
            }
            _ => return Item::new("Result"),
        };
        let name = |col: Col| &self.planned.columns[col.index()].name;
        match op {
            Op::System(table, _) => Item::new("Seq Scan").on(&table.name, &table.name),
            Op::Values(_, rows) if rows.len() > 1 => {
                named("Values Scan", "Relation Name", "*VALUES*")
            }
            Op::Sets(calls, _) => {
                let function = calls[0]
                    .function
                    .map_or(name(calls[0].column).as_str(), |function| function.0.name);
                named("Function Scan", "Function Name", function)
            }
            Op::Cte { id, .. } => named("CTE Scan", "CTE Name", &cte_name(id.0)),
            Op::WorkTable { id, .. } => named("WorkTable Scan", "CTE Name", &cte_name(id.0)),
            Op::Aggregate { keys, calls, .. } => {
                self.define(keys);
                calls
                    .iter()
                    .for_each(|(col, call)| self.names.define(*col, self.names.aggregate(call)));
                let item = match keys.is_empty() {
                    true => grouping("Aggregate", "Aggregate", "Plain"),
                    false if plan.is_grouped() => grouping("Aggregate", "GroupAggregate", "Sorted"),
                    false => grouping("Aggregate", "HashAggregate", "Hashed"),
                };
                listed(item, "Group Key", self.names.each(keys.iter().map(|key| &key.1)))
            }
            Op::Distinct(_) if plan.inputs[0].is_sorted => Item::new("Unique"),
            Op::Distinct(keys) => listed(
                grouping("Aggregate", "HashAggregate", "Hashed"),
                "Group Key",
                self.names.each(keys),
            ),
            Op::Sort(keys) if plan.is_grouped() => {
                let item =
                    listed(Item::new("Incremental Sort"), "Sort Key", self.names.order(keys));
                listed(item, "Presorted Key", self.names.each(plan.inputs[0].node.exprs()))
            }
            Op::Sort(keys) => listed(Item::new("Sort"), "Sort Key", self.names.order(keys)),
            Op::Window(..) => Item::new("WindowAgg"),
            Op::Limit { .. } => Item::new("Limit"),
            Op::SetOperation(SetOperator::Append, ..) => Item::new("Append"),
            Op::SetOperation(operator, ..) => {
                let command =
                    format!("{operator:?}").replace("(true)", " All").replace("(false)", "");
                let mut item = grouping("SetOp", &format!("HashSetOp {command}"), "Hashed");
                item.identity.push(("Command", Value::Text(command)));
                item
            }
            Op::Recursive { .. } => Item::new("Recursive Union"),
            Op::Lock(_) => Item::new("LockRows"),
            _ => Item::new("Result"),
        }
    }
}
