//! Finds the configurations and dictionaries of text search.

use quorate_syntax::print::literal;
use quorate_types::fulltext::config::{Analyzer, Config, Mapping};
use quorate_types::fulltext::dictionary::Dictionary;
use quorate_types::names::{QualifiedName, identifier_sql};

use super::{Listed, ListedDef, ListedKind};
use crate::built_in::{PG_TS_DICT, Row};
use crate::names::Names;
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

/// What follows the name of a configuration in a stored text.
const CAST: &str = "::regconfig";

impl ListedDef {
    /// Whether this is a configuration that a stored text names.
    pub fn is_named_in(&self, sql: &str) -> bool {
        self.kind() == ListedKind::Configuration
            && sql.contains(&(literal(&self.name.without_database().sql_with_schema()) + CAST))
    }
}

impl CatalogSnapshot {
    /// The configurations of users that a stored text names.
    pub fn configurations_in<'a>(&'a self, sql: &'a str) -> impl Iterator<Item = &'a ListedDef> {
        let all = sql.contains(CAST).then(|| self.listed());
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
            Listed::EventTrigger(_) | Listed::Publication(_) | Listed::Extension(_) => {
                String::new()
            }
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
