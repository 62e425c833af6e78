//! The options of `CREATE VIEW … WITH (…)`, `ALTER VIEW … SET (…)` and `RESET (…)`.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use serde::{Deserialize, Serialize};

use crate::defs::ViewDef;
pub use crate::rules::CheckOption;

const SECURITY_INVOKER: &str = "security_invoker";
const SECURITY_BARRIER: &str = "security_barrier";
const CHECK_OPTION: &str = "check_option";

impl CheckOption {
    /// The value of `check_option`.
    pub fn word(self) -> &'static str {
        ["local", "cascaded"][self as usize]
    }
}

/// The view options of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ViewOptions {
    /// `None` if the statement leaves it alone, like the next two.
    pub security_invoker: Option<bool>,
    /// `security_barrier`
    #[serde(default)]
    pub security_barrier: Option<bool>,
    /// `check_option`, or `WITH CHECK OPTION`
    #[serde(default)]
    pub check_option: Option<Option<CheckOption>>,
    /// Always empty. Earlier releases expect the field.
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
            match (name.as_str(), value.as_deref()) {
                (SECURITY_INVOKER, value) => options.security_invoker = Some(is_on(name, value)?),
                (SECURITY_BARRIER, value) => options.security_barrier = Some(is_on(name, value)?),
                (CHECK_OPTION, None) => options.check_option = Some(None),
                (CHECK_OPTION, Some(value)) => {
                    let mut all = [CheckOption::Local, CheckOption::Cascaded].into_iter();
                    let message = || format!("invalid value for enum option \"{name}\": {value}");
                    let found = all.find(|it| it.word().eq_ignore_ascii_case(value));
                    options.check_option = Some(Some(found.ok_or_else(|| invalid(message()))?));
                }
                (_, None) => {}
                _ => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
            }
        }
        Ok(options)
    }

    /// Whether the statement gives the view a check option.
    pub fn checks(&self) -> bool {
        matches!(self.check_option, Some(Some(_)))
    }

    pub(super) fn apply(&self, view: &mut ViewDef) {
        view.security_invoker = self.security_invoker.unwrap_or(view.security_invoker);
        view.security_barrier = self.security_barrier.unwrap_or(view.security_barrier);
        view.check_option = self.check_option.unwrap_or(view.check_option);
    }
}

/// The options of a view as `pg_class.reloptions` has them.
pub fn shown(view: &ViewDef) -> Vec<String> {
    let all = [
        (SECURITY_INVOKER, view.security_invoker.then_some("true")),
        (SECURITY_BARRIER, view.security_barrier.then_some("true")),
        (CHECK_OPTION, view.check_option.map(CheckOption::word)),
    ];
    all.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?))).collect()
}
