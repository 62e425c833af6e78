//! Releases before format 44 folded all letters of a name without quotes, and later ones went on
//! doing so in a database with a setting. Now only A to Z are folded, as in PostgreSQL.

use quorate_catalog::CatalogSnapshot;
use quorate_syntax::capitals::is_kept;
use quorate_syntax::print::literal;
use quorate_syntax::tokens::word;
use quorate_types::PgType;
use quorate_types::error::SqlError;
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The setting of a database that folded all letters.
pub const FOLDING_SETTING: &str = "quorate_names.fold_all_letters";

/// The first format whose names keep their capitals.
const KEEPS_CAPITALS: u32 = 44;

/// Whether a catalog's database folded the letters beyond ASCII too.
pub(super) fn folds_all_letters(catalog: &CatalogSnapshot, origin: u32) -> bool {
    let settings = catalog.access().settings(catalog.database(), None);
    let setting = settings.into_iter().rfind(|(name, _)| *name == FOLDING_SETTING);
    origin < KEEPS_CAPITALS
        || setting.is_some_and(|(_, on)| from_text(on, PgType::Bool) != Ok(Datum::Bool(false)))
}

/// A name in small letters, if it has no quotes and a capital beyond ASCII.
pub(super) fn folded(token: &TokenWithSpan) -> Option<String> {
    word(token).filter(|_| token.token.to_string().contains(is_kept))
}

/// The same for a string that names an object: in `nextval('…')`, or before `::regclass`.
pub(super) fn folded_literal(tokens: &[TokenWithSpan], at: usize) -> Option<String> {
    let Token::SingleQuotedString(text) = &tokens[at].token else { return None };
    let takes_name = |name: String| {
        matches!(&*name, "nextval" | "currval" | "setval") || name.starts_with("to_reg")
    };
    let is_name = matches!(&tokens[..at], [.., call, open]
        if open.token == Token::LParen && word(call).is_some_and(takes_name))
        || matches!(&tokens[at + 1..], [cast, ty, ..]
            if cast.token == Token::DoubleColon && word(ty).as_deref() == Some("regclass"));
    let parts = text.split('"').enumerate().map(|(place, part)| match place % 2 {
        0 if part.contains(is_kept) => part.to_lowercase(),
        _ => part.to_owned(),
    });
    let name = Vec::from_iter(parts).join("\"");
    (is_name && name != *text).then(|| literal(&name))
}

/// The warning for such a database, if one of its tables has a name that programs may misspell.
pub(super) fn warning(catalog: &CatalogSnapshot) -> Option<SqlError> {
    let mut names = catalog.tables().flat_map(|table| {
        table.columns.iter().map(|column| column.name.as_str()).chain([table.name.local()])
    });
    let name = names.find(|name| name.chars().any(|c| !c.is_ascii() && c.is_lowercase()))?;
    let message = format!("only A to Z are now folded in names such as \"{name}\"");
    let hint = "Write other letters in lower case, in programs and in the strings of routines.";
    Some(crate::warning(message).with_hint(hint))
}
