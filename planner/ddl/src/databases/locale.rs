//! The locale that the options of `CREATE DATABASE` ask for.

use quorate_types::PgType;
use quorate_types::collation::{Bytewise, CaseRules, Collated, Collation, DEFAULT};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::locale::Locale;

const HINT: &str = "Name a locale such as 'en_US.UTF-8', or 'C.UTF-8' for the order of bytes.";

/// The collation of a locale of the C library, with the name under which the locale is stored.
fn of_system(name: &str) -> SqlResult<(Collation, &str)> {
    let spellings = ["C", "POSIX", "ucs_basic", "C.UTF-8", "C.utf8"];
    let bytewise = spellings.into_iter().find(|known| known.eq_ignore_ascii_case(name));
    match bytewise.and_then(Bytewise::named) {
        Some(known) => Ok((Collation::new(DEFAULT, None, true)?, known.name())),
        None => Collation::of_system(name).map(|found| (found, name)).ok_or_else(|| {
            SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("invalid locale name: \"{name}\""))
                .with_hint(HINT)
        }),
    }
}

/// The locale; `None` if no option names one. `given` finds the value of an option.
///
/// # Errors
/// `42809` or `22023` for an unknown locale, `0A000` for one whose rules Quorate lacks.
pub(super) fn of<'a>(given: impl Fn(&str) -> Option<&'a str>) -> SqlResult<Option<Locale>> {
    let provider = given("locale_provider").unwrap_or_default().to_lowercase();
    let icu = given("icu_locale").or(given("locale").filter(|_| provider == "icu"));
    let category = |option| match provider.as_str() {
        "builtin" => given("builtin_locale").or(given("locale")).map(|name| match name {
            "C" => name,
            _ => "C.UTF-8",
        }),
        _ => given(option).or(given("locale")),
    };
    let collate = category("lc_collate");
    let ctype = category("lc_ctype");
    if icu.or(collate).or(ctype).is_none() {
        return Ok(None);
    }
    let collate = collate.unwrap_or("C");
    let ctype = ctype.unwrap_or("C.UTF-8");
    let (collation, ctype) = match icu {
        Some(tag) => (Collation::new(tag, Some(tag), true)?, ctype),
        None => (of_system(collate)?.0, of_system(ctype)?.1),
    };
    collation.check_options().map_err(|error| error.with_hint(HINT))?;
    Ok(Some(Locale {
        collate: collate.to_owned(),
        ctype: ctype.to_owned(),
        icu: icu.map(str::to_owned),
        order: Collated::of(PgType::Text, &Collation { name: DEFAULT.to_owned(), ..collation }),
    }))
}

/// Whether two databases order texts and change their case alike. `None` stands for no locale.
pub(super) fn agree(one: Option<&Locale>, other: Option<&Locale>) -> bool {
    one.and_then(Locale::language_order) == other.and_then(Locale::language_order)
        && CaseRules::of_database(one) == CaseRules::of_database(other)
}
