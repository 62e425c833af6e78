//! A type as a statement names it, before it is looked up.

use std::sync::Arc;

use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::collation::Collation;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{ArrayElemTypeDef, DataType};

use super::syntax::{new_type, pg_type};
use super::{TypeDef, undefined_type};
use crate::collations;
use crate::names::Names;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::columns::DomainUse;

/// A type as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum NewType {
    /// A name that may be a user's, until [`Self::resolve_names`] has looked it up.
    Written(Box<DataType>),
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

/// A type as it is written. SQL's own types need no catalog.
pub fn written_data_type(ty: &DataType) -> SqlResult<NewType> {
    let mut element = ty;
    while let DataType::Array(ArrayElemTypeDef::SquareBracket(inner, _)) = element {
        element = inner;
    }
    match element {
        DataType::Custom(..) => Ok(NewType::Written(Box::new(ty.clone()))),
        _ => pg_type(ty, Names::UNKNOWN).map(NewType::Known),
    }
}

impl NewType {
    /// Looks up the written names of the type and of its collation.
    pub fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        match self {
            Self::Written(ty) => *self = new_type(ty, names)?,
            Self::Collated(base, collation) => {
                base.resolve_names(names)?;
                *collation = names.collation(collation)?;
            }
            Self::Known(_) | Self::Named { .. } => {}
        }
        Ok(())
    }

    /// Adds a `COLLATE` clause.
    pub fn collate(&mut self, name: Option<QualifiedName>) {
        if let Some(name) = name {
            *self = Self::Collated(Box::new(self.clone()), name);
        }
    }

    /// The collation, if it is one that [`Self::resolve`] leaves out of the type.
    pub fn bytewise_collation(&self) -> Option<String> {
        if let Self::Collated(_, name) = self { collations::bytewise(name) } else { None }
    }

    /// The type, with its definition if it is user-defined.
    ///
    /// # Errors
    /// `42704` if there is none of this name.
    pub fn resolve(&self, catalog: &CatalogSnapshot) -> SqlResult<(PgType, Option<Arc<TypeDef>>)> {
        match self {
            Self::Written(ty) => {
                Err(SqlError::internal(format!("the type {ty} was not looked up")))
            }
            Self::Known(ty) => Ok((*ty, None)),
            Self::Collated(base, name) => {
                let (ty, def) = base.resolve(catalog)?;
                let collation = catalog.collation(name)?;
                if catalog.made_collation(name).is_none() {
                    collation.iter().try_for_each(Collation::check_options)?;
                }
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
