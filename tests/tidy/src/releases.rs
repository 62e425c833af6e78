//! The documents name the release and the storage format that the program has.

use crate::{Finding, Source};

const FORMATS_PAGE: &str = "docs/storage-format.md";
const CHANGELOG: &str = "docs/changelog.md";
const FEATURES: &str = "proto/src/features.rs";

fn text<'a>(sources: &'a [Source], path: &str) -> &'a str {
    sources.iter().find(|source| source.path == path).map_or("", |source| &source.text)
}

/// The version of the workspace.
fn release(sources: &[Source]) -> Option<&str> {
    let mut lines = text(sources, "Cargo.toml").lines();
    lines.find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'))
}

/// The highest format in the lines `Name = 7, "description";`.
fn format(sources: &[Source]) -> Option<u32> {
    let of_line = |line: &str| line.split_once(" = ")?.1.split_once(", \"")?.0.parse().ok();
    text(sources, FEATURES).lines().filter_map(of_line).max()
}

/// Pages whose newest release is not the one of the sources, or has another format.
pub fn outdated_releases(sources: &[Source]) -> Vec<Finding> {
    let (Some(release), Some(format)) = (release(sources), format(sources)) else {
        return vec![Finding::at(FEATURES, 0, "the release or its format cannot be read")];
    };
    let mut findings = Vec::new();
    let table = text(sources, FORMATS_PAGE).lines().skip_while(|row| !row.starts_with("| release"));
    let last_row = table.take_while(|row| row.starts_with('|')).last();
    let wanted = format!("| {release} | {format} |");
    if !last_row.is_some_and(|row| row.starts_with(&wanted)) {
        let what = format!("the table of releases must end with {wanted}");
        findings.push(Finding::at(FORMATS_PAGE, 0, what));
    }
    let newest = text(sources, CHANGELOG).split("\n## ").nth(1).unwrap_or_default();
    let wanted = format!("{release}\n\nThe storage format is {format}.");
    if !newest.starts_with(&wanted) {
        findings.push(Finding::at(CHANGELOG, 0, format!("the first section must be {wanted:?}")));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_release_or_format_than_the_pages_have_is_found() {
        let found = |release: &str, format: u32| {
            let table = "| release | format |\n|---|---|\n| 0.1.0 | 6 |\n| 0.2.0 | 7 |\n\nText.";
            let sources = [
                Source::new("Cargo.toml", &format!("version = \"{release}\"")),
                Source::new(FEATURES, &format!("A = 6, \"a\";\nB = {format}, \"b\";")),
                Source::new(FORMATS_PAGE, table),
                Source::new(CHANGELOG, "# Log\n\n## 0.2.0\n\nThe storage format is 7.\n"),
            ];
            outdated_releases(&sources).len()
        };
        assert_eq!(found("0.2.0", 7), 0);
        assert_eq!(found("0.2.0", 8), 2);
        assert_eq!(found("0.1.0", 6), 2);
    }
}
