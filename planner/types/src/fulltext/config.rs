//! Text search configurations, which turn the words of a text into lexemes.

use crate::watchdog::Reported as _;
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::dictionary::{Dictionary, Verdict};
use super::language::Language;
use super::words::{Kind, Token, tamil_tokens, tokens};
use super::{LEXEME_BYTES_MAX, POSITION_MAX};

/// A built-in configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Config {
    /// `english`: stems words and drops stop words.
    #[default]
    English,
    /// `simple`: lowercases words.
    Simple,
    /// Like `english`, for another language.
    Other(Language),
}

/// The names of the parser's types of tokens, which are numbered from 1.
pub const TOKEN_TYPES: [&str; 23] = [
    "asciiword",
    "word",
    "numword",
    "email",
    "url",
    "host",
    "sfloat",
    "version",
    "hword_numpart",
    "hword_part",
    "hword_asciipart",
    "blank",
    "tag",
    "protocol",
    "numhword",
    "asciihword",
    "hword",
    "url_path",
    "file",
    "float",
    "int",
    "uint",
    "entity",
];

/// For each type of token, the dictionaries that are asked in turn.
pub type Mapping<D> = [Vec<D>; TOKEN_TYPES.len()];

/// The place of a token's type among [`TOKEN_TYPES`].
fn type_of((kind, text): Token<'_>) -> usize {
    match kind {
        Kind::Markup if text.starts_with('<') => 12,
        Kind::Markup if text.starts_with('&') => 22,
        Kind::Markup => 13,
        _ if (kind as usize) < Kind::Markup as usize => kind as usize,
        _ => kind as usize + 2,
    }
}

impl Config {
    /// The configuration of a name, with its schema or without.
    pub fn named(name: &str) -> Option<Self> {
        match name.strip_prefix("pg_catalog.").unwrap_or(name) {
            "english" => Some(Self::English),
            "simple" => Some(Self::Simple),
            name => Language::named(name).map(Self::Other),
        }
    }

    fn language(self) -> Option<Language> {
        match self {
            Self::English => Some(Language::ENGLISH),
            Self::Simple => None,
            Self::Other(language) => Some(language),
        }
    }

    /// The configuration's name.
    pub fn name(self) -> &'static str {
        self.language().map_or("simple", Language::name)
    }

    /// The configuration's dictionaries.
    pub fn analyzer(self) -> Analyzer {
        let of_words = self.language().map_or(Dictionary::SIMPLE, Dictionary::of);
        Analyzer(TOKEN_TYPES.map(|name| match name {
            "blank" | "tag" | "protocol" | "entity" => Vec::new(),
            "asciiword" | "asciihword" | "hword_asciipart" if self.name() == "russian" => {
                vec![Dictionary::of(Language::ENGLISH)]
            }
            "asciiword" | "asciihword" | "hword_asciipart" | "word" | "hword" | "hword_part" => {
                vec![of_words]
            }
            _ => vec![Dictionary::SIMPLE],
        }))
    }
}

/// The dictionaries of a configuration, built-in or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Analyzer(pub Mapping<Dictionary>);

/// What begins the written form of an [`Analyzer`].
const WRITTEN: char = '=';

impl Analyzer {
    fn parse(text: &str) -> Option<Self> {
        let mut analyzer = Self::default();
        for (all, written) in analyzer.0.iter_mut().zip(text.strip_prefix(WRITTEN)?.split(';')) {
            *all = written.split_terminator(',').map(Dictionary::parse).collect::<Option<_>>()?;
        }
        Some(analyzer)
    }

    /// The analyzer of a built-in configuration's name, or of a written form. The thread keeps the
    /// last one.
    pub fn of(text: &str) -> Option<Rc<Self>> {
        thread_local! {
            static LAST: RefCell<Option<(String, Rc<Analyzer>)>> = const { RefCell::new(None) };
        }
        LAST.with_borrow_mut(|last| {
            if last.as_ref().is_none_or(|(known, _)| known != text) {
                let new =
                    Config::named(text).map(Config::analyzer).or_else(|| Self::parse(text))?;
                *last = Some((text.to_owned(), Rc::new(new)));
            }
            last.as_ref().map(|(_, analyzer)| Rc::clone(analyzer))
        })
    }

    pub(super) fn tokens<'t>(&self, text: &'t str) -> Vec<Token<'t>> {
        let is_tamil = |dictionary: &Dictionary| match dictionary {
            Dictionary::Snowball { language, .. } => language.name() == "tamil",
            _ => false,
        };
        if self.0[Kind::Word as usize].iter().any(is_tamil) {
            tamil_tokens(text)
        } else {
            tokens(text)
        }
    }

    /// What the first dictionary that knows a token says: a lexeme, or that it is a stop word.
    pub(super) fn verdict(&self, token: Token<'_>) -> Verdict {
        let mut word = Cow::Borrowed(token.1);
        let asked = self.0[type_of(token)].iter().filter(|_| token.1.len() <= LEXEME_BYTES_MAX);
        for dictionary in asked {
            match dictionary.lexize(&word) {
                Verdict::Filtered(changed) => word = changed.into(),
                Verdict::Unknown => {}
                // `unaccent` may leave nothing of a word.
                Verdict::Lexeme(lexeme) if lexeme.is_empty() => return Verdict::StopWord,
                decided => return decided,
            }
        }
        Verdict::Unknown
    }

    /// The lexemes of a text with their positions from 1 on, in their order; and the last position.
    pub fn lexemes(&self, text: &str) -> (Vec<(String, u16)>, u16) {
        let mut lexemes = Vec::new();
        let mut position = 0;
        for verdict in self.tokens(text).into_iter().reported().map(|token| self.verdict(token)) {
            position = POSITION_MAX.min(position + u16::from(verdict != Verdict::Unknown));
            if let Verdict::Lexeme(lexeme) = verdict {
                lexemes.push((lexeme, position));
            }
        }
        (lexemes, position)
    }
}

/// The written form, in which a plan has a user's configuration.
impl fmt::Display for Analyzer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{WRITTEN}")?;
        for all in &self.0 {
            all.iter().try_for_each(|dictionary| write!(f, "{dictionary},"))?;
            write!(f, ";")?;
        }
        Ok(())
    }
}
