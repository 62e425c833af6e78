//! Settles the definition of a routine before it is stored.

use std::sync::Arc;

use quorate_catalog::names::search_path::SearchPath;
use quorate_catalog::names::{Names, Path};
use quorate_catalog::roles::On;
use quorate_catalog::routines::lookup::WrittenType;
use quorate_catalog::routines::{Language, RoutineDef, RoutineType};
use quorate_catalog::store::change::after;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::error::SqlResult;
use quorate_types::pseudo::Pseudo;

use super::{NewRoutine, RoutineOp};
use crate::apply;
use crate::bind::Build;
use crate::statement::DdlOp;

impl RoutineOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        if let Self::Create(new) = self { settle(new, build) } else { Ok(()) }
    }
}

/// Gives the defaults of the arguments, and a standard body, their stored form.
pub(crate) fn settle(new: &mut NewRoutine, build: &Build<'_>) -> SqlResult<()> {
    let mut def = new.definition(build.catalog, ObjectId(u64::MAX))?;
    if def.aggregate.is_some() {
        let names = Names::new(build.catalog, build.path);
        new.moving.iter().try_for_each(|moving| moving.check(&def, names))?;
        return settle_aggregate(new, &Arc::new(def), build);
    }
    def.rewrite_defaults(build.catalog, &mut |sql, role| {
        let mut sql = sql.to_owned();
        build.resolve(&mut sql, None, role).map(|()| Some(sql))
    })?;
    if def.has_standard_body() {
        let catalog = catalog_for_body(new, &def, build)?;
        // A body that is written for the routine's own path is accepted too.
        let in_path = |path: &Path| Build { path, ..build.of(&catalog) }.resolver().body(&def);
        let body = in_path(build.path).or_else(|error| {
            own_path(&def, &catalog).and_then(|path| in_path(&path).ok()).ok_or(error)
        });
        new.body = body.map_err(|mut error| {
            error.position = None;
            error
        })?;
    }
    for (written, resolved) in new.arguments.iter_mut().zip(def.arguments) {
        written.default = resolved.default;
    }
    Ok(())
}

/// The search path that a routine's `SET` clause gives it.
pub fn own_path(def: &RoutineDef, catalog: &CatalogSnapshot) -> Option<Path> {
    let (_, value) = def.properties.settings.iter().find(|(name, _)| name == "search_path")?;
    let owner = catalog.access().name_of(catalog.access().owner(On::Object(def.id)));
    Some(SearchPath::parse(value)?.in_catalog(catalog, owner))
}

/// The catalog with a new routine is costly to make, and only a recursive body needs it.
pub fn catalog_for_body(
    new: &NewRoutine,
    def: &RoutineDef,
    build: &Build<'_>,
) -> SqlResult<Arc<CatalogSnapshot>> {
    let name = def.name.local().to_lowercase();
    let is_recursive = def.language == Language::Sql && def.body.to_lowercase().contains(&name);
    let op = is_recursive.then(|| DdlOp::Routine(RoutineOp::Create(new.clone())));
    match op
        .and_then(|op| apply::trial(|ids| op.direct_change(build.catalog, ids, Timestamp::ZERO)))
    {
        Some(change) => after(build.catalog, &change).map(Arc::new),
        None => Ok(Arc::clone(build.catalog)),
    }
}

/// Checks that the functions of an aggregate fit each other, and finds the type of its result.
fn settle_aggregate(
    new: &mut NewRoutine,
    def: &Arc<RoutineDef>,
    build: &Build<'_>,
) -> SqlResult<()> {
    // A polymorphic aggregate is tried with one type.
    let element = PgType::Uuid;
    let array = array_of(PgType::Uuid)?;
    let tried = |ty: RoutineType| match ty {
        RoutineType::Pseudo(Pseudo::AnyArray | Pseudo::AnyCompatibleArray) => Ok(array),
        ty => Ok(ty.values(build.catalog)?.unwrap_or(element)),
    };
    let types = def.inputs().map(|argument| tried(argument.ty)).collect::<SqlResult<Vec<_>>>()?;
    let polymorphic = def.inputs().map(|argument| argument.ty).find(|ty| ty.is_polymorphic());
    let result = match build.plain().aggregate_result(def, &types) {
        Err(_) if polymorphic.is_some() => return Ok(()),
        result => result?,
    };
    let [of_element, of_array] = match polymorphic {
        Some(RoutineType::Pseudo(Pseudo::AnyCompatible | Pseudo::AnyCompatibleArray)) => {
            [Pseudo::AnyCompatible, Pseudo::AnyCompatibleArray]
        }
        _ => [Pseudo::AnyElement, Pseudo::AnyArray],
    };
    new.result = match polymorphic {
        _ if tried(def.result)? == result => None,
        Some(_) if result == element => Some(WrittenType::Pseudo(of_element)),
        Some(_) if result == array => Some(WrittenType::Pseudo(of_array)),
        _ => Some(WrittenType::Plain(result.into())),
    };
    Ok(())
}
