//! The names of schemas and of the objects in them.
//!
//! The whole catalog has the objects of all databases. There, a name outside the first database
//! includes its database. In the catalog that a session sees, no name does.
//!
//! A name is stored as one string, whose parts are joined by two Unicode noncharacters. The first
//! database and its schema `public` are left out.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The built-in default schema.
pub const PUBLIC: &str = "public";
/// Bytes of a name; PostgreSQL cuts off what is beyond.
pub const NAME_BYTES_MAX: usize = 63;
const AFTER_DATABASE: char = '\u{FFFF}';
const AFTER_SCHEMA: char = '\u{FFFE}';
/// The characters that no identifier may have, because stored names use them.
pub const RESERVED_CHARACTERS: [char; 2] = [AFTER_DATABASE, AFTER_SCHEMA];

/// An identifier as SQL text, in quotes unless it has only lower-case letters, digits and `_`.
pub fn identifier_sql(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// The name of a schema. It is displayed without its database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct SchemaName {
    /// The database, in the whole catalog and outside the first database.
    pub database: Option<String>,
    /// The name within the database.
    pub local: String,
}

impl SchemaName {
    /// A schema as its own database has it.
    pub fn new(local: &str) -> Self {
        Self::in_database(None, local)
    }

    /// A schema of the whole catalog.
    pub fn in_database(database: Option<&str>, local: &str) -> Self {
        Self { database: database.map(str::to_owned), local: local.to_owned() }
    }

    /// The stored form.
    pub fn stored(&self) -> String {
        match &self.database {
            Some(database) => format!("{database}{AFTER_DATABASE}{}", self.local),
            None => self.local.clone(),
        }
    }

    fn from_stored(stored: &str) -> Self {
        match stored.split_once(AFTER_DATABASE) {
            Some((database, local)) => Self::in_database(Some(database), local),
            None => Self::new(stored),
        }
    }
}

impl From<String> for SchemaName {
    fn from(stored: String) -> Self {
        Self::from_stored(&stored)
    }
}

impl From<SchemaName> for String {
    fn from(name: SchemaName) -> Self {
        name.stored()
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.local)
    }
}

/// The name of an object with its schema. As in PostgreSQL's messages, it is displayed without the
/// schema. A clone allocates nothing.
#[derive(Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct QualifiedName(Arc<(SchemaName, String)>);

impl QualifiedName {
    /// An object as its own database has it.
    pub fn new(schema: &str, local: &str) -> Self {
        Self::inside(SchemaName::new(schema), local)
    }

    /// An object in the schema `public`.
    pub fn public(local: &str) -> Self {
        Self::new(PUBLIC, local)
    }

    /// A name without a schema, as a statement may write it. No object has such a name.
    pub fn unqualified(local: &str) -> Self {
        Self::new("", local)
    }

    fn inside(schema: SchemaName, local: &str) -> Self {
        Self(Arc::new((schema, local.to_owned())))
    }

    /// Whether the name has no schema.
    pub fn is_unqualified(&self) -> bool {
        self.schema().is_empty()
    }

    /// The name without its schema.
    pub fn local(&self) -> &str {
        &self.0.1
    }

    /// The schema with its database.
    pub fn parent(&self) -> &SchemaName {
        &self.0.0
    }

    /// The schema without its database.
    pub fn schema(&self) -> &str {
        &self.parent().local
    }

    /// The database; `None` for the first one, and in the catalog of any one database.
    pub fn database(&self) -> Option<&str> {
        self.parent().database.as_deref()
    }

    /// Another name in the same schema.
    #[must_use]
    pub fn with_local(&self, local: &str) -> Self {
        Self::inside(self.parent().clone(), local)
    }

    /// The same name in another schema of its database.
    #[must_use]
    pub fn with_schema(&self, schema: &str) -> Self {
        Self::inside(SchemaName::in_database(self.database(), schema), self.local())
    }

    /// The same name in another database.
    #[must_use]
    pub fn with_database(&self, database: Option<&str>) -> Self {
        match self.database() == database {
            true => self.clone(),
            false => Self::inside(SchemaName::in_database(database, self.schema()), self.local()),
        }
    }

    /// The name as its own database has it.
    #[must_use]
    pub fn without_database(&self) -> Self {
        self.with_database(None)
    }

    /// The parts that are not implied: all but the first database and its schema `public`.
    fn explicit_parts(&self) -> impl Iterator<Item = &str> {
        let is_implied = self.database().is_none() && matches!(self.schema(), PUBLIC | "");
        let schema = Some(self.schema()).filter(|_| !is_implied);
        self.database().into_iter().chain(schema).chain([self.local()])
    }

    /// The name as SQL text, with its schema unless that is `public`.
    pub fn sql(&self) -> String {
        Vec::from_iter(self.explicit_parts().map(identifier_sql)).join(".")
    }

    /// The name as SQL text, always with its schema.
    pub fn sql_with_schema(&self) -> String {
        let parts = self.database().into_iter().chain([self.schema(), self.local()]);
        Vec::from_iter(parts.map(identifier_sql)).join(".")
    }

    /// Like [`Self::sql`] without quotes, for messages and logs.
    pub fn dotted(&self) -> String {
        Vec::from_iter(self.explicit_parts()).join(".")
    }

    /// The stored form.
    pub fn stored(&self) -> String {
        match (self.database(), self.schema()) {
            (None, PUBLIC) => self.local().to_owned(),
            _ => format!("{}{AFTER_SCHEMA}{}", self.parent().stored(), self.local()),
        }
    }

    /// The name that has a stored form.
    pub fn from_stored(stored: &str) -> Self {
        match stored.split_once(AFTER_SCHEMA) {
            Some((schema, local)) => Self::inside(SchemaName::from_stored(schema), local),
            None => Self::public(stored),
        }
    }
}

impl Serialize for QualifiedName {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.stored())
    }
}

impl<'de> Deserialize<'de> for QualifiedName {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|stored| Self::from_stored(&stored))
    }
}

impl fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.local())
    }
}

impl fmt::Debug for QualifiedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sql())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_the_stored_form_of_earlier_releases() {
        let in_shop = |name: QualifiedName| name.with_database(Some("shop"));
        for (name, stored, sql) in [
            (QualifiedName::public("t"), "t", "t"),
            (QualifiedName::new("app", "t"), "app\u{FFFE}t", "app.t"),
            (QualifiedName::new("A b", "x\"y"), "A b\u{FFFE}x\"y", "\"A b\".\"x\"\"y\""),
            (in_shop(QualifiedName::public("t")), "shop\u{FFFF}public\u{FFFE}t", "shop.public.t"),
        ] {
            assert_eq!((name.stored().as_str(), name.sql().as_str()), (stored, sql));
            assert_eq!(QualifiedName::from_stored(stored), name);
            assert_eq!(name.to_string(), name.local());
        }
        assert_eq!(QualifiedName::public("t").sql_with_schema(), "public.t");
    }
}
