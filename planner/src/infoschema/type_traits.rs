//! The columns of `pg_type` by which drivers classify a type.

use quorate_types::array::element_of;
use quorate_types::keyenc::Datum;
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, Simple};

use super::layout::OWNER_OID;
use super::{PG_CATALOG_OID, boolean, oid, text};

/// `typcategory`, `typispreferred`, `typbyval` and `typalign`
pub(super) fn of(ty: PgType) -> [Datum<'static>; 4] {
    use PgType::{Bool, Float8, Interval, Oid, Text, TimestampTz};
    let is_preferred = matches!(
        ty,
        Bool | Float8
            | Interval
            | Oid
            | Text
            | TimestampTz
            | PgType::Simple(Simple::Inet | Simple::VarBit(_))
    );
    [
        text(category(ty)),
        boolean(is_preferred),
        boolean(matches!(ty.typlen(), 1 | 2 | 4 | 8) && ty != PgType::Simple(Simple::MacAddr8)),
        text(alignment(ty)),
    ]
}

fn category(ty: PgType) -> &'static str {
    match ty.plain() {
        PgType::Array(_) => "A",
        PgType::Bool => "B",
        PgType::Simple(Simple::Row(_)) => "C",
        PgType::Date
        | PgType::Time
        | PgType::Timestamp
        | PgType::TimestampTz
        | PgType::Simple(Simple::TimeTz) => "D",
        PgType::Enum(_) => "E",
        PgType::Simple(Simple::Inet | Simple::Cidr) => "I",
        PgType::Simple(Simple::Money | Simple::RegConfig | Simple::RegProc) => "N",
        other if other.is_number() || other.is_oid() => "N",
        PgType::Void => "P",
        PgType::Simple(Simple::Range(_) | Simple::Multirange(_)) => "R",
        PgType::Byte => "Z",
        PgType::Simple(Simple::Citext) => "S",
        other if other.is_string() => "S",
        PgType::Interval => "T",
        PgType::Simple(Simple::Bit(_) | Simple::VarBit(_)) => "V",
        PgType::Unknown => "X",
        _ => "U",
    }
}

fn alignment(ty: PgType) -> &'static str {
    match (ty.plain(), ty.typlen()) {
        (PgType::Array(_), _) if element_of(ty).is_some_and(|ty| alignment(ty) == "d") => "d",
        (PgType::Name | PgType::Uuid, _) | (_, 1) => "c",
        (_, 2) => "s",
        (PgType::Simple(Simple::MacAddr8), _) => "i",
        (PgType::Interval | PgType::Simple(Simple::TimeTz | Simple::Row(_)), _) | (_, 8) => "d",
        _ => "i",
    }
}

/// The rows of `pg_type` for the types that no column has.
pub(super) fn pseudo_types() -> impl Iterator<Item = Vec<Datum<'static>>> {
    let types = [
        (705, "unknown", -2, 0, "p", "X", "c"),
        (2249, "record", -1, 2287, "x", "P", "d"),
        (2278, "void", 4, 0, "p", "P", "i"),
    ];
    let others = Pseudo::all().filter(|pseudo| *pseudo != Pseudo::Record);
    let others = others.map(|pseudo| (pseudo.oid(), pseudo.name(), 4, 0, "p", "P", "i"));
    types.into_iter().chain(others).map(|(id, name, length, array, storage, category, align)| {
        let mut row = vec![oid(id), text(name), oid(PG_CATALOG_OID), oid(OWNER_OID)];
        row.extend([Datum::Int(length), text("p"), oid(0), oid(0), oid(array), oid(0), text(",")]);
        row.extend([oid(0), boolean(false), Datum::Int(-1), boolean(true), Datum::Null]);
        row.extend([text(storage), text(category), boolean(false), boolean(length > 0)]);
        row.push(text(align));
        row.extend(super::io_functions::names(name, "p", ""));
        row.push(Datum::Null);
        row
    })
}
