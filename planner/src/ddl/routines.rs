//! Settles the definition of a routine before it is stored.

use std::sync::Arc;

use quorate_bind::tree::RoutineCall;
use quorate_catalog::after::after;
use quorate_catalog::roles::FIRST;
use quorate_catalog::routines::changes::{NewRoutine, RoutineOp};
use quorate_catalog::routines::{Language, RoutineType};
use quorate_catalog::{DdlOp, ObjectId};
use quorate_procedural::{Compiled, Host as _};
use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;
use quorate_types::{PgType, style};

use super::Build;
use crate::session::SessionValues;
use crate::session::host::Routines;

/// Gives the defaults of the arguments their stored form.
pub(super) fn settle(new: &mut NewRoutine, build: &Build<'_>) -> SqlResult<()> {
    let mut def = new.definition(build.catalog, ObjectId(u64::MAX))?;
    def.rewrite(build.catalog, &mut |sql, role| {
        let mut sql = sql.to_owned();
        build.resolve(&mut sql, None, role).map(|()| Some(sql))
    })?;
    for (written, resolved) in new.arguments.iter_mut().zip(def.arguments) {
        written.default = resolved.default;
    }
    Ok(())
}

/// Finds the errors in the body of a new routine, which may call itself.
pub(crate) fn check_body(op: &DdlOp, build: &Build<'_>) -> SqlResult<()> {
    let DdlOp::Routine(RoutineOp::Create(new)) = op else { return Ok(()) };
    let Some(change) = super::trial(|ids| op.apply(build.catalog, ids, Timestamp::ZERO)) else {
        return Ok(());
    };
    let def = Arc::new(new.definition(build.catalog, ObjectId(u64::MAX))?);
    // The catalog with the routine is costly to make, and only a recursive body needs it.
    let name = quorate_types::full_name::local(&def.name).to_lowercase();
    let catalog = match def.language == Language::Sql && def.body.to_lowercase().contains(&name) {
        true => Arc::new(after(build.catalog, &change)?),
        false => Arc::clone(build.catalog),
    };
    let type_of = |ty: RoutineType| Ok(ty.values(&catalog)?.unwrap_or(PgType::Text));
    let of_argument = |ty| {
        if ty == RoutineType::Pseudo(quorate_types::pseudo::Pseudo::Record) {
            Ok(PgType::Unknown)
        } else {
            type_of(ty)
        }
    };
    let types: Arc<[PgType]> =
        def.arguments.iter().map(|it| of_argument(it.ty)).collect::<SqlResult<_>>()?;
    let call = RoutineCall::new(Arc::clone(&def), types, type_of(def.result)?)?;
    let session = SessionValues {
        role: FIRST,
        database: build.database.to_owned(),
        style: style::current(),
        names: Some((catalog, Arc::clone(build.path))),
        routines: Some(Routines::default()),
        ..SessionValues::default()
    };
    let host = Arc::new(session).within(&def)?;
    match style::with(host.style(), || Compiled::new(&call, &*host)?.validate(&*host)) {
        Err(error) if error.sqlstate == quorate_types::error::SqlState::FEATURE_NOT_SUPPORTED => {
            Ok(())
        }
        checked => checked,
    }
}
