//! Functions and operators of PostgreSQL 15, to distinguish those that Quorate lacks from those
//! that do not exist.
//!
//! `postgres.txt` has a line for each name in `pg_catalog`, taken from PostgreSQL's own catalog:
//! the name, then the types of its arguments for each way to call it. `()` takes none, `…` before a
//! type any number of it, `*` stands for aggregates and window functions.

use std::collections::HashMap;
use std::sync::LazyLock;

use quorate_types::error::SqlError;
use quorate_types::simple::procedure;
use quorate_types::{PgType, Simple};

use crate::call::Arg;
use crate::cast::{Context, allowed};

static CALLS: LazyLock<HashMap<&'static str, &'static str>> = LazyLock::new(|| {
    include_str!("postgres.txt").lines().filter_map(|line| line.split_once(' ')).collect()
});

/// What the grammar of PostgreSQL has and sqlparser takes for calls.
const GRAMMAR: &[&str] = &["array", "grouping", "rollup", "treat", "xmlconcat", "xmlelement"];

/// Whether PostgreSQL has a function or operator of this name.
pub fn knows(name: &str) -> bool {
    CALLS.contains_key(name) || GRAMMAR.contains(&name) || procedure::exists(name)
}

/// Whether PostgreSQL has one of this name that takes such arguments.
pub fn has(name: &str, args: &[Arg]) -> bool {
    let calls = CALLS.get(name).copied();
    let calls = calls.unwrap_or_else(|| if knows(name) { "*" } else { "" });
    calls.split(' ').any(|call| takes(call, args))
}

fn takes(call: &str, args: &[Arg]) -> bool {
    match call {
        "" => return false,
        "*" => return true,
        "()" => return args.is_empty(),
        _ => {}
    }
    let types: Vec<&str> = call.split(',').collect();
    let (types, more) = match types.split_last() {
        Some((last, before)) if last.starts_with("...") => (before, Some(&last[3..])),
        _ => (types.as_slice(), None),
    };
    let enough = if more.is_some() { args.len() > types.len() } else { args.len() == types.len() };
    let wanted = types.iter().copied().chain(more.into_iter().cycle());
    enough && args.iter().zip(wanted).all(|(arg, ty)| fits(arg.ty, ty))
}

fn fits(ty: PgType, wanted: &str) -> bool {
    if ty == PgType::Unknown {
        return true;
    }
    if wanted == "record" {
        return matches!(ty, PgType::Simple(Simple::Row(_)));
    }
    if wanted == "anycompatiblearray" {
        return matches!(ty, PgType::Array(_));
    }
    if wanted.starts_with("any") {
        let one = ["any", "anyelement", "anynonarray", "anycompatible", "anycompatiblenonarray"];
        return one.contains(&wanted);
    }
    PgType::by_name(wanted).is_some_and(|wanted| allowed(ty, wanted) == Some(Context::Implicit))
}

/// The error for a call that PostgreSQL has and Quorate has not.
pub fn refusal(name: &str, args: &[Arg]) -> SqlError {
    let types: Vec<&str> = args.iter().map(|arg| arg.ty.sql_name()).collect();
    let word = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    match (word, types.as_slice()) {
        (true, _) => SqlError::unsupported(format_args!("function {name}({})", types.join(", "))),
        (false, [one]) => SqlError::unsupported(format_args!("operator {name} {one}")),
        (false, all) => {
            SqlError::unsupported(format_args!("operator {}", all.join(&format!(" {name} "))))
        }
    }
}
