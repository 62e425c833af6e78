//! The ranges of users have no signatures of their own, but borrow those of one built-in type.

use quorate_types::array::{array_of, element_of};
use quorate_types::simple::range::{Subtype, UserRange};
use quorate_types::{PgType, Simple};

/// The built-in ranges whose functions also serve those of users.
const MODEL: Subtype = Subtype::Numeric;

/// What a type of ranges or multiranges is made of.
pub fn subtype_of(ty: PgType) -> Option<Subtype> {
    match ty {
        PgType::Simple(Simple::Range(of) | Simple::Multirange(of)) => Some(of),
        _ => None,
    }
}

/// A type of the model's signatures, for another subtype.
pub(crate) fn instance(ty: PgType, of: Subtype) -> PgType {
    match (ty, element_of(ty)) {
        (_, Some(element)) => array_of(instance(element, of)).unwrap_or(ty),
        (PgType::Simple(Simple::Range(_)), _) => PgType::Simple(Simple::Range(of)),
        (PgType::Simple(Simple::Multirange(_)), _) => PgType::Simple(Simple::Multirange(of)),
        (PgType::Numeric(_), _) => of.ty(),
        _ => ty,
    }
}

/// Whether these are the arguments of one of the model's signatures.
pub(crate) fn has_model(args: &[PgType]) -> bool {
    args.iter().any(|ty| subtype_of(*ty) == Some(MODEL))
}

/// Whether the signature with these arguments is the one that computes a call on a user's ranges.
pub(crate) fn is_model_for(args: &[PgType], types: &[PgType]) -> bool {
    let is_alike = |of: Subtype| {
        let wanted = args.iter().map(|ty| instance(*ty, of));
        has_model(args)
            && wanted
                .map(|ty| subtype_of(ty).map(|_| ty))
                .eq(types.iter().map(|ty| subtype_of(*ty).map(|_| *ty)))
    };
    types
        .iter()
        .find_map(|ty| UserRange::in_type(*ty))
        .is_some_and(|(range, _)| is_alike(Subtype::User(range)))
}
