//! The triggers and policies that a table or a view holds.

use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;
use crate::policies::PolicyDef;
use crate::triggers::{TriggerDef, TriggerFunction};

/// The triggers and policies of a table or view.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Rules {
    /// The triggers in the order of their names, in which they fire.
    pub triggers: Vec<TriggerDef>,
    /// The policies, by name.
    pub policies: Vec<PolicyDef>,
    /// `ENABLE ROW LEVEL SECURITY`
    pub has_row_security: bool,
    /// `FORCE ROW LEVEL SECURITY`
    pub forces_row_security: bool,
    /// `DISABLE TRIGGER ALL`: writes to the table check no foreign key and cause no action.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_foreign_keys: bool,
}

impl Rules {
    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Points the triggers at the copies of their functions, and drops those without one.
    pub fn renumber(&mut self, ids: &std::collections::BTreeMap<ObjectId, ObjectId>) {
        self.triggers.retain_mut(|trigger| match &mut trigger.function {
            TriggerFunction::Routine(id) => ids.get(id).map(|new| *id = *new).is_some(),
            TriggerFunction::BuiltIn(_) => true,
        });
        for trigger in &mut self.triggers {
            trigger.exceptions.retain_mut(|(id, _)| ids.get(id).map(|new| *id = *new).is_some());
        }
    }

    /// What decides which rows a role may use.
    pub(crate) fn row_security(&self) -> impl PartialEq {
        (&self.policies, self.has_row_security, self.forces_row_security)
    }
}
