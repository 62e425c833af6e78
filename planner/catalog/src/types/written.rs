//! A type as a statement names it, before it is looked up.

use std::sync::Arc;

use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::collation::Collation;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use super::{TypeDef, undefined_type};
use crate::collations;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::columns::DomainUse;

/// A type as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NewType {
    /// One of Quorate's own.
    Known(PgType),
    /// One that a user made, or its arrays.
    Named {
        /// The type's name.
        name: QualifiedName,
        /// `[]`
        array: bool,
    },
    /// A type with the name of a collation.
    Collated(Box<NewType>, QualifiedName),
}

impl From<PgType> for NewType {
    fn from(ty: PgType) -> Self {
        Self::Known(ty)
    }
}

impl NewType {
    /// Adds a `COLLATE` clause.
    pub fn collate(&mut self, name: Option<QualifiedName>) {
        if let Some(name) = name {
            *self = Self::Collated(Box::new(self.clone()), name);
        }
    }

    /// The type, with its definition if it is user-defined.
    ///
    /// # Errors
    /// `42704` if there is none of this name.
    pub fn resolve(&self, catalog: &CatalogSnapshot) -> SqlResult<(PgType, Option<Arc<TypeDef>>)> {
        match self {
            Self::Known(ty) => Ok((*ty, None)),
            Self::Collated(base, name) => {
                let ((ty, def), collation) = (base.resolve(catalog)?, catalog.collation(name)?);
                collation.iter().try_for_each(Collation::check_options)?;
                Ok((collations::collated(ty, collation.as_ref())?, def))
            }
            Self::Named { name, array } => {
                let def = catalog.user_type(name);
                let of_table = || Some(catalog.table(name)?.row_type().ty());
                let ty = match def.map(|def| def.ty()).or_else(of_table) {
                    Some(ty) => ty,
                    None if catalog.view(name).is_some() => {
                        return Err(SqlError::unsupported("storing the rows of a view as values"));
                    }
                    None => return Err(undefined_type(name)),
                };
                let columns = catalog.table(name).into_iter().flat_map(|table| &table.columns);
                if columns.flat_map(|column| &column.domain).any(DomainUse::has_constraints) {
                    return Err(SqlError::unsupported("a domain as a field of a composite type"));
                }
                Ok((if *array { array_of(ty)? } else { ty }, def.cloned()))
            }
        }
    }
}
