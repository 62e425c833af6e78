//! The comparisons whose results have changed with format 47. No word names them, so the types in
//! an expression tell.

use quorate_types::PgType;
use quorate_types::float_arrays::is_float_array;

use super::has_word;
use crate::expressions::columns_of;
use crate::tables::TableDef;

const ORDERS: [&str; 7] = [" < ", " <= ", " > ", " >= ", " between ", "greatest(", "least("];
const EQUALITIES: [&str; 6] = [" = ", " <> ", " in ", " distinct ", "nullif(", "case "];

/// What a stored expression of a table may have compared otherwise.
pub(super) fn changed_in(table: &TableDef, sql: &str) -> Option<&'static str> {
    let text = sql.to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let reads = |test: fn(PgType) -> bool| {
        columns_of(sql).iter().filter_map(|name| table.column_named(name)).any(|of| test(of.ty))
    };
    if table.locale.is_some()
        && has(&ORDERS)
        && (text.contains("jsonb") || reads(PgType::has_jsonb))
    {
        return Some("the order of jsonb");
    }
    let makes_floats = || {
        has(&["real[]", "precision[]"])
            || has_word(&text, "array") && reads(|ty| matches!(ty, PgType::Float4 | PgType::Float8))
    };
    let compares_floats =
        (has(&ORDERS) || has(&EQUALITIES)) && (reads(is_float_array) || makes_floats());
    compares_floats.then_some("the comparison of arrays of floats")
}
