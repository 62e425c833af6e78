//! Collations of languages as ICU has them, and the types of texts that are compared by one.
//!
//! A collation is a part of a text's type, so whatever compares, groups or indexes values by their
//! keys follows it. Clients see the plain type.

mod ascii;
mod bytewise;
mod case;
mod derived;
mod marks;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{LazyLock, OnceLock};

use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, Strength};
use icu_collator::{CollationKeySink, Collator, CollatorBorrowed, CollatorPreferences};
use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::bytewise::Bytewise;
pub use self::case::{Case, CaseRules};
pub use self::derived::{CollationId, Derived, Origin};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::put_bytes;
use crate::simple::Record;
use crate::{Element, PgType, Simple, watchdog};

/// Collations that order by bytes, as plain texts are stored.
pub const BYTEWISE: [&str; 6] = ["default", "C", "POSIX", "ucs_basic", "C.UTF-8", "C.utf8"];
/// What follows the locale in the name of a built-in collation of ICU.
pub const ICU_SUFFIX: &str = "-x-icu";
/// The version of the sort keys, which indexes store. A column that names another version can be
/// read, and gets these keys from `ALTER COLUMN … TYPE`.
pub const VERSION: &str = "icu4x 2.4";

/// The name of a database's collation.
pub const DEFAULT: &str = "default";

/// What follows the language and the country in the tag that stands in for a locale of the C
/// library.
const AS_SYSTEM: &str = "-u-ka-shifted";

const TAG: &str = "quorate_collated";

/// The bytes that ICU may buffer for each byte of a text before it writes any of the key.
const BUFFERED_PER_BYTE: usize = 8;

/// A sort key that is being written. A key can be forty times as long as its text.
struct WatchedKey<'a>(&'a mut Vec<u8>);

impl CollationKeySink for WatchedKey<'_> {
    type Error = Infallible;
    type State = ();
    type Output = ();

    fn write(&mut self, (): &mut (), bytes: &[u8]) -> Result<(), Infallible> {
        watchdog::reserve(bytes.len());
        watchdog::step();
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(&mut self, (): ()) -> Result<(), Infallible> {
        Ok(())
    }
}

/// A collation.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Collation {
    /// The name, without a schema.
    pub name: String,
    /// A language tag with its options; `None` for the order of bytes.
    pub locale: Option<String>,
    /// Whether only texts with the same bytes are equal.
    pub is_deterministic: bool,
    /// The [`VERSION`] with which it was made.
    pub version: String,
    /// For the order of bytes: the built-in collation that it copies, unless that is `"C"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ctype: Option<Bytewise>,
}

/// ICU's older names of options and of their values, with those of a language tag.
const OLD_NAMES: &str = "colstrength=ks colalternate=ka colcaselevel=kc colnumeric=kn collation=co \
    colcasefirst=kf primary=level1 secondary=level2 tertiary=level3 quaternary=level4 \
    identical=identic yes=true no=false non-ignorable=noignore phonebook=phonebk traditional=trad";

/// The options that would change the order of a language, but that the collator does not follow.
const IGNORED_OPTIONS: [(&str, &str); 5] = [
    ("th-", "-ka-noignore-"),
    ("fr-ca-", "-kb-false-"),
    ("de-", "-co-search-"),
    ("", "-posix-"),
    ("", "-vt-"),
];

/// The languages that have their own alphabet in PostgreSQL, but no rules in the collator's data.
const LACKING_LANGUAGES: [&str; 5] = ["haw-", "kl-", "lkt-", "se-", "smn-"];

/// The language tag of a locale such as `de_AT@colStrength=primary`.
pub fn language_tag(locale: &str) -> String {
    let locale = locale.to_lowercase();
    let (language, options) = locale.split_once('@').unwrap_or((&locale, ""));
    let language = language.split('.').next().filter(|code| !code.is_empty() && *code != "root");
    let renamed = |old: &str| {
        let mut all = OLD_NAMES.split(' ').filter_map(|pair| pair.split_once('='));
        format!("-{}", all.find(|pair| pair.0 == old).map_or(old, |pair| pair.1))
    };
    let options = String::from_iter(options.split_terminator([';', '=']).map(renamed));
    let extension = if options.is_empty() { "" } else { "-u" };
    format!("{}{extension}{options}", language.unwrap_or("und").replace('_', "-"))
}

