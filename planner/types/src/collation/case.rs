//! The rules by which a collation changes the case of letters.

use icu_casemap::options::TitlecaseOptions;
use icu_casemap::{CaseMapper, TitlecaseMapper};
use icu_locale_core::LanguageIdentifier;
use unicode_segmentation::UnicodeSegmentation as _;

use super::{Bytewise, Collation, ICU_SUFFIX, language_tag};
use crate::locale::Locale;
use crate::watchdog::Reported as _;
use crate::{letters, watchdog};

/// The language without rules of its own.
const ROOT: &str = "und";
/// The languages for which ICU has rules.
const LANGUAGES: [&str; 7] = [ROOT, "az", "el", "hy", "lt", "nl", "tr"];
/// The languages in which the C library has an `i` without a dot.
const TURKIC: [&str; 4] = ["az", "crh", "ku", "tr"];
/// A change of case makes a text at most so many times as long.
const GROWTH_MAX: usize = 3;

/// How the case of letters changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseRules {
    /// Only the letters of ASCII change.
    Ascii,
    /// Each letter becomes one letter, as in the C library.
    Unicode,
    /// The same, but `i` and `ı` have the capitals `İ` and `I`.
    Turkic,
    /// ICU's rules for a language, by which a letter may become several.
    Icu(&'static str),
}

/// A change of case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// `lower`
    Lower,
    /// `upper`
    Upper,
    /// `initcap`
    Title,
}

fn language_of(locale: &str) -> String {
    language_tag(locale).split('-').next().unwrap_or_default().to_owned()
}

impl CaseRules {
    /// The rules of ICU for most languages.
    pub const ICU_ROOT: Self = Self::Icu(ROOT);

    fn of_icu(locale: &str) -> Self {
        let language = language_of(locale);
        Self::Icu(LANGUAGES.into_iter().find(|known| *known == language).unwrap_or(ROOT))
    }

    /// The rules of an `LC_CTYPE`.
    pub fn of_system(locale: &str) -> Self {
        match Bytewise::named(locale) {
            Some(bytewise) => bytewise.case_rules(),
            None if TURKIC.contains(&&*language_of(locale)) => Self::Turkic,
            None => Self::Unicode,
        }
    }

    /// The rules of a database's collation.
    pub fn of_database(locale: Option<&Locale>) -> Self {
        match locale {
            Some(Locale { icu: Some(tag), .. }) => Self::of_icu(tag),
            Some(Locale { ctype, .. }) => Self::of_system(ctype),
            None => Self::Unicode,
        }
    }

    /// The name by which a call gives the rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ascii => "C",
            Self::Unicode => "C.UTF-8",
            Self::Turkic => "tr_TR",
            Self::Icu(language) => language,
        }
    }

    /// The rules of a [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Ascii, Self::Unicode, Self::Turkic].into_iter();
        all.chain(LANGUAGES.map(Self::Icu)).find(|rules| rules.name() == name)
    }

    /// A text in another case.
    pub fn change(self, text: &str, case: Case) -> String {
        match (self, case) {
            (Self::Icu(ROOT), Case::Lower) if text.is_ascii() => text.to_ascii_lowercase(),
            (Self::Icu(ROOT), Case::Upper) if text.is_ascii() => text.to_ascii_uppercase(),
            (Self::Icu(language), _) => changed_by_icu(text, language, case),
            (_, Case::Lower) => text.chars().map(|letter| self.lower(letter)).collect(),
            (_, Case::Upper) => text.chars().map(|letter| self.upper(letter)).collect(),
            (_, Case::Title) => {
                let mut is_in_word = false;
                let change = |letter: char| {
                    let changed = if is_in_word { self.lower(letter) } else { self.upper(letter) };
                    is_in_word =
                        letters::is_alnum(changed) && (self != Self::Ascii || changed.is_ascii());
                    changed
                };
                text.chars().map(change).collect()
            }
        }
    }

    fn lower(self, letter: char) -> char {
        match (self, letter) {
            (Self::Ascii, _) => letter.to_ascii_lowercase(),
            (Self::Turkic, 'I') => 'ı',
            _ => letters::lower(letter),
        }
    }

    fn upper(self, letter: char) -> char {
        match (self, letter) {
            (Self::Ascii, _) => letter.to_ascii_uppercase(),
            (Self::Turkic, 'i') => 'İ',
            _ => letters::upper(letter),
        }
    }
}

fn changed_by_icu(text: &str, language: &str, case: Case) -> String {
    let language = language.parse().unwrap_or(LanguageIdentifier::UNKNOWN);
    watchdog::reserve(text.len().saturating_mul(GROWTH_MAX));
    watchdog::progress(text.len());
    match case {
        Case::Lower => CaseMapper::new().lowercase_to_string(text, &language).into_owned(),
        Case::Upper => CaseMapper::new().uppercase_to_string(text, &language).into_owned(),
        Case::Title => {
            let mapper = TitlecaseMapper::new();
            let options = TitlecaseOptions::default();
            let words = text.split_word_bounds().reported();
            words.map(|word| mapper.titlecase_segment_to_string(word, &language, options)).collect()
        }
    }
}

impl Bytewise {
    /// How the collation changes the case of letters.
    pub fn case_rules(self) -> CaseRules {
        match self {
            Self::C | Self::Posix | Self::UcsBasic => CaseRules::Ascii,
            Self::Utf8 | Self::ShortUtf8 => CaseRules::Unicode,
        }
    }
}

impl Collation {
    /// How the collation changes the case of letters.
    pub fn case_rules(&self) -> CaseRules {
        let Some(locale) = &self.locale else {
            return self.ctype.map_or(CaseRules::Ascii, Bytewise::case_rules);
        };
        let system_name = locale.strip_suffix(super::AS_SYSTEM).map(|tag| tag.replace('-', "_"));
        match system_name.filter(|name| Self::of_system(name).is_some()) {
            Some(name) if !self.name.ends_with(ICU_SUFFIX) => CaseRules::of_system(&name),
            _ => CaseRules::of_icu(locale),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_provider_has_its_own_rules() {
        let text = "élan o'neil İI straße ΟΔΟΣ";
        for (rules, case, wanted) in [
            (CaseRules::Ascii, Case::Upper, "éLAN O'NEIL İI STRAßE ΟΔΟΣ"),
            (CaseRules::Ascii, Case::Title, "éLan O'Neil İI StraßE ΟΔΟΣ"),
            (CaseRules::Unicode, Case::Title, "Élan O'Neil İi Straße Οδοσ"),
            (CaseRules::Turkic, Case::Lower, "élan o'neil iı straße οδοσ"),
            (CaseRules::ICU_ROOT, Case::Upper, "ÉLAN O'NEIL İI STRASSE ΟΔΟΣ"),
            (CaseRules::of_icu("tr-TR"), Case::Title, "Élan O'neil İı Straße Οδος"),
        ] {
            assert_eq!(rules.change(text, case), wanted, "{rules:?}");
            assert_eq!(CaseRules::named(rules.name()), Some(rules));
        }
        let system = Collation::of_system("tr_TR.utf8").expect("a locale");
        assert_eq!(system.case_rules(), CaseRules::Turkic);
    }
}
