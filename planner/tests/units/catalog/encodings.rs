//! The stored expressions that may convert with an encoding whose table has changed.

use quorate_catalog::{CatalogSnapshot, TableDef};

#[test]
fn only_literals_of_unchanged_encodings_clear_a_conversion() {
    for (sql, changed) in [
        ("sha256(convert_to(concat(a, b), 'UTF8'))", None),
        ("pg_catalog.convert(a, 'latin1'::name, 'utf-8')", None),
        ("converted", None),
        ("convert_from(a, 'win950')", Some("convert_from")),
        ("CONVERT_TO(a, 'EUC-JP')", Some("convert_to")),
        ("convert_to(a, coalesce(encoding, 'UTF8'))", Some("convert_to")),
        ("convert(a, 'UTF8', encoding)", Some("convert")),
        ("convert_to(a, 'koi8' || 'u')", Some("convert_to")),
        ("convert_to(a, 'UTF8') || convert_to(a, b)", Some("convert_to")),
        ("EXECUTE 'SELECT convert_to($1, $2)'", Some("convert_to")),
    ] {
        let found = CatalogSnapshot::default().changed_since(47, &TableDef::default(), sql);
        assert_eq!(found.as_deref(), changed, "{sql}");
    }
}
