//! The locale of a database (`docs/decisions/2027-01-01-a-locale-only-orders.md`).
//!
//! Its collation is deterministic, so it does not change which texts are equal. Values keep their
//! plain types, and get the collation only where they are ordered: in sorts, comparisons and keys.

use serde::{Deserialize, Serialize};

use crate::array::element_of;
use crate::collation::{Collated, Collation, language_tag};
use crate::{Element, PgType, RowType, Simple};

/// The locale that a database was created with.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Locale {
    /// `LC_COLLATE`
    pub collate: String,
    /// `LC_CTYPE`
    pub ctype: String,
    /// `ICU_LOCALE`
    pub icu: Option<String>,
    /// The order of texts.
    pub order: Collated,
}

impl Locale {
    /// The order of texts, unless it is that of bytes and the locale only decides their case.
    pub fn language_order(&self) -> Option<Collated> {
        self.order.collation().locale.is_some().then_some(self.order)
    }
}

/// The languages in which no sequence that begins with an ASCII character counts as one letter.
pub(crate) const WITHOUT_CONTRACTIONS: [&str; 10] =
    ["und", "en", "de", "fr", "id", "it", "ms", "nl", "pt", "ru"];

/// The most characters by which a sequence that counts as one letter continues.
const CONTINUATION_MAX: usize = 3;

impl PgType {
    /// The type in which the values are ordered under a database's collation.
    #[must_use]
    pub fn ordered_by(self, order: Option<Collated>) -> Self {
        match (self, order) {
            (Self::Char(_) | Self::Simple(Simple::Citext), Some(order)) => {
                order.with_base(self).ty()
            }
            (Self::Varchar(_), Some(order)) => order.ty(),
            (Self::Array(_), Some(_)) if self.with_collated_texts(order) != self => {
                self.without_modifier().with_collated_texts(order)
            }
            _ => self.with_collation(order),
        }
    }

    /// Whether the values are or contain `jsonb`, whose keys do not follow a collation.
    pub fn has_jsonb(self) -> bool {
        element_of(self).unwrap_or(self) == Self::Jsonb
            || RowType::within(self).is_some_and(|row| row.types().any(Self::has_jsonb))
    }

    /// The type of the values that [`Self::ordered_by`] has given this one.
    #[must_use]
    pub fn without_locale(self) -> Self {
        match self {
            Self::Simple(Simple::Collated(order)) if order.is_default() => order.base(),
            Self::Array(element) if element.ty().without_locale() != element.ty() => {
                Element::of(element.ty().without_locale()).map_or(self, Self::Array)
            }
            _ => self,
        }
    }
}

impl Collation {
    /// Whether a sequence that begins with an ASCII character may count as one letter.
    pub(crate) fn may_have_contractions(&self) -> bool {
        let tag = language_tag(self.locale.as_deref().unwrap_or_default());
        let language = tag.split('-').next().unwrap_or_default();
        !WITHOUT_CONTRACTIONS.contains(&language) || tag.contains("-co-")
    }
}

impl Collated {
    /// The first level of a text's key, which has its letters without accents and case.
    fn letters(self, text: &str) -> Vec<u8> {
        let mut key = self.key(text.as_bytes());
        key.truncate(key.iter().position(|byte| *byte <= 1).unwrap_or(0));
        key
    }

    /// Bytes with which the key of every text begins that begins with `prefix`. The prefix's last
    /// characters do not count if they may form one letter with what follows.
    pub fn start_of_keys(self, prefix: &[u8]) -> Vec<u8> {
        let tag = language_tag(self.collation().locale.as_deref().unwrap_or_default());
        if tag.contains("-kn") {
            // The key of a number begins with its length.
            return Vec::new();
        }
        let prefix = prefix.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        // A mark may be reordered, or be skipped by a contraction.
        let bases = [' '..='\u{2ff}', '\u{386}'..='\u{482}', '\u{4e00}'..='\u{9fff}'];
        let is_base = |letter| bases.iter().any(|range| range.contains(&letter));
        let prefix = prefix.split(|letter| !is_base(letter)).next().unwrap_or_default();
        let unsure = match self.collation().may_have_contractions() {
            true => CONTINUATION_MAX,
            false => usize::from(prefix.ends_with(|letter: char| !letter.is_ascii())),
        };
        let ends = prefix.char_indices().map(|(at, _)| at).chain([prefix.len()]);
        let all = self.letters(prefix);
        let mut starts = ends.rev().skip(unsure).map(|end| self.letters(&prefix[..end]));
        starts.find(|start| all.starts_with(start)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::collation::DEFAULT;
    use crate::keyenc::{self, Datum};

    const TAGS: &str =
        "en en-US-u-ka-shifted de-u-co-phonebk cs da es fr-CA hu ru sv th zh en-u-kn";
    const TEXT: &str = "[aAcCdhlnszé1 _<·ßийЖαṩ东เก\u{300}\u{303}\u{306}\u{30a}\u{338}-]{0,7}";

    fn orders() -> impl Iterator<Item = Collated> {
        let collations = TAGS.split(' ').map(|tag| Collation::new(DEFAULT, Some(tag), true));
        collations.map(|collation| Collated::of(PgType::Text, &collation.expect("a locale")))
    }

    #[test]
    fn an_english_prefix_counts_to_its_end() {
        let order = orders().next().expect("there are some");
        assert_eq!(order.start_of_keys(b"Ab"), order.letters("ab"));
        assert_ne!(order.start_of_keys(b"Ab"), order.start_of_keys(b"Ac"));
    }

    proptest! {
        #[test]
        fn keys_begin_alike_order_alike_and_hold_their_text(start in TEXT, rest in TEXT) {
            let text = format!("{start}{rest}");
            for order in orders() {
                let [whole, other] = [&text, &rest].map(|text| order.key(text.as_bytes()));
                prop_assert!(whole.starts_with(&order.start_of_keys(start.as_bytes())));
                prop_assert_eq!(order.compare(text.as_bytes(), rest.as_bytes()), whole.cmp(&other));
                let value = Datum::from(text.clone());
                let mut key = Vec::new();
                keyenc::encode(&value, order.ty(), &mut key).unwrap();
                prop_assert_eq!(keyenc::decode(&key, order.ty()).unwrap(), (value, &[][..]));
            }
        }
    }
}
