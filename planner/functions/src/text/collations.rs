//! Keys of collations.

use quorate_types::collation;

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_collation_key(text, text) text", |_, v| {
        let [text, name] = [v[0].bytes()?, v[1].bytes()?].map(String::from_utf8_lossy);
        Ok(collation::key(&text, &name)?.into_bytes().into())
    });
    all.add("pg_collated_text(text) text", |_, v| {
        Ok(collation::text_of(&String::from_utf8_lossy(v[0].bytes()?)).as_bytes().to_vec().into())
    });
}
