//! The check of `docs/protocol.md`: every rule has one heading, the files it names exist, and so do
//! the tests that fail without it.
//!
//! A rule without a test stands in the allow-list as `rule-test <rule> 1`.

use crate::documents::{KnownTests, quoted_tests};
use crate::{Allowed, Finding, Source};

/// The page.
pub const RULES_PATH: &str = "docs/protocol.md";

/// Letters of the rules that are built, with the first and the last number of each.
const RULES: [(char, usize, usize); 21] = [
    ('T', 1, 5),
    ('L', 1, 10),
    ('E', 1, 11),
    ('P', 1, 20),
    ('W', 1, 10),
    ('D', 1, 10),
    ('Q', 1, 1),
    ('I', 1, 10),
    ('K', 1, 5),
    ('R', 1, 12),
    ('S', 1, 13),
    ('B', 1, 5),
    ('N', 1, 12),
    ('G', 1, 6),
    ('V', 1, 1),
    ('C', 1, 1),
    ('U', 1, 1),
    ('Z', 1, 3),
    ('O', 1, 7),
    ('J', 1, 3),
    ('X', 1, 3),
];

/// What the page says of a rule.
struct Section<'a> {
    rule: &'a str,
    /// The line of its heading.
    line: usize,
    /// The paragraph that begins with "Kept in".
    kept_in: Vec<&'a str>,
    tests: Vec<&'a str>,
}

fn sections(text: &str) -> Vec<Section<'_>> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    let mut is_kept_in = false;
    for (index, line) in text.lines().enumerate() {
        if let Some((rule, _)) = line.strip_prefix("### ").and_then(|rest| rest.split_once(':')) {
            let (kept_in, tests) = (Vec::new(), Vec::new());
            sections.push(Section { rule, line: index + 1, kept_in, tests });
        }
        let Some(section) = sections.last_mut() else { continue };
        is_kept_in = line.starts_with("Kept in ") || (is_kept_in && !line.is_empty());
        if is_kept_in {
            section.kept_in.extend(line.split('`').skip(1).step_by(2));
        } else {
            section.tests.extend(quoted_tests(line));
        }
    }
    sections
}

/// Rules that are missing, double, or name what does not exist.
pub fn rules(sources: &[Source], known: &KnownTests, allowed: &Allowed) -> Vec<Finding> {
    let Some(page) = sources.iter().find(|source| source.path == RULES_PATH) else {
        return vec![Finding::at(RULES_PATH, 0, "is missing")];
    };
    let sections = sections(&page.text);
    let mut findings = Vec::new();
    let mut untested = Vec::new();
    for (at, Section { rule, line, kept_in, tests }) in sections.iter().enumerate() {
        let mut find = |what: String| findings.push(Finding::at(RULES_PATH, *line, what));
        if !all_rules().any(|known| known == *rule) {
            find(format!("{rule} is no rule that the tidy checks know"));
            continue;
        }
        if sections[..at].iter().any(|earlier| earlier.rule == *rule) {
            find(format!("{rule} has two headings"));
        }
        let exists = |path: &str| {
            let inside = format!("{path}/");
            sources.iter().any(|s| s.path == path || s.path.starts_with(&inside))
        };
        if kept_in.is_empty() {
            find(format!("{rule} does not say where it is kept"));
        }
        for path in kept_in.iter().filter(|path| !exists(path)) {
            find(format!("{rule} is kept in `{path}`, which does not exist"));
        }
        for name in tests.iter().filter(|name| !known.has(name)) {
            find(format!("{rule} names the test `{name}`, which does not exist"));
        }
        if tests.is_empty() {
            untested.push(((*rule).to_owned(), *line, 1));
        }
    }
    for rule in all_rules().filter(|rule| sections.iter().all(|section| section.rule != rule)) {
        findings.push(Finding::at(RULES_PATH, 0, format!("{rule} has no heading")));
    }
    findings.extend(allowed.judge("rule-test", 0, &untested, |_| RULES_PATH.to_owned()));
    findings
}

fn all_rules() -> impl Iterator<Item = String> {
    RULES.iter().flat_map(|(letter, first, last)| {
        (*first..=*last).map(move |number| format!("{letter}{number}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(rule: &str, kept_in: &str, tests: &str) -> String {
        format!("### {rule}: says\n\nThe rule.\n\nKept in {kept_in}.\n\n* {tests}\n\n")
    }

    /// A page on which every rule says this, and a section more.
    fn findings(kept_in: &str, tests: &str, more: &str) -> Vec<Finding> {
        let page = all_rules().map(|rule| section(&rule, kept_in, tests)).collect::<String>();
        let sources = [Source::new(RULES_PATH, &(page + more)), Source::new("txn/src/a.rs", "")];
        let known = KnownTests::new(&[], &sources);
        rules(&sources, &known, &Allowed::default())
    }

    #[test]
    fn rules_that_name_what_exists_are_fine() {
        assert_eq!(findings("`txn/src/a.rs`", "`test:txn/src/a.rs`", ""), []);
        assert_eq!(findings("`txn/src`", "`test:txn/src/a.rs`", ""), []);
        assert_eq!(findings("`txn/src`,\n`txn/src/a.rs`", "`test:txn/src/a.rs`", ""), []);
    }

    #[test]
    fn a_file_or_a_test_that_does_not_exist_is_found() {
        assert_eq!(
            findings("`txn/src/b.rs`", "`test:txn/src/a.rs`", "").len(),
            all_rules().count()
        );
        assert_eq!(
            findings("`txn/src/a.rs`,\n`b`", "`test:txn/src/a.rs`", "").len(),
            all_rules().count()
        );
        assert_eq!(findings("nowhere", "`test:txn/src/a.rs`", "").len(), all_rules().count());
        assert_eq!(findings("`txn/src/a.rs`", "`test:txn::gone`", "").len(), all_rules().count());
        assert_eq!(findings("`txn/src/a.rs`", "none yet", "").len(), all_rules().count());
    }

    #[test]
    fn a_double_a_missing_and_an_unknown_rule_are_found() {
        let more = |rule| section(rule, "`txn/src/a.rs`", "`test:txn/src/a.rs`");
        assert_eq!(findings("`txn/src/a.rs`", "`test:txn/src/a.rs`", &more("T1")).len(), 1);
        assert_eq!(findings("`txn/src/a.rs`", "`test:txn/src/a.rs`", &more("Q1")).len(), 1);
        let empty = [Source::new(RULES_PATH, "")];
        let known = KnownTests::default();
        assert_eq!(rules(&empty, &known, &Allowed::default()).len(), all_rules().count());
        assert_eq!(rules(&[], &known, &Allowed::default()).len(), 1);
    }
}
