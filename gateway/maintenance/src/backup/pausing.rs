//! Pauses the work that restored definitions would start by themselves. Expiry would delete the
//! rows that the restore was meant to bring back, and jobs would run beside their originals.

use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::extensions::cron;
use quorate_planner::catalog::roles::SystemSettings;
use quorate_planner::catalog::tables::expiry::pause_warning;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::error::SqlError;

const OFF: &str = "off";

/// Pauses the expiry of these tables, and `pg_cron` if they have its jobs. Returns the warnings.
/// Afterwards `others` has only the settings that the restore adds to those of the target.
pub(super) fn pause(
    tables: &mut [TableDef],
    others: &mut Definitions,
    target: &CatalogSnapshot,
) -> Vec<SqlError> {
    let mut warnings = Vec::new();
    for TableDef { name, expiry, .. } in tables.iter_mut() {
        if let Some(expiry) = expiry.as_mut().filter(|expiry| !expiry.is_paused) {
            expiry.is_paused = true;
            warnings.push(pause_warning(name));
        }
    }
    let system = if others.system.is_empty() { &target.access().system } else { &others.system };
    let jobs = cron::table_of_jobs(system);
    others.system.0.retain(|name, _| !target.access().system.0.contains_key(name));
    if tables.iter().any(|table| table.name == jobs) {
        others.system.0.insert(cron::LAUNCH_SETTING.to_owned(), OFF.to_owned());
        warnings.push(cron::pause_warning());
    }
    warnings
}

/// The settings to store at the end of a restore; none if it adds none. Those that the cluster has
/// by then take precedence, except over the pause.
pub(super) fn final_settings(added: &SystemSettings, current: &SystemSettings) -> SystemSettings {
    let mut all = added.clone();
    if !added.is_empty() {
        all.0.extend(current.0.clone());
    }
    if added.0.get(cron::LAUNCH_SETTING).is_some_and(|value| value == OFF) {
        all.0.insert(cron::LAUNCH_SETTING.to_owned(), OFF.to_owned());
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_were_changed_during_a_restore_stay() {
        let of = |all: &[(&str, &str)]| {
            SystemSettings(
                all.iter().map(|(name, to)| (name.to_string(), to.to_string())).collect(),
            )
        };
        let added = of(&[(cron::LAUNCH_SETTING, OFF), ("a", "saved"), ("b", "saved")]);
        let current = of(&[(cron::LAUNCH_SETTING, "on"), ("a", "new"), ("c", "new")]);
        let all = of(&[(cron::LAUNCH_SETTING, OFF), ("a", "new"), ("b", "saved"), ("c", "new")]);
        assert_eq!(final_settings(&added, &current), all);
        assert!(final_settings(&of(&[]), &current).is_empty());
    }
}
