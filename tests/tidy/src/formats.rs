//! Only the migration knows the formats below those that a cluster serves in. The few readers of
//! old rows, logs and backups stand in the allow-list.

use crate::source::RustFile;
use crate::{Allowed, Finding};

/// The migration's crate, and the tests, which open old data.
const EXEMPT: &[&str] = &["planner/upgrade/", "tests/"];

/// The oldest format that a cluster serves in (rule N6).
const SERVED_FORMAT_MIN: u32 = 45;

/// The minor version of the first release with that format.
const SERVED_RELEASE_MIN: u32 = 13;

/// What may stand between the word *format* and its number.
const FILLERS: &[&str] = &["u32", "of", "is", "below", "before", "from", "up", "to"];

/// Whether a line tests for an old format, or names one or its release.
fn names_old_format(line: &str) -> bool {
    let line = line.to_lowercase();
    // Strings and indexes have numbers that are no formats.
    let is_separator = |sign: char| !sign.is_alphanumeric() && !"_.\"[!".contains(sign);
    let words = line.split(is_separator).map(|word| word.trim_matches('.'));
    let words = Vec::from_iter(words.filter(|word| !word.is_empty() && !FILLERS.contains(word)));
    let is_format = |word: &str| {
        let name = word.rsplit('.').next().unwrap_or_default();
        !name.ends_with("_version")
            && name.split('_').any(|part| matches!(part, "format" | "formats" | "computed"))
    };
    // Zero stands for no format, and the protocol's format codes are zero and one.
    let is_old = |word: &str| {
        let number = word.split('.').next().and_then(|number| number.parse().ok());
        number.is_some_and(|number| (2..SERVED_FORMAT_MIN).contains(&number))
    };
    let is_old_release = |word: &&str| match Vec::from_iter(word.split('.'))[..] {
        ["0", minor, _] => minor.parse().is_ok_and(|n| (1..SERVED_RELEASE_MIN).contains(&n)),
        _ => false,
    };
    words.windows(2).any(|pair| is_format(pair[0]) && is_old(pair[1]))
        || words.iter().any(is_old_release)
}

/// Files with more such lines outside their tests than the list allows.
pub fn old_formats(files: &[RustFile], allowed: &Allowed) -> Vec<Finding> {
    let mut over = Vec::new();
    for file in files.iter().filter(|file| !EXEMPT.iter().any(|path| file.path.starts_with(path))) {
        let lines = (1..).zip(file.text.lines());
        let old = lines.filter(|(at, line)| names_old_format(line) && !file.is_test_line(*at));
        let old = Vec::from_iter(old.map(|(at, _)| at));
        over.extend(old.first().map(|first| (file.path.clone(), *first, old.len())));
    }
    allowed.judge("old-format", 0, &over, str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    #[test]
    fn tests_and_names_of_old_formats_are_found() {
        for line in [
            "if self.format() < 39 {",
            "if range.format_max >= 12 {",
            "if (23..45).contains(&x) && matches!(format, 2..=23) {",
            "if column.computed_in < 38 {",
            "const STREAM_FORMAT: u32 = 39;",
            "// Before format 44, names were folded.",
            "/// Formats below 17 have texts.",
            "// Release 0.1.0 stored it.",
        ] {
            assert!(names_old_format(line), "{line}");
        }
        for line in [
            "// Format 46 has tokens, and 0.13.1 has none.",
            "if format == 0 || format == 1 {",
            "format!(\"{}\", 12)",
            "let code = formats.get(2);",
            "table.set_format_version(5);",
            "let address = \"127.0.0.1\";",
        ] {
            assert!(!names_old_format(line), "{line}");
        }
    }

    #[test]
    fn the_migration_the_tests_and_the_listed_readers_may_know_them() {
        let found = |path: &str, text: &str, list: &str| {
            let files = [RustFile::parse(&Source::new(path, text)).unwrap()];
            old_formats(&files, &Allowed::parse(list).unwrap()).len()
        };
        let old = "const OLD_FORMAT: u32 = 21;";
        assert_eq!(found("shard/src/a.rs", old, ""), 1);
        assert_eq!(found("shard/src/a.rs", old, "old-format shard/src/a.rs 1"), 0);
        assert_eq!(found("shard/src/a.rs", &format!("#[cfg(test)]\nmod t {{\n{old}\n}}"), ""), 0);
        assert_eq!(found("planner/upgrade/src/a.rs", old, ""), 0);
    }
}
