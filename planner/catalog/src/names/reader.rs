//! Reads the names of objects in a command, as they are written. [`super::Names`] resolves them.

pub use quorate_syntax::reader::Reader;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::syntax::{written, written_temporary};

/// The options that every `DROP` has.
#[derive(Debug, Clone, Copy)]
pub struct DropOptions {
    /// `IF EXISTS`
    pub if_exists: bool,
    /// `CASCADE`
    pub cascade: bool,
}

/// Reads names of objects.
pub trait ReadObjects {
    /// The name of an object.
    fn object(&mut self) -> SqlResult<QualifiedName>;
    /// The rest of a `DROP`.
    fn dropped(&mut self) -> SqlResult<(Vec<QualifiedName>, DropOptions)>;
    /// The name of a new relation, which may be temporary.
    fn new_relation(&mut self, temporary: bool) -> SqlResult<QualifiedName>;
    /// The name of a relation, followed by the name of one of its columns.
    fn column(&mut self) -> SqlResult<(QualifiedName, String)>;
}

impl ReadObjects for Reader<'_> {
    fn object(&mut self) -> SqlResult<QualifiedName> {
        written(&self.parts()?)
    }

    fn dropped(&mut self) -> SqlResult<(Vec<QualifiedName>, DropOptions)> {
        let if_exists = self.take_all(&["if", "exists"]);
        let mut names = vec![self.object()?];
        while self.take_token(&Token::Comma) {
            names.push(self.object()?);
        }
        let cascade = !self.take("restrict") && self.take("cascade");
        self.end().map(|()| (names, DropOptions { if_exists, cascade }))
    }

    fn new_relation(&mut self, temporary: bool) -> SqlResult<QualifiedName> {
        let name = self.object()?;
        if temporary { written_temporary(&name) } else { Ok(name) }
    }

    fn column(&mut self) -> SqlResult<(QualifiedName, String)> {
        let mut parts = self.parts()?;
        let column = parts.pop().unwrap_or_default();
        match parts.is_empty() {
            true => Err(self.error()),
            false => Ok((written(&parts)?, column)),
        }
    }
}
