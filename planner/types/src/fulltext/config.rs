//! Text search configurations, which turn the words of a text into lexemes.

use rust_stemmers::{Algorithm, Stemmer};

use super::words::{Kind, tokens};
use super::{LEXEME_BYTES_MAX, POSITION_MAX};

/// A text search configuration.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub enum Config {
    /// `english`: stems words and drops stop words.
    #[default]
    English,
    /// `simple`: lowercases words.
    Simple,
}

/// English stop words: Snowball's list, which PostgreSQL uses.
const COMMON: &str = "a about above after again against all am an and any are as at be because \
    been before being below between both but by can did do does doing don down during each few \
    for from further had has have having he her here hers herself him himself his how i if in \
    into is it its itself just me more most my myself no nor not now of off on once only or other \
    our ours ourselves out over own s same she should so some such t than that the their theirs \
    them themselves then there these they this those through to too under until up very was we \
    were what when where which while who whom why will with you your yours yourself yourselves";

impl Config {
    /// All configurations, with their names.
    pub const ALL: [(Config, &'static str); 2] =
        [(Config::English, "english"), (Config::Simple, "simple")];

    /// The configuration of a name, with its schema or without.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
        Self::ALL.into_iter().find(|(_, known)| *known == name).map(|(config, _)| config)
    }

    /// The configuration's name.
    pub fn name(self) -> &'static str {
        Self::ALL.into_iter().find(|(config, _)| *config == self).map_or("", |(_, name)| name)
    }

    /// The lexeme of a token; `None` for a word that is left out.
    fn lexeme(self, kind: Kind, text: &str, stemmer: &Stemmer) -> Option<String> {
        let lower = text.to_lowercase();
        let is_word = matches!(
            kind,
            Kind::AsciiWord
                | Kind::Word
                | Kind::AsciiCompound
                | Kind::Compound
                | Kind::AsciiPart
                | Kind::Part
        );
        if self == Self::Simple || !is_word {
            return Some(lower);
        }
        if COMMON.split(' ').any(|word| word == lower) {
            return None;
        }
        Some(stemmer.stem(&lower).into_owned())
    }

    /// The lexemes of a text with their positions from 1 on, in their order; and the last position.
    pub fn lexemes(self, text: &str) -> (Vec<(String, u16)>, u16) {
        let stemmer = Stemmer::create(Algorithm::English);
        let (mut out, mut position) = (Vec::new(), 0);
        for (kind, token) in tokens(text) {
            if kind == Kind::Markup || token.len() > LEXEME_BYTES_MAX {
                continue;
            }
            position = POSITION_MAX.min(position + 1);
            if let Some(lexeme) = self.lexeme(kind, token, &stemmer) {
                out.push((lexeme, position));
            }
        }
        (out, position)
    }
}