fn collator(locale: &str) -> Option<CollatorBorrowed<'static>> {
    let (tag, mut options) = (language_tag(locale), CollatorOptions::default());
    let mut words = tag.split('-').skip_while(|word| *word != "u").peekable();
    while let Some(key) = words.next() {
        match (key, words.peek().copied().filter(|value| value.len() > 2).unwrap_or("true")) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("kc", "true") => options.case_level = Some(CaseLevel::On),
            ("ks" | "kr" | "kv", _) | ("kb", "true") => return None,
            _ => {}
        }
    }
    Collator::try_new(CollatorPreferences::from_locale_strict(&tag.parse().ok()?).ok()?, options)
        .ok()
}

impl Collation {
    /// A new collation.
    ///
    /// # Errors
    /// `22023` for a locale that is malformed, or has an option that is not supported.
    pub fn new(name: &str, locale: Option<&str>, is_deterministic: bool) -> SqlResult<Self> {
        if let Some(locale) = locale.filter(|locale| collator(locale).is_none()) {
            let message = format!("the ICU locale \"{locale}\" is invalid or not supported");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let (name, locale) = (name.to_owned(), locale.map(str::to_owned));
        Ok(Self { name, locale, is_deterministic, version: VERSION.to_owned(), ctype: None })
    }

    /// Refuses a new use of a locale whose rules would be ignored. Stored definitions keep
    /// the order that they have had.
    ///
    /// # Errors
    /// `0A000`
    pub fn check_options(&self) -> SqlResult<()> {
        let tag = format!("{}-", language_tag(self.locale.as_deref().unwrap_or_default()));
        if LACKING_LANGUAGES.iter().any(|language| tag.starts_with(language)) {
            let name = &self.name;
            return Err(SqlError::unsupported(format_args!("the order of \"{name}\"")));
        }
        let is_ignored =
            |(language, option): &&(&str, &str)| tag.starts_with(language) && tag.contains(option);
        match IGNORED_OPTIONS.iter().find(is_ignored) {
            Some((_, option)) => Err(SqlError::unsupported(format_args!(
                "the option \"{}\" of the collation \"{}\"",
                option.trim_matches('-'),
                self.name
            ))),
            None => Ok(()),
        }
    }

    /// The built-in collation of a name such as `de-AT-x-icu`.
    pub fn of_icu(name: &str) -> Option<Self> {
        Self::new(name, Some(name.strip_suffix(ICU_SUFFIX)?), true).ok()
    }

    /// The collation that stands in for a locale of the C library, such as `de_AT.utf8`. Like that
    /// library, it lets punctuation decide only between texts whose letters are equal.
    pub fn of_system(name: &str) -> Option<Self> {
        let (language, country) = name.split(['.', '@']).next()?.split_once('_')?;
        let is_code = |code: &str, is_letter: fn(&u8) -> bool| {
            (2..=3).contains(&code.len()) && code.as_bytes().iter().all(is_letter)
        };
        (is_code(language, u8::is_ascii_lowercase) && is_code(country, u8::is_ascii_uppercase))
            .then(|| Self::new(name, Some(&format!("{language}-{country}{AS_SYSTEM}")), true))?
            .ok()
    }

    /// The oid in `pg_collation`, which only the definition decides.
    pub fn oid(&self) -> u32 {
        let bytes = self.name.bytes().chain(self.locale.iter().flat_map(|locale| locale.bytes()));
        let hash = bytes
            .fold(0x811C_9DC5_u32, |all, byte| (all ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        3 << 28 | hash >> 4
    }
}

/// `text` or `varchar` with a collation: the pair's place among those that this process has met.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Collated(u32);

struct Entry {
    base: PgType,
    collation: Collation,
    collator: Option<CollatorBorrowed<'static>>,
    /// Whether this release computes the keys of the collation's version.
    is_current: bool,
    /// The table for ASCII texts, which the first key builds.
    ascii: OnceLock<Option<Box<ascii::Weights>>>,
    record: Record,
}

impl Entry {
    /// What counts of a value of the base type.
    fn significant<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        match self.base {
            PgType::Char(_) => Cow::Borrowed(crate::keyenc::without_blanks(text)),
            PgType::Simple(citext) => Cow::Owned(citext.key(text)),
            _ => Cow::Borrowed(text),
        }
    }

    /// Appends the part of a key that ICU defines.
    fn write_key(&self, text: &[u8], key: &mut Vec<u8>) {
        let Some(collator) = &self.collator else { return };
        let weights = self.ascii.get_or_init(|| {
            let is_plain = !self.collation.may_have_contractions();
            is_plain.then(|| ascii::Weights::of(collator).map(Box::new))?
        });
        if let Some(weights) = weights
            && weights.write(text, key)
        {
            return watchdog::progress(text.len());
        }
        watchdog::reserve(text.len().saturating_mul(BUFFERED_PER_BYTE));
        marks::check(text);
        let Ok(()) = collator.write_sort_key_utf8_to(text, &mut WatchedKey(key));
    }

    /// Refuses a type whose stored keys this release cannot compute.
    fn check_version(&self) -> SqlResult<()> {
        if self.is_current {
            return Ok(());
        }
        let Collation { name, version, .. } = &self.collation;
        let message = format!("a column of collation \"{name}\" has the sort keys of {version}");
        let hint = format!(
            "Give it those of {VERSION} with ALTER TABLE ... ALTER COLUMN ... TYPE ... COLLATE."
        );
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint))
    }
}

