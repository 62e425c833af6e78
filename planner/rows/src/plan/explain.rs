//! A plan as lines of text.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use quorate_bind::tree::{Expr, Kind, Op, SortKey};
use quorate_catalog::IndexId;
use quorate_functions::names::operator_symbol;
use quorate_types::full_name::local;
use quorate_types::keyenc::Datum;
use quorate_types::text::to_text;

use super::{Change, Equal, Main, Node, Plan, Planned, Scan};

struct Printer<'p> {
    planned: &'p Planned,
    /// Whether the rows that operators have returned are shown.
    counts: bool,
    lines: Vec<String>,
}

impl Planned {
    /// The lines of `EXPLAIN`: one for each operator, with its inputs further in.
    pub fn explain(&self, counts: bool) -> Vec<String> {
        let mut printer = Printer { planned: self, counts, lines: Vec::new() };
        match &self.main {
            Main::Query(query) => printer.tree(&query.plan, 0),
            Main::Change(change) => printer.change(change, 0),
        }
        for (number, cte) in self.ctes.iter().enumerate() {
            let write = self.writes.iter().find(|(id, _)| id.0 == number);
            printer
                .lines
                .extend((cte.is_some() || write.is_some()).then(|| format!("CTE {}", number + 1)));
            cte.iter().for_each(|query| printer.tree(&query.plan, 1));
            write.iter().for_each(|(_, change)| printer.change(change, 1));
        }
        for (number, own) in (1..).zip(&self.subplans) {
            printer.lines.push(format!(
                "SubPlan {number}{}",
                if own.probe.is_some() { " (hashed)" } else { "" }
            ));
            printer.tree(&own.plan, 1);
        }
        printer.lines
    }
}

