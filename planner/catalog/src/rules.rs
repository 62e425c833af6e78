//! The stored shapes of triggers, row-level security, check options and exclusion constraints.

use serde::{Deserialize, Serialize};

use crate::defs::{ColumnId, ObjectId};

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

/// When a trigger fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Timing {
    /// `BEFORE`
    Before,
    /// `AFTER`
    After,
    /// `INSTEAD OF`
    InsteadOf,
}

/// What fires a trigger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TriggerEvent {
    /// `INSERT`
    Insert,
    /// `DELETE`
    Delete,
    /// `UPDATE`
    Update,
    /// `TRUNCATE`
    Truncate,
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Enabled {
    /// `origin` and `local`
    #[default]
    Origin,
    /// `replica`
    Replica,
    /// All values.
    Always,
    /// None.
    Never,
}

/// The function that a trigger calls.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TriggerFunction {
    /// A user's function.
    Routine(ObjectId),
    /// A function of `pg_catalog`.
    BuiltIn(String),
}

/// A trigger.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TriggerDef {
    /// The name, unique among the triggers of the relation.
    pub name: String,
    /// When it fires.
    pub timing: Timing,
    /// What fires it, in ascending order.
    pub events: Vec<TriggerEvent>,
    /// `UPDATE OF`
    pub columns: Vec<ColumnId>,
    /// `FOR EACH ROW`
    pub is_for_each_row: bool,
    /// `WHEN`, as resolved SQL over `old` and `new`.
    pub condition: Option<String>,
    /// The function.
    pub function: TriggerFunction,
    /// `TG_ARGV`
    pub arguments: Vec<String>,
    /// Whether it is enabled.
    pub enabled: Enabled,
    /// The partitions for which it is enabled otherwise than for their parent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exceptions: Vec<(ObjectId, Enabled)>,
    /// Set for a constraint trigger.
    pub constraint: Option<Deferral>,
    /// `REFERENCING OLD TABLE`
    pub old_table: Option<String>,
    /// `REFERENCING NEW TABLE`
    pub new_table: Option<String>,
    /// `COMMENT ON TRIGGER`
    pub comment: Option<String>,
}

impl TriggerDef {
    /// Whether the trigger has `REFERENCING`.
    pub fn has_transition_tables(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }
}

/// When a constraint trigger fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Deferral {
    /// At the end of the statement.
    NotDeferrable,
    /// At the end of the statement, unless `SET CONSTRAINTS` defers it.
    InitiallyImmediate,
    /// At the commit, unless `SET CONSTRAINTS` makes it immediate.
    InitiallyDeferred,
}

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

/// What makes an index an exclusion constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Exclusion {
    /// `USING`. Kept for the catalog's sake.
    pub method: String,
    /// For each column of the index: its operator, and its place in the written constraint.
    pub parts: Vec<(Operator, usize)>,
}

/// An operator under which two rows must not agree, in the order of the index's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operator {
    /// `=`
    Equal,
    /// `&&` of ranges or multiranges
    Overlaps,
    /// `<>`
    Differs,
}

/// Whose conditions a row must satisfy that is written through a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckOption {
    /// The conditions of the view, and of the views below it that have a check option.
    Local,
    /// The conditions of the view, and of all views below it.
    Cascaded,
}

impl Timing {
    /// The words in SQL.
    pub fn words(self) -> &'static str {
        ["BEFORE", "AFTER", "INSTEAD OF"][self as usize]
    }
}

impl TriggerEvent {
    /// All events.
    pub const ALL: [Self; 4] = [Self::Insert, Self::Delete, Self::Update, Self::Truncate];

    /// The command's name.
    pub fn word(self) -> &'static str {
        ["INSERT", "DELETE", "UPDATE", "TRUNCATE"][self as usize]
    }
}

impl PolicyCommand {
    /// All commands.
    pub const ALL: [Self; 5] = [Self::All, Self::Select, Self::Insert, Self::Update, Self::Delete];

    /// The word in SQL.
    pub fn word(self) -> &'static str {
        ["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"][self as usize]
    }
}

impl Enabled {
    /// Whether a trigger fires in a session that is, or is not, a replica.
    pub fn fires(self, is_replica: bool) -> bool {
        match self {
            Self::Origin => !is_replica,
            Self::Replica => is_replica,
            Self::Always => true,
            Self::Never => false,
        }
    }
}
