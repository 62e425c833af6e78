//! The definitions of policies.

mod lookup;

use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// The commands to which a policy applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants are the words of CREATE POLICY")]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

/// A policy of row-level security.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyDef {
    /// The id, from which `pg_policy.oid` is derived.
    pub id: ObjectId,
    /// The name, unique among the policies of the table.
    pub name: String,
    /// `FOR`
    pub command: PolicyCommand,
    /// `AS RESTRICTIVE`
    pub is_restrictive: bool,
    /// `TO`; none for `PUBLIC`.
    pub roles: Vec<ObjectId>,
    /// `USING`, as resolved SQL.
    pub using: Option<String>,
    /// `WITH CHECK`, as resolved SQL.
    pub check: Option<String>,
    /// `COMMENT ON POLICY`
    pub comment: Option<String>,
}

impl PolicyCommand {
    /// All commands.
    pub const ALL: [Self; 5] = [Self::All, Self::Select, Self::Insert, Self::Update, Self::Delete];

    /// The word in SQL.
    pub fn word(self) -> &'static str {
        ["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"][self as usize]
    }
}

/// The role for which a statement is bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Viewer {
    /// The current role.
    pub role: ObjectId,
    /// `row_security`. Without it, a statement to which a policy would apply fails.
    pub row_security: bool,
}
