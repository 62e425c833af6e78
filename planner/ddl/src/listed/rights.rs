//! The rights that statements on listed objects need.

use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_catalog::roles::{Rights, Sort, not_owner};

use super::change::wrong_owner;
use super::publications::{PublicationChange, Verb};
use super::{ListedAction, ListedOp};
use crate::rights::{Needs, Right, refusal};

impl Needs<'_> {
    pub(crate) fn listed(&mut self, op: &ListedOp) {
        if op.kind == ListedKind::EventTrigger {
            return self.superuser("must be superuser to create, alter or drop an event trigger");
        }
        op.action.search_objects().into_iter().for_each(|name| self.names(name));
        if let ListedAction::Publish(change) = &op.action {
            self.publishes(change);
        } else if op.creates() {
            return self.creates(&op.names[0]);
        }
        let catalog = self.catalog;
        let existing = op.names.iter().filter(|_| !op.creates());
        for def in existing.filter_map(|name| catalog.find_listed(op.kind, name, &op.path)) {
            if op.kind.has_schema() {
                self.names(&def.name);
            }
            let refusal = not_owner(op.kind.words(), def.name.local());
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
