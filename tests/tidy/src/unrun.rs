//! Tests that would never run: `make test` runs no examples of documentation, and does not compile
//! every library as a test.

use crate::{Finding, Source};

/// Tests in a library whose manifest switches its tests off, and Rust examples in doc comments.
pub fn unrun_tests(sources: &[Source]) -> Vec<Finding> {
    let has_no_tests = |folder: &str| {
        let manifest = sources.iter().find(|source| source.path == format!("{folder}/Cargo.toml"));
        manifest.is_some_and(|manifest| manifest.text.contains("[lib]\ntest = false"))
    };
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| source.is("rs")) {
        let Some((folder, _)) = source.path.split_once("/src/") else { continue };
        let is_untested = has_no_tests(folder);
        let mut is_fenced = false;
        for (line, number) in source.text.lines().map(str::trim).zip(1..) {
            if is_untested && (line == "#[cfg(test)]" || line == "#[test]") {
                findings.push(Finding::at(&source.path, number, "belongs in planner/tests/units"));
            }
            let comment = line.strip_prefix("///").or(line.strip_prefix("//!"));
            let Some(language) = comment.and_then(|text| text.trim().strip_prefix("```")) else {
                continue;
            };
            is_fenced = !is_fenced;
            if is_fenced && !["text", "sql"].contains(&language) {
                let what = "an example is not run: make it a test, or mark it as text or sql";
                findings.push(Finding::at(&source.path, number, what));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(manifest: &str, code: &str) -> usize {
        unrun_tests(&[Source::new("a/Cargo.toml", manifest), Source::new("a/src/b.rs", code)]).len()
    }

    #[test]
    fn a_test_in_a_library_without_tests_is_found() {
        assert_eq!(count("[lib]\ntest = false", "#[test]\nfn a() {}"), 1);
        assert_eq!(count("", "#[test]\nfn a() {}"), 0);
    }

    #[test]
    fn an_example_in_rust_is_found() {
        assert_eq!(count("", "/// ```\n/// a();\n/// ```"), 1);
        assert_eq!(count("", "/// ```text\n/// a\n/// ```"), 0);
    }
}
