//! Triggers: `CREATE`, `ALTER`, `DROP`, `COMMENT`, `ENABLE` and `DISABLE`.

mod bind;
pub(crate) mod change;
pub mod print;
mod rights;
mod switches;
pub mod syntax;
pub(crate) mod trees;

use quorate_catalog::roles::On;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::triggers::{Enabled, TriggerDef};
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_types::names::QualifiedName;

pub use change::trigger_reads;

use crate::names::Name;

/// A statement on the triggers of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TriggerOp {
    /// The table.
    pub table: QualifiedName,
    /// `IF EXISTS`
    pub if_exists: bool,
    /// What is done.
    pub action: TriggerAction,
}

/// The triggers that a statement enables or disables.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Switched {
    /// One trigger.
    Named(String),
    /// `USER`: all triggers.
    User,
    /// `ALL`: all triggers, and the foreign keys from and to the table.
    All,
}

/// What a statement does with triggers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TriggerAction {
    /// `CREATE TRIGGER`
    Create(Box<NewTrigger>),
    /// `DROP TRIGGER`
    Drop(String),
    /// `ALTER TRIGGER … RENAME TO`
    Rename(String, String),
    /// `COMMENT ON TRIGGER`
    Comment(String, Option<String>),
    /// `ALTER TABLE … ENABLE TRIGGER` and its variants.
    Enable(Switched, Enabled),
}

/// What `CREATE TRIGGER` says.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewTrigger {
    /// `OR REPLACE`
    pub replaces: bool,
    /// The definition without its columns and its function.
    pub def: TriggerDef,
    /// `UPDATE OF`
    pub columns: Vec<String>,
    /// The function.
    pub function: RoutineName,
}

impl TriggerOp {
    /// Records whether a new trigger's condition is by a role without the rights of the owner.
    pub fn issued_by(&mut self, catalog: &CatalogSnapshot, role: ObjectId) {
        if let TriggerAction::Create(new) = &mut self.action
            && let Some(table) = catalog.table(&self.table)
        {
            let access = catalog.access();
            let is_owner = access.has_rights_of(role, access.owner(On::Object(table.id)));
            new.def.has_strangers_condition = new.def.condition.is_some() && !is_owner;
        }
    }

    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let mut names = vec![Name::Existing { name: &mut self.table, if_exists: self.if_exists }];
        if let TriggerAction::Create(new) = &mut self.action {
            names.push(Name::Routine { name: &mut new.function, if_exists: false });
        }
        names
    }

    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            TriggerAction::Create(_) => "CREATE TRIGGER",
            TriggerAction::Drop(_) => "DROP TRIGGER",
            TriggerAction::Rename(..) => "ALTER TRIGGER",
            TriggerAction::Comment(..) => "COMMENT",
            TriggerAction::Enable(..) => "ALTER TABLE",
        }
    }
}
