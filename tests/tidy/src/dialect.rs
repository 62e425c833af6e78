//! Counts comments and pages that use the project's former private dialect in place of the field's
//! words. The counts stand in the allow-list, so they only fall.

use std::collections::BTreeMap;

use crate::{Allowed, Finding, Source};

/// Write *returns, receives, the caller, uses* instead.
const PHRASES: &[&str] = &["hears", "is told", "are told", "whoever", "goes by", "go by"];

/// Doc comments that begin like this have no subject of their own.
const OPENINGS: &[&str] = &["/// It ", "/// Its ", "/// Those ", "/// Who "];

fn is_in_dialect(line: &str, before: &str) -> bool {
    let is_first_line = !before.trim_start().starts_with("///");
    let words: Vec<_> = line.split(|c: char| !c.is_alphabetic()).collect();
    let words = format!(" {} ", words.join(" ").to_lowercase());
    PHRASES.iter().any(|phrase| words.contains(&format!(" {phrase} ")))
        || is_first_line && OPENINGS.iter().any(|opening| line.trim_start().starts_with(opening))
}

/// Folders (those above `src`) with more such lines than the list allows.
pub fn lines_in_dialect(sources: &[Source], allowed: &Allowed) -> Vec<Finding> {
    let mut counts = BTreeMap::<&str, Vec<String>>::new();
    for source in sources.iter().filter(|source| source.is("rs") || source.is("md")) {
        let folder = source.path.split_once("/src/").map_or(&*source.path, |(folder, _)| folder);
        let lines = std::iter::once("").chain(source.text.lines()).zip(source.text.lines());
        for (index, (before, line)) in lines.enumerate() {
            let is_prose = source.is("md") || line.trim_start().starts_with("//");
            if is_prose && is_in_dialect(line, before) {
                counts.entry(folder).or_default().push(format!("{}:{}", source.path, index + 1));
            }
        }
    }
    let over: Vec<_> =
        counts.iter().map(|(folder, at)| ((*folder).to_owned(), 0, at.len())).collect();
    allowed.judge("dialect", 0, &over, |folder| counts[folder].join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dialect_is_found_in_comments_and_pages() {
        let found = |path: &str, text: &str| {
            lines_in_dialect(&[Source::new(path, text)], &Allowed::default()).len()
        };
        assert_eq!(found("txn/src/a.rs", "// Whoever asks hears 40001."), 1);
        assert_eq!(found("txn/src/a.rs", "/// It has, or has not."), 1);
        assert_eq!(found("docs/a.md", "The client is told."), 1);
        assert_eq!(found("txn/src/a.rs", "/// The leader waits.\n/// It then replies."), 0);
        assert_eq!(found("txn/src/a.rs", "let hears = shears; // cargo bytes"), 0);
    }
}
