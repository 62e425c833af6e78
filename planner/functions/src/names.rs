//! The names that functions have in plans and messages, where these differ from SQL.

/// The prefix of a set-returning function, which is defined as one that returns an array.
pub const ROWS_OF: &str = "pg_rows_of_";

/// The functions that operators stand for, the binary operators first.
const OPERATORS: &[(&str, &str)] = &[
    ("pg_add", "+"),
    ("pg_sub", "-"),
    ("pg_mul", "*"),
    ("pg_div", "/"),
    ("pg_mod", "%"),
    ("pg_pow", "^"),
    ("pg_concat", "||"),
    ("pg_eq", "="),
    ("pg_ne", "<>"),
    ("pg_lt", "<"),
    ("pg_le", "<="),
    ("pg_gt", ">"),
    ("pg_ge", ">="),
    ("pg_bitand", "&"),
    ("pg_bitor", "|"),
    ("pg_bitxor", "#"),
    ("pg_shl", "<<"),
    ("pg_shr", ">>"),
    ("pg_match", "~"),
    ("pg_imatch", "~*"),
    ("pg_not_match", "!~"),
    ("pg_not_imatch", "!~*"),
    ("pg_json_get", "->"),
    ("pg_json_text", "->>"),
    ("pg_json_path", "#>"),
    ("pg_json_path_text", "#>>"),
    ("pg_json_delete", "#-"),
    ("pg_contains", "@>"),
    ("pg_contained", "<@"),
    ("pg_json_has", "?"),
    ("pg_json_has_any", "?|"),
    ("pg_json_has_all", "?&"),
    ("pg_overlaps", "&&"),
    ("pg_within", "<<="),
    ("pg_around", ">>="),
    ("pg_ts_match", "@@"),
    ("pg_path_exists", "@?"),
    ("pg_overleft", "&<"),
    ("pg_overright", "&>"),
    ("pg_adjacent", "-|-"),
    ("pg_ts_phrase", "<->"),
    ("pg_negative_product", "<#>"),
    ("pg_cosine", "<=>"),
    ("pg_taxicab", "<+>"),
    ("pg_hamming", "<~>"),
    ("pg_jaccard", "<%>"),
    ("pg_plus", "+"),
    ("pg_neg", "-"),
    ("pg_bitnot", "~"),
    ("pg_ts_not", "!!"),
];

/// The operator a function stands for, as messages name it; empty for functions.
pub fn operator_symbol(name: &str) -> &'static str {
    OPERATORS.iter().find(|(known, _)| *known == name).map_or("", |(_, symbol)| symbol)
}

/// The function that a binary operator stands for.
pub fn operator_function(symbol: &str) -> Option<&'static str> {
    let found = OPERATORS.iter().find(|(_, known)| *known == symbol).map(|(name, _)| *name);
    found.or((symbol == "^@").then_some("starts_with"))
}
