//! Functions of enumerated types: which labels there are.

use quorate_types::PgType;
use quorate_types::array::{PgArray, array_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::call::{Arg, Call, Resolved};
use crate::registry::Registry;

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let found = args.iter().map(|arg| arg.ty).find(|ty| matches!(ty, PgType::Enum(_)));
    let Some(enum_type) = found else { return Ok(None) };
    let fits = args.iter().all(|arg| arg.ty == enum_type || arg.ty == PgType::Unknown);
    let ret = match (name, args.len()) {
        ("enum_range", 1 | 2) => array_of(enum_type)?,
        ("enum_first" | "enum_last", 1) => enum_type,
        _ => return Ok(None),
    };
    Ok(fits.then(|| Resolved { args: vec![enum_type; args.len()], ret }))
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("enum_first|enum_last|enum_range stable nonstrict", types, labels);
}

fn labels(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let PgType::Enum(enum_type) = call.types[0] else {
        return Err(SqlError::internal("an enumerated type is expected"));
    };
    let places = || enum_type.def().labels.iter().map(|(place, _)| *place);
    let end = match call.name {
        "enum_first" => places().next(),
        "enum_last" => places().next_back(),
        _ => {
            let bound = |at: usize| match v.get(at) {
                Some(Datum::Int(place)) => Some(*place),
                _ => None,
            };
            let (from, to) = if v.len() == 2 { (bound(0), bound(1)) } else { (None, None) };
            let inside = |place: &i64| {
                from.is_none_or(|from| from <= *place) && to.is_none_or(|to| *place <= to)
            };
            return PgArray::of(places().filter(inside).map(Datum::Int).collect())
                .datum(call.types[0]);
        }
    };
    end.map(Datum::Int).ok_or_else(|| {
        let message = format!("enum {} contains no values", enum_type.def().name);
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}
