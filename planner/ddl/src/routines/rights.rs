//! The rights that statements on routines need.

use quorate_catalog::ObjectId;
use quorate_catalog::roles::{BuiltIn, On, not_owner};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};

use super::{NewRoutine, Property, RoutineAlteration, RoutineOp};
use crate::rights::{Needs, Right};

impl Needs<'_> {
    fn owns_routine(&mut self, def: &RoutineDef) {
        self.names(&def.name);
        self.any_of(
            [Right::Owns(On::Object(def.id))],
            not_owner(def.kind.word(), def.name.local()),
        );
    }

    pub(crate) fn owns_named(&mut self, name: &RoutineName) {
        if let Ok(def) = name.find(self.catalog) {
            self.owns_routine(def);
        }
    }

    fn creates_routine(&mut self, new: &NewRoutine) {
        self.creates(&new.name);
        self.as_in_query(BuiltIn::Language(new.language.name().to_owned()).need());
        for ty in new.arguments.iter().map(|argument| &argument.ty).chain(&new.result) {
            if let WrittenType::Plain(ty) = ty {
                self.uses(ty);
            }
        }
        let Ok(def) = new.definition(self.catalog, ObjectId(u64::MAX)) else { return };
        def.support_functions().for_each(|function| self.calls(function));
        if let Some(replaced) = self.catalog.routine_by_id(def.id) {
            self.owns_routine(replaced);
        }
    }

    pub(crate) fn routine(&mut self, op: &RoutineOp) {
        let catalog = self.catalog;
        if op.clone().properties_mut().contains(&Property::Leakproof(true)) {
            self.superuser("only superuser can define a leakproof function");
        }
        match op {
            RoutineOp::Create(new) => self.creates_routine(new),
            RoutineOp::Alter(name, alteration) => {
                let Ok(def) = name.find(catalog) else { return };
                self.owns_routine(def);
                match alteration {
                    RoutineAlteration::Rename(_) => self.creates(&def.name),
                    RoutineAlteration::SetSchema(schema) => {
                        self.creates(&def.name.with_schema(schema))
                    }
                    RoutineAlteration::Set(_) => {}
                }
            }
            RoutineOp::Drop { names, .. } => {
                for def in names.iter().filter_map(|name| name.find(catalog).ok()) {
                    self.unless_owner_of(def.name.schema(), |needs| needs.owns_routine(def));
                }
            }
            RoutineOp::Comment(name, _) => self.owns_named(name),
        }
    }
}
