//! A type as a statement names it, before it is looked up.

use std::sync::Arc;

use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};

use crate::snapshot::CatalogSnapshot;
use crate::user_types::{TypeDef, undefined_type};

/// A type as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NewType {
    /// One of Quorate's own.
    Known(PgType),
    /// One that a user made, or its arrays.
    Named {
        /// The type's name.
        name: String,
        /// `[]`
        array: bool,
    },
}

impl From<PgType> for NewType {
    fn from(ty: PgType) -> Self {
        Self::Known(ty)
    }
}

impl NewType {
    /// The type, with its definition if it is user-defined.
    ///
    /// # Errors
    /// `42704` if there is none of this name.
    pub fn resolve(&self, catalog: &CatalogSnapshot) -> SqlResult<(PgType, Option<Arc<TypeDef>>)> {
        match self {
            Self::Known(ty) => Ok((*ty, None)),
            Self::Named { name, array } => {
                let def = catalog.user_type(name).ok_or_else(|| undefined_type(name))?;
                match array {
                    true if def.domain().is_some() => {
                        Err(SqlError::unsupported("an array of a domain"))
                    }
                    true => Ok((array_of(def.ty())?, Some(Arc::clone(def)))),
                    false => Ok((def.ty(), Some(Arc::clone(def)))),
                }
            }
        }
    }
}
