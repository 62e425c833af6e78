//! Circles of imports: files that can only be understood together.

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};
use syn::{Item, UseTree, Visibility};

use crate::Finding;
use crate::source::RustFile;

/// A module within its crate.
type Module = Vec<String>;

/// What one file imports, and what it hands on from others.
#[derive(Default)]
struct Imports {
    module: Module,
    uses: Vec<Module>,
    exports: BTreeMap<String, Module>,
}

impl Imports {
    fn of(file: &RustFile, module: Module) -> Self {
        let mut imports = Self { module, ..Self::default() };
        if let Ok(syntax) = syn::parse_file(&file.text) {
            imports.visit_file(&syntax);
        }
        imports
    }

    /// The full path of one that begins with `crate`, `self` or `super`.
    fn absolute(&self, path: &[String]) -> Option<Module> {
        let (first, rest) = path.split_first()?;
        let ups = path.iter().take_while(|part| *part == "super").count();
        match first.as_str() {
            "crate" => Some(rest.to_vec()),
            "self" => Some([&self.module[..], rest].concat()),
            "super" => {
                let above = self.module.len().checked_sub(ups)?;
                Some([&self.module[..above], &path[ups..]].concat())
            }
            // A module of its own, if it is one; else a library.
            _ => Some([&self.module[..], path].concat()),
        }
    }

    fn tree(&mut self, tree: &UseTree, before: &[String], public: bool) {
        let with = |name: &syn::Ident| [before, &[name.to_string()]].concat();
        let (name, path) = match tree {
            UseTree::Path(path) => return self.tree(&path.tree, &with(&path.ident), public),
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.tree(tree, before, public));
            }
            UseTree::Glob(_) => (None, before.to_vec()),
            UseTree::Name(name) => (Some(&name.ident), with(&name.ident)),
            UseTree::Rename(rename) => (Some(&rename.rename), with(&rename.ident)),
        };
        let Some(path) = self.absolute(&path) else { return };
        match name {
            // Handing something on is no use of it.
            Some(name) if public => {
                self.exports.insert(name.to_string(), path);
            }
            _ => self.uses.push(path),
        }
    }
}

impl<'ast> Visit<'ast> for Imports {
    fn visit_item(&mut self, item: &'ast Item) {
        match item {
            // Tests within the file.
            Item::Mod(module) if module.content.is_some() => {}
            Item::Use(item) => {
                let public = !matches!(item.vis, Visibility::Inherited);
                self.tree(&item.tree, &[], public);
            }
            other => visit::visit_item(self, other),
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let parts: Module = path.segments.iter().map(|part| part.ident.to_string()).collect();
        if matches!(parts[0].as_str(), "crate" | "super") && parts.len() > 1 {
            self.uses.extend(self.absolute(&parts));
        }
        visit::visit_path(self, path);
    }
}

/// The file that something is defined in: the deepest module of the path that has one.
fn defined_in(files: &BTreeMap<Module, Imports>, path: &[String], depth: usize) -> Option<Module> {
    let length = (0..=path.len()).rev().find(|n| files.contains_key(&path[..*n]))?;
    let (module, rest) = path.split_at(length);
    let handed_on = rest.first().and_then(|name| files[module].exports.get(name));
    match handed_on.filter(|_| depth > 0) {
        Some(from) => defined_in(files, &[&from[..], &rest[1..]].concat(), depth - 1),
        None => Some(module.to_vec()),
    }
}

/// The circles of a crate, the largest first, each as paths of files without `.rs`.
pub fn circles(files: &[RustFile], crate_folder: &str) -> Vec<BTreeSet<String>> {
    let folder = format!("{crate_folder}/src/");
    let mut known = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test) {
        let Some(path) = file.path.strip_prefix(&folder) else { continue };
        let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
        let module: Module = match path {
            "lib" | "main" => Vec::new(),
            path => path.split('/').map(str::to_owned).collect(),
        };
        known.insert(module.clone(), Imports::of(file, module));
    }
    let uses = |module: &Module| -> BTreeSet<Module> {
        let found = known[module].uses.iter().filter_map(|path| defined_in(&known, path, 5));
        found.filter(|other| other != module && !other.is_empty()).collect()
    };
    let arrows: BTreeMap<&Module, BTreeSet<Module>> =
        known.keys().map(|module| (module, uses(module))).collect();
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        known.keys().map(|module| (module, reach(&arrows, module))).collect();
    let mut circles: BTreeSet<BTreeSet<String>> = BTreeSet::new();
    for (module, others) in &reached {
        let back = others.iter().filter(|other| reached[**other].contains(*module));
        let circle: BTreeSet<String> = back.map(|other| other.join("/")).collect();
        if circle.len() > 1 {
            circles.insert(circle);
        }
    }
    let mut circles: Vec<_> = circles.into_iter().collect();
    circles.sort_by_key(|circle| std::cmp::Reverse(circle.len()));
    circles
}

fn reach<'a>(
    arrows: &'a BTreeMap<&Module, BTreeSet<Module>>,
    from: &Module,
) -> BTreeSet<&'a Module> {
    let (mut seen, mut next) = (BTreeSet::new(), Vec::from_iter(&arrows[from]));
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            next.extend(&arrows[module]);
        }
    }
    seen
}

/// Circles with more files than a reader should have to take in at once.
pub fn large_circles(files: &[RustFile], crate_folder: &str, most: usize) -> Vec<Finding> {
    let circles = circles(files, crate_folder).into_iter().filter(|circle| circle.len() > most);
    let finding = |circle: BTreeSet<String>| {
        let names = circle.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let what = format!("{} files import one another: {names}", circle.len());
        Finding::at(&format!("{crate_folder}/src"), 0, what)
    };
    circles.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;
    use crate::source::rust_files;

    #[test]
    fn files_that_import_one_another_are_found() {
        let sources = [
            Source::new("c/src/lib.rs", "//! a\nmod a;\nmod b;\nmod d;\npub use b::B;\n"),
            Source::new("c/src/a.rs", "//! a\nuse crate::B;\nuse super::d::D;\npub struct A;\n"),
            Source::new("c/src/b.rs", "//! b\npub struct B;\nfn f() -> crate::a::A { todo!() }\n"),
            Source::new(
                "c/src/d.rs",
                "//! d\npub struct D;\n#[cfg(test)]\nmod t { use crate::a; }\n",
            ),
        ];
        let files = rust_files(&sources).expect("they parse");
        let found = circles(&files, "c");
        assert_eq!(found, [BTreeSet::from([String::from("a"), String::from("b")])]);
        assert_eq!(large_circles(&files, "c", 1).len(), 1);
        assert!(large_circles(&files, "c", 2).is_empty());
    }
}
