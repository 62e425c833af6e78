//! Names from their syntax trees.

use quorate_syntax::dialect::Postgres;
use quorate_syntax::tokens::parser_error;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::parser::Parser;

use super::Names;

/// An identifier as it is looked up: in lower case unless quoted.
pub fn folded(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// The parts of a name, the last one that of the object.
pub fn parts(name: &ObjectName) -> SqlResult<Vec<String>> {
    let ident = |part: &ast::ObjectNamePart| part.as_ident().map(folded);
    let parts = name.0.iter().map(|part| ident(part).ok_or_else(|| SqlError::syntax("a name")));
    parts.collect()
}

/// The qualified name of an object that exists.
///
/// # Errors
/// `3F000` for a schema that does not exist.
pub fn object_name(name: &ObjectName, names: Names<'_>) -> SqlResult<QualifiedName> {
    names.existing(&parts(name)?)
}

/// The qualified name of an object that is to be made.
///
/// # Errors
/// As [`Names::created`].
pub fn new_object_name(name: &ObjectName, names: Names<'_>) -> SqlResult<QualifiedName> {
    names.created(&parts(name)?)
}

/// The qualified name of an object that a text names.
pub fn object_named(text: &str, names: Names<'_>) -> SqlResult<QualifiedName> {
    object_name(
        &Parser::new(&Postgres)
            .try_with_sql(text)
            .map_err(parser_error)?
            .parse_object_name(false)
            .map_err(parser_error)?,
        names,
    )
}
