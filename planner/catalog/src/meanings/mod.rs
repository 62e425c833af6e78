//! The built-in functions whose results have changed, and the stored expressions that use them.
//!
//! An index expression, a generated column and a partition key record the format of the cluster
//! that computed their values. The upgrade compares that with [`CHANGES`] and with the [`added`]
//! names. `tests/meanings` holds the results of each release, and a test fails for a difference
//! that is not listed here.

pub mod added;
mod comparisons;

use quorate_proto::Feature;
use quorate_types::array::element_of;
use quorate_types::collation::CaseRules;
use quorate_types::{PgType, RowType};

use self::added::may_call;
use crate::expressions::columns_of;
use crate::routines::RoutineDef;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

/// A feature whose nodes all compute as this release does. A new entry raises it.
pub const NEWEST: Feature = Feature::CorrectedValues;

/// The format that a new expression records.
pub const CURRENT: u32 = NEWEST.format();

/// Results that an earlier release computed differently.
#[derive(Debug)]
pub struct Change {
    /// The first format whose nodes all have the new results.
    pub format: u32,
    /// An expression that is concerned has one of these functions, operators or types.
    pub words: &'static [&'static str],
    /// Whether only texts are concerned whose collation has case rules of its own.
    pub needs_collation: bool,
}

/// The functions and the operator that look words up in dictionaries.
const SEARCHES: &[&str] = &[
    "to_tsvector",
    "json_to_tsvector",
    "jsonb_to_tsvector",
    "to_tsquery",
    "plainto_tsquery",
    "phraseto_tsquery",
    "websearch_to_tsquery",
    "ts_headline",
    "ts_lexize",
    "@@",
];

/// All changes. The changelog explains each word.
pub const CHANGES: &[Change] = &[
    Change { format: 27, words: &["ts_rank", "keyvalue"], needs_collation: false },
    Change {
        format: 29,
        words: &["to_char", "to_date", "to_number", "to_timestamp"],
        needs_collation: false,
    },
    Change { format: 38, words: &["gcd", "websearch_to_tsquery"], needs_collation: false },
    Change { format: 38, words: &["russian"], needs_collation: false },
    Change {
        format: Feature::Corrections.format(),
        words: &["uuid_extract_timestamp"],
        needs_collation: false,
    },
    Change {
        format: 38,
        words: &["json_to_tsvector", "jsonb_to_tsvector"],
        needs_collation: false,
    },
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
        needs_collation: false,
    },
    Change {
        format: Feature::CaseRules.format(),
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
        needs_collation: true,
    },
    Change {
        format: Feature::Corrections.format(),
        words: &["arabic", "greek", "turkish", "big5", "euc_cn", "euc_jp", "koi8u"],
        needs_collation: false,
    },
    Change {
        format: Feature::Corrections.format(),
        words: &["parse_ident"],
        needs_collation: false,
    },
    // A value or a user's configuration can stand for any language, so the functions are listed.
    Change { format: Feature::Letters.format(), words: SEARCHES, needs_collation: false },
    Change { format: Feature::Letters.format(), words: &["lquery"], needs_collation: false },
    // The tz database is 2026f. A column can hold the name of any zone.
    Change {
        format: Feature::Letters.format(),
        words: &["at time zone", "timezone", "date_trunc", "make_timestamptz"],
        needs_collation: false,
    },
    // These are the settings in a routine's `SET` clauses.
    Change {
        format: Feature::Letters.format(),
        words: &["extra_float_digits", "bytea_output", "pg_trgm"],
        needs_collation: false,
    },
    Change {
        format: Feature::CorrectedValues.format(),
        words: &["unaccent", "ts_lexize"],
        needs_collation: false,
    },
];

/// Whether a text in small letters has a name or an operator that is not part of a longer one.
fn has_word(text: &str, word: &str) -> bool {
    let is_letter = |sign: char| sign.is_alphanumeric() || sign == '_';
    let continues = |sign: char| match word.starts_with(is_letter) {
        true => is_letter(sign),
        false => "<>#=-".contains(sign),
    };
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues)
    })
}

/// A word of a text whose meaning has changed since a format, under every collation.
pub fn changed_word(format: u32, sql: &str) -> Option<&'static str> {
    changed_word_under(false, format, sql)
}

/// The same, or also under a collation with case rules of its own.
fn changed_word_under(has_collation: bool, format: u32, sql: &str) -> Option<&'static str> {
    let text = sql.to_lowercase();
    let has_collation = has_collation || has_word(&text, "collate");
    let changes = CHANGES.iter().filter(|change| format < change.format);
    let changes = changes.filter(|change| has_collation || !change.needs_collation);
    changes.flat_map(|change| change.words).copied().find(|word| has_word(&text, word))
}

