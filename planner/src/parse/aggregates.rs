//! The names of aggregates, for those who have to know them before anything is planned.

const NAMES: &[&str] = &[
    "array_agg",
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "corr",
    "count",
    "covar_pop",
    "covar_samp",
    "every",
    "grouping",
    "json_agg",
    "jsonb_agg",
    "max",
    "min",
    "pg_every",
    "pg_first",
    "pg_single",
    "pg_some",
    "range_agg",
    "range_intersect_agg",
    "regr_avgx",
    "regr_avgy",
    "regr_count",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
    "stddev",
    "stddev_pop",
    "stddev_samp",
    "string_agg",
    "sum",
    "var_pop",
    "var_samp",
    "variance",
];

/// Whether a function is an aggregate.
pub fn is_one(name: &str) -> bool {
    NAMES.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::semantics::{aggregates, statistics, table};

    #[test]
    fn all_of_them_are_known() {
        let own = aggregates::OURS.iter().chain(table::EQUAL_AGGREGATES).copied();
        for name in own.chain(statistics::names()) {
            assert!(is_one(name), "{name}");
        }
        assert!(!is_one("abs") && !is_one("row_number"));
    }
}
