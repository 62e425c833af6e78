//! The settings of a session as `current_setting` and `set_config` see them while a statement runs.

use std::sync::Arc;

use crate::executor::Listed;
use parking_lot::Mutex;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::settings::{
    Configured, CursorRow, PreparedRow, SettingRow, SettingsAccess,
};

use super::defs::{NO_ROLE, SESSION_USER};
use super::effects::{Level, check_level};
use super::{SessionSettings, find, is_per_transaction};
use crate::executor::privileges::Privileges;

/// A copy of the settings with the statement's changes, which the session applies when the
/// statement ends.
#[derive(Debug)]
pub(crate) struct InUse(Mutex<State>);

#[derive(Debug)]
struct State {
    settings: SessionSettings,
    /// The session's roles.
    privileges: Privileges,
    cursors: Vec<CursorRow>,
    listed: Arc<Listed>,
    changes: Vec<Change>,
    /// The number of changes, with those that the session has taken.
    change_count: u64,
}

#[derive(Debug)]
pub(crate) struct Change {
    pub name: String,
    /// `None` resets the setting.
    pub value: Option<String>,
    pub local: bool,
}

impl InUse {
    /// Creates the view for a statement that starts with these settings.
    pub fn new(
        settings: SessionSettings,
        privileges: Privileges,
        cursors: Vec<CursorRow>,
        listed: Arc<Listed>,
    ) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            settings,
            privileges,
            cursors,
            listed,
            changes: Vec::new(),
            change_count: 0,
        })))
    }

    /// Takes over the session's settings after a routine has had them changed.
    pub fn replace(&self, settings: SessionSettings, privileges: Privileges) {
        let mut state = self.0.lock();
        (state.settings, state.privileges) = (settings, privileges);
    }

    /// Takes over the settings with which a cursor or a portal goes on, unless its query has made
    /// changes that the session lacks.
    pub fn follow(&self, settings: &SessionSettings) {
        let mut state = self.0.lock();
        if state.changes.is_empty() && !state.settings.is_same(settings) {
            state.settings = settings.clone();
        }
    }

    /// Whether the view has these settings, and no changes.
    pub fn shows(&self, settings: &SessionSettings) -> bool {
        let state = self.0.lock();
        state.changes.is_empty() && state.settings.is_same(settings)
    }

    /// Prepares the view for another statement.
    pub fn renew(&self, settings: &SessionSettings, privileges: Privileges) {
        let mut state = self.0.lock();
        if !state.settings.is_same(settings) {
            state.settings = settings.clone();
        }
        state.privileges = privileges;
        state.changes.clear();
    }

    /// Removes and returns the changes that `set_config` has made.
    pub fn take_changes(&self) -> Vec<Change> {
        std::mem::take(&mut self.0.lock().changes)
    }
}

impl SettingsAccess for InUse {
    fn get(&self, name: &str) -> Result<String, SqlError> {
        self.0.lock().settings.get(name)
    }

    fn check_supported(&self, name: &str, value: &str) -> Result<(), SqlError> {
        match find(name).map(|def| def.check(value, def.default)) {
            Some(Err(error)) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => Err(error),
            _ => Ok(()),
        }
    }

    fn set(
        &self,
        name: &str,
        to: Option<&str>,
        local: bool,
        role: ObjectId,
    ) -> Result<String, SqlError> {
        if is_per_transaction(name) {
            return Err(SqlError::unsupported(format_args!("set_config of \"{name}\""))
                .with_hint("Use SET TRANSACTION or SET."));
        }
        if to.is_some() {
            check_level(name, Level::Session)?;
        }
        let mut state = self.0.lock();
        let mut privileges = state.privileges.clone();
        privileges.role = role;
        privileges.check_setting(name, to.unwrap_or(NO_ROLE))?;
        let value = to.map(|value| privileges.kept_value(name, value));
        state.settings.set(name, value.as_deref(), local, true)?;
        let shown = state.settings.get(name)?;
        state.changes.push(Change { name: name.to_owned(), value, local });
        state.change_count += 1;
        state.privileges = privileges.with(&state.settings);
        Ok(shown)
    }

    fn configured(&self, known: u64) -> Option<Configured> {
        let state = self.0.lock();
        let State { settings, privileges, change_count, .. } = &*state;
        (*change_count > known).then(|| {
            let given = settings.builtin(SESSION_USER);
            Configured {
                count: *change_count,
                role: privileges.role,
                user: privileges.current_name(settings, &given).to_owned(),
                session_user: privileges.session_name(&given).to_owned(),
                path: settings.path().clone(),
                style: settings.style(),
            }
        })
    }

    fn is_replica(&self) -> bool {
        self.0.lock().settings.cached().is_replica
    }

    fn all(&self) -> Vec<SettingRow> {
        self.0.lock().settings.rows()
    }

    fn prepared(&self) -> Vec<PreparedRow> {
        self.0.lock().listed.rows()
    }

    fn cursors(&self) -> Vec<CursorRow> {
        self.0.lock().cursors.clone()
    }
}
