//! Keys of collations, which gateways of earlier releases have in their scan programs.

use quorate_types::collation::{Collated, Collation};
use quorate_types::error::SqlError;
use quorate_types::{PgType, keyenc};

use crate::cast::{of_string, string};
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_collation_key(text, text) text", |_, v| {
        let (text, collation) = (string(&v[0])?, Collation::of_icu(string(&v[1])?));
        let collation = collation.ok_or_else(|| SqlError::internal("an unknown collation"))?;
        let key = keyenc::sort_bytes(&v[0], Collated::of(PgType::Text, &collation).ty())?;
        let digits = key[..key.len() - text.len() - 1].iter().map(|byte| format!("{byte:02x}"));
        Ok(of_string(format!("{} {text}", digits.collect::<String>())))
    });
    all.add("pg_collated_text(text) text", |_, v| {
        let key = string(&v[0])?;
        Ok(of_string(key.split_once(' ').map_or(key, |(_, text)| text)))
    });
}
