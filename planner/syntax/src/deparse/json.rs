//! Prints the calls of [`standard_json`](crate::standard_json) as the constructs that they are.

use quorate_types::json_flags as flags;
use sqlparser::ast::{DataType, Expr, Value};

use super::expr::Binding;
use super::{Printer, unnested};
use crate::standard_json::built_in_call;

/// An expression without the cast around it.
fn uncast(expr: &Expr) -> &Expr {
    match unnested(expr) {
        Expr::Cast { expr, .. } => unnested(expr),
        other => other,
    }
}

/// An operand without the cast that the parser adds. That of a literal is its type.
fn without_implied_cast(expr: &Expr) -> &Expr {
    match constant(expr) {
        Some(Value::SingleQuotedString(_) | Value::Null) => expr,
        _ => uncast(expr),
    }
}

pub(super) fn constant(expr: &Expr) -> Option<&Value> {
    if let Expr::Value(value) = uncast(expr) { Some(&value.value) } else { None }
}

fn flags_in(expr: &Expr) -> Option<i64> {
    if let Value::Number(digits, _) = constant(expr)? { digits.parse().ok() } else { None }
}

fn is_named(ty: &DataType, names: &[&str]) -> bool {
    names.iter().any(|name| ty.to_string().eq_ignore_ascii_case(name))
}

/// The names and the values of the variables in their object.
fn variables(object: &Expr) -> Option<Vec<(&str, &Expr)>> {
    let (_, args) =
        built_in_call(unnested(object)).filter(|call| call.0 == "jsonb_build_object")?;
    let mut all = Vec::new();
    for pair in args.chunks_exact(2) {
        let Value::SingleQuotedString(name) = constant(pair[0])? else { return None };
        all.push((name.as_str(), pair[1]));
    }
    Some(all)
}

/// The construct for a column of `JSON_TABLE` whose stored text names none, with its flags.
fn of_column(ty: Option<&DataType>) -> (&'static str, i64) {
    match ty {
        Some(ty) if is_named(ty, &["json", "jsonb"]) || ty.to_string().ends_with(']') => {
            ("json_query", 0)
        }
        // This reads a row as well as an enumerated value.
        Some(DataType::Custom(name, _)) if name.0.len() > 1 => ("json_query", flags::OMIT_QUOTES),
        _ => ("json_value", 0),
    }
}

impl Printer {
    fn flagged(&mut self, flags: i64, clauses: &[(i64, &str)]) {
        clauses
            .iter()
            .filter(|(flag, _)| flags & flag != 0)
            .for_each(|(_, words)| self.push(words));
    }

    fn returning(&mut self, ty: Option<&DataType>) {
        if let Some(ty) = ty {
            self.push(" RETURNING ");
            self.data_type(ty);
        }
    }

    fn behavior(&mut self, name: &str, value: &Expr, is_error: bool, event: &str) {
        match (constant(value), name) {
            _ if is_error => self.push(" ERROR"),
            (Some(Value::Null), "json_exists") if event == "ERROR" => self.push(" UNKNOWN"),
            (Some(Value::Boolean(true)), "json_exists") => self.push(" TRUE"),
            (Some(Value::Null), _) | (_, "json_exists") => return,
            _ => {
                self.push(" DEFAULT ");
                self.expr(without_implied_cast(value));
            }
        }
        self.push(&format!(" ON {event}"));
    }

    fn question(&mut self, name: &str, args: &[&Expr], ty: Option<&DataType>) -> Option<()> {
        let [document, path, object, flags, on_empty, on_error] = args else { return None };
        let ty = ty.or(match unnested(on_empty) {
            Expr::Cast { data_type, .. } => Some(data_type),
            _ => None,
        });
        let (name, more) = if name == "pg_json_column" { of_column(ty) } else { (name, 0) };
        let flags = flags_in(flags)? | more;
        let variables = variables(object)?;
        self.push(&format!("{}(", name.to_uppercase()));
        self.exprs([without_implied_cast(document), *path]);
        self.push(if variables.is_empty() { "" } else { " PASSING " });
        self.list(variables, |out, (name, value)| {
            out.expr(value);
            out.push(&format!(" AS {}", super::name(name)));
        });
        self.returning(ty.filter(|_| name != "json_exists"));
        let forms = [
            (flags::WRAPPER, " WITH UNCONDITIONAL WRAPPER"),
            (flags::CONDITIONAL_WRAPPER, " WITH CONDITIONAL WRAPPER"),
            (flags::OMIT_QUOTES, " OMIT QUOTES"),
        ];
        self.flagged(flags, &forms);
        self.behavior(name, on_empty, flags & flags::ERROR_ON_EMPTY != 0, "EMPTY");
        self.behavior(name, on_error, flags & flags::ERROR_ON_ERROR != 0, "ERROR");
        self.push(")");
        Some(())
    }

    fn constructor(
        &mut self,
        is_object: bool,
        args: &[&Expr],
        ty: Option<&DataType>,
    ) -> Option<()> {
        let (flags, items) = args.split_first()?;
        let flags = flags_in(flags)?;
        self.push(if is_object { "JSON_OBJECT(" } else { "JSON_ARRAY(" });
        self.list(items.chunks(1 + usize::from(is_object)), |out, item| {
            out.expr(item[0]);
            if let Some(value) = item.get(1) {
                out.push(" : ");
                out.expr(value);
            }
        });
        if !items.is_empty() && is_object == (flags & flags::ABSENT_ON_NULL != 0) {
            self.push(if is_object { " ABSENT ON NULL" } else { " NULL ON NULL" });
        }
        self.flagged(flags, &[(flags::UNIQUE_KEYS, " WITH UNIQUE KEYS")]);
        self.returning(ty.or(Some(&DataType::JSON)));
        self.push(")");
        Some(())
    }

    /// Prints an expression if it is a construct of SQL/JSON.
    pub(super) fn standard_json(&mut self, expr: &Expr) -> Option<()> {
        let (name, args) = built_in_call(uncast(expr))?;
        let ty = if let Expr::Cast { data_type, .. } = expr { Some(data_type) } else { None };
        match (&*name, &args[..]) {
            ("json_exists", _) if ty.is_some_and(|ty| !is_named(ty, &["boolean"])) => None,
            ("json_exists" | "json_value" | "json_query" | "pg_json_column", _) => {
                self.question(&name, &args, ty)
            }
            ("pg_standard_json_object", _) => self.constructor(true, &args, ty),
            ("pg_standard_json_array", _) => self.constructor(false, &args, ty),
            ("json_serialize", [value]) => {
                self.push("JSON_SERIALIZE(");
                self.expr(value);
                self.returning(ty);
                self.push(")");
                Some(())
            }
            ("pg_is_json", [value, flags]) if ty.is_none() => {
                let flags = flags_in(flags)?;
                let kinds = [
                    (flags::SCALAR, " SCALAR"),
                    (flags::ARRAY, " ARRAY"),
                    (flags::OBJECT, " OBJECT"),
                    (flags::UNIQUE_KEYS, " WITH UNIQUE KEYS"),
                ];
                self.bracketed(true, |out| {
                    out.operand(value, Binding::Whole);
                    out.push(" IS JSON");
                    out.flagged(flags, &kinds);
                });
                Some(())
            }
            _ => None,
        }
    }
}
