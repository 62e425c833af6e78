//! The options of `CREATE VIEW … WITH (…)`, `ALTER VIEW … SET (…)` and `RESET (…)`.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use serde::{Deserialize, Serialize};

use crate::change::CatalogChange;
use crate::defs::ViewDef;

const SECURITY_INVOKER: &str = "security_invoker";

/// The view options of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ViewOptions {
    /// `None` if the statement leaves it alone.
    pub security_invoker: Option<bool>,
    /// Options of PostgreSQL that are switched on and have no effect here.
    ignored: Vec<String>,
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn is_on(name: &str, value: Option<&str>) -> SqlResult<bool> {
    let Some(value) = value else { return Ok(false) };
    match from_text(value, PgType::Bool) {
        Ok(on) => Ok(on == Datum::Bool(true)),
        Err(_) => Err(invalid(format!("invalid value for boolean option \"{name}\": {value}"))),
    }
}

impl ViewOptions {
    /// Reads options. One without a value is reset.
    ///
    /// # Errors
    /// `22023` for an unknown option or value.
    pub fn of(given: &[(String, Option<String>)]) -> SqlResult<Self> {
        let mut options = Self::default();
        for (at, (name, value)) in given.iter().enumerate() {
            if given[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(invalid(format!("parameter \"{name}\" specified more than once")));
            }
            let is_ignored = match (name.as_str(), value.as_deref()) {
                (SECURITY_INVOKER, value) => {
                    options.security_invoker = Some(is_on(name, value)?);
                    false
                }
                ("security_barrier", value) => is_on(name, value)?,
                ("check_option", Some(value)) => match value.to_lowercase().as_str() {
                    "local" | "cascaded" => true,
                    _ => {
                        let message = format!("invalid value for enum option \"{name}\": {value}");
                        return Err(invalid(message));
                    }
                },
                (_, None) => false,
                _ => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
            };
            options.ignored.extend(is_ignored.then(|| name.clone()));
        }
        Ok(options)
    }

    /// Changes a definition, and warns of the options that have no effect.
    pub(super) fn apply(&self, view: &mut ViewDef, change: &mut CatalogChange) {
        view.security_invoker = self.security_invoker.unwrap_or(view.security_invoker);
        for name in &self.ignored {
            let message = format!("the view option \"{name}\" is not supported and has no effect");
            change.notices.push(SqlError::new(SqlState::WARNING, message));
        }
    }
}

/// The options of a view as `pg_class.reloptions` has them.
pub fn shown(view: &ViewDef) -> Vec<String> {
    view.security_invoker.then(|| format!("{SECURITY_INVOKER}=true")).into_iter().collect()
}
