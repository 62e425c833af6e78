//! `'today'::date` and its like: moments that are others each time, as the functions that give
//! them.

use std::ops::ControlFlow;

use quorate_syntax::dialect::Postgres;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use sqlparser::ast::{DataType, Expr, Statement, TimezoneInfo, Value};
use sqlparser::parser::Parser;

/// Rewrites them; whether there are any.
pub(super) fn into_functions(statement: &mut Statement) -> bool {
    let mut found = false;
    let _ = walk::expressions_mut(statement, |expr| {
        if let Some(function) = function(expr) {
            *expr = function;
            found = true;
        }
        ControlFlow::<()>::Continue(())
    });
    found
}

fn function(expr: &Expr) -> Option<Expr> {
    let (text, ty) = match expr {
        Expr::Cast { expr, data_type, .. } => match expr.as_ref() {
            Expr::Value(value) => (&value.value, data_type),
            _ => return None,
        },
        Expr::TypedString(typed) => (&typed.value.value, &typed.data_type),
        _ => return None,
    };
    let Value::SingleQuotedString(text) = text else { return None };
    let zoned = match ty {
        DataType::Date => None,
        DataType::Timestamp(None, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            Some(false)
        }
        DataType::Timestamp(None, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => Some(true),
        _ => return None,
    };
    let day = match (text.trim().to_lowercase().as_str(), zoned) {
        ("now", Some(true)) => return parse("(now())"),
        ("now", Some(false)) => return parse("(LOCALTIMESTAMP)"),
        ("now" | "today", _) => "(CURRENT_DATE)",
        ("tomorrow", _) => "(CURRENT_DATE + 1)",
        ("yesterday", _) => "(CURRENT_DATE - 1)",
        _ => return None,
    };
    parse(&match zoned {
        None => String::from(day),
        Some(_) => format!("CAST({day} AS {ty})", ty = ty.to_sql()),
    })
}

fn parse(sql: &str) -> Option<Expr> {
    Parser::new(&Postgres).try_with_sql(sql).ok()?.parse_expr().ok()
}
