//! Functions that look up a routine in the statement's catalog, by oid or by name.

use std::sync::Arc;

use quorate_catalog::built_in::{PG_PROC, Row};
use quorate_catalog::names::Names;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::syntax::routine_named;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_ddl::print::Shown;
use quorate_functions::session::{
    ARGUMENT_DEFAULT, ROUTINE_ARGUMENTS, ROUTINE_BODY, ROUTINE_IDENTITY, ROUTINE_IS_VISIBLE,
    ROUTINE_RESULT,
};
use quorate_syntax::deparse::Brackets;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::{SessionValues, oid_of, text_of};
use crate::infoschema::routines::is_visible;
use crate::infoschema::shown;
use crate::infoschema::triggers;

/// The user's routine that an oid or a text names.
pub(super) fn find<'c>(
    catalog: &'c CatalogSnapshot,
    path: &[String],
    value: &Datum<'_>,
) -> Option<&'c Arc<RoutineDef>> {
    match oid_of(value) {
        Some(oid) => catalog.routine_by_id(ObjectId::of_oid(oid)?),
        None => routine_named(text_of(value), Names::new(catalog, path)).ok()?.find(catalog).ok(),
    }
}

/// The arguments or the result of a built-in function. It has no definition in SQL.
fn of_built_in(objects: Objects<'_>, function: &str, row: Row) -> Option<String> {
    let type_name = |oid| objects.ty(oid, None).unwrap_or_default();
    match function {
        ROUTINE_RESULT => {
            let set = if row.is("proretset") { "SETOF " } else { "" };
            Some(format!("{set}{}", type_name(row.number("prorettype"))))
        }
        ROUTINE_ARGUMENTS | ROUTINE_IDENTITY => {
            let all = row.cell("proallargtypes").map_or("proargtypes", |_| "proallargtypes");
            let mut modes = row.list("proargmodes");
            let mut names = row.list("proargnames");
            let argument = |oid| {
                let mode = match modes.next() {
                    Some("o") => "OUT ",
                    Some("b") => "INOUT ",
                    Some("v") => "VARIADIC ",
                    _ => "",
                };
                let name =
                    names.next().filter(|name| *name != "\"\"").map(|name| format!("{name} "));
                format!("{mode}{}{}", name.unwrap_or_default(), type_name(oid))
            };
            Some(Vec::from_iter(row.oids(all).into_iter().map(argument)).join(", "))
        }
        _ => None,
    }
}

pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let (catalog, path) = session.names();
    let shown = shown(catalog, path);
    let def = find(catalog, path, &args[0]);
    let text = match (name, def) {
        (quorate_functions::session::TRIGGER, _) => {
            let brackets = if args.get(1) == Some(&Datum::Bool(true)) {
                Brackets::Needed
            } else {
                Brackets::All
            };
            triggers::definition(Shown { brackets, ..shown }, oid_of(&args[0]).unwrap_or(0))
        }
        (ROUTINE_IS_VISIBLE, Some(def)) => return Ok(Datum::Bool(is_visible(def, shown))),
        (_, None) => match oid_of(&args[0]).and_then(|oid| PG_PROC.get(oid)) {
            Some(row) if name == ROUTINE_IS_VISIBLE => {
                return Ok(Datum::Bool(shown.objects().finds_built_in(row)));
            }
            Some(row) => of_built_in(shown.objects(), name, row),
            None => None,
        },
        (ROUTINE_ARGUMENTS, Some(def)) => Some(shown.arguments(def, true)),
        (ROUTINE_IDENTITY, Some(def)) => Some(shown.arguments(def, false)),
        (ROUTINE_RESULT, Some(def)) => shown.result(def),
        (ROUTINE_BODY, Some(def)) => shown.standard_body(def),
        (ARGUMENT_DEFAULT, Some(def)) => {
            let argument =
                usize::try_from(args[1].int()? - 1).ok().and_then(|at| def.arguments.get(at));
            argument.and_then(|argument| shown.argument_default(argument))
        }
        (_, Some(def)) if def.aggregate.is_some() => return Err(def.is_aggregate_error()),
        (_, Some(def)) => Some(shown.routine(def)),
    };
    Ok(text.map_or(Datum::Null, Datum::from))
}
