//! The definitions of triggers.

mod lookup;

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, ObjectId};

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
    /// The author of the condition lacked the rights of the table's owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_strangers_condition: bool,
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

/// Fills a `tsvector` column from text columns.
pub const TSVECTOR_UPDATE: &str = "tsvector_update_trigger";

/// The same with the configuration in a column.
pub const TSVECTOR_UPDATE_COLUMN: &str = "tsvector_update_trigger_column";

/// Skips an update that changes nothing.
pub const SUPPRESS_REDUNDANT: &str = "suppress_redundant_updates_trigger";

/// The trigger function of the extension of that name, which sets a column to the current time.
pub const MODDATETIME: &str = "moddatetime";
