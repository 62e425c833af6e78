//! The locale that the options of `CREATE DATABASE` ask for.

use quorate_types::PgType;
use quorate_types::collation::{BYTEWISE, Collated, Collation, DEFAULT};
use quorate_types::locale::Locale;

/// The locale; `None` for the order of bytes. `given` finds the value of an option. A locale that
/// is unknown is returned as the error.
pub(super) fn of<'a>(given: impl Fn(&str) -> Option<&'a str>) -> Result<Option<Locale>, &'a str> {
    let provider = given("locale_provider").unwrap_or_default().to_lowercase();
    let icu = given("icu_locale").or(given("locale").filter(|_| provider == "icu"));
    let collate = given("lc_collate").or(given("locale")).unwrap_or("C");
    let name = icu.unwrap_or(collate);
    if provider == "builtin" || BYTEWISE.iter().any(|known| known.eq_ignore_ascii_case(name)) {
        return Ok(None);
    }
    let collation = match icu {
        Some(tag) => Collation::new(DEFAULT, Some(tag), true).ok(),
        None => Collation::of_system(collate),
    };
    let collation = collation.filter(|found| found.check_options().is_ok()).ok_or(name)?;
    Ok(Some(Locale {
        collate: collate.to_owned(),
        ctype: given("lc_ctype").or(given("locale")).unwrap_or("C.UTF-8").to_owned(),
        icu: icu.map(str::to_owned),
        order: Collated::of(PgType::Text, &Collation { name: DEFAULT.to_owned(), ..collation }),
    }))
}
