//! `CREATE COLLATION`, `DROP COLLATION`, and `COLLATE` where sqlparser does not read it.

use quorate_catalog::names::reader::{DropOptions, ReadObjects, Reader};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_syntax::tokens::is_word;
use quorate_types::collation::{BYTEWISE, CaseRules, Collation};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, text};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{CollationOp, NewCollation};
use crate::statement::DdlOp;
use crate::tables;

/// The statement after `CREATE` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !matches!(verb, "create" | "drop") || !r.take("collation") {
        return Ok(None);
    }
    if verb == "drop" {
        let (names, DropOptions { if_exists, cascade }) = r.dropped()?;
        return Ok(Some(DdlOp::Collation(CollationOp::Drop { names, if_exists, cascade })));
    }
    let if_not_exists = r.take_all(&["if", "not", "exists"]);
    let name = r.object()?;
    let new = match (r.take("from"), r.take_token(&Token::LParen)) {
        (true, false) => NewCollation::Like(r.object()?),
        (false, true) => options(&tables::options::list(r, true)?)?,
        _ => return Err(r.error()),
    };
    r.end()?;
    if matches!(&new, NewCollation::Like(other) if other.local() == "default") {
        let message = "collation \"default\" cannot be copied";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(Some(DdlOp::Collation(CollationOp::Create { name, if_not_exists, new })))
}

fn options(given: &[(String, Option<String>)]) -> SqlResult<NewCollation> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    let mut locale = None;
    let mut ctype = None;
    let mut is_icu = false;
    let mut is_deterministic = true;
    for (name, value) in given {
        match (name.as_str(), value.as_deref().unwrap_or_default()) {
            ("locale" | "lc_collate", value) => locale = Some(value),
            ("provider", value) => match value.to_lowercase().as_str() {
                provider @ ("icu" | "libc") => is_icu = provider == "icu",
                _ => return invalid(&format!("unrecognized collation provider: {value}")),
            },
            ("deterministic", value) => {
                is_deterministic = text::from_text(value, PgType::Bool)? == Datum::Bool(true);
            }
            ("lc_ctype", value) => ctype = Some(value),
            ("version", _) => {}
            _ => {
                return Err(SqlError::syntax(format!(
                    "collation attribute \"{name}\" not recognized"
                )));
            }
        }
    }
    if let (Some(order), Some(ctype), false) = (locale, ctype, is_icu) {
        locale = Some(with_case_rules(order, CaseRules::of_system(ctype))?);
    }
    match locale.filter(|_| !is_icu || given.iter().any(|(name, _)| name == "locale")) {
        None => invalid("parameter \"locale\" must be specified"),
        Some(locale) if is_icu => Ok(NewCollation::Of(Some(locale.to_owned()), is_deterministic)),
        Some(locale) if is_deterministic && BYTEWISE.contains(&locale) => {
            Ok(NewCollation::Like(QualifiedName::new(PG_CATALOG, locale)))
        }
        Some(locale) => match Collation::of_system(locale).filter(|_| is_deterministic) {
            Some(collation) => Ok(NewCollation::Of(collation.locale, true)),
            None => Err(SqlError::unsupported("this collation of the operating system")
                .with_hint("Use provider = icu.")),
        },
    }
}

/// The locale of the C library that has the order of another one, and some case rules.
fn with_case_rules(order: &str, rules: CaseRules) -> SqlResult<&str> {
    match rules {
        _ if rules == CaseRules::of_system(order) => Ok(order),
        CaseRules::Ascii if BYTEWISE.contains(&order) => Ok("C"),
        CaseRules::Unicode if BYTEWISE.contains(&order) => Ok("C.UTF-8"),
        _ => Err(SqlError::unsupported("an LC_CTYPE with other case rules than LC_COLLATE's")
            .with_hint("Give both the same locale, and put COLLATE on what changes the case.")),
    }
}

/// Removes the `COLLATE` that follows a type, in a domain or in `ALTER COLUMN … TYPE`, and returns
/// its name.
pub(crate) fn take(
    tokens: &mut Vec<TokenWithSpan>,
    text: &str,
) -> SqlResult<Option<QualifiedName>> {
    let words = ["collate", "using", "check", "default"];
    let at = tokens.iter().position(|token| words.iter().any(|word| is_word(Some(token), word)));
    let Some(at) = at.filter(|at| is_word(tokens.get(*at), "collate")) else { return Ok(None) };
    let mut r = Reader::new(&tokens[at + 1..], text);
    let name = r.object()?;
    let length = r.at;
    tokens.drain(at..=at + length);
    Ok(Some(name))
}
