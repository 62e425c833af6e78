//! The built-in functions whose results have changed, and the stored expressions that use them.
//!
//! An index expression, a generated column and a partition key record the format of the cluster
//! that computed their values. The binder and the migration compare that with [`CHANGES`].
//! `tests/meanings` holds the results of each release, and a test fails for a difference that is
//! not listed here or in the migration.

mod comparisons;
mod encodings;

use quorate_proto::Feature;

use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

/// A feature whose nodes all compute as this release does. A new entry raises it.
pub const NEWEST: Feature = Feature::CatalogLevel;

/// The format that a new expression records.
pub const CURRENT: u32 = NEWEST.format();

/// Results that have changed with a format.
#[derive(Debug)]
pub struct Change {
    /// The first format whose nodes all have the new results.
    pub format: u32,
    /// An expression that is concerned has one of these functions, operators or types.
    pub words: &'static [&'static str],
}

/// The functions and the operator that look words up in dictionaries.
pub const SEARCHES: &[&str] = &[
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

/// The changes since format 45. The changelog explains each word.
pub const CHANGES: &[Change] = &[
    Change { format: Feature::CorrectedValues.format(), words: &["unaccent", "ts_lexize"] },
    Change {
        format: Feature::CatalogLevel.format(),
        words: &["big5", "euc_cn", "euc_jp", "koi8u", "to_date", "to_timestamp"],
    },
];

/// Whether a text in small letters has a name or an operator that is not part of a longer one.
pub fn has_word(text: &str, word: &str) -> bool {
    let is_letter = |sign: char| sign.is_alphanumeric() || sign == '_';
    let continues = |sign: char| match word.starts_with(is_letter) {
        true => is_letter(sign),
        false => "<>#=-".contains(sign),
    };
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues)
    })
}

/// A word of a text that one of these changes concerns.
pub fn word_of<'a>(changes: impl Iterator<Item = &'a Change>, sql: &str) -> Option<&'static str> {
    let text = sql.to_lowercase();
    changes.flat_map(|change| change.words).copied().find(|word| has_word(&text, word))
}

impl CatalogSnapshot {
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
        let changed_in = |text: &str| {
            // Of `to_timestamp`, the last word, only the calls with a template have changed.
            let has_template =
                |word: &str| text.to_lowercase().split(word).skip(1).any(|rest| rest.contains(','));
            word_of(CHANGES.iter().filter(|change| format < change.format), text)
                .filter(|word| *word != "to_timestamp" || has_template(word))
                .or_else(|| self.search_without_accents(format, text))
                .or_else(|| {
                    encodings::changed_in(text).filter(|_| !Feature::CatalogLevel.is_in(format))
                })
        };
        let is_corrected = Feature::CorrectedValues.is_in(format);
        let compared = || comparisons::changed_in(table, sql).filter(|_| !is_corrected);
        let in_routines = || {
            let named = Vec::from_iter(self.named_in(sql));
            self.with_callees(&named).iter().find_map(|caller| changed_in(&caller.code()))
        };
        changed_in(sql).or_else(compared).or_else(in_routines).map(str::to_owned)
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
