//! The features that a value needs beyond those of its type: older nodes know the type, but would
//! misread the value.

use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::json::{self, Json};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{DECIMAL_NAN, is_long};
use quorate_types::simple::range::{RangeSet, Subtype};
use quorate_types::text::to_text;
use quorate_types::{PgType, Simple};

use super::Feature;

type Needed = SqlResult<Option<Feature>>;

/// The newest feature that a value of a type needs.
///
/// # Errors
/// `XX001` for a malformed value.
pub fn needed_by_value(value: &Datum<'_>, ty: PgType) -> Needed {
    match value {
        Datum::Decimal(DECIMAL_NAN) => Ok(Some(Feature::DecimalNan)),
        Datum::Bytes(bytes) => needed_by_bytes(bytes, ty),
        Datum::Null
        | Datum::Bool(_)
        | Datum::Int(_)
        | Datum::Float4(_)
        | Datum::Float8(_)
        | Datum::Decimal(_)
        | Datum::Interval(_) => Ok(None),
    }
}

fn newest<'v>(parts: impl IntoIterator<Item = (&'v Datum<'v>, PgType)>) -> Needed {
    let mut parts = parts.into_iter();
    parts.try_fold(None, |newest, (value, ty)| Ok(needed_by_value(value, ty)?.max(newest)))
}

fn needed_by_bytes(bytes: &[u8], ty: PgType) -> Needed {
    match ty {
        PgType::Numeric(None) => Ok(is_long(bytes).then_some(Feature::LongNumerics)),
        PgType::Array(element) => {
            let array = PgArray::from_bytes(bytes, element.ty())?;
            newest(array.items.iter().map(|item| (item, element.ty())))
        }
        PgType::Jsonb => needed_by_json(bytes),
        PgType::Simple(simple) => needed_by_simple(bytes, simple),
        PgType::Bool
        | PgType::Int2
        | PgType::Int4
        | PgType::Int8
        | PgType::Float4
        | PgType::Float8
        | PgType::Numeric(Some(_))
        | PgType::Text
        | PgType::Varchar(_)
        | PgType::Char(_)
        | PgType::Name
        | PgType::Bytea
        | PgType::Date
        | PgType::Timestamp
        | PgType::TimestampTz
        | PgType::Uuid
        | PgType::Interval
        | PgType::Oid
        | PgType::Byte
        | PgType::RegType
        | PgType::Unknown
        | PgType::Void
        | PgType::Json
        | PgType::Time
        | PgType::Enum(_)
        | PgType::Rounded(..)
        | PgType::RegClass
        | PgType::Wide(..) => Ok(None),
    }
}

fn needed_by_simple(bytes: &[u8], simple: Simple) -> Needed {
    match simple {
        Simple::Row(row) => newest(row.unpack(bytes)?.iter().zip(row.types())),
        Simple::Range(Subtype::Numeric) | Simple::Multirange(Subtype::Numeric) => {
            let spans = RangeSet::from_bytes(Subtype::Numeric, bytes)?.0;
            let bounds = spans.iter().flat_map(|(lower, upper)| [&lower.value, &upper.value]);
            newest(bounds.map(|bound| (bound, Subtype::Numeric.ty())))
        }
        Simple::RegConfig => {
            Ok((!matches!(bytes, b"english" | b"simple")).then_some(Feature::TextSearch))
        }
        Simple::Citext
        | Simple::Inet
        | Simple::Cidr
        | Simple::MacAddr
        | Simple::MacAddr8
        | Simple::TimeTz
        | Simple::TsVector
        | Simple::TsQuery
        | Simple::Bit(_)
        | Simple::VarBit(_)
        | Simple::Money
        | Simple::JsonPath
        | Simple::Range(_)
        | Simple::Multirange(_)
        | Simple::Hstore
        | Simple::Ltree
        | Simple::Lquery
        | Simple::Vector(_)
        | Simple::HalfVec(_)
        | Simple::Collated(_)
        | Simple::Reg(_)
        | Simple::RefCursor
        | Simple::AclItem
        | Simple::Xid
        | Simple::Lsn
        | Simple::Xid8
        | Simple::Snapshot
        | Simple::TxidSnapshot
        | Simple::Xml
        | Simple::Figure(_)
        | Simple::Cube
        | Simple::Earth
        | Simple::QueryInt
        | Simple::Tid => Ok(None),
    }
}

fn needed_by_json(bytes: &[u8]) -> Needed {
    let text = to_text(&Datum::Bytes(bytes.into()), PgType::Jsonb)?.unwrap_or_default();
    let document = json::parse(&text)?;
    let mut left = vec![&document];
    while let Some(node) = left.pop() {
        match &node.value {
            Json::Number(number) if is_long(&number.to_bytes()) => {
                return Ok(Some(Feature::LongNumerics));
            }
            Json::Array(items) => left.extend(items),
            Json::Object(members) => left.extend(members.iter().map(|(_, member)| member)),
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Moment(_) => {}
        }
    }
    Ok(None)
}
