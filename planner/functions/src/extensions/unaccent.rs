//! `unaccent`: a text without the marks on its Latin and Greek letters.

use quorate_types::error::{SqlError, SqlState};
use quorate_types::fulltext::accents::unaccented;

use crate::cast::{of_string, string};
use crate::registry::Registry;

pub(super) fn define(all: &mut Registry) {
    all.add(["unaccent(text) text", "unaccent(text, text) text"], |_, v| {
        if let [dictionary, _] = v
            && string(dictionary)?.rsplit('.').next() != Some("unaccent")
        {
            let message =
                format!("text search dictionary \"{}\" does not exist", string(dictionary)?);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        Ok(of_string(unaccented(string(&v[v.len() - 1])?)))
    });
}
