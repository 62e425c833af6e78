//! The triggers and policies that a table or a view holds.

use serde::{Deserialize, Serialize};

use crate::policies::PolicyDef;
use crate::triggers::TriggerDef;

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

    /// What decides which rows a role may use.
    pub(crate) fn row_security(&self) -> impl PartialEq {
        (&self.policies, self.has_row_security, self.forces_row_security)
    }
}
