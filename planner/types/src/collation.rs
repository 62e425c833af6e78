//! Collations: by bytes, and those of languages as ICU has them.

use std::cell::RefCell;

use icu_collator::options::CollatorOptions;
use icu_collator::{Collator, CollatorBorrowed, CollatorPreferences};

use crate::error::{SqlError, SqlResult, SqlState};

/// Collations that order by bytes, as everything is stored.
pub const BYTEWISE: [&str; 6] = ["default", "C", "POSIX", "ucs_basic", "C.UTF-8", "C.utf8"];
/// What follows the locale in the name of a collation of ICU.
pub const ICU_SUFFIX: &str = "-x-icu";

thread_local! {
    /// The collator that was used last, and its name.
    static LAST: RefCell<Option<(String, CollatorBorrowed<'static>)>> =
        const { RefCell::new(None) };
}

/// The collator of a name like `de-AT-x-icu`; `42704` if that names no locale.
pub fn collator(name: &str) -> SqlResult<CollatorBorrowed<'static>> {
    let found = || {
        let locale = name.strip_suffix(ICU_SUFFIX)?.parse().ok()?;
        let preferences = CollatorPreferences::from_locale_strict(&locale).ok()?;
        Collator::try_new(preferences, CollatorOptions::default()).ok()
    };
    found().ok_or_else(|| {
        let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// A text whose bytes are in the order of the collation. It ends with the text itself: only equal
/// texts have equal keys. Keys change with the version of Unicode, so they are never stored.
pub fn key(text: &str, name: &str) -> SqlResult<String> {
    LAST.with_borrow_mut(|last| {
        let (_, collator) = match last {
            Some(last) if last.0 == name => last,
            _ => last.insert((name.to_owned(), collator(name)?)),
        };
        let mut key: Vec<u8> = Vec::new();
        let Ok(()) = collator.write_sort_key_to(text, &mut key);
        Ok(format!("{} {text}", hex::encode(key)))
    })
}

/// The text of a [`key`].
pub fn text_of(key: &str) -> &str {
    key.split_once(' ').map_or(key, |(_, text)| text)
}
