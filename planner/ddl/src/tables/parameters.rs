//! The storage parameters that PostgreSQL accepts. Others are accepted here too, but not recorded,
//! because PostgreSQL would refuse the dump that has them.

use quorate_types::PgType;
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
}

const FILLFACTOR: Values = Values::Whole(10, 100);

/// Whether a table can have a parameter with this value.
pub(super) fn fits_table(name: &str, value: &str) -> bool {
    let values = match name.strip_prefix("autovacuum_").unwrap_or_default() {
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
            _ => return false,
        },
    };
    values.contain(value)
}

/// Whether a column can have a parameter with this value.
pub(super) fn fits_column(name: &str, value: &str) -> bool {
    matches!(name, "n_distinct" | "n_distinct_inherited")
        && Values::Real(-1.0, f64::MAX).contain(value)
}

/// Whether an index of this method can have a parameter with this value.
pub(crate) fn fits_index(method: &str, name: &str, value: &str) -> bool {
    let values = match (method, name) {
        ("btree" | "hash" | "gist" | "spgist", "fillfactor") => FILLFACTOR,
        ("btree", "deduplicate_items") | ("gin", "fastupdate") | ("brin", "autosummarize") => {
            Values::Switch
        }
        ("gist", "buffering") => return ["auto", "on", "off"].contains(&value),
        ("gin", "gin_pending_list_limit") => Values::Whole(64, i32::MAX),
        ("brin", "pages_per_range") => Values::Whole(1, 131_072),
        ("btree" | "hash" | "gist" | "spgist" | "gin" | "brin", _) => return false,
        _ => return true,
    };
    values.contain(value)
}
