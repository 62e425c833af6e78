//! Texts.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::formats::{INVERTED_FORMAT, POLICY_FORMAT, RESOLVED_FORMAT};
use quorate_catalog::text_formats::format_of_text;

#[test]
fn a_text_needs_the_format_of_its_newest_part() {
    for (sql, format) in [
        ("lower(a) = ANY (ARRAY['x'::text])", 0),
        ("jsonb_contains(a, '{}'::jsonb)", INVERTED_FORMAT),
        ("with_settings((a)::date, 'TimeZone=UTC')", RESOLVED_FORMAT),
        ("a @> ANY (b)", RESOLVED_FORMAT),
        ("SELECT 1 FROM t QUALIFY rank() OVER () = 1", RESOLVED_FORMAT),
        ("(a)::numeric(38, 2) < 1e70 AND b::citext = 'x'", 0),
        ("('a=>1'::hstore -> 'a'::text) = b", POLICY_FORMAT),
        ("SELECT CAST(a AS public.ltree[]) IS NULL FROM t", POLICY_FORMAT),
        ("(a)::numeric(100, 2) > 0", POLICY_FORMAT),
        ("a < 1e90", POLICY_FORMAT),
    ] {
        assert_eq!(format_of_text(sql, &CatalogSnapshot::default()), format, "{sql}");
    }
}
