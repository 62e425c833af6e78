//! Runs the code of a table as the table's owner: its triggers, defaults and checks, or the query
//! of a materialized view. That code gets no other role's rights, and leaves nothing behind.

use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::SqlResult;
use quorate_planner::session::context::Restriction;
use quorate_planner::session::settings::CursorRow;

use super::Executor;
use super::settings::Saved;
use super::settings::chosen::with_id;
use super::settings::defs::ROLE;

/// What a session had before it took the role of an owner.
pub(crate) struct BeforeOwner {
    settings: Saved,
    cursors: Vec<CursorRow>,
    restriction: Restriction,
}

impl Executor {
    /// Takes the role of a table's owner, until [`Self::leave_owner`].
    pub(super) fn act_as_owner(
        &mut self,
        catalog: &CatalogSnapshot,
        table: ObjectId,
    ) -> SqlResult<BeforeOwner> {
        let settings = self.settings.saved();
        let owner = catalog.access().owner(On::Object(table));
        if owner != self.privileges().role {
            let role = with_id(catalog.access().name_of(owner), owner);
            self.settings.set(ROLE, Some(role.as_str()), true, true)?;
        }
        let restriction = std::mem::replace(&mut self.restriction, Restriction::OwnersCode);
        Ok(BeforeOwner { settings, cursors: self.cursors.shown(), restriction })
    }

    /// Undoes [`Self::act_as_owner`], and what the owner's code has done to the session.
    pub(crate) fn leave_owner(&mut self, before: &BeforeOwner) {
        self.take_over_settings();
        self.restriction = before.restriction;
        self.settings.back_to(&before.settings);
        self.cursors.keep_only(&before.cursors);
    }
}
