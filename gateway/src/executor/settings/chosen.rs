//! The values of `role` and `session_authorization`. A name can pass to another role, so they are
//! kept with the id of the role that had the name when they were set.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_planner::catalog::ObjectId;

use super::defs::{ROLE, SESSION_USER};
use super::{SessionSettings, Values};

/// Stands between the name and the id. No name contains it.
const SEPARATOR: char = '\0';

/// The names under which another node gets the ids.
const SENT_IDS: [(&str, &str); 2] = [(ROLE, "id of role"), (SESSION_USER, "id of session user")];

/// The value that chooses a role.
pub(crate) fn with_id(name: &str, id: ObjectId) -> String {
    format!("{name}{SEPARATOR}{}", id.0)
}

/// The name in a value.
pub(super) fn name_in(value: &str) -> &str {
    value.split_once(SEPARATOR).map_or(value, |(name, _)| name)
}

/// The id in a value, if it has one.
pub(super) fn id_in(value: &str) -> Option<ObjectId> {
    value.split_once(SEPARATOR)?.1.parse().ok().map(ObjectId)
}

impl SessionSettings {
    /// The settings that are not at their defaults.
    pub(crate) fn assigned(&self) -> BTreeMap<String, String> {
        let unset = self.custom.iter().map(|name| (name.clone(), String::new()));
        let set = self.at_start.iter().chain(self.values.iter());
        let mut all: BTreeMap<String, String> =
            unset.chain(set.map(|(name, value)| (name.to_string(), value.clone()))).collect();
        for (setting, sent) in SENT_IDS {
            if let Some(value) = self.own_value(setting)
                && let Some(id) = id_in(value)
            {
                all.insert(setting.to_owned(), name_in(value).to_owned());
                all.insert(sent.to_owned(), id.0.to_string());
            }
        }
        all
    }

    /// The settings of a session of this login that has these assigned.
    pub(crate) fn of(login: &str, assigned: impl Iterator<Item = (String, String)>) -> Self {
        let mut values: Values = assigned.map(|(name, value)| (name.into(), value)).collect();
        for (setting, sent) in SENT_IDS {
            if let Some(id) = values.remove(sent)
                && let Some(value) = values.get_mut(setting)
            {
                value.push(SEPARATOR);
                value.push_str(&id);
            }
        }
        let mut settings = Self { values: Arc::new(values), ..Self::new(login, Duration::ZERO) };
        settings.update_derived();
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_node_gets_the_ids_beside_the_names() {
        let mut settings = SessionSettings::new("u", Duration::ZERO);
        for (setting, name, id) in [(SESSION_USER, "ann", 7), (ROLE, "app", 8)] {
            let value = with_id(name, ObjectId(id));
            settings.set(setting, Some(value.as_str()), false, false).unwrap();
        }
        let sent = settings.assigned();
        assert_eq!([sent[ROLE].as_str(), sent[SESSION_USER].as_str()], ["app", "ann"]);
        let copy = SessionSettings::of("u", sent.into_iter());
        assert_eq!(copy.cached().role_id, Some(ObjectId(8)));
        assert_eq!(copy.cached().session_user_id, Some(ObjectId(7)));
        assert_eq!(copy.get(ROLE).unwrap(), "app");
    }
}