impl Printer<'_> {
    fn line(&mut self, depth: usize, text: &str) {
        self.lines.push(if depth == 0 {
            text.to_owned()
        } else {
            format!("{}->  {text}", "  ".repeat(depth))
        });
    }

    fn change(&mut self, change: &Change, depth: usize) {
        let (first, rest) = change.modify.command.name().split_at(1);
        self.line(
            depth,
            &format!(
                "{first}{} on {}",
                rest.to_lowercase(),
                quorate_types::full_name::plain(&change.modify.table.name)
            ),
        );
        self.tree(&change.source, depth + 1);
    }

    #[recursive::recursive]
    fn tree(&mut self, plan: &Plan, depth: usize) {
        let mut text = match &plan.node {
            Node::Batch(inner) => return self.tree(inner, depth),
            Node::Op(Op::Lock(locks)) if locks[0].1.for_write => {
                return self.tree(&plan.inputs[0], depth);
            }
            Node::Op(op) => self.op(op),
            Node::Scan(scan) => self.scan(scan),
            Node::Gate(conditions) => {
                format!("One-Time Filter: {}", self.list(conditions, " AND "))
            }
            Node::Hashed { keys, .. } if keys.is_empty() => String::from("Materialize"),
            Node::Hashed { keys, .. } => {
                format!(
                    "Hash: {}",
                    keys.iter().map(|pair| self.list(pair, " = ")).collect::<Vec<_>>().join(", ")
                )
            }
            Node::Lookup(own) => format!("Lookup Join: {:?}{}", own.kind, self.on(&own.on)),
        };
        if plan.is_known && (!plan.inputs.is_empty() || matches!(plan.node, Node::Scan(_))) {
            let _ = write!(text, " (rows={:.0})", plan.rows);
        }
        if self.counts {
            let _ = write!(text, " (actual rows={})", plan.returned.swap(0, Ordering::Relaxed));
        }
        self.line(depth, &text);
        let shown = if matches!(plan.node, Node::Lookup(_)) { 2 } else { usize::MAX };
        plan.inputs.iter().take(shown).for_each(|input| self.tree(input, depth + 1));
    }

    fn on(&self, conditions: &[Expr]) -> String {
        if conditions.is_empty() {
            String::new()
        } else {
            format!(", filter={}", self.list(conditions, " AND "))
        }
    }

    fn order(&self, keys: &[SortKey]) -> String {
        let key = |key: &SortKey| {
            self.expr(&key.expr) + if key.direction.descending { " DESC" } else { "" }
        };
        keys.iter().map(key).collect::<Vec<_>>().join(", ")
    }

    fn op(&self, op: &Op) -> String {
        match op {
            Op::Table(table) => format!("Table: {}", table.def.name),
            Op::System(table, _) => format!("System Table: {}", table.name),
            Op::Values(columns, _) if columns.is_empty() => String::from("Result"),
            Op::Values(_, rows) => format!("Values: {} rows", rows.len()),
            Op::Input(_) => String::from("Input"),
            Op::Sets(calls, _) => {
                format!(
                    "Function Scan: {}",
                    calls
                        .iter()
                        .map(|call| &*self.planned.columns[call.column.index()].name)
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            Op::Cte { id, .. } => format!("CTE Scan: {}", id.0 + 1),
            Op::WorkTable { .. } => String::from("WorkTable Scan"),
            Op::Filter(conditions) => format!("Filter: {}", self.list(conditions, " AND ")),
            Op::Compute(values) => {
                format!("Compute: {}", self.list(values.iter().map(|(_, value)| value), ", "))
            }
            Op::Join(kind, on) => format!("Join: {kind:?}{}", self.on(on)),
            Op::Aggregate { keys, calls, .. } => {
                let calls: Vec<String> = calls
                    .iter()
                    .map(|(_, call)| format!("{}({})", call.name, self.list(&call.args, ", ")))
                    .collect();
                format!(
                    "Aggregate: keys=[{}], calls=[{}]",
                    self.list(keys.iter().map(|(_, key)| key), ", "),
                    calls.join(", ")
                )
            }
            Op::Window(_, calls) => format!(
                "Window: {}",
                calls.iter().map(|(_, call)| call.function.name()).collect::<Vec<_>>().join(", ")
            ),
            Op::Distinct(keys) => format!("Distinct: {}", self.list(keys, ", ")),
            Op::Sort(keys) => format!("Sort: {}", self.order(keys)),
            Op::Limit { count, offset, .. } if offset.as_const() == Some(&Datum::Null) => {
                format!("Limit: {}", self.expr(count))
            }
            Op::Limit { count, offset, .. } => {
                format!("Limit: {}, offset={}", self.expr(count), self.expr(offset))
            }
            Op::SetOperation(operator, ..) => {
                format!("{operator:?}").replace("(true)", " All").replace("(false)", "")
            }
            Op::Recursive { .. } => String::from("Recursive Union"),
            Op::Lock(locks) => format!("LockRows: {}", locks[0].1.strength.clause()),
        }
    }

    fn scan(&self, Scan { table, access, filter, reverse, is_covering, .. }: &Scan) -> String {
        let (def, index) = (&table.def, table.def.index(access.index));
        let name = |at: usize| {
            index
                .and_then(|own| def.part(own.columns.get(at)?.column))
                .map_or("key", |part| &part.name)
        };
        let equal = |(at, own): (usize, &Equal)| match own {
            Equal::Null => format!("{} IS NULL", name(at)),
            Equal::Values(values) if values.len() > 1 => {
                format!("{} IN ({})", name(at), self.list(values, ", "))
            }
            Equal::Values(values) => format!("{} = {}", name(at), self.list(values, "")),
            Equal::Elements(array) => format!("{} = ANY ({})", name(at), self.expr(array)),
            Equal::Key(key) => format!("key = {}", self.expr(key)),
        };
        let (mut keys, next): (Vec<String>, _) =
            (access.equal.iter().enumerate().map(equal).collect(), name(access.equal.len()));
        for (side, symbol) in access.bounds.iter().zip([">", "<"]) {
            keys.extend(side.iter().map(|(value, is_inclusive)| {
                format!(
                    "{next} {symbol}{} {}",
                    if *is_inclusive { "=" } else { "" },
                    self.expr(value)
                )
            }));
        }
        keys.extend(
            (access.not_null && access.bounds.iter().all(Vec::is_empty))
                .then(|| format!("{next} IS NOT NULL")),
        );
        let rows = match (access.index, is_covering) {
            (IndexId::PRIMARY, _) => "",
            (_, true) => ", covering",
            (_, false) => ", lookup=primary",
        };
        let text = format!(
            "{}{}: table={}, index={}, keys=[{}]{rows}{}",
            if access.is_points { "PointGet" } else { "Scan" },
            if *reverse { " backward" } else { "" },
            local(&def.name),
            index.map_or("?", |own| local(&own.name)),
            if keys.is_empty() { String::from("all") } else { keys.join(", ") },
            self.on(filter),
        );
        quorate_types::full_name::shown(text)
    }

    fn list<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, between: &str) -> String {
        exprs.into_iter().map(|expr| self.expr(expr)).collect::<Vec<_>>().join(between)
    }

    #[recursive::recursive]
    fn expr(&self, expr: &Expr) -> String {
        let args = expr.args.as_slice();
        let infix = |symbol: &str| format!("({})", self.list(args, &format!(" {symbol} ")));
        let call = |name: &str| format!("{name}({})", self.list(args, ", "));
        match &expr.kind {
            Kind::Const(Datum::Bool(value)) => value.to_string(),
            Kind::Const(value) => match to_text(value, expr.ty).ok().flatten() {
                None => String::from("NULL"),
                Some(text) if expr.ty.is_number() => text,
                Some(text) => format!("'{}'", text.replace('\'', "''")),
            },
            Kind::Column(col) => self.planned.columns[col.index()].name.clone(),
            Kind::Param(place) => format!("${}", place + 1),
            Kind::Session(value) => format!("{value:?}"),
            Kind::Call(own) if args.len() == 2 && !operator_symbol(own.0.name).is_empty() => {
                infix(operator_symbol(own.0.name))
            }
            Kind::Call(own) | Kind::Variadic(own) => call(own.0.name),
            Kind::Cast { .. } | Kind::Collate(_) => format!("{}::{}", self.list(args, ""), expr.ty),
            Kind::Compare(op) => infix(op.symbol()),
            Kind::Same => infix("IS NOT DISTINCT FROM"),
            Kind::In => format!("{} IN ({})", self.expr(&args[0]), self.list(&args[1..], ", ")),
            Kind::AnyElement(op) => infix(&format!("{} ANY", op.symbol())),
            Kind::And => infix("AND"),
            Kind::Or => infix("OR"),
            Kind::Not => format!("NOT {}", self.list(args, "")),
            Kind::IsNull => format!("({} IS NULL)", self.list(args, "")),
            Kind::Case => call("CASE"),
            Kind::Coalesce => call("COALESCE"),
            Kind::Row => call("ROW"),
            Kind::Field(place) => format!("({}).f{}", self.list(args, ""), place + 1),
            Kind::Let(_) => call("LET"),
            Kind::Operand(_, place) => format!("operand{}", place + 1),
            Kind::Subquery(_) | Kind::Written(_) => call("unplanned"),
            Kind::Planned(place, _) => format!("(SubPlan {})", place + 1),
        }
    }
}
