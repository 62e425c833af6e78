//! How the views of the standard describe a type.

use quorate_catalog::built_in::{DEFAULT_COLLATION, PG_COLLATION};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_functions::text::strings::format_type;
use quorate_types::names::QualifiedName;
use quorate_types::{DIGITS_MAX, Moment, PgType, Simple};

use super::{named, precision};
use crate::infoschema::about::About;
use crate::infoschema::relation::{Cell, row};

/// The most bytes of a character, and of a text without a limit.
const CHARACTER_BYTES: i32 = 4;
const TEXT_BYTES: i32 = 1 << 30;

/// A type's `data_type`, and its name in `pg_type`.
pub(super) fn names(about: &About<'_>, oid: u32) -> (String, QualifiedName) {
    let Some(ty) = about.catalog.type_name(oid) else {
        return (String::from("USER-DEFINED"), QualifiedName::new(PG_CATALOG, "unknown"));
    };
    let is_vector = matches!(PgType::by_oid(oid), Some(PgType::Array(_)));
    let kind = match ty.name.schema() {
        _ if ty.is_array || is_vector => String::from("ARRAY"),
        PG_CATALOG => {
            about.shown().objects().ty(oid, None).unwrap_or_else(|| format_type(oid, None))
        }
        _ => String::from("USER-DEFINED"),
    };
    (kind, ty.name.with_local(&ty.typname()))
}

/// The limits of a type with a modifier.
pub(super) fn limits(oid: u32, modifier: i32) -> impl Iterator<Item = Cell> {
    let ty = PgType::by_oid(oid).unwrap_or(PgType::Unknown);
    let given = (modifier >= 0).then_some(modifier);
    let (length, bytes) = match ty {
        PgType::Text | PgType::Varchar(_) | PgType::Char(_) => {
            let length = given.map(|modifier| modifier - 4);
            (length, Some(length.map_or(TEXT_BYTES, |length| length * CHARACTER_BYTES)))
        }
        PgType::Simple(Simple::Bit(_) | Simple::VarBit(_)) => (given, None),
        _ => (None, None),
    };
    let digits = match ty {
        PgType::Date => Some(0),
        _ => Moment::of(ty).map(|_| {
            given.map_or(DIGITS_MAX.into(), |modifier| (modifier & 0xFFFF).min(DIGITS_MAX.into()))
        }),
    };
    let lengths = row! {
        character_maximum_length: length,
        character_octet_length: bytes,
        datetime_precision: digits,
        interval_type: given.filter(|_| ty == PgType::Interval).and_then(|modifier| {
            let shown = ty.with_digits(modifier.into()).to_string();
            shown.strip_prefix("interval ").map(str::to_uppercase)
        }),
    };
    lengths.into_iter().chain(precision(oid, modifier))
}

/// The name of a collation, unless it is the default.
pub(super) fn collation(about: &About<'_>, oid: u32) -> impl Iterator<Item = Cell> + use<> {
    let catalog = about.catalog;
    let of_system = |name: &str| QualifiedName::new(PG_CATALOG, name);
    let name = match PG_COLLATION.get(oid) {
        _ if oid == 0 || oid == DEFAULT_COLLATION => None,
        Some(row) => Some(of_system(row.text("collname"))),
        None => {
            let made = catalog.collations().find(|def| def.collation().oid() == oid);
            let of_icu = || catalog.collations_of_icu().into_iter().find(|of| of.oid() == oid);
            made.map(|def| def.name.clone()).or_else(|| Some(of_system(&of_icu()?.name)))
        }
    };
    name.map(|name| named!(about, "collation", &name)).into_iter().flatten()
}
