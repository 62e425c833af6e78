//! PostgreSQL's keywords, and the names that SQL text has in quotes.

use std::collections::HashSet;
use std::sync::LazyLock;

/// Each keyword with its category: `U` for unreserved, `C`, `T` or `R`. A star after the category
/// marks a word that is no alias without `AS`.
pub fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("keywords.txt").lines().filter_map(|line| line.split_once(' '))
}

static QUOTED: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    all().filter(|(_, category)| !category.starts_with('U')).map(|(word, _)| word).collect()
});

/// Whether PostgreSQL writes a name in quotes.
pub fn is_quoted(name: &str) -> bool {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    !is_plain || QUOTED.contains(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_plain_names_stay_without_quotes() {
        assert!(["select", "between", "left", "Name", "1a", ""].into_iter().all(is_quoted));
        assert!(!["name", "year", "_a1"].into_iter().any(is_quoted));
    }
}
