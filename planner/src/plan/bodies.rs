//! Checks the body of a new routine.

use std::sync::Arc;

use quorate_bind::tree::RoutineCall;
use quorate_catalog::ObjectId;
use quorate_catalog::roles::FIRST;
use quorate_catalog::routines::{BodyForm, RoutineType};
use quorate_commands::{StatementKind, parse};
use quorate_ddl::bind::Build;
use quorate_ddl::routines::bind::catalog_for_body;
use quorate_ddl::routines::{NewRoutine, Property, RoutineOp};
use quorate_ddl::{DdlOp, apply};
use quorate_procedural::{Compiled, Host as _};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, style};

use crate::session::SessionValues;
use crate::session::context::{Restriction, RunContext};
use crate::session::host::Routines;

const SESSION_USER: &str = "session_authorization";

/// Finds the errors in the body of a new routine, which may call itself.
pub(super) fn check_body(op: &DdlOp, build: &Build<'_>) -> SqlResult<()> {
    let DdlOp::Routine(RoutineOp::Create(new @ NewRoutine { aggregate: None, .. })) = op else {
        return Ok(());
    };
    if apply::trial(|ids| op.direct_change(build.catalog, ids, Timestamp::ZERO)).is_none() {
        return Ok(());
    }
    // `FROM CURRENT` has no value yet. The session's settings are in force anyway.
    let mut new = new.clone();
    new.properties.retain(|property| match property {
        Property::Set(name, values) => !values.is_empty() && name != SESSION_USER,
        _ => true,
    });
    let def = Arc::new(new.definition(build.catalog, ObjectId(u64::MAX))?);
    let catalog = catalog_for_body(&new, &def, build)?;
    let type_of = |ty: RoutineType| Ok(ty.values(&catalog)?.unwrap_or(PgType::Text));
    let of_argument = |ty| {
        if ty == RoutineType::Pseudo(Pseudo::Record) { Ok(PgType::Unknown) } else { type_of(ty) }
    };
    let types: Arc<[PgType]> =
        def.arguments.iter().map(|argument| of_argument(argument.ty)).collect::<SqlResult<_>>()?;
    let call = RoutineCall::new(Arc::clone(&def), types, type_of(def.result)?)?;
    let context = RunContext::of_role(&catalog, FIRST, Arc::clone(build.path));
    let session = SessionValues {
        database: build.database.to_owned(),
        style: style::current(),
        routines: Some(Routines::default()),
        ..SessionValues::new(RunContext { restriction: Restriction::None, ..context })
    };
    let host = Arc::new(session).within(&def)?;
    match style::with(host.style(), || Compiled::new(&call, &*host)?.validate(&*host)) {
        Err(error) if error.sqlstate == quorate_types::error::SqlState::FEATURE_NOT_SUPPORTED => {
            Ok(())
        }
        checked => checked,
    }
}

/// Refuses a command in a body after `RETURN` or `BEGIN ATOMIC`, which cannot be resolved.
pub(super) fn refuse_commands(op: &DdlOp) -> SqlResult<()> {
    let DdlOp::Routine(RoutineOp::Create(new)) = op else { return Ok(()) };
    if matches!(new.form, Some(BodyForm::Return | BodyForm::Atomic))
        && parse(&new.body)?
            .iter()
            .any(|statement| !matches!(statement.kind, StatementKind::Plan | StatementKind::Empty))
    {
        return Err(SqlError::unsupported("a command in an unquoted SQL function body"));
    }
    Ok(())
}
