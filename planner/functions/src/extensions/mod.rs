//! Functions and operators of the extensions.

mod ciphers;
mod cube;
mod fuzzy;
pub(crate) mod hstore;
mod intarray;
mod ltree;
mod pgp;
mod unaccent;
pub mod vector;

use quorate_types::array::element_of;
use quorate_types::{PgType, Simple};

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    [
        ciphers::define,
        hstore::define,
        ltree::define,
        pgp::define,
        unaccent::define,
        vector::define,
        cube::define,
        fuzzy::define,
        intarray::define,
    ]
    .iter()
    .for_each(|define| define(all));
}

/// Whether a type is one of these extensions', or an array of one.
pub fn has_type(ty: PgType) -> bool {
    use Simple::{HalfVec, Hstore, Lquery, Ltree, Vector};
    matches!(
        element_of(ty).unwrap_or(ty),
        PgType::Simple(Hstore | Ltree | Lquery | Vector(_) | HalfVec(_))
    )
}
