//! The features that stored SQL needs.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::features::needed_by_text;

#[test]
fn a_text_needs_the_format_of_its_newest_part() {
    for (sql, format) in [
        ("lower(a) = ANY (ARRAY['x'::text])", 0),
        ("jsonb_contains(a, '{}'::jsonb)", 15),
        ("with_settings((a)::date, 'TimeZone=UTC')", 17),
        ("a @> ANY (b)", 17),
        ("SELECT 1 FROM t QUALIFY rank() OVER () = 1", 17),
        ("(a)::numeric(38, 2) < 1e70 AND b::citext = 'x'", 0),
        ("('a=>1'::hstore -> 'a'::text) = b", 23),
        ("SELECT CAST(a AS public.ltree[]) IS NULL FROM t", 23),
        ("(a)::numeric(100, 2) > 0", 23),
        ("a < 1e90", 23),
        (r#"a < b COLLATE pg_catalog."C""#, 0),
        (r#"a < b COLLATE "de-x-icu""#, 23),
    ] {
        let needed = needed_by_text(sql, &CatalogSnapshot::default());
        assert_eq!(needed.map_or(0, |feature| feature.format()), format, "{sql}");
    }
}
