//! The rights that statements on listed objects need.

use quorate_catalog::listed::ListedKind;
use quorate_catalog::roles::not_owner;

use super::{ListedAction, ListedOp};
use crate::rights::{Needs, Right};

impl Needs<'_> {
    pub(crate) fn listed(&mut self, op: &ListedOp) {
        if op.kind == ListedKind::EventTrigger {
            return self.superuser("must be superuser to create, alter or drop an event trigger");
        } else if op.creates() {
            return self.creates(&op.names[0]);
        }
        let catalog = self.catalog;
        for def in op.names.iter().filter_map(|name| catalog.find_listed(op.kind, name, &op.path)) {
            self.names(&def.name);
            let refusal = not_owner(op.kind.words(), def.name.local());
            self.any_of([Right::Inherits(catalog.owner_of_listed(def))], refusal);
        }
        if let ListedAction::Owner(role) = &op.action {
            self.gives_to(role);
        }
    }
}
