//! Checks of length: files and functions that grew past what one reads in one go.

use crate::source::RustFile;
use crate::{Allowed, Finding};

/// Lines of a file that are not test code.
pub const FILE_LINES_MAX: usize = 800;

/// Lines of a function outside tests.
pub const FUNCTION_LINES_MAX: usize = 90;

/// Files longer than [`FILE_LINES_MAX`] that the list does not allow.
pub fn long_files(files: &[RustFile], allowed: &Allowed) -> Vec<Finding> {
    let lengths = files.iter().map(|file| (file.path.clone(), 0, file.production_lines()));
    let over: Vec<_> = lengths.filter(|(_, _, lines)| *lines > FILE_LINES_MAX).collect();
    allowed.judge("file-length", FILE_LINES_MAX, &over, str::to_owned)
}

/// Functions longer than [`FUNCTION_LINES_MAX`] that the list does not allow.
///
/// Their subject in the list is `path!module::name`.
pub fn long_functions(files: &[RustFile], allowed: &Allowed) -> Vec<Finding> {
    let mut over = Vec::new();
    for file in files {
        for function in &file.functions {
            if function.lines > FUNCTION_LINES_MAX && !function.in_test && !file.is_test {
                let subject = format!("{}!{}", file.path, function.name);
                over.push((subject, function.line, function.lines));
            }
        }
    }
    let path_of = |subject: &str| subject.split('!').next().unwrap_or_default().to_owned();
    allowed.judge("function-length", FUNCTION_LINES_MAX, &over, path_of)
}

/// Lines of Rust in one crate that are not test code. A larger crate takes too long to compile.
pub const CRATE_LINES_MAX: usize = 32_000;

/// Crates with more than [`CRATE_LINES_MAX`] lines.
pub fn large_crates(files: &[RustFile], allowed: &Allowed) -> Vec<Finding> {
    let mut lines = std::collections::BTreeMap::<&str, usize>::new();
    for file in files {
        if let Some((folder, _)) = file.path.split_once("/src/") {
            *lines.entry(folder).or_default() += file.production_lines();
        }
    }
    let over = lines.into_iter().filter(|(_, lines)| *lines > CRATE_LINES_MAX);
    let over: Vec<_> = over.map(|(folder, lines)| (folder.to_owned(), 0, lines)).collect();
    allowed.judge("crate-length", CRATE_LINES_MAX, &over, str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    fn file(path: &str, text: &str) -> [RustFile; 1] {
        [RustFile::parse(&Source::new(path, text)).unwrap()]
    }

    fn function_of(lines: usize) -> String {
        format!("fn long() {{\n{}}}\n", "a();\n".repeat(lines - 2))
    }

    #[test]
    fn a_long_file_is_found_and_its_tests_do_not_count() {
        let allowed = Allowed::default();
        let long = "// x\n".repeat(FILE_LINES_MAX + 1);
        assert_eq!(long_files(&file("txn/src/a.rs", &long), &allowed).len(), 1);
        let tests = format!("#[cfg(test)]\nmod tests {{\n{long}}}\n");
        assert!(long_files(&file("txn/src/a.rs", &tests), &allowed).is_empty());
    }

    #[test]
    fn a_long_function_is_found_unless_it_is_a_test_or_listed() {
        let allowed = Allowed::default();
        let text = function_of(FUNCTION_LINES_MAX + 1);
        assert_eq!(long_functions(&file("txn/src/a.rs", &text), &allowed).len(), 1);
        assert!(long_functions(&file("txn/tests/a.rs", &text), &allowed).is_empty());
        assert!(
            long_functions(&file("txn/src/a.rs", &function_of(FUNCTION_LINES_MAX)), &allowed)
                .is_empty()
        );
        let listed = Allowed::parse("function-length txn/src/a.rs!a::long 91").unwrap();
        assert!(long_functions(&file("txn/src/a.rs", &text), &listed).is_empty());
    }

    #[test]
    fn a_large_crate_is_found() {
        let half = "\n".repeat(CRATE_LINES_MAX / 2 + 1);
        let file = |path| RustFile::parse(&crate::Source::new(path, &half)).unwrap();
        let found = |other| large_crates(&[file("a/src/x.rs"), file(other)], &Allowed::default());
        assert_eq!(found("a/src/y.rs").len(), 1);
        assert!(found("a/b/src/y.rs").is_empty());
        assert!(found("a/src/tests/y.rs").is_empty());
    }
}
