//! Reads the names of objects in a command, and resolves them through the search path.

use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{Names, TEMPORARY};

/// Reads a command, and looks up its names.
pub type Reader<'a> = quorate_syntax::reader::Reader<'a, Names<'a>>;

/// What a [`Reader`] can do with a catalog.
pub trait ReadObjects {
    /// The qualified name of an existing object.
    fn object(&mut self) -> SqlResult<QualifiedName>;

    /// The qualified name of an object. After `IF EXISTS` its schema may be missing too.
    fn object_if(&mut self, if_exists: bool) -> SqlResult<QualifiedName>;

    /// The rest of a `DROP`: the names, `IF EXISTS` and `CASCADE`.
    fn dropped(&mut self) -> SqlResult<(Vec<QualifiedName>, bool, bool)>;

    /// The qualified name of an object that is to be made.
    fn new_object(&mut self) -> SqlResult<QualifiedName>;

    /// The qualified name of a new relation, which may be temporary.
    fn new_relation(&mut self, temporary: bool) -> SqlResult<QualifiedName>;

    /// The qualified name of a relation, followed by the name of one of its columns.
    fn column(&mut self) -> SqlResult<(QualifiedName, String)>;
}

impl ReadObjects for Reader<'_> {
    fn object(&mut self) -> SqlResult<QualifiedName> {
        self.names.existing(&self.parts()?)
    }

    fn object_if(&mut self, if_exists: bool) -> SqlResult<QualifiedName> {
        match self.parts()?.as_slice() {
            [schema, name] if if_exists && schema != TEMPORARY => {
                Ok(QualifiedName::new(schema, name))
            }
            parts => self.names.existing(parts),
        }
    }

    fn dropped(&mut self) -> SqlResult<(Vec<QualifiedName>, bool, bool)> {
        let if_exists = self.take_all(&["if", "exists"]);
        let mut names = vec![self.object_if(if_exists)?];
        while self.take_token(&Token::Comma) {
            names.push(self.object_if(if_exists)?);
        }
        let cascade = !self.take("restrict") && self.take("cascade");
        self.end().map(|()| (names, if_exists, cascade))
    }

    fn new_object(&mut self) -> SqlResult<QualifiedName> {
        self.names.created(&self.parts()?)
    }

    fn new_relation(&mut self, temporary: bool) -> SqlResult<QualifiedName> {
        let parts = self.parts()?;
        match temporary {
            true => self.names.created_temporary(&parts),
            false => self.names.created(&parts),
        }
    }

    fn column(&mut self) -> SqlResult<(QualifiedName, String)> {
        let mut parts = self.parts()?;
        let column = parts.pop().unwrap_or_default();
        match parts.is_empty() {
            true => Err(self.error()),
            false => Ok((self.names.existing(&parts)?, column)),
        }
    }
}
