//! The storage parameters that PostgreSQL accepts. Only what PostgreSQL 15 can read in a dump is
//! recorded.

use quorate_catalog::tables::options::invalid;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::text::from_text;

enum Values {
    Switch,
    /// A switch, or `auto`.
    Auto,
    Whole(i32, i32),
    Real(f64, f64),
}

impl Values {
    fn contain(&self, value: &str) -> bool {
        match *self {
            Self::Switch => from_text(value, PgType::Bool).is_ok(),
            Self::Auto => ["auto", "on", "off", "true", "false"].contains(&value),
            Self::Whole(least, most) => value.parse().is_ok_and(|n| (least..=most).contains(&n)),
            Self::Real(least, most) => value.parse().is_ok_and(|n| (least..=most).contains(&n)),
        }
    }

    /// Refuses a value that PostgreSQL refuses. A number is rounded where a whole one is needed.
    fn check(&self, name: &str, value: &str) -> SqlResult<()> {
        let wrong = |kind| invalid(format!("invalid value for {kind} option \"{name}\": {value}"));
        let is_switch = from_text(value, PgType::Bool).is_ok();
        let hexadecimal = || i32::from_str_radix(value.strip_prefix("0x")?, 16).ok().map(f64::from);
        let number = value.trim().parse::<f64>().ok().or_else(hexadecimal);
        let (number, least, most) = match *self {
            Self::Switch if is_switch => return Ok(()),
            Self::Switch => return Err(wrong("boolean")),
            Self::Auto if is_switch || value.eq_ignore_ascii_case("auto") => return Ok(()),
            Self::Auto => return Err(wrong("enum")),
            Self::Whole(least, most) => {
                let number = number.ok_or_else(|| wrong("integer"))?;
                (number.round_ties_even(), f64::from(least), f64::from(most))
            }
            Self::Real(least, most) => {
                (number.ok_or_else(|| wrong("floating point"))?, least, most)
            }
        };
        if (least..=most).contains(&number) {
            return Ok(());
        }
        Err(invalid(format!("value {value} out of bounds for option \"{name}\""))
            .with_detail(format!("Valid values are between \"{least}\" and \"{most}\".")))
    }
}

const FILLFACTOR: Values = Values::Whole(10, 100);

pub(super) fn unrecognized(name: &str) -> SqlError {
    invalid(format!("unrecognized parameter \"{name}\""))
}

/// Refuses a parameter of a table, or of its TOAST table, that no PostgreSQL accepts.
pub(super) fn check_for_table(name: &str, value: &str) -> SqlResult<()> {
    let name = name.strip_prefix("toast.").unwrap_or(name);
    let values = match name {
        "autovacuum_vacuum_max_threshold" => Values::Whole(-1, i32::MAX),
        "vacuum_max_eager_freeze_failure_rate" => Values::Real(0.0, 1.0),
        _ => of_table(name).ok_or_else(|| unrecognized(name))?,
    };
    values.check(name, value)
}

/// Refuses a value that a parameter of an index cannot have.
pub(super) fn check_for_index(method: &str, name: &str, value: &str) -> SqlResult<()> {
    of_index(method, name).map_or(Ok(()), |values| values.check(name, value))
}

/// Whether a table can have a parameter with this value.
pub(super) fn fits_table(name: &str, value: &str) -> bool {
    of_table(name).is_some_and(|values| values.contain(value))
}

fn of_table(name: &str) -> Option<Values> {
    Some(match name.strip_prefix("autovacuum_").unwrap_or_default() {
        "enabled" => Values::Switch,
        "vacuum_threshold" | "analyze_threshold" => Values::Whole(0, i32::MAX),
        "vacuum_insert_threshold" => Values::Whole(-1, i32::MAX),
        "vacuum_cost_limit" => Values::Whole(1, 10_000),
        "freeze_min_age" | "multixact_freeze_min_age" => Values::Whole(0, 1_000_000_000),
        "freeze_max_age" => Values::Whole(100_000, 2_000_000_000),
        "multixact_freeze_max_age" => Values::Whole(10_000, 2_000_000_000),
        "freeze_table_age" | "multixact_freeze_table_age" => Values::Whole(0, 2_000_000_000),
        "vacuum_cost_delay"
        | "vacuum_scale_factor"
        | "vacuum_insert_scale_factor"
        | "analyze_scale_factor" => Values::Real(0.0, 100.0),
        _ => match name {
            "fillfactor" => FILLFACTOR,
            "parallel_workers" => Values::Whole(0, 1024),
            "toast_tuple_target" => Values::Whole(128, 8160),
            "log_autovacuum_min_duration" => Values::Whole(-1, i32::MAX),
            "user_catalog_table" | "vacuum_truncate" => Values::Switch,
            "vacuum_index_cleanup" => Values::Auto,
            _ => return None,
        },
    })
}

/// Whether a column can have a parameter with this value.
pub(super) fn fits_column(name: &str, value: &str) -> bool {
    matches!(name, "n_distinct" | "n_distinct_inherited")
        && Values::Real(-1.0, f64::MAX).contain(value)
}

/// Whether an index of this method can have a parameter with this value.
pub(crate) fn fits_index(method: &str, name: &str, value: &str) -> bool {
    match (method, name) {
        ("gist", "buffering") => ["auto", "on", "off"].contains(&value),
        ("btree" | "hash" | "gist" | "spgist" | "gin" | "brin", _) => {
            of_index(method, name).is_some_and(|values| values.contain(value))
        }
        _ => true,
    }
}

fn of_index(method: &str, name: &str) -> Option<Values> {
    Some(match (method, name) {
        ("btree" | "hash" | "gist" | "spgist", "fillfactor") => FILLFACTOR,
        ("btree", "deduplicate_items") | ("gin", "fastupdate") | ("brin", "autosummarize") => {
            Values::Switch
        }
        ("gist", "buffering") => Values::Auto,
        ("gin", "gin_pending_list_limit") => Values::Whole(64, i32::MAX),
        ("brin", "pages_per_range") => Values::Whole(1, 131_072),
        _ => return None,
    })
}
