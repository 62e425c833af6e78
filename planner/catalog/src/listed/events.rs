//! Event triggers: functions that schema changes call.

use serde::{Deserialize, Serialize};

use super::{Listed, ListedDef};
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;
use crate::triggers::Enabled;

/// The setting in which a trigger's function finds the statement's commands, as JSON.
pub const COMMANDS: &str = "event_trigger.commands";
/// The same for the dropped objects.
pub const DROPPED: &str = "event_trigger.dropped";

/// When an event trigger fires, in the order in which that happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Event {
    /// Before a statement.
    Start,
    /// After a statement that has dropped objects.
    Drop,
    /// After a statement.
    End,
}

impl Event {
    /// All events.
    pub const ALL: [Self; 3] = [Self::Start, Self::Drop, Self::End];

    /// The event's name in SQL.
    pub fn name(self) -> &'static str {
        ["ddl_command_start", "sql_drop", "ddl_command_end"][self as usize]
    }
}

/// An event trigger.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventTrigger {
    /// When it fires.
    pub event: Event,
    /// The command tags for which it fires; none: all.
    pub tags: Vec<String>,
    /// The function.
    pub function: ObjectId,
    /// The values of `session_replication_role` under which it fires.
    pub enabled: Enabled,
}

impl CatalogSnapshot {
    /// The event triggers with their definitions.
    pub fn event_triggers(&self) -> impl Iterator<Item = (&ListedDef, &EventTrigger)> {
        self.listed().filter_map(|def| match &def.body {
            Listed::EventTrigger(trigger) => Some((def, trigger)),
            _ => None,
        })
    }

    /// The triggers that a command fires, in the order of their names.
    pub fn fired_by(&self, tag: &str, is_replica: bool) -> Vec<&EventTrigger> {
        let fires = |(_, trigger): &(_, &EventTrigger)| {
            trigger.enabled.fires(is_replica)
                && (trigger.tags.is_empty() || trigger.tags.iter().any(|known| known == tag))
        };
        let mut all = Vec::from_iter(self.event_triggers().filter(fires));
        all.sort_by_key(|(def, _)| def.name.local());
        all.into_iter().map(|(_, trigger)| trigger).collect()
    }
}
