//! Collations that users make. Each is kept as a type, whose name ends in [`MARK`] so that it can
//! share no other's.

use quorate_syntax::deparse::unnested;
use quorate_syntax::names::folded;
use quorate_types::collation::{BYTEWISE, Collated, Collation, VERSION};
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::full_name::{local, parts};
use quorate_types::{Element, PgType};
use sqlparser::ast::Expr;

use super::{TypeDef, TypeKind};
use crate::expressions;
use crate::names::Names;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

/// What follows the name of a collation among the types.
pub const MARK: &str = " collation";

impl Names<'_> {
    /// The full name of the collation that these parts name.
    pub fn of_collation(self, parts: &[String]) -> SqlResult<String> {
        let mut marked = parts.to_vec();
        marked.last_mut().into_iter().for_each(|last| last.push_str(MARK));
        self.existing(&marked).map(|name| unmarked(&name).to_owned())
    }
}

/// The name of a collation from its name among the types. Any other name stays as it is.
pub fn unmarked(name: &str) -> &str {
    name.strip_suffix(MARK).unwrap_or(name)
}

/// `42704`
pub fn missing(name: &str) -> SqlError {
    let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", local(name));
    SqlError::new(SqlState::UNDEFINED_OBJECT, message).about(Mention::Name, local(name))
}

/// A type with a collation; `None` is the order of bytes.
pub fn collated(ty: PgType, collation: Option<&Collation>) -> SqlResult<PgType> {
    match (ty.uncollated(), collation) {
        (PgType::Array(element), _) => {
            Ok(Element::of(collated(element.ty(), collation)?).map_or(ty, PgType::Array))
        }
        (base @ (PgType::Text | PgType::Varchar(_)), Some(it)) => Ok(Collated::of(base, it).ty()),
        (base, None) if quorate_functions::cast::is_text(base) => Ok(base),
        (base, _) if quorate_functions::cast::is_text(base) => {
            Err(SqlError::unsupported(format_args!("a collation on the type {}", ty.sql_name())))
        }
        _ => {
            let message = format!("collations are not supported by type {}", ty.sql_name());
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        }
    }
}

impl CatalogSnapshot {
    /// The name of the column in `column COLLATE name`, if that is the column's collation anyway.
    ///
    /// # Errors
    /// There is no such collation.
    pub fn idly_collated<'t>(&self, table: &'t TableDef, sql: &str) -> SqlResult<Option<&'t str>> {
        let expr = expressions::parse(sql)?;
        if let Expr::Collate { expr, collation } = unnested(&expr)
            && let Expr::Identifier(name) = unnested(expr)
            && let Some(column) = table.column_named(&folded(name))
            && let parts = collation.0.iter().filter_map(|part| part.as_ident()).map(folded)
            && let named = Names::UNKNOWN.existing(&Vec::from_iter(parts))?
            && collated(column.ty, self.collation(&named)?.as_ref())? == column.ty
        {
            return Ok(Some(&column.name));
        }
        Ok(None)
    }

    /// The collations that users have made, each with its schema.
    pub fn collations(&self) -> impl Iterator<Item = (&TypeDef, &'static Collation)> {
        self.types().filter_map(|def| match def.kind {
            TypeKind::Collation(text) => Some((&**def, text.collation())),
            _ => None,
        })
    }

    /// The collation that a user has made under a name. One of another schema counts if the name's
    /// schema has none.
    pub fn made_collation(&self, name: &str) -> Option<(&TypeDef, &'static Collation)> {
        let named = self.collations().filter(|(_, collation)| collation.name == local(name));
        let is_built_in =
            BYTEWISE.contains(&local(name)) || Collation::of_icu(local(name)).is_some();
        named.min_by_key(|(def, _)| parts(&def.name).0 != parts(name).0).filter(|_| !is_built_in)
    }

    /// The collation of a name; `None` for those that order by bytes.
    ///
    /// # Errors
    /// `42704`; `0A000` for a collation of the operating system.
    pub fn collation(&self, name: &str) -> SqlResult<Option<Collation>> {
        let plain = local(name);
        if BYTEWISE.contains(&plain) {
            return Ok(None);
        }
        let made = self.made_collation(name);
        let made = made.map(|(_, made)| Collation { version: VERSION.to_owned(), ..made.clone() });
        match Collation::of_icu(plain).or(made) {
            None if plain.find('_') == Some(2) && plain[3..].starts_with(char::is_uppercase) => {
                let hint = "Use a collation of ICU, such as \"de-x-icu\".";
                Err(SqlError::unsupported(format_args!("the collation \"{plain}\""))
                    .with_hint(hint))
            }
            None => Err(missing(name)),
            found => Ok(found),
        }
    }
}
