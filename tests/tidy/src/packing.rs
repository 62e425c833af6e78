//! Counts code that is packed instead of written for its reader. The counts of each crate stand in
//! the allow-list, so they only fall.

use std::collections::BTreeMap;

use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Expr, Ident, Pat, Type};

use crate::source::RustFile;
use crate::{Allowed, Finding};

const VAGUE_NAME: &str = "vague-name";
const JOINT_LET: &str = "joint-let";
const FLAG_TUPLE: &str = "flag-tuple";

/// The patterns of one file, each with its line.
#[derive(Default)]
struct Patterns(Vec<(&'static str, usize)>);

impl Patterns {
    fn name(&mut self, name: &Ident) {
        if name == "own" || name == "it" {
            self.0.push((VAGUE_NAME, name.span().start().line));
        }
    }
}

impl Visit<'_> for Patterns {
    fn visit_pat_ident(&mut self, binding: &syn::PatIdent) {
        self.name(&binding.ident);
        visit::visit_pat_ident(self, binding);
    }

    fn visit_field(&mut self, field: &syn::Field) {
        field.ident.iter().for_each(|name| self.name(name));
        visit::visit_field(self, field);
    }

    fn visit_local(&mut self, local: &syn::Local) {
        let value = local.init.as_ref().filter(|init| init.diverge.is_none());
        if let (Pat::Tuple(_), Some(Expr::Tuple(_))) = (&local.pat, value.map(|init| &*init.expr)) {
            self.0.push((JOINT_LET, local.span().start().line));
        }
        visit::visit_local(self, local);
    }

    fn visit_type_tuple(&mut self, tuple: &syn::TypeTuple) {
        let is_flag = |ty: &&Type| matches!(ty, Type::Path(name) if name.path.is_ident("bool"));
        if tuple.elems.iter().filter(is_flag).count() > 1 {
            self.0.push((FLAG_TUPLE, tuple.span().start().line));
        }
        visit::visit_type_tuple(self, tuple);
    }
}

/// Folders (those above `src`) with more of a pattern than the list allows. Tests do not count.
pub fn packed_code(files: &[RustFile], allowed: &Allowed) -> Vec<Finding> {
    let mut counts = BTreeMap::<(&str, &str), usize>::new();
    for file in files {
        let Some((folder, _)) = file.path.split_once("/src/") else { continue };
        let Ok(syntax) = syn::parse_file(&file.text) else { continue };
        let mut patterns = Patterns::default();
        patterns.visit_file(&syntax);
        for (kind, _) in patterns.0.into_iter().filter(|(_, line)| !file.is_test_line(*line)) {
            *counts.entry((kind, folder)).or_default() += 1;
        }
    }
    let judge = |kind: &str| {
        let of_kind = counts.iter().filter(|((counted, _), _)| *counted == kind);
        let over = of_kind.map(|((_, folder), count)| ((*folder).to_owned(), 0, *count));
        allowed.judge(kind, 0, &Vec::from_iter(over), str::to_owned)
    };
    [VAGUE_NAME, JOINT_LET, FLAG_TUPLE].into_iter().flat_map(judge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    #[test]
    fn each_pattern_is_counted_and_its_count_only_falls() {
        let found = |body: &str, list: &str| {
            let source = Source::new("txn/src/a.rs", &format!("fn f() {{ {body} }}"));
            packed_code(&[RustFile::parse(&source).unwrap()], &Allowed::parse(list).unwrap()).len()
        };
        assert_eq!(found("rows.map(|it| it.0);", ""), 1);
        assert_eq!(found("let own = 1; let (a, b) = (1, 2); let c: (bool, u8, bool);", ""), 3);
        assert_eq!(
            found("let (a, b) = pair(); let (Some(a), Some(b)) = (a, b) else { return };", ""),
            0
        );
        assert_eq!(found("let (a, b) = (1, 2);", "joint-let txn 1"), 0);
        assert_eq!(found("let a = 1;", "joint-let txn 1"), 1);
    }
}
