//! Expressions as text.

use std::collections::HashMap;

use quorate_bind::tree::{AggregateCall, Col, Cols, Expr, Kind, SortKey, Table};
use quorate_functions::names::operator_symbol;
use quorate_functions::session::SessionValue;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;
use quorate_types::names::identifier_sql;
use quorate_types::order::Direction;
use quorate_types::text::to_text;

use crate::plan::Planned;

/// A computed column whose expression is longer is shown by its name.
const DEFINITION_BYTES_MAX: usize = 400;

/// The names of a statement's columns and tables.
pub(super) struct Names<'p> {
    planned: &'p Planned,
    params: &'p [Datum<'static>],
    /// The expressions of computed columns.
    defined: HashMap<Col, String>,
    /// The columns of tables, each with the alias of its table and its own name.
    stored: HashMap<Col, (String, String)>,
    /// How often each name of a table has been used.
    aliases: HashMap<String, usize>,
    /// The columns that are shown without their table; `None` for all.
    pub near: Option<Cols>,
}

impl<'p> Names<'p> {
    pub fn new(planned: &'p Planned, params: &'p [Datum<'static>]) -> Self {
        let (defined, stored, aliases) = Default::default();
        Self { planned, params, defined, stored, aliases, near: None }
    }

    /// Gives a table its alias, which no other table of the statement has.
    pub fn add_table(&mut self, table: &Table) -> String {
        let name = table.alias.as_deref().unwrap_or(table.def.name.local());
        let count = self.aliases.entry(name.to_owned()).or_default();
        let alias = if *count == 0 { name.to_owned() } else { format!("{name}_{count}") };
        *count += 1;
        let column = |(place, col): &(usize, Col)| {
            (*col, (identifier_sql(&alias), identifier_sql(&table.def.columns[*place].name)))
        };
        self.stored.extend(table.columns.iter().map(column));
        alias
    }

    pub fn define(&mut self, col: Col, text: String) {
        self.defined.extend((text.len() <= DEFINITION_BYTES_MAX).then_some((col, text)));
    }

    pub fn column(&self, col: Col) -> String {
        let is_far = self.near.as_ref().is_some_and(|defined| !defined.contains(&col));
        match (self.defined.get(&col), self.stored.get(&col)) {
            (Some(text), _) => text.clone(),
            (_, Some((table, name))) if is_far => format!("{table}.{name}"),
            (_, Some((_, name))) => name.clone(),
            _ => self.planned.columns[col.index()].name.clone(),
        }
    }

    pub fn each<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Vec<String> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    pub fn order(&self, keys: &[SortKey]) -> Vec<String> {
        keys.iter().map(|key| self.expr(&key.expr) + suffix(key.direction)).collect()
    }

    pub fn aggregate(&self, call: &AggregateCall) -> String {
        let args =
            if call.args.is_empty() { String::from("*") } else { self.each(&call.args).join(", ") };
        let filter =
            call.filter.as_ref().map(|expr| format!(" FILTER (WHERE {})", self.expr(expr)));
        format!(
            "{}({}{args}){}",
            call.fold.as_ref().map_or(call.name, |fold| &fold.name),
            if call.is_distinct { "DISTINCT " } else { "" },
            filter.unwrap_or_default()
        )
    }

    #[recursive::recursive]
    pub fn expr(&self, expr: &Expr) -> String {
        let args = self.each(&expr.args);
        let infix = |symbol: &str| format!("({})", args.join(&format!(" {symbol} ")));
        let call = |name: &str| format!("{name}({})", args.join(", "));
        match &expr.kind {
            Kind::Const(value) => constant(value, expr.ty),
            Kind::Param(place) => self
                .params
                .get(*place)
                .map_or_else(|| format!("${}", place + 1), |value| constant(value, expr.ty)),
            Kind::Column(col) => self.column(*col),
            Kind::Session(value) => session_value(*value).to_owned(),
            Kind::Call(function)
                if args.len() == 2 && !operator_symbol(function.0.name).is_empty() =>
            {
                infix(operator_symbol(function.0.name))
            }
            Kind::Call(function) | Kind::Variadic(function) => call(function.0.name),
            Kind::Routine(routine) => call(routine.def.name.local()),
            Kind::Cast { .. } => format!("({})::{}", args[0], expr.ty),
            Kind::Collate(derived) => {
                format!("({} COLLATE {})", args[0], identifier_sql(derived.collation.name()))
            }
            Kind::Compare(op) => infix(op.symbol()),
            Kind::Same => infix("IS NOT DISTINCT FROM"),
            Kind::In => format!("({} IN ({}))", args[0], args[1..].join(", ")),
            Kind::SomeElement => format!("({} FOR ANY ({}))", args[1], args[0]),
            Kind::AnyElement(op) => format!("({} {} ANY ({}))", args[0], op.symbol(), args[1]),
            Kind::And => infix("AND"),
            Kind::Or => infix("OR"),
            Kind::Not if expr.args[0].kind == Kind::IsNull => {
                format!("({} IS NOT NULL)", self.expr(&expr.args[0].args[0]))
            }
            Kind::Not => format!("(NOT {})", args[0]),
            Kind::IsNull => format!("({} IS NULL)", args[0]),
            Kind::Case => {
                let arm = |parts: &[String]| match parts {
                    [when, then] => format!(" WHEN {when} THEN {then}"),
                    _ => format!(" ELSE {}", parts[0]),
                };
                format!("CASE{} END", String::from_iter(args.chunks(2).map(arm)))
            }
            Kind::Coalesce => call("COALESCE"),
            Kind::Row => call("ROW"),
            Kind::Field(place) => format!("({}).f{}", args[0], place + 1),
            Kind::Let(_) => call("LET"),
            Kind::Operand(_, place) => format!("operand{}", place + 1),
            Kind::Settings(_) => call(quorate_bind::settings::WITH_SETTINGS),
            Kind::Subquery(_) | Kind::Written(_) => call("unplanned"),
            Kind::Planned(place, outer) => {
                let is_hashed = !self.planned.subplans[*place].probes.is_empty();
                format!(
                    "({}{})",
                    if is_hashed { "hashed " } else { "" },
                    subplan_name(*place, outer, expr)
                )
            }
        }
    }
}

/// A direction as it follows a key.
pub(super) fn suffix(direction: Direction) -> &'static str {
    match (direction.descending, direction.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}

/// The name of the subquery at a place, which an expression calls.
pub(super) fn subplan_name(place: usize, outer: &[Col], call: &Expr) -> String {
    format!(
        "{} {}",
        if outer.is_empty() && call.args.is_empty() { "InitPlan" } else { "SubPlan" },
        place + 1
    )
}

/// Conditions that are joined by `AND` or `OR`.
pub(super) fn joined(mut parts: Vec<String>, word: &str) -> Option<String> {
    if parts.len() > 1 {
        Some(format!("({})", parts.join(&format!(" {word} "))))
    } else {
        parts.pop()
    }
}

fn constant(value: &Datum<'_>, ty: PgType) -> String {
    match (value, to_text(value, ty).ok().flatten()) {
        (Datum::Bool(value), _) => value.to_string(),
        (_, None) => String::from("NULL"),
        (_, Some(text)) if ty.is_number() => text,
        (_, Some(text)) => format!("'{}'::{}", text.replace('\'', "''"), ty.plain()),
    }
}

fn session_value(value: SessionValue) -> &'static str {
    match value {
        SessionValue::TxnTime => "now()",
        SessionValue::StatementTime => "statement_timestamp()",
        SessionValue::NodeStart => "pg_postmaster_start_time()",
        SessionValue::CurrentDate => "CURRENT_DATE",
        SessionValue::LocalTimestamp => "LOCALTIMESTAMP",
        SessionValue::LocalTime => "LOCALTIME",
        SessionValue::CurrentTime => "CURRENT_TIME",
        SessionValue::SessionUser => "SESSION_USER",
        SessionValue::User => "CURRENT_USER",
        SessionValue::Database => "current_database()",
        SessionValue::BackendPid => "pg_backend_pid()",
        SessionValue::Schema => "current_schema()",
        SessionValue::RowVersion => "xmin",
    }
}