#[derive(Default)]
struct Known {
    all: Vec<&'static Entry>,
    places: HashMap<(PgType, &'static Collation), Collated>,
}

static KNOWN: LazyLock<RwLock<Known>> = LazyLock::new(RwLock::default);

impl Collated {
    /// The type of a base type with a collation.
    pub fn of(base: PgType, collation: &Collation) -> Self {
        let find =
            |known: &HashMap<(PgType, &Collation), Self>| known.get(&(base, collation)).copied();
        if let Some(found) = find(&KNOWN.read().places) {
            return found;
        }
        let mut known = KNOWN.write();
        let next = Self(u32::try_from(known.all.len()).unwrap_or(u32::MAX));
        let (collator, record) =
            (collation.locale.as_deref().and_then(collator), Record::of_text(next, base));
        let entry = &*Box::leak(Box::new(Entry {
            base,
            collation: collation.clone(),
            collator,
            is_current: collation.version == VERSION,
            ascii: OnceLock::new(),
            record,
        }));
        known.all.push(entry);
        *known.places.entry((base, &entry.collation)).or_insert(next)
    }

    /// The collated text that a type is.
    pub fn in_type(ty: PgType) -> Option<Self> {
        if let PgType::Simple(Simple::Collated(collated)) = ty { Some(collated) } else { None }
    }

    /// Converts to the general type.
    pub fn ty(self) -> PgType {
        PgType::Simple(Simple::Collated(self))
    }

    fn entry(self) -> &'static Entry {
        KNOWN.read().all[self.0 as usize]
    }

    /// The type without the collation.
    pub fn base(self) -> PgType {
        self.entry().base
    }

