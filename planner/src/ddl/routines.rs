//! Settles the definition of a routine before it is stored.

use quorate_catalog::ObjectId;
use quorate_catalog::routines::changes::NewRoutine;
use quorate_types::error::SqlResult;

use super::Build;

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
