//! The columns of `pg_type` by which drivers classify a type.

use quorate_types::array::element_of;
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, Simple};

use super::{boolean, text};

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
        own if own.is_number() || own.is_oid() => "N",
        PgType::Void => "P",
        PgType::Simple(Simple::Range(_) | Simple::Multirange(_)) => "R",
        PgType::Byte => "Z",
        PgType::Simple(Simple::Citext) => "S",
        own if own.is_string() => "S",
        PgType::Interval => "T",
        PgType::Simple(Simple::Bit(_) | Simple::VarBit(_)) => "V",
        PgType::Unknown => "X",
        _ => "U",
    }
}

fn alignment(ty: PgType) -> &'static str {
    match (ty.plain(), ty.typlen()) {
        (PgType::Array(_), _) if element_of(ty).is_some_and(|own| alignment(own) == "d") => "d",
        (PgType::Name | PgType::Uuid, _) | (_, 1) => "c",
        (_, 2) => "s",
        (PgType::Simple(Simple::MacAddr8), _) => "i",
        (PgType::Interval | PgType::Simple(Simple::TimeTz | Simple::Row(_)), _) | (_, 8) => "d",
        _ => "i",
    }
}
