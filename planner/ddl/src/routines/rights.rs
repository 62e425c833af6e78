//! The rights that statements on routines need.

use quorate_catalog::ObjectId;
use quorate_catalog::roles::privileges::lacks;
use quorate_catalog::roles::{On, Sort, not_owner};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_types::error::SqlResult;

use super::{Property, RoutineAlteration, RoutineOp};
use crate::rights::Checked;

impl Checked<'_> {
    fn owns_routine(&self, def: &RoutineDef) -> SqlResult<()> {
        self.names(Sort::Routine, &def.name)?;
        match self.access.has_rights_of(self.who, self.access.owner(On::Object(def.id))) {
            true => Ok(()),
            false => Err(not_owner(def.kind.word(), def.name.local())),
        }
    }

    /// A routine that does not exist is reported when the statement is applied.
    pub(crate) fn owns_named(&self, name: &RoutineName) -> SqlResult<()> {
        name.find(self.catalog).map_or(Ok(()), |def| self.owns_routine(def))
    }

    pub(crate) fn routine(&self, op: &RoutineOp) -> SqlResult<()> {
        if op.clone().properties_mut().contains(&Property::Leakproof(true)) {
            return lacks("only superuser can define a leakproof function");
        }
        match op {
            RoutineOp::Create(new) => {
                self.creates(&new.name)?;
                for ty in new.arguments.iter().map(|argument| &argument.ty).chain(&new.result) {
                    if let WrittenType::Plain(ty) = ty {
                        self.uses(ty)?;
                    }
                }
                let Ok(def) = new.definition(self.catalog, ObjectId(u64::MAX)) else {
                    return Ok(());
                };
                def.support_functions().try_for_each(|function| self.calls(function))?;
                let replaced = self.catalog.routine_by_id(def.id);
                replaced.map_or(Ok(()), |def| self.owns_routine(def))
            }
            RoutineOp::Alter(name, alteration) => {
                let Ok(def) = name.find(self.catalog) else { return Ok(()) };
                self.owns_routine(def)?;
                match alteration {
                    RoutineAlteration::Rename(_) => self.creates(&def.name),
                    RoutineAlteration::SetSchema(to) => self.creates(&def.name.with_schema(to)),
                    RoutineAlteration::Set(_) => Ok(()),
                }
            }
            RoutineOp::Drop { names, .. } => {
                let mut found = names.iter().filter_map(|name| name.find(self.catalog).ok());
                found.try_for_each(|def| {
                    let schema = def.name.schema();
                    self.owns_routine(def).or_else(|error| {
                        self.owns_unqualified(Sort::Schema, schema).map_err(|_| error)
                    })
                })
            }
            RoutineOp::Comment(name, _) => self.owns_named(name),
        }
    }
}
