//! Functions that look up a routine in the statement's catalog, by oid or by name.

use std::sync::Arc;

use quorate_catalog::names::Names;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::syntax::routine_named;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_ddl::print::Shown;
use quorate_functions::fixed::is_built_in;
use quorate_functions::session::{
    ARGUMENT_DEFAULT, ROUTINE_ARGUMENTS, ROUTINE_BODY, ROUTINE_IDENTITY, ROUTINE_IS_VISIBLE,
    ROUTINE_RESULT, TO_REGPROC,
};
use quorate_syntax::deparse::Brackets;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::simple::procedure;

use super::{SessionValues, oid_of, text_of};
use crate::infoschema::keys::owners;
use crate::infoschema::routines::is_visible;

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

pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    let (catalog, path) = session.names();
    let shown = Shown { catalog, path, brackets: Brackets::All };
    let def = find(catalog, path, &args[0]);
    let text = match (name, def) {
        (quorate_functions::session::TRIGGER, _) => {
            let brackets = if args.get(1) == Some(&Datum::Bool(true)) {
                Brackets::Needed
            } else {
                Brackets::All
            };
            let oid = oid_of(&args[0]).unwrap_or(0);
            let tables = owners(catalog, oid).into_iter().filter_map(|id| catalog.table_by_id(id));
            let views = catalog.views_with_triggers();
            let found =
                crate::infoschema::triggers::all(tables.chain(&views)).find(|(id, ..)| *id == oid);
            found.map(|(_, table, def)| Shown { brackets, ..shown }.trigger(table, def))
        }
        (name, _) if TO_REGPROC.contains(&name) => {
            let built_in = || procedure::find(text_of(&args[0]).split('(').next()?);
            let found = def.map(|def| procedure::bytes_of(def.id.oid())).or_else(built_in);
            return Ok(found.map_or(Datum::Null, Datum::from));
        }
        (ROUTINE_IS_VISIBLE, Some(def)) => return Ok(Datum::Bool(is_visible(def, shown))),
        (ROUTINE_IS_VISIBLE, None) if is_built_in(args[0].int()?) => return Ok(Datum::Bool(true)),
        (_, None) => None,
        (ROUTINE_ARGUMENTS, Some(def)) => Some(shown.arguments(def, true)),
        (ROUTINE_IDENTITY, Some(def)) => Some(shown.arguments(def, false)),
        (ROUTINE_RESULT, Some(def)) => shown.result(def),
        (ROUTINE_BODY, Some(def)) => shown.standard_body(def),
        (ARGUMENT_DEFAULT, Some(def)) => {
            let argument =
                usize::try_from(args[1].int()? - 1).ok().and_then(|at| def.arguments.get(at));
            argument.and_then(|argument| argument.default.as_ref()).map(|sql| shown.expression(sql))
        }
        (_, Some(def)) if def.aggregate.is_some() => return Err(def.is_aggregate_error()),
        (_, Some(def)) => Some(shown.routine(def)),
    };
    Ok(text.map_or(Datum::Null, Datum::from))
}
