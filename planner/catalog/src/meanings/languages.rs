//! The languages of text search that a text uses without naming them.

use quorate_proto::Feature;
use quorate_types::fulltext::config::Config;

use super::{CHANGES, has_word};
use crate::store::snapshot::CatalogSnapshot;

/// How the names of the functions end whose first argument is a configuration or a dictionary.
const CALLS: [&str; 4] = ["to_tsvector", "to_tsquery", "ts_headline", "ts_lexize"];

/// The rest of a text from the first argument of each such call.
fn arguments(text: &str) -> Vec<&str> {
    let rests = CALLS.into_iter().flat_map(|name| text.split(name).skip(1));
    let calls = rests.filter_map(|rest| rest.trim_start().strip_prefix('('));
    calls.map(|rest| rest.trim_start_matches(['(', ' ', '\t', '\r', '\n'])).collect()
}

impl CatalogSnapshot {
    /// A language with other stems since a format, which a text in small letters may reach through
    /// a value, a dictionary or a user's configuration.
    pub(super) fn changed_language(&self, format: u32, text: &str) -> Option<&'static str> {
        let firsts = arguments(text);
        if firsts.is_empty() {
            return None;
        }
        let is_computed = firsts.iter().any(|first| !first.starts_with('\''));
        let named = self.listed().filter(|def| text.contains(&def.name.local().to_lowercase()));
        let forms = Vec::from_iter(named.map(|def| self.planned_form(def))).join(" ");
        // The upgrades before format 44 have recorded their formats without this search.
        let since = if Feature::Corrections.is_in(format) { format } else { 0 };
        let changes = CHANGES.iter().filter(|change| since < change.format);
        let words = changes.flat_map(|change| change.words).copied();
        words.filter(|word| Config::named(word).is_some()).find(|word| {
            is_computed || has_word(&forms, word) || text.contains(&format!("{word}_stem"))
        })
    }
}
