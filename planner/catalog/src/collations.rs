//! Collations that users make.

use std::sync::Arc;

use quorate_syntax::deparse::unnested;
use quorate_syntax::names::folded;
use quorate_types::array::element_of;
use quorate_types::collation::{BYTEWISE, Collated, Collation, VERSION};
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::simple::composite::RowType;
use quorate_types::{Element, PgType};
use sqlparser::ast::Expr;

use crate::expressions;
use crate::ids::ObjectId;
use crate::names::Names;
use crate::store::snapshot::{CatalogSnapshot, all, by_id, by_name};
use crate::tables::TableDef;

/// A collation that a user has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollationDef {
    /// The id, for its owner and its dependents.
    pub id: ObjectId,
    /// The name, distinct among collations.
    pub name: QualifiedName,
    /// The type `text` with this collation.
    pub text: Collated,
}

impl CollationDef {
    /// The rules of comparison.
    pub fn collation(&self) -> &'static Collation {
        self.text.collation()
    }

    /// Whether the values of a type have this collation, or their elements or fields do.
    pub fn is_in(&self, ty: PgType) -> bool {
        let ty = element_of(ty).unwrap_or(ty);
        Collated::in_type(ty).is_some_and(|text| text.collation().oid() == self.collation().oid())
            || RowType::in_type(ty).is_some_and(|row| row.types().any(|field| self.is_in(field)))
    }
}

/// `42704`
pub fn missing(name: &QualifiedName) -> SqlError {
    let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", name.local());
    SqlError::new(SqlState::UNDEFINED_OBJECT, message).about(Mention::Name, name.local())
}

/// The name of a collation that orders by bytes, unless it is the default.
pub fn bytewise(name: &QualifiedName) -> Option<String> {
    Some(name.local().to_owned()).filter(|name| name != "default" && BYTEWISE.contains(&&**name))
}

/// A type with a collation; `None` is the order of bytes.
pub fn collated(ty: PgType, collation: Option<&Collation>) -> SqlResult<PgType> {
    match (ty.uncollated(), collation) {
        (PgType::Array(element), _) => {
            Ok(Element::of(collated(element.ty(), collation)?).map_or(ty, PgType::Array))
        }
        (base @ (PgType::Text | PgType::Varchar(_)), Some(collation)) => {
            Ok(Collated::of(base, collation).ty())
        }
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
    /// The collations that users have made, by id.
    pub fn collations(&self) -> impl Iterator<Item = &Arc<CollationDef>> {
        all(&self.collations)
    }

    /// A collation by id.
    pub fn collation_by_id(&self, id: ObjectId) -> Option<&Arc<CollationDef>> {
        by_id(&self.collations, id)
    }

    /// The collation that has exactly this name.
    pub fn collation_named(&self, name: &QualifiedName) -> Option<&Arc<CollationDef>> {
        self.collation_by_id(*by_name(&self.collation_names, name)?)
    }

    /// The collation that a user has made under a name. One of another schema counts if the name's
    /// schema has none.
    pub fn made_collation(&self, name: &QualifiedName) -> Option<&Arc<CollationDef>> {
        let named = self.collations().filter(|def| def.collation().name == name.local());
        let is_built_in =
            BYTEWISE.contains(&name.local()) || Collation::of_icu(name.local()).is_some();
        named.min_by_key(|def| def.name.schema() != name.schema()).filter(|_| !is_built_in)
    }

    /// The name of the column in `column COLLATE name`, if the column's type has that collation
    /// anyway. The two may still differ in whether they order by bytes.
    ///
    /// # Errors
    /// There is no such collation.
    pub fn idly_collated<'t>(
        &self,
        table: &'t TableDef,
        sql: &str,
    ) -> SqlResult<Option<(&'t str, QualifiedName)>> {
        let expr = expressions::parse(sql)?;
        if let Expr::Collate { expr, collation } = unnested(&expr)
            && let Expr::Identifier(name) = unnested(expr)
            && let Some(column) = table.column_named(&folded(name))
            && let parts = collation.0.iter().filter_map(|part| part.as_ident()).map(folded)
            && let named = Names::UNKNOWN.existing(&Vec::from_iter(parts))?
            && collated(column.ty, self.collation(&named)?.as_ref())? == column.ty
        {
            return Ok(Some((&column.name, named)));
        }
        Ok(None)
    }

    /// The built-in collations of languages that the system tables list: the root and those in use.
    pub fn collations_of_icu(&self) -> Vec<Collation> {
        let of_tables = self.tables().flat_map(|table| table.columns.iter().chain(&table.computed));
        let columns = of_tables.chain(self.views().flat_map(|view| &view.columns));
        let types = columns.map(|column| column.ty).chain(self.types().map(|def| def.ty()));
        let used = types.filter_map(|ty| Collated::in_type(element_of(ty).unwrap_or(ty)));
        let names: std::collections::BTreeSet<&str> =
            used.map(|collated| &*collated.collation().name).chain(["und-x-icu"]).collect();
        let built_in = |name| Collation::of_icu(name).or_else(|| self.system_collation(name));
        names.into_iter().filter_map(built_in).collect()
    }

    /// The collation for a locale of the C library, unless a user has made one of that name.
    pub fn system_collation(&self, name: &str) -> Option<Collation> {
        Collation::of_system(name)
            .filter(|_| self.collations().all(|def| def.collation().name != name))
    }

    /// The collation of a name; `None` for those that order by bytes.
    ///
    /// # Errors
    /// `42704`
    pub fn collation(&self, name: &QualifiedName) -> SqlResult<Option<Collation>> {
        let plain = name.local();
        if BYTEWISE.contains(&plain) {
            return Ok(None);
        }
        let made = self.made_collation(name);
        let made =
            made.map(|def| Collation { version: VERSION.to_owned(), ..def.collation().clone() });
        let found = Collation::of_icu(plain).or(made).or_else(|| Collation::of_system(plain));
        found.map(Some).ok_or_else(|| missing(name))
    }
}
