//! Row-level security: the statements on policies.

pub(crate) mod bind;
mod change;
pub mod syntax;

use quorate_catalog::policies::PolicyCommand;
use quorate_types::names::QualifiedName;

/// A statement on the row-level security of a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PolicyOp {
    /// The table.
    pub table: QualifiedName,
    /// `IF EXISTS`
    pub if_exists: bool,
    /// What is done.
    pub action: PolicyAction,
}

/// What a statement does with policies. The first text names the policy.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum PolicyAction {
    /// `CREATE POLICY`; true with `AS RESTRICTIVE`.
    Create(String, PolicyCommand, bool, Clauses),
    /// `ALTER POLICY`
    Alter(String, Clauses),
    /// `ALTER POLICY … RENAME TO`
    Rename(String, String),
    /// `DROP POLICY`
    Drop(String),
    /// `COMMENT ON POLICY`
    Comment(String, Option<String>),
    /// `ENABLE` or `DISABLE ROW LEVEL SECURITY`
    Enable(bool),
    /// `FORCE` or `NO FORCE ROW LEVEL SECURITY`
    Force(bool),
}

/// The clauses that creating and altering a policy have in common.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Clauses {
    /// `TO`
    pub roles: Vec<String>,
    /// `USING`
    pub using: Option<String>,
    /// `WITH CHECK`
    pub check: Option<String>,
}

impl PolicyOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            PolicyAction::Create(..) => "CREATE POLICY",
            PolicyAction::Alter(..) | PolicyAction::Rename(..) => "ALTER POLICY",
            PolicyAction::Drop(_) => "DROP POLICY",
            PolicyAction::Comment(..) => "COMMENT",
            PolicyAction::Enable(_) | PolicyAction::Force(_) => "ALTER TABLE",
        }
    }

    /// The roles and the conditions that the statement gives.
    pub fn clauses_mut(&mut self) -> Option<&mut Clauses> {
        match &mut self.action {
            PolicyAction::Create(.., clauses) | PolicyAction::Alter(_, clauses) => Some(clauses),
            _ => None,
        }
    }
}
