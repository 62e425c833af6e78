//! Checks that the binder and the readers of DDL overlook no field of sqlparser's tree. sqlparser
//! accepts the clauses of many databases, and one that nobody reads is silently ignored.

use std::collections::BTreeSet;

use crate::Finding;
use crate::source::RustFile;

/// Types that are single tokens, or that the syntax crate takes apart.
const READ_ELSEWHERE: [&str; 2] = ["Ident", "LockClause"];

fn reads_trees(file: &RustFile) -> bool {
    let path = file.path.as_str();
    path.starts_with("planner/bind/src/binder/")
        || ["planner/catalog/", "planner/ddl/"].iter().any(|folder| path.starts_with(folder))
            && path.ends_with("syntax.rs")
        || path == "planner/src/plan/explain.rs"
}

/// The names that a file imports from sqlparser, directly or through another such name.
fn imported<'t>(words: &[&'t str]) -> BTreeSet<&'t str> {
    let mut names = BTreeSet::from(["sqlparser", "ast"]);
    for (at, _) in words.iter().enumerate().filter(|(_, word)| **word == "use") {
        if words.get(at + 1).is_some_and(|first| names.contains(first)) {
            names.extend(words[at + 1..].iter().take_while(|word| **word != ";"));
        }
    }
    names
}

/// The first segment of the path before the braces that end at `close`.
fn path_of<'t>(words: &[&'t str], close: usize) -> Option<&'t str> {
    let mut depth = 0;
    let open = words[..=close].iter().rposition(|word| {
        depth += i32::from(*word == "}") - i32::from(*word == "{");
        depth == 0
    })?;
    let mut path = &words[..open];
    while let [before @ .., ":", ":", _] = path {
        path = before;
    }
    path.last().copied()
}

/// Patterns of sqlparser's types with `..`, and types that are named but never taken apart.
pub fn overlooked_fields(files: &[RustFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut named = Vec::new();
    let mut opened = BTreeSet::new();
    for file in files.iter().filter(|file| reads_trees(file)) {
        let tokens = file.tokens();
        let words: Vec<&str> = tokens.iter().map(|(word, _)| word.as_str()).collect();
        let imported = imported(&words);
        for (at, window) in words.windows(4).enumerate() {
            let found = |what| Finding::at(&file.path, tokens[at].1, what);
            match *window {
                [_, ".", ".", "}"]
                    if path_of(&words, at + 3).is_some_and(|first| imported.contains(first)) =>
                {
                    findings.push(found(String::from("name each field instead of `..`")));
                }
                ["ast", ":", ":", name] if name.starts_with(char::is_uppercase) => {
                    named.push((
                        name.to_owned(),
                        found(format!("take `{name}` apart field by field")),
                    ));
                }
                [name, "{" | "(", ..] | [name, ":", ":", _] => drop(opened.insert(name.to_owned())),
                _ => {}
            }
        }
    }
    named.retain(|(name, _)| !opened.contains(name) && !READ_ELSEWHERE.contains(&name.as_str()));
    findings.into_iter().chain(named.into_iter().map(|(_, finding)| finding)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    fn found(text: &str) -> usize {
        let source = Source::new("planner/bind/src/binder/a.rs", text);
        overlooked_fields(&[RustFile::parse(&source).unwrap()]).len()
    }

    #[test]
    fn a_rest_pattern_is_found_under_any_name() {
        assert_eq!(found("fn f() { let ast::Select { from, .. } = s; }"), 1);
        assert_eq!(
            found("use ast::Expr as E; fn f() { matches!(e, E::Cast { .. }); g(ast::Expr::All); }"),
            1
        );
        assert_eq!(
            found("use sqlparser::ast::Join; fn f() { let Join { a: B { c }, .. } = j; }"),
            1
        );
        assert_eq!(found("fn f() { let Bound { rel, .. } = b; }"), 0);
    }

    #[test]
    fn a_type_whose_fields_are_only_picked_is_found() {
        assert_eq!(found("fn f(s: &ast::Select) { g(&s.from); }"), 1);
        assert_eq!(found("fn f(s: &ast::Select) { let ast::Select { from, top: _ } = s; }"), 0);
    }
}