    /// The collation.
    pub fn collation(self) -> &'static Collation {
        &self.entry().collation
    }

    /// Another base type with the same collation.
    #[must_use]
    pub fn with_base(self, base: PgType) -> Self {
        if base == self.base() { self } else { Self::of(base, self.collation()) }
    }

    pub(crate) fn record(self) -> &'static Record {
        &self.entry().record
    }

    /// Refuses a type whose stored keys this release cannot compute.
    pub(crate) fn check_version(self) -> SqlResult<()> {
        self.entry().check_version()
    }

    /// Whether this is the collation of a database. Only keys and the operands of ordering have it.
    pub fn is_default(self) -> bool {
        self.collation().name == DEFAULT
    }

    /// Compares two texts as their keys do.
    pub(crate) fn compare(self, left: &[u8], right: &[u8]) -> Ordering {
        let entry @ Entry { collation, collator, .. } = self.entry();
        let [left, right] = [left, right].map(|text| entry.significant(text));
        watchdog::progress(left.len() + right.len());
        let order = collator.as_ref().map(|collator| {
            marks::check(&left);
            marks::check(&right);
            collator.compare_utf8(&left, &right)
        });
        let order = order.unwrap_or(Ordering::Equal);
        if collation.is_deterministic { order.then_with(|| left.cmp(&right)) } else { order }
    }

    /// Bytes that are in the order of the collation. A deterministic one ends them with a zero byte
    /// and the text. ICU's part has no zero byte.
    pub fn key(self, text: &[u8]) -> Vec<u8> {
        let entry = self.entry();
        let text = &*entry.significant(text);
        let mut key = Vec::with_capacity(text.len().min(1024) * 3 + 8);
        entry.write_key(text, &mut key);
        if entry.collation.is_deterministic {
            key.push(0);
            key.extend_from_slice(text);
        }
        key
    }

    /// Appends [`Self::key`] as a column of a key, with its zero bytes escaped.
    pub(crate) fn encode(self, text: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        let entry = self.entry();
        entry.check_version()?;
        let text = &*entry.significant(text);
        entry.write_key(text, out);
        if entry.collation.is_deterministic {
            out.extend_from_slice(&[0, 0xFF]);
            put_bytes(text, out);
        } else {
            put_bytes(&[], out);
        }
        Ok(())
    }

    /// The tag that identifies the type in this process.
    pub fn tag(self) -> String {
        format!("{TAG} {}", self.0)
    }

    /// The type of a tag.
    pub fn tagged(tag: &str) -> Option<Self> {
        let place: u32 = tag.strip_prefix(TAG)?.trim().parse().ok()?;
        ((place as usize) < KNOWN.read().all.len()).then_some(Self(place))
    }
}

impl PgType {
    /// The type with a collation, if it is a text that has none.
    #[must_use]
    pub fn with_collation(self, collation: Option<Collated>) -> Self {
        match (self, collation) {
            (Self::Text | Self::Varchar(_), Some(collated)) => collated.with_base(self).ty(),
            _ => self,
        }
    }

    /// The same, and also for an array of such texts.
    #[must_use]
    pub fn with_collated_texts(self, collation: Option<Collated>) -> Self {
        match self {
            Self::Array(element) => {
                Element::of(element.ty().with_collation(collation)).map_or(self, Self::Array)
            }
            _ => self.with_collation(collation),
        }
    }
}

impl Serialize for Collated {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.base(), self.collation()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Collated {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (base, collation) = <(PgType, Collation)>::deserialize(deserializer)?;
        Ok(Self::of(base, &collation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_of_a_key_is_the_escaped_key() {
        for (locale, is_deterministic) in [("en", true), ("en", false), ("und-u-ks-identic", true)]
        {
            let collation = Collation::new("c", Some(locale), is_deterministic).expect("a locale");
            let order = Collated::of(PgType::Text, &collation);
            for text in ["", "Plain text", "z\0é\u{1}", "\u{ffff}\u{fffe}😀"] {
                let [mut column, mut escaped] = [Vec::new(), Vec::new()];
                order.encode(text.as_bytes(), &mut column).expect("the version is current");
                put_bytes(&order.key(text.as_bytes()), &mut escaped);
                assert_eq!(column, escaped, "{text:?} in {locale}");
            }
        }
    }

    /// If this fails after an update of ICU, stored indexes would be misread: see [`VERSION`].
    #[test]
    fn the_keys_of_this_version_do_not_change() {
        let mut all = Vec::new();
        for locale in
            ["und", "und-u-ks-level2", "de@collation=phonebook", "sv", "en-u-kn", "zh", "ja"]
        {
            let collation = Collation::new("c", Some(locale), false).expect("a locale");
            let text =
                String::from_iter((' '..'\u{3400}').chain('一'..'\u{9fa0}').chain('😀'..'🧿'));
            all.extend(Collated::of(PgType::Text, &collation).key(text.as_bytes()));
        }
        let sum =
            all.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(31).wrapping_add((*byte).into()));
        assert_eq!((VERSION, sum), ("icu4x 2.4", 13_930_162_238_753_507_176));
    }
}
