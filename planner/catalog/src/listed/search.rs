//! Finds the configurations and dictionaries of text search.

use std::collections::BTreeSet;

use quorate_syntax::print::literal;
use quorate_types::fulltext::config::{Analyzer, Config, Mapping};
use quorate_types::fulltext::dictionary::Dictionary;
use quorate_types::names::{QualifiedName, identifier_sql};

use super::{Listed, ListedDef, ListedKind};
use crate::built_in::{PG_TS_DICT, Row};
use crate::names::Names;
use crate::references::Referrer as _;
use crate::schemas::PG_CATALOG;
use crate::store::snapshot::CatalogSnapshot;

/// Whether a written name may be that of a built-in object.
fn may_be_built_in(name: &QualifiedName) -> bool {
    name.is_unqualified() || name.schema() == PG_CATALOG
}

/// The built-in configuration that a written name stands for.
pub fn built_in_config(name: &QualifiedName) -> Option<Config> {
    Config::named(name.local()).filter(|_| may_be_built_in(name))
}

/// The dictionaries of a built-in configuration, by their names.
pub fn mapping_of(config: Config) -> Mapping<QualifiedName> {
    let name = |dictionary: Dictionary| QualifiedName::new(PG_CATALOG, &dictionary.built_in_name());
    config.analyzer().0.map(|all| all.into_iter().map(name).collect())
}

/// What surrounds the name of a configuration or a dictionary in a stored text.
const USES: [(ListedKind, &str, &str); 3] = [
    (ListedKind::Configuration, "", "::regconfig"),
    (ListedKind::Dictionary, "", "::regdictionary"),
    (ListedKind::Dictionary, "ts_lexize(", ""),
];

impl ListedDef {
    /// Whether this is a text search object that a stored text names.
    pub fn is_named_in(&self, sql: &str) -> bool {
        let name = self.name.without_database();
        let mut spellings = vec![name.sql_with_schema()];
        if self.kind() == ListedKind::Operator {
            return sql.contains(name.local());
        }
        // The name of a dictionary is stored as it was written.
        if self.kind() == ListedKind::Dictionary && Dictionary::named(name.local()).is_none() {
            spellings.push(name.sql());
        }
        USES.iter().filter(|(kind, ..)| *kind == self.kind()).any(|(_, before, after)| {
            spellings.iter().any(|name| sql.contains(&format!("{before}{}{after}", literal(name))))
        })
    }
}

impl CatalogSnapshot {
    /// Makes the current computation depend on a configuration and on its dictionaries. A schema
    /// change then keeps them as they are until it commits.
    pub fn depend_on_configuration(&self, def: &ListedDef) {
        let mut ids = BTreeSet::from([def.id]);
        def.inspect(|_, target| ids.extend(self.objects_of(target)));
        ids.into_iter().for_each(|id| _ = self.listed_by_id(id));
    }

    /// The text search objects of users that a stored text names.
    pub fn search_objects_in<'a>(&'a self, sql: &'a str) -> impl Iterator<Item = &'a ListedDef> {
        let all = (sql.contains("::reg") || sql.contains("ts_lexize(")).then(|| self.listed());
        all.into_iter().flatten().filter(|def| def.is_named_in(sql))
    }

    /// The dictionary that a written name stands for, as a configuration names it.
    pub fn dictionary_name(&self, name: &QualifiedName, path: &[String]) -> Option<QualifiedName> {
        let made = self.find_listed(ListedKind::Dictionary, name, path).map(|def| def.name.clone());
        let Some(dictionary) = Dictionary::named(name.local()) else { return made };
        let extension = matches!(dictionary, Dictionary::Unaccent).then_some("unaccent");
        let is_hidden = |made: &QualifiedName| {
            name.is_unqualified()
                && Names::new(self, path).comes_first(extension, made.schema()) == Some(true)
        };
        let is_built_in = may_be_built_in(name) || self.qualifies(name.schema(), extension);
        made.filter(|made| !is_hidden(made)).or(is_built_in.then(|| name.with_schema(PG_CATALOG)))
    }

    /// Whether a user's dictionary or configuration uses `unaccent`.
    pub fn removes_accents(&self) -> bool {
        let is_unaccent =
            |name: &QualifiedName| *name == QualifiedName::new(PG_CATALOG, "unaccent");
        let removes_accents = |def: &ListedDef| match &def.body {
            Listed::Configuration(all) => all.iter().flatten().any(is_unaccent),
            body => matches!(body, Listed::Dictionary(Dictionary::Unaccent, _)),
        };
        self.listed().any(removes_accents)
    }

    /// The oid of a dictionary that a configuration names.
    pub fn dictionary_oid(&self, name: &QualifiedName) -> u32 {
        let made = self.find_listed(ListedKind::Dictionary, name, &[]).map(|def| def.oid);
        made.or_else(|| PG_TS_DICT.named(name.local()).next().map(Row::oid)).unwrap_or(0)
    }

    fn dictionary(&self, name: &QualifiedName) -> Option<Dictionary> {
        match self.find_listed(ListedKind::Dictionary, name, &[]).map(|def| &def.body) {
            Some(Listed::Dictionary(dictionary, _)) => Some(*dictionary),
            _ => Dictionary::named(name.local()),
        }
    }

    /// The form in which a plan has a configuration or a dictionary.
    pub fn planned_form(&self, def: &ListedDef) -> String {
        match &def.body {
            Listed::Configuration(mapping) => {
                let found =
                    |names: &Vec<_>| names.iter().filter_map(|of| self.dictionary(of)).collect();
                Analyzer(mapping.each_ref().map(found)).to_string()
            }
            Listed::Dictionary(dictionary, _) => dictionary.to_string(),
            Listed::EventTrigger(_)
            | Listed::Publication(_)
            | Listed::Extension(_)
            | Listed::Operator(_)
            | Listed::Cast(_) => String::new(),
        }
    }

    /// The objects of a kind under each name by which a session may write them.
    pub fn search_names(&self, kind: ListedKind, path: &[String]) -> Vec<(String, &ListedDef)> {
        let mut all = Vec::new();
        for def in self.listed_of(kind) {
            all.push((def.name.sql_with_schema(), def));
            let bare = QualifiedName::unqualified(def.name.local());
            let is_hidden = match kind {
                ListedKind::Configuration => {
                    built_in_config(&bare).is_some()
                        && Names::new(self, path).comes_first(None, def.name.schema()) == Some(true)
                }
                _ => self.dictionary_name(&bare, path).is_none_or(|found| found != def.name),
            };
            if !is_hidden && self.find_listed(kind, &bare, path) == Some(def) {
                all.push((identifier_sql(bare.local()), def));
            }
        }
        all
    }
}
