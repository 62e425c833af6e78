//! Names from their syntax trees.

use quorate_syntax::capitals::with_quotes;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::tokens::parser_error;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::parser::Parser;

use super::{Names, TEMPORARY, is_temporary};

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

/// [`Names::user_type_name`] for a syntax tree.
pub fn user_type_name(name: &ObjectName, names: Names<'_>) -> Option<QualifiedName> {
    names.user_type_name(&parts(name).ok()?)
}

/// The qualified name of an object that a text names.
pub fn object_named(text: &str, names: Names<'_>) -> SqlResult<QualifiedName> {
    object_name(
        &Parser::new(&Postgres)
            .try_with_sql(&with_quotes(text))
            .map_err(parser_error)?
            .parse_object_name(false)
            .map_err(parser_error)?,
        names,
    )
}

/// A name as it is written: unqualified unless it has a schema. A database before that is ignored.
pub fn written(parts: &[String]) -> SqlResult<QualifiedName> {
    match parts {
        [name] => Ok(QualifiedName::unqualified(name)),
        [schema, name] | [_, schema, name] => Ok(QualifiedName::new(schema, name)),
        _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    }
}

/// Like [`written`], for a syntax tree.
pub fn written_name(name: &ObjectName) -> SqlResult<QualifiedName> {
    written(&parts(name)?)
}

/// The written name of a relation that is declared temporary.
pub fn written_temporary(name: &QualifiedName) -> SqlResult<QualifiedName> {
    match name.schema() {
        _ if name.is_unqualified() => Ok(name.with_schema(TEMPORARY)),
        schema if is_temporary(schema) => Ok(name.clone()),
        _ => {
            let message = "cannot create temporary relation in non-temporary schema";
            Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
        }
    }
}
