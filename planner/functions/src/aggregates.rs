//! The names of aggregates, for code that needs them before planning.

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

/// DataFusion's aggregates whose meaning is PostgreSQL's on the types the pass gives them.
pub const EQUAL_AGGREGATES: &[&str] =
    &["count", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor", "grouping"];

/// DataFusion's window functions whose meaning is PostgreSQL's; counts come as unsigned numbers
/// and are brought to `bigint`.
pub const EQUAL_WINDOWS: &[&str] = &[
    "row_number",
    "rank",
    "dense_rank",
    "percent_rank",
    "cume_dist",
    "ntile",
    "lag",
    "lead",
    "first_value",
    "last_value",
    "nth_value",
];
