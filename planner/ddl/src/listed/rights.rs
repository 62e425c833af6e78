//! The rights that statements on listed objects need.

use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_catalog::roles::{On, Rights, Sort, not_owner};
use quorate_catalog::routines::RoutineType;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::routines::lookup::WrittenType;

use super::change::wrong_owner;
use super::operators::{function_taking, shown};
use super::publications::{PublicationChange, Verb};
use super::{ListedAction, ListedOp};
use crate::rights::{Needs, Right, refusal};

impl Needs<'_> {
    pub(crate) fn listed(&mut self, op: &ListedOp) {
        if op.kind == ListedKind::EventTrigger {
            return self.superuser("must be superuser to create, alter or drop an event trigger");
        }
        op.action.search_objects().into_iter().for_each(|name| self.names(name));
        self.operands(op);
        if op.kind == ListedKind::Cast {
            return;
        }
        if let ListedAction::Publish(change) = &op.action {
            self.publishes(change);
        } else if op.creates() {
            return self.creates(&op.names[0]);
        }
        let catalog = self.catalog;
        let existing = (0..op.names.len()).filter(|_| !op.creates());
        for def in existing.filter_map(|place| op.find(catalog, place).ok().flatten()) {
            if op.kind.has_schema() {
                self.names(&def.name);
            }
            let name = if let Listed::Operator(operator) = &def.body {
                &operator.symbol
            } else {
                def.name.local()
            };
            let refusal = not_owner(op.kind.words(), name);
            let owner = catalog.owner_of_listed(def);
            let owns = |needs: &mut Self| needs.any_of([Right::Inherits(owner)], refusal);
            match op.action {
                ListedAction::Drop { .. } if op.kind.has_schema() => {
                    self.unless_owner_of(def.name.schema(), owns)
                }
                _ => owns(self),
            }
            if let ListedAction::Owner(role) = &op.action {
                self.gives_in_schema(def.name.schema(), owner, role);
                self.gives_listed(def, role);
            }
        }
        if let ListedAction::Owner(role) = &op.action {
            self.gives_to(role);
        }
    }

    /// Using the types and the function of a new operator or cast. A cast belongs to the owners of
    /// its types.
    fn operands(&mut self, op: &ListedOp) {
        let catalog = self.catalog;
        for (place, written) in op.types.iter().enumerate().filter(|(_, types)| !types.is_empty()) {
            let Ok(types) = op.types_at(catalog, place) else { continue };
            if op.kind == ListedKind::Cast
                && (op.creates() || op.find(catalog, place).is_ok_and(|def| def.is_some()))
            {
                let owners = types.iter().filter_map(|ty| match ty {
                    RoutineType::Defined { id, .. } => {
                        Some(Right::Inherits(catalog.access().owner(On::Object(*id))))
                    }
                    _ => None,
                });
                let message =
                    format!("must be owner of type {}", shown(&types, catalog).join(" or type "));
                self.any_of(owners, refusal(&message));
            }
            let function = match &op.action {
                ListedAction::CreateOperator(new) => {
                    Some(function_taking(&new.function, &types, catalog))
                }
                ListedAction::CreateCast(_) => None,
                _ => continue,
            };
            if let Some(Ok(SupportFunction::Routine(id))) = function {
                self.calls(id);
                if let Some(RoutineType::Defined { id, .. }) =
                    catalog.routine_by_id(id).map(|def| def.result)
                {
                    self.uses_type(id);
                }
            }
            for ty in written {
                if let WrittenType::Plain(ty) = ty {
                    self.uses(ty);
                }
            }
        }
    }

    /// Only a superuser may give an ordinary role a publication that it could not create.
    pub(crate) fn gives_listed(&mut self, def: &ListedDef, to: &str) {
        let Listed::Publication(publication) = &def.body else { return };
        let is_wide = publication.has_all_tables || !publication.schemas.is_empty();
        let owner = self.catalog.owner_of_listed(def);
        let role = self.catalog.access().role_named(to);
        if is_wide && role.is_some_and(|role| role.id != owner && !role.can.superuser) {
            self.any_of([], wrong_owner(def, "a publication of all tables or of a schema"));
        }
    }

    /// Only a table's owner may publish it, because every replication role reads published rows.
    fn publishes(&mut self, change: &PublicationChange) {
        if change.verb == Verb::Create {
            let database = self.catalog.database();
            let right = Right::Privileges(database, Sort::Database, Rights::CREATE);
            self.any_of([right], refusal("permission denied to create publications here"));
        }
        if change.verb == Verb::Drop {
            return;
        }
        if change.has_all_tables || !change.schemas.is_empty() {
            self.superuser("must be superuser to publish all tables, or those of a schema");
        }
        change.tables.iter().for_each(|table| self.owns(Sort::Table, &table.name));
    }
}
