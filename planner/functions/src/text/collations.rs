//! Functions that follow a collation. The binder gives them its rules.

use quorate_types::collation::{Case, CaseRules};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::pattern::{ASCII_DIRECTOR, depends_on_letters};

use crate::cast::{of_string, string};
use crate::registry::Registry;

/// `lower` under the rules that its second argument names.
pub const LOWER: &str = "pg_lower";
/// Makes a regular expression follow the collation `"C"`.
pub const ASCII_PATTERN: &str = "pg_ascii_pattern";

/// The form of a function that takes the name of its [`CaseRules`] as a second argument.
pub fn with_rules(function: &str) -> Option<&'static str> {
    match function {
        "lower" => Some(LOWER),
        "upper" => Some("pg_upper"),
        "initcap" => Some("pg_initcap"),
        _ => None,
    }
}

fn changed(v: &[Datum<'_>], case: Case) -> SqlResult<Datum<'static>> {
    let rules =
        v.get(1).map(string).transpose()?.map_or(Some(CaseRules::Unicode), CaseRules::named);
    let unknown = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "unknown rules of case");
    Ok(of_string(rules.ok_or_else(unknown)?.change(string(&v[0])?, case)))
}

pub(crate) fn define(all: &mut Registry) {
    all.add(["lower(text) text pushdown", "pg_lower(text, text) text"], |_, v| {
        changed(v, Case::Lower)
    });
    all.add(["upper(text) text pushdown", "pg_upper(text, text) text"], |_, v| {
        changed(v, Case::Upper)
    });
    all.add(["initcap(text) text", "pg_initcap(text, text) text"], |_, v| changed(v, Case::Title));
    all.add("pg_ascii_pattern(text) text", |_, v| {
        let pattern = string(&v[0])?;
        let director = if depends_on_letters(pattern) { ASCII_DIRECTOR } else { "" };
        Ok(of_string(format!("{director}{pattern}")))
    });
}
