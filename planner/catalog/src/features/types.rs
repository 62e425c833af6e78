//! The feature that the type of a stored value needs.

use quorate_types::{PgType, Simple};

use super::{Needed, newest};

#[rustfmt::skip]
pub(super) fn ty(of: PgType) -> Needed {
    use PgType as T;
    use Simple as S;
    match of {
        T::Array(element) => ty(element.ty()),
        T::Simple(S::Row(row)) => newest(row.types(), ty),
        T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 | T::Numeric(_) | T::Text
        | T::Varchar(_) | T::Char(_) | T::Name | T::Bytea | T::Date | T::Timestamp | T::TimestampTz
        | T::Uuid | T::Interval | T::Oid | T::Byte | T::RegType | T::Unknown | T::Void | T::Json
        | T::Jsonb | T::Time | T::Enum(_) | T::Rounded(..) | T::RegClass | T::Wide(..)
        | T::Simple(
            S::Citext | S::Inet | S::Cidr | S::MacAddr | S::MacAddr8 | S::TimeTz | S::TsVector
            | S::TsQuery | S::RegConfig | S::Bit(_) | S::VarBit(_) | S::Money | S::JsonPath
            | S::Range(_) | S::Multirange(_) | S::Hstore | S::Ltree | S::Lquery | S::Vector(_)
            | S::HalfVec(_) | S::Collated(_) | S::Reg(_) | S::AclItem | S::Xid | S::Lsn
            | S::RefCursor | S::Xid8 | S::Snapshot | S::TxidSnapshot | S::Xml | S::Figure(_)
            | S::Cube | S::Earth | S::QueryInt | S::Tid,
        ) => None,
    }
}
