//! The built-in functions whose results have changed up to format 45, and the stored expressions
//! that use them. The catalog lists the later changes.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::meanings::{self, Change, SEARCHES, has_word, word_of};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::array::element_of;
use quorate_types::collation::CaseRules;
use quorate_types::{PgType, RowType};

use crate::hidden::{hidden_since, may_call};
use crate::regrouped;

/// The changes under every collation. The changelog explains each word.
const CHANGES: &[Change] = &[
    Change { format: 27, words: &["ts_rank", "keyvalue"] },
    Change { format: 29, words: &["to_char", "to_date", "to_number", "to_timestamp"] },
    Change { format: 38, words: &["gcd", "websearch_to_tsquery"] },
    Change { format: 38, words: &["russian"] },
    Change { format: 44, words: &["uuid_extract_timestamp"] },
    Change { format: 38, words: &["json_to_tsvector", "jsonb_to_tsvector"] },
    Change {
        format: 38,
        words: &[
            "pg_collation_is_visible",
            "pg_conversion_is_visible",
            "pg_opclass_is_visible",
            "pg_operator_is_visible",
            "pg_opfamily_is_visible",
            "pg_ts_config_is_visible",
            "pg_ts_dict_is_visible",
            "pg_ts_parser_is_visible",
            "pg_ts_template_is_visible",
        ],
    },
    Change {
        format: 44,
        words: &["arabic", "greek", "turkish", "big5", "euc_cn", "euc_jp", "koi8u"],
    },
    Change { format: 44, words: &["parse_ident"] },
    // A value or a user's configuration can stand for any language, so the functions are listed.
    Change { format: 45, words: SEARCHES },
    Change { format: 45, words: &["lquery"] },
    // The tz database is 2026f. A column can hold the name of any zone.
    Change { format: 45, words: &["at time zone", "timezone", "date_trunc", "make_timestamptz"] },
    // These are the settings in a routine's `SET` clauses.
    Change { format: 45, words: &["extra_float_digits", "bytea_output", "pg_trgm"] },
];

/// The change for texts whose collation has case rules of its own.
const CASE_RULES: Change = Change {
    format: 38,
    words: &[
        "lower",
        "upper",
        "initcap",
        "ilike",
        "similar",
        "substring",
        "~",
        "regexp_count",
        "regexp_instr",
        "regexp_like",
        "regexp_match",
        "regexp_replace",
        "regexp_split_to_array",
        "regexp_substr",
    ],
};

/// The changes of all formats.
pub fn all_changes() -> impl Iterator<Item = &'static Change> {
    CHANGES.iter().chain([&CASE_RULES]).chain(meanings::CHANGES)
}

/// A word of a text whose meaning has changed since a format, under every collation.
pub fn changed_word(format: u32, sql: &str) -> Option<&'static str> {
    let later = meanings::CHANGES.iter().filter(|change| format < change.format);
    changed_word_under(false, format, sql).or_else(|| word_of(later, sql))
}

/// The same up to format 45, or also under a collation with case rules of its own.
fn changed_word_under(has_collation: bool, format: u32, sql: &str) -> Option<&'static str> {
    let has_collation = has_collation || has_word(&sql.to_lowercase(), "collate");
    let changes = CHANGES.iter().chain(has_collation.then_some(&CASE_RULES));
    word_of(changes.filter(|change| format < change.format), sql)
}

/// Whether a text in an expression over a table may have other case rules than Unicode's.
fn may_have_collation(catalog: &CatalogSnapshot, table: &TableDef, sql: &str) -> bool {
    let is_special = |ty: PgType| {
        let ty = element_of(ty).unwrap_or(ty);
        ty == PgType::Name || ty != ty.uncollated() || RowType::in_type(ty).is_some()
    };
    let names = columns_of(sql);
    let mut columns = names.iter().filter_map(|name| table.column_named(name));
    let mut types = catalog.named_in(sql).into_iter().filter_map(|id| catalog.type_by_id(id));
    let text = sql.to_lowercase();
    CaseRules::of_database(catalog.locale()) != CaseRules::Unicode
        || columns.any(|column| column.is_bytewise() || is_special(column.ty))
        || types.any(|def| def.recorded_collation().is_some() || is_special(def.ty()))
        || has_word(&text, "collate")
        || text.contains("::name")
}

/// Whether an expression over a table may order arrays or rows.
fn may_order_parts(catalog: &CatalogSnapshot, table: &TableDef, sql: &str) -> bool {
    let has_parts = |ty: PgType| element_of(ty).is_some() || RowType::in_type(ty).is_some();
    let text = sql.to_lowercase();
    let names = columns_of(sql);
    let mut columns = names.iter().filter_map(|name| table.column_named(name));
    let words = ["<", "<=", ">", ">=", "between", "greatest", "least"];
    words.iter().any(|word| has_word(&text, word))
        && (columns.any(|column| has_parts(column.ty))
            || ["row", "array"].iter().any(|word| has_word(&text, word))
            || text.contains("[]")
            || !catalog.named_in(sql).is_empty())
}

/// A word whose meaning has changed between a format and 45, in a stored expression of a table or
/// in a routine that it may call.
pub(crate) fn changed_since(
    catalog: &CatalogSnapshot,
    format: u32,
    table: &TableDef,
    sql: &str,
) -> Option<String> {
    if format >= 45 {
        return None;
    }
    let has_collation = may_have_collation(catalog, table, sql);
    if let Some(word) = changed_word_under(has_collation, format, sql) {
        return Some(word.to_owned());
    }
    let mut is_collated = has_collation || catalog.locale().is_some();
    if is_collated && may_order_parts(catalog, table, sql) {
        return Some(String::from("the comparison of arrays and rows"));
    }
    let named = Vec::from_iter(catalog.named_in(sql));
    let called = catalog.with_callees(&named);
    let first = called.first()?;
    let hidden = hidden_since(catalog, format);
    for caller in &called {
        let text = caller.code();
        let calls = |def: &&&RoutineDef| may_call(&text, def.name.local());
        let taken_over = hidden.iter().find(calls).map(|def| def.name.local());
        if let Some(word) = changed_word_under(has_collation, format, &text).or(taken_over) {
            return Some(word.to_owned());
        }
        is_collated |= has_word(&text.to_lowercase(), "collate");
    }
    // Bodies got their collations otherwise, in ways that no word stands for.
    let collated = is_collated.then(|| first.name.local().to_owned());
    // The upgrade to format 43 has recorded that format without looking at the bodies.
    collated.or_else(|| (format < 44).then(|| regrouped::in_routines(catalog, sql)).flatten())
}
