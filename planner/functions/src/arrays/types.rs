//! Which functions and operators of arrays there are, and their types; [`super`] computes
//! them.

use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::SqlResult;

use crate::call::{Arg, Resolved};
use crate::cast::is_text;
use crate::resolve::common::common_type;
use crate::resolve::undefined;

/// The common array and element types of a call's arguments.
fn both(name: &str, args: &[Arg], array_at: usize) -> SqlResult<(PgType, PgType)> {
    let mut types: Vec<Arg> =
        args.iter().take(if name == "array_replace" { 3 } else { 2 }).cloned().collect();
    let item_type = element_of(args[array_at].ty).unwrap_or(PgType::Unknown);
    types[array_at] = Arg { ty: item_type, literal: None };
    let ty = common(name, args, &types)?;
    Ok((array_of(ty)?, ty))
}

/// The common type of some arguments. Without one, the function does not exist.
fn common(name: &str, args: &[Arg], types: &[Arg]) -> SqlResult<PgType> {
    let ty = common_type("ARRAY", types).map_err(|_| undefined(name, args))?;
    Ok(ty.without_modifier())
}

fn is_array(arg: &Arg) -> bool {
    matches!(arg.ty, PgType::Array(_))
}

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Int4, Text};
    let to = |args, ret| Ok(Some(Resolved { args, ret }));
    let element = |arg: &Arg| element_of(arg.ty);
    match (name, args) {
        ("pg_array", args) if !args.is_empty() => {
            let ty = common_type("ARRAY", args)?.without_modifier();
            let ret = if element_of(ty).is_some() { ty } else { array_of(ty)? };
            to(vec![ty; args.len()], ret)
        }
        ("pg_subscript", [array, places @ ..]) if is_array(array) && !places.is_empty() => {
            let mut all = vec![array.ty];
            all.resize(1 + places.len(), Int4);
            to(all, element(array).unwrap_or(Text))
        }
        // A name is an array of characters, counted from 0.
        ("pg_subscript", [name, _]) if name.ty == PgType::Name => {
            to(vec![PgType::Name, Int4], PgType::Byte)
        }
        ("pg_slice", [array, bounds @ ..]) if is_array(array) && bounds.len() > 1 => {
            to([vec![array.ty], vec![Int4; bounds.len()]].concat(), array.ty)
        }
        ("pg_concat", [array, item])
            if is_array(array) && !is_array(item) && item.ty != PgType::Unknown =>
        {
            let (all, one) = both(name, args, 0)?;
            to(vec![all, one], all)
        }
        ("pg_concat", [item, array])
            if is_array(array) && !is_array(item) && item.ty != PgType::Unknown =>
        {
            let (all, one) = both(name, args, 1)?;
            to(vec![one, all], all)
        }
        ("pg_overlaps" | "pg_contains" | "pg_contained" | "array_cat" | "pg_concat", [a, b])
            if is_array(a) || is_array(b) =>
        {
            let ret = |ty| if matches!(name, "array_cat" | "pg_concat") { ty } else { Bool };
            let ty = common(name, args, args)?;
            to(vec![ty, ty], ret(ty))
        }
        (name, args) => types_of_function(name, args),
    }
}

fn types_of_function(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Int4, Text};
    let to = |args, ret| Ok(Some(Resolved { args, ret }));
    match (name, args) {
        ("array_length" | "array_lower" | "array_upper", [array, _]) if is_array(array) => {
            to(vec![array.ty, Int4], Int4)
        }
        ("array_ndims" | "cardinality", [array]) if is_array(array) => to(vec![array.ty], Int4),
        ("array_dims", [array]) if is_array(array) => to(vec![array.ty], Text),
        ("array_append" | "array_remove", [_, _]) => {
            let (all, one) = both(name, args, 0)?;
            to(vec![all, one], all)
        }
        ("array_prepend", [_, _]) => {
            let (all, one) = both(name, args, 1)?;
            to(vec![one, all], all)
        }
        ("array_replace", [_, _, _]) => {
            let (all, one) = both(name, args, 0)?;
            to(vec![all, one, one], all)
        }
        ("array_position", [_, _, rest @ ..]) if rest.len() < 2 => {
            let (all, one) = both(name, args, 0)?;
            let mut types = vec![all, one];
            types.extend(rest.iter().map(|_| Int4));
            to(types, Int4)
        }
        ("array_positions", [_, _]) => {
            let (all, one) = both(name, args, 0)?;
            to(vec![all, one], array_of(Int4)?)
        }
        ("trim_array", [array, _]) if is_array(array) => to(vec![array.ty, Int4], array.ty),
        ("array_fill", [value, rest @ ..])
            if value.ty != PgType::Unknown && (1..=2).contains(&rest.len()) =>
        {
            let mut all = vec![value.ty.without_modifier()];
            all.resize(args.len(), array_of(Int4)?);
            to(all, array_of(value.ty.without_modifier())?)
        }
        ("array_to_string", [array, rest @ ..])
            if is_array(array) && (1..=2).contains(&rest.len()) =>
        {
            let mut types = vec![array.ty];
            types.extend(rest.iter().map(|_| Text));
            to(types, Text)
        }
        ("string_to_array", [_, _] | [_, _, _]) if args.iter().all(|arg| is_text(arg.ty)) => {
            to(vec![Text; args.len()], array_of(Text)?)
        }
        _ => Ok(None),
    }
}
