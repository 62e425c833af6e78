//! `pg_get_keywords()`: PostgreSQL's words, which tools quote.

use quorate_types::PgType::{Bool, Byte, Text};

use super::{Relation, boolean, text};

pub(super) fn relation() -> Relation {
    let mut out = Relation::new(&[
        ("word", Text),
        ("catcode", Byte),
        ("barelabel", Bool),
        ("catdesc", Text),
        ("baredesc", Text),
    ]);
    for (word, kind) in quorate_types::keywords::all() {
        let bare = !kind.ends_with('*');
        let kind = kind.trim_end_matches('*');
        let described = match kind {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if bare { "can be bare label" } else { "requires AS" };
        out.push(vec![text(word), text(kind), boolean(bare), text(described), text(label)]);
    }
    out
}
