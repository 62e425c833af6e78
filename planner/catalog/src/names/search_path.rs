//! The setting `search_path`: where a name without a schema is looked for.
//!
//! System tables are found whatever the path says, those of `information_schema` while it has that.

use std::sync::{Arc, LazyLock};

use quorate_types::names::PUBLIC;

use super::{Path, public_alone};
use crate::roles::privileges::may_use_schema;
use crate::store::snapshot::CatalogSnapshot;

/// Stands for the schema that is called like the user.
const USER: &str = "$user";

/// The value of the setting: names of schemas that may exist.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SearchPath(Arc<[String]>);

static DEFAULT: LazyLock<SearchPath> =
    LazyLock::new(|| SearchPath(Arc::from([USER.to_owned(), PUBLIC.to_owned()])));

impl Default for SearchPath {
    fn default() -> Self {
        DEFAULT.clone()
    }
}

/// Names between commas, in double quotes or without; `None` if that is no list.
fn names(text: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = text.trim();
    if rest.is_empty() {
        return Some(names);
    }
    loop {
        let name;
        if let Some(mut quoted) = rest.strip_prefix('"') {
            let mut whole = String::new();
            loop {
                let (part, after) = quoted.split_once('"')?;
                whole.push_str(part);
                match after.strip_prefix('"') {
                    Some(more) => {
                        whole.push('"');
                        quoted = more;
                    }
                    None => {
                        rest = after.trim_start();
                        break;
                    }
                }
            }
            name = whole;
        } else {
            let end = rest.find([',', ' ', '\t', '\n', '"']).unwrap_or(rest.len());
            name = rest[..end].to_ascii_lowercase();
            rest = rest[end..].trim_start();
            if name.is_empty() {
                return None;
            }
        }
        names.push(name);
        match rest.strip_prefix(',') {
            Some(more) => rest = more.trim_start(),
            None => return rest.is_empty().then_some(names),
        }
    }
}

impl SearchPath {
    /// The path of a value of the setting; `None` if it is no list of names.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self(names(text)?.into()))
    }

    /// Whether it begins with `pg_temp`, so that new objects without a schema are temporary.
    pub fn creates_temporary(&self) -> bool {
        self.0.first().is_some_and(|name| name == super::TEMPORARY)
    }

    /// Like [`Self::in_catalog`], with a session's temporary schema: in the place of `pg_temp`, or
    /// else first.
    pub fn with_temporary(
        &self,
        catalog: &CatalogSnapshot,
        user: &str,
        temporary: Option<&String>,
    ) -> Path {
        let Some(temporary) = temporary else { return self.in_catalog(catalog, user) };
        let mut names = self.0.to_vec();
        match names.iter_mut().find(|name| *name == "pg_temp") {
            Some(name) => name.clone_from(temporary),
            None => names.insert(0, temporary.clone()),
        }
        Self(names.into()).in_catalog(catalog, user)
    }

    /// The schemas of the path that are in a catalog, and that a user may use.
    pub fn in_catalog(&self, catalog: &CatalogSnapshot, user: &str) -> Path {
        let role = catalog.access().role_named(user).filter(|role| !role.can.superuser);
        let is_open =
            |schema: &str| role.is_none_or(|role| may_use_schema(catalog, role.id, schema));
        if catalog.kept_schemas().next().is_none() && *self == *DEFAULT && is_open(PUBLIC) {
            return public_alone();
        }
        let names = self.0.iter().map(|name| match name.as_str() {
            USER => user.to_owned(),
            name => name.to_owned(),
        });
        let mut there: Vec<String> = Vec::with_capacity(self.0.len());
        for name in names.filter(|name| catalog.has_schema(name) && is_open(name)) {
            if !there.contains(&name) {
                there.push(name);
            }
        }
        there.into()
    }
}