impl CatalogSnapshot {
    /// Whether a text in an expression over a table may have other case rules than Unicode's.
    fn may_have_collation(&self, table: &TableDef, sql: &str) -> bool {
        let is_special = |ty: PgType| {
            let ty = element_of(ty).unwrap_or(ty);
            ty == PgType::Name || ty != ty.uncollated() || RowType::in_type(ty).is_some()
        };
        let names = columns_of(sql);
        let mut columns = names.iter().filter_map(|name| table.column_named(name));
        let mut types = self.named_in(sql).into_iter().filter_map(|id| self.type_by_id(id));
        let text = sql.to_lowercase();
        CaseRules::of_database(self.locale()) != CaseRules::Unicode
            || columns.any(|column| column.is_bytewise() || is_special(column.ty))
            || types.any(|def| def.recorded_collation().is_some() || is_special(def.ty()))
            || has_word(&text, "collate")
            || text.contains("::name")
    }

    /// Whether an expression over a table may order arrays or rows.
    fn may_order_parts(&self, table: &TableDef, sql: &str) -> bool {
        let has_parts = |ty: PgType| element_of(ty).is_some() || RowType::in_type(ty).is_some();
        let text = sql.to_lowercase();
        let names = columns_of(sql);
        let mut columns = names.iter().filter_map(|name| table.column_named(name));
        let words = ["<", "<=", ">", ">=", "between", "greatest", "least"];
        words.iter().any(|word| has_word(&text, word))
            && (columns.any(|column| has_parts(column.ty))
                || ["row", "array"].iter().any(|word| has_word(&text, word))
                || text.contains("[]")
                || !self.named_in(sql).is_empty())
    }

    /// A text search that may have removed other accents in a format. Only a user's configuration
    /// or dictionary removes any.
    fn search_without_accents(&self, format: u32, sql: &str) -> Option<&'static str> {
        let text = sql.to_lowercase();
        let word = SEARCHES.iter().copied().find(|word| has_word(&text, word))?;
        (!Feature::CorrectedValues.is_in(format) && self.removes_accents()).then_some(word)
    }

    /// A word whose meaning has changed since a format, in a stored expression of a table or in a
    /// routine that it may call.
    pub fn changed_since(&self, format: u32, table: &TableDef, sql: &str) -> Option<String> {
        if format >= CURRENT {
            return None;
        }
        let has_collation = self.may_have_collation(table, sql);
        let changed_in = |text: &str| {
            changed_word_under(has_collation, format, text)
                .or_else(|| self.search_without_accents(format, text))
        };
        if let Some(word) = changed_in(sql) {
            return Some(word.to_owned());
        }
        if !Feature::CorrectedValues.is_in(format)
            && let Some(what) = comparisons::changed_in(table, sql)
        {
            return Some(what.to_owned());
        }
        if !Feature::Letters.is_in(format)
            && (has_collation || self.locale().is_some())
            && self.may_order_parts(table, sql)
        {
            return Some(String::from("the comparison of arrays and rows"));
        }
        let named = Vec::from_iter(self.named_in(sql));
        let called = self.with_callees(&named);
        let first = called.first()?;
        let mut is_collated = has_collation || self.locale().is_some();
        let hidden = self.routines_hidden_since(format);
        for caller in &called {
            let text = caller.code();
            let calls = |def: &&&RoutineDef| may_call(&text, def.name.local());
            let taken_over = hidden.iter().find(calls).map(|def| def.name.local());
            if let Some(word) = changed_in(&text).or(taken_over) {
                return Some(word.to_owned());
            }
            is_collated |= has_word(&text.to_lowercase(), "collate");
        }
        // Bodies got their collations otherwise, in ways that no word stands for.
        (is_collated && !Feature::Letters.is_in(format)).then(|| first.name.local().to_owned())
    }
}

impl TableDef {
    /// Whether the upgrade has yet to look at an expression whose values are stored.
    pub fn has_older_meanings(&self) -> bool {
        let mut columns = self.columns.iter().chain(&self.computed);
        let mut partitioning = self.partitioning.iter();
        columns.any(|column| column.generated.is_some() && column.computed_in < CURRENT)
            || partitioning
                .any(|by| by.computed_in < CURRENT && by.keys.iter().any(|key| key.contains('(')))
    }

    /// The formats that the table's expressions record.
    pub fn recorded_formats(&mut self) -> impl Iterator<Item = &mut u32> {
        let columns = self.columns.iter_mut().chain(&mut self.computed);
        let generated = columns.filter(|column| column.generated.is_some());
        let of_keys = self.partitioning.iter_mut().map(|by| &mut by.computed_in);
        generated.map(|column| &mut column.computed_in).chain(of_keys)
    }
}
