//! The SQL/JSON syntax of PostgreSQL 16 and 17. The parser reads each construct as a call of a
//! function, and [`deparse`](crate::deparse) prints that call as the construct again.
//!
//! | construct | call |
//! |---|---|
//! | `JSON_VALUE` and its kin | `json_value(document, path, variables, flags, empty, error)` |
//! | `JSON_OBJECT`, `JSON_ARRAY` | `pg_standard_json_object(flags, key, value, …)` |
//! | `IS JSON` | `pg_is_json(value, flags)` |
//!
//! A cast around the call has the type after `RETURNING`. Definitions store these forms.

mod calls;
pub(crate) mod table;

use sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

pub(crate) use self::calls::{Clauses, construct, predicate};
use crate::names::folded;

/// The name and the arguments of a call of a function in `pg_catalog`, with that schema.
pub(crate) fn built_in_call(expr: &Expr) -> Option<(String, Vec<&Expr>)> {
    let Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) = expr
    else {
        return None;
    };
    let parts =
        name.0.iter().map(|part| part.as_ident().map(folded)).collect::<Option<Vec<_>>>()?;
    let [schema, name] = <[String; 2]>::try_from(parts).ok()?;
    let args = list.args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    (schema == "pg_catalog").then_some((name, args.collect::<Option<_>>()?))
}

/// Whether the cast of an expression stands for the `RETURNING` of a construct that makes a text.
pub fn is_constructor(expr: &Expr) -> bool {
    built_in_call(expr).is_some_and(|(name, _)| {
        matches!(
            &*name,
            "pg_standard_json_array"
                | "pg_standard_json_object"
                | "json_serialize"
                | "pg_standard_xmlserialize"
        )
    })
}
