//! The settings that have an effect only where some statements store them.

use quorate_planner::catalog::extensions::cron;
use quorate_planner::catalog::roles::hba::ONLY_DATABASE;
use quorate_planner::catalog::tables::places::LEADERS_SETTING;
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::roles::RoleOp;
use quorate_planner::error::SqlError;

use super::defs::{CRON_ZONE, EXPIRE_ROWS};

/// What a statement sets a value for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    Session,
    Role,
    RoleInDatabase,
    Database,
    System,
}

/// The level, the name and the value of a setting that a statement stores.
pub(crate) fn stored_by(op: &DdlOp) -> Option<(Level, &str, &str)> {
    let DdlOp::Role(op) = op else { return None };
    let (level, setting, value) = match op {
        RoleOp::Set { setting, value, .. } => (Level::Role, setting, value),
        RoleOp::SetForAll { setting, value } => (Level::System, setting, value),
        RoleOp::SetInDatabase { role: None, setting, value, .. } => {
            (Level::Database, setting, value)
        }
        RoleOp::SetInDatabase { setting, value, .. } => (Level::RoleInDatabase, setting, value),
        _ => return None,
    };
    Some((level, setting.as_deref()?, value.as_deref()?))
}

/// Refuses a setting at a level where it would have no effect.
///
/// # Errors
/// `0A000`
pub(crate) fn check_level(name: &str, level: Level) -> Result<(), SqlError> {
    let name = name.to_ascii_lowercase();
    let (levels, statements): (&[Level], _) = match &*name {
        "quorate.check_interval"
        | "quorate.max_slot_age"
        | cron::DATABASE_SETTING
        | cron::LAUNCH_SETTING
        | CRON_ZONE
        | EXPIRE_ROWS => (&[Level::System], "ALTER SYSTEM"),
        LEADERS_SETTING => (&[Level::Database, Level::System], "ALTER DATABASE or ALTER SYSTEM"),
        ONLY_DATABASE => (&[Level::Role], "ALTER ROLE, without IN DATABASE"),
        _ => return Ok(()),
    };
    match levels.contains(&level) {
        true => Ok(()),
        false => Err(SqlError::unsupported(format_args!("setting \"{name}\" here"))
            .with_hint(format!("Set it with {statements}."))),
    }
}
