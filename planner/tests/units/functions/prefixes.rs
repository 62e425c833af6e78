//! The literal prefixes of patterns.

use quorate_functions::text::prefixes::Syntax;

#[test]
fn a_prefix_ends_where_a_pattern_leaves_a_choice() {
    for (syntax, pattern, prefix) in [
        (Syntax::Like, r"a\%b_c%", "a%b"),
        (Syntax::Like, "%a", ""),
        (Syntax::Start, "a%", "a%"),
        (Syntax::Regular, "^abc.*", "abc"),
        (Syntax::Regular, "^abé?", "ab"),
        (Syntax::Regular, "^ab+", "ab"),
        (Syntax::Regular, "^ab|c", ""),
        (Syntax::Regular, "ab", ""),
    ] {
        assert_eq!(syntax.prefix(pattern.as_bytes()), prefix.as_bytes(), "{pattern}");
    }
    assert_eq!(Syntax::Regular.as_like("a_b[cd]"), r"%a\_b%");
}
