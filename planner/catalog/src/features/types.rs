//! The features that the type of a stored value needs.

use quorate_types::simple::range::Subtype;
use quorate_types::{Element, Moment, PgType, Simple};

use super::{Feature, Needs};

impl Needs<'_> {
    pub(super) fn ty(&mut self, ty: PgType) {
        use Moment::{Interval, Time, TimeTz, Timestamp, TimestampTz};
        match ty {
            PgType::Bool
            | PgType::Int2
            | PgType::Int4
            | PgType::Int8
            | PgType::Float4
            | PgType::Float8
            | PgType::Numeric(_)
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
            | PgType::Void => {}
            PgType::Json | PgType::Jsonb | PgType::Time => self.add(Feature::JsonAndArrays),
            PgType::Array(element) => self.array(element),
            PgType::Enum(_) => self.add(Feature::UserTypes),
            PgType::Simple(simple) => self.simple(simple),
            PgType::Rounded(Time | TimeTz | Timestamp | TimestampTz | Interval, _) => {
                self.add(Feature::RoundedTimes);
            }
            PgType::Rounded(Moment::Fields(_), _) => self.add(Feature::NewerSql),
            PgType::RegClass => self.add(Feature::RegClass),
            PgType::Wide(..) => self.add(Feature::LongNumerics),
        }
    }

    fn array(&mut self, element: Element) {
        self.add(match element {
            Element::Bool
            | Element::Int2
            | Element::Int4
            | Element::Int8
            | Element::Float4
            | Element::Float8
            | Element::Numeric(_)
            | Element::Text
            | Element::Varchar(_)
            | Element::Char(_)
            | Element::Name
            | Element::Bytea
            | Element::Date
            | Element::Time
            | Element::Timestamp
            | Element::TimestampTz
            | Element::Uuid
            | Element::Interval
            | Element::Oid
            | Element::Json
            | Element::Jsonb
            | Element::Int2Vector
            | Element::OidVector
            | Element::Enum(_)
            | Element::Simple(_)
            | Element::Rounded(..) => Feature::JsonAndArrays,
            Element::Byte | Element::RegClass | Element::RegType => Feature::CatalogArrays,
        });
        self.ty(element.ty());
    }

    fn simple(&mut self, simple: Simple) {
        use Subtype::{Date, Int4, Int8, Numeric, Timestamp, TimestampTz};
        let feature = match simple {
            Simple::Citext
            | Simple::Inet
            | Simple::Cidr
            | Simple::MacAddr
            | Simple::MacAddr8
            | Simple::TimeTz
            | Simple::TsVector
            | Simple::TsQuery
            | Simple::RegConfig => Feature::SimpleTypes,
            Simple::Bit(_)
            | Simple::VarBit(_)
            | Simple::Money
            | Simple::JsonPath
            | Simple::Range(Int4 | Int8 | Numeric | Timestamp | TimestampTz | Date)
            | Simple::Multirange(Int4 | Int8 | Numeric | Timestamp | TimestampTz | Date) => {
                Feature::StructuredTypes
            }
            Simple::Range(Subtype::User(_)) | Simple::Multirange(Subtype::User(_)) => {
                Feature::UserRanges
            }
            Simple::Row(row) => {
                row.types().for_each(|field| self.ty(field));
                match self.catalog.tables_in(row.ty()).next() {
                    Some(_) => Feature::NestedTypes,
                    None => Feature::StructuredTypes,
                }
            }
            Simple::Hstore | Simple::Ltree | Simple::Lquery | Simple::Vector(_) => {
                Feature::ExtensionTypes
            }
            Simple::HalfVec(_) => Feature::HalfVectors,
            Simple::Collated(_) => Feature::Collations,
            Simple::Reg(_) | Simple::AclItem | Simple::Xid | Simple::Lsn | Simple::RefCursor => {
                Feature::CatalogTypes
            }
            Simple::Xid8 | Simple::Snapshot | Simple::TxidSnapshot => Feature::TransactionIds,
            Simple::Xml => Feature::Xml,
            Simple::Figure(_) => Feature::Geometry,
            Simple::Cube | Simple::Earth | Simple::QueryInt => Feature::SmallExtensions,
            // No definition can store it.
            Simple::Tid => return,
        };
        self.add(feature);
    }
}
