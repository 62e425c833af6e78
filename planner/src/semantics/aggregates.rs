//! Brings the arguments of aggregates to PostgreSQL's types.

use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use quorate_batch::aggregates::{OURS, result_type, statistics, undefined};
use quorate_batch::functions::adapter::call;
use quorate_functions::aggregates::EQUAL_AGGREGATES;
use quorate_functions::call::Arg;
use quorate_functions::cast::is_text;
use quorate_functions::resolve;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, Simple};

use super::{coerce, compare};

/// The arguments of a call with their types settled; refuses aggregates that are not listed.
pub fn arguments(
    name: &str,
    args: Vec<Expr>,
    distinct: bool,
    schema: &DFSchema,
) -> SqlResult<Vec<Expr>> {
    let types =
        args.iter().map(|e| coerce::arg(e, schema).map(|a| a.ty)).collect::<SqlResult<Vec<_>>>()?;
    if statistics::is_statistic(name) {
        return of_numbers(name, args, &types, distinct);
    }
    if OURS.contains(&name) {
        let Some(first) = types.first() else { return Err(undefined(name, PgType::Void)) };
        result_type(name, *first)?;
        if name == "string_agg" && !types.iter().copied().all(is_text) {
            let types: Vec<Arg> = types.iter().map(|ty| Arg { ty: *ty, literal: None }).collect();
            return Err(resolve::undefined_function(name, &types));
        }
        let is_sum = matches!(name, "sum" | "avg");
        let is_odd = matches!(first, PgType::Simple(_) | PgType::Time);
        if distinct && is_sum && (compare::needs_key(*first) || is_odd) {
            return Err(SqlError::unsupported(format_args!("{name}(DISTINCT …) of {first}")));
        }
        return args
            .into_iter()
            .zip(types)
            .map(|(e, ty)| match (name, ty) {
                ("sum" | "avg", PgType::Time) => coerce::convert(e, ty, PgType::Interval, false),
                ("string_agg", ty) => coerce::convert(e, ty, PgType::Text, false),
                ("min" | "max" | "array_agg" | "json_agg" | "jsonb_agg", PgType::Unknown) => {
                    coerce::convert(e, ty, PgType::Text, false)
                }
                // Digits are kept as they are, without limits.
                ("array_agg", ty) | ("min" | "max", ty @ PgType::Array(_)) => {
                    coerce::convert(e, ty, ty.without_modifier(), false)
                }
                _ => Ok(e),
            })
            .collect();
    }
    if !EQUAL_AGGREGATES.contains(&name) {
        return Err(SqlError::unsupported(format_args!("the aggregate {name}")));
    }
    let keyed = |(e, ty): (Expr, PgType)| {
        let key = distinct && (compare::needs_key(ty) || matches!(ty, PgType::Char(_)));
        if key { call("pg_key", vec![e]) } else { e }
    };
    match name {
        "count" => Ok(args.into_iter().zip(types).map(keyed).collect()),
        "bool_and" | "bool_or" => {
            let check = |(e, ty): (Expr, PgType)| match ty {
                PgType::Bool => Ok(e),
                PgType::Unknown => coerce::convert(e, ty, PgType::Bool, false),
                ty => Err(undefined(name, ty)),
            };
            args.into_iter().zip(types).map(check).collect()
        }
        "bit_and" | "bit_or" | "bit_xor" => match types.iter().find(|t| !t.is_integer()) {
            Some(PgType::Simple(Simple::Bit(_) | Simple::VarBit(_))) => {
                Err(SqlError::unsupported(format_args!("{name} of bit strings")))
            }
            Some(ty) => Err(undefined(name, *ty)),
            None => Ok(args),
        },
        _ => Ok(args),
    }
}

/// The arguments of a variance or regression.
fn of_numbers(
    name: &str,
    args: Vec<Expr>,
    types: &[PgType],
    distinct: bool,
) -> SqlResult<Vec<Expr>> {
    if args.len() != 1 + usize::from(statistics::is_of_two(name)) {
        return Err(undefined(name, types.first().copied().unwrap_or(PgType::Void)));
    }
    if distinct {
        return Err(SqlError::unsupported(format_args!("{name}(DISTINCT …)")));
    }
    args.into_iter()
        .zip(types)
        .map(|(e, ty)| {
            let (to, _) = statistics::types(name, *ty).ok_or_else(|| undefined(name, *ty))?;
            coerce::convert(e, *ty, to, false)
        })
        .collect()
}
