//! The functions of an aggregate for moving frames. They are checked, but not stored.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::built_in::PG_PROC;
use quorate_catalog::names::Names;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;

use crate::names::Name;

/// `MSTYPE`, `MSFUNC` and `MINVFUNC`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Moving {
    pub(super) state: WrittenType,
    pub(super) forward: RoutineName,
    pub(super) inverse: RoutineName,
}

/// The oid of the result of the function with exactly these inputs, and whether it is strict.
fn properties(
    name: &RoutineName,
    inputs: &[u32],
    catalog: &CatalogSnapshot,
) -> Option<(u32, bool)> {
    let mut built_in = PG_PROC.named(name.written.last()?).filter(|_| name.is_built_in());
    if let Some(row) = built_in.find(|row| row.oids("proargtypes") == inputs) {
        return Some((row.number("prorettype"), row.is("proisstrict")));
    }
    let def = catalog.visible_routines(&name.candidates).into_iter().find(|def| {
        def.inputs().map(|argument| argument.ty.oid(catalog)).eq(inputs.iter().copied())
    })?;
    Some((def.result.oid(catalog), def.properties.is_strict))
}

impl Moving {
    pub(super) fn names(&mut self) -> [Name<'_>; 2] {
        [
            Name::Routine { name: &mut self.forward, if_exists: false },
            Name::Routine { name: &mut self.inverse, if_exists: false },
        ]
    }

    /// Checks that the two functions fit the state and each other. A state that Quorate lacks, such
    /// as `internal`, passes.
    pub(super) fn check(&self, def: &RoutineDef, names: Names<'_>) -> SqlResult<()> {
        let Some(catalog) = names.catalog() else { return Ok(()) };
        let mut state = self.state.clone();
        let Ok(state) = state.resolve_names(names).and_then(|()| state.resolve(catalog)) else {
            return Ok(());
        };
        let types = std::iter::once(state).chain(def.inputs().map(|argument| argument.ty));
        let inputs = Vec::from_iter(types.map(|ty| ty.oid(catalog)));
        let mut strictness = Vec::new();
        for (name, kind) in [(&self.forward, ""), (&self.inverse, "inverse ")] {
            let Some((result, is_strict)) = properties(name, &inputs, catalog) else { continue };
            if result != inputs[0] && !state.is_polymorphic() {
                let message = format!(
                    "return type of {kind}transition function {} is not {}",
                    name.written.join("."),
                    state.sql(catalog, &[PUBLIC.into()])
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            strictness.push(is_strict);
        }
        if strictness.first() != strictness.last() {
            let message =
                "strictness of aggregate's forward and inverse transition functions must match";
            return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
        }
        Ok(())
    }
}
