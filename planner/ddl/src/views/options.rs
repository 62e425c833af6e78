//! The options of `CREATE VIEW … WITH (…)`, `ALTER VIEW … SET (…)` and `RESET (…)`.

use quorate_catalog::views::{
    CHECK_OPTION, CheckOption, SECURITY_BARRIER, SECURITY_INVOKER, ViewDef,
};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;

/// The view options of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct ViewOptions {
    /// `None` if the statement leaves it alone, like the next two.
    pub security_invoker: Option<bool>,
    /// `security_barrier`
    pub security_barrier: Option<bool>,
    /// `check_option`, or `WITH CHECK OPTION`
    pub check_option: Option<Option<CheckOption>>,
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
                    let found = all.find(|option| option.word().eq_ignore_ascii_case(value));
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

    pub(crate) fn apply(&self, view: &mut ViewDef) {
        view.security_invoker = self.security_invoker.unwrap_or(view.security_invoker);
        view.security_barrier = self.security_barrier.unwrap_or(view.security_barrier);
        view.check_option = self.check_option.unwrap_or(view.check_option);
    }
}
