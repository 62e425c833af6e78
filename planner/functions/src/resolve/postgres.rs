//! Functions and operators of PostgreSQL 15, to distinguish those that Quorate lacks from those
//! that do not exist.

use quorate_types::built_in::{PG_OPERATOR, PG_PROC, PG_TYPE, Row, Table};
use quorate_types::error::SqlError;
use quorate_types::simple::procedure;
use quorate_types::{PgType, Simple};

use crate::REGISTRY;
use crate::call::Arg;
use crate::cast::{Context, allowed};

/// What the grammar of PostgreSQL has and sqlparser takes for calls.
const GRAMMAR: &[&str] = &["array", "grouping", "rollup", "treat", "xmlconcat", "xmlelement"];

/// The rows of a name that belong to no extension.
fn rows(table: &'static Table, name: &str) -> impl Iterator<Item = Row> + use<> {
    table.named(name).filter(|row| row.extension().is_none())
}

/// Whether PostgreSQL has a function or operator of this name.
pub fn knows(name: &str) -> bool {
    procedure::exists(name) || GRAMMAR.contains(&name) || rows(&PG_OPERATOR, name).next().is_some()
}

/// Whether PostgreSQL has one of this name that takes such arguments.
pub fn has(name: &str, args: &[Arg]) -> bool {
    let operates = |row: Row| {
        let operands = ["oprleft", "oprright"].map(|side| row.number::<u32>(side));
        let types = Vec::from_iter(operands.into_iter().filter(|oid| *oid != 0).map(type_name));
        types.len() == args.len() && args.iter().zip(types).all(|(arg, ty)| fits(arg.ty, ty))
    };
    let has_no_row = rows(&PG_PROC, name).next().is_none()
        && (procedure::exists(name) || GRAMMAR.contains(&name));
    has_no_row
        || rows(&PG_PROC, name).any(|row| takes(row, args))
        || rows(&PG_OPERATOR, name).any(operates)
}

fn type_name(oid: u32) -> &'static str {
    PG_TYPE.get(oid).map_or("", |row| row.text("typname"))
}

/// Whether a function takes the arguments. An aggregate or a window function takes any.
fn takes(function: Row, args: &[Arg]) -> bool {
    let mut types = function.oids("proargtypes");
    let required = types.len().saturating_sub(function.number("pronargdefaults"));
    let element: u32 = function.number("provariadic");
    if element != 0 && args.len() >= types.len() {
        types.pop();
        types.resize(args.len(), element);
    }
    // The registry's own rules have already tried the polymorphic types of a function that it has.
    let is_lacking = REGISTRY.named(function.text("proname")).is_empty();
    let is_taken = |(arg, oid): (&Arg, &u32)| {
        let wanted = type_name(*oid);
        is_lacking && wanted.starts_with("any") || fits(arg.ty, wanted)
    };
    function.text("prokind") != "f"
        || (required..=types.len()).contains(&args.len()) && args.iter().zip(&types).all(is_taken)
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
