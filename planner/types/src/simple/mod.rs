//! Types that are each defined by one record: their names, their input and output functions, and
//! their stored bytes, which sort as the values do. A new one needs its line in [`RECORDS`], and
//! the functions that take it in `quorate_functions::registry`.

pub mod bits;
mod citext;
pub mod composite;
pub mod cube;
mod extensions;
pub mod geometry;
pub mod hstore;
pub mod integer_query;
pub mod ltree;
pub mod money;
pub mod network;
pub mod object_ids;
mod parts;
pub mod procedure;
pub mod range;
pub mod row_id;
pub mod search;
pub mod system;
pub mod transactions;
pub mod user_range;
pub mod vector;
pub mod xml;
pub mod zoned_time;

use serde::{Deserialize, Serialize};

use self::composite::RowType;
pub use self::extensions::is_of_extension;
use self::range::Subtype;
use crate::PgType;
use crate::collation::Collated;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::jsonpath::Path;
use crate::relations::Reg;
use crate::text::invalid;

/// A type with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Simple {
    /// `citext`: a text that is compared in small letters
    Citext,
    /// `inet`: an address, perhaps with its network
    Inet,
    /// `cidr`: a network
    Cidr,
    /// `macaddr`
    MacAddr,
    /// `macaddr8`
    MacAddr8,
    /// `time with time zone`
    TimeTz,
    /// `tsvector`: a document
    TsVector,
    /// `tsquery`: a condition on documents
    TsQuery,
    /// `regconfig`: a text search configuration, by its name
    RegConfig,
    /// `bit(n)`
    Bit(Option<u32>),
    /// `bit varying(n)`
    VarBit(Option<u32>),
    /// `money`
    Money,
    /// `jsonpath`
    JsonPath,
    /// `int4range` and similar types
    Range(Subtype),
    /// `int4multirange` and similar types
    Multirange(Subtype),
    /// A composite type
    Row(RowType),
    /// `hstore`
    Hstore,
    /// `ltree`
    Ltree,
    /// `lquery`
    Lquery,
    /// `vector(n)`
    Vector(Option<u32>),
    /// `text` or `varchar` with a collation
    Collated(Collated),
    /// `regproc`, `regrole` and their kin
    Reg(Reg),
    /// `aclitem`
    AclItem,
    /// `xid`
    Xid,
    /// `pg_lsn`
    Lsn,
    /// `refcursor`: the name of a cursor
    RefCursor,
    /// `xid8`
    Xid8,
    /// `pg_snapshot`
    Snapshot,
    /// `txid_snapshot`
    TxidSnapshot,
    /// `halfvec(n)`
    HalfVec(Option<u32>),
    /// `xml`
    Xml,
    /// `point` and the other geometric types
    Figure(geometry::Figure),
    /// `cube`
    Cube,
    /// `earth`
    Earth,
    /// `query_int`
    QueryInt,
    /// `tid`: a version of a row. No definition of the catalog holds it: no format has it.
    #[serde(skip)]
    Tid,
}

/// Which types are converted among themselves before others are considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Strings
    String,
    /// Addresses
    Network,
    /// Dates and times
    Time,
    /// Bit strings
    Bits,
    /// All else
    Own,
}

/// What there is to know of a type.
#[derive(Debug)]
pub struct Record {
    /// The type.
    pub ty: Simple,
    /// The type's name in `pg_type`; the array type's name has a leading `_`.
    pub name: &'static str,
    /// The name of the array type in `pg_type`.
    pub array: &'static str,
    /// The type's name in messages, and the name of its array type.
    pub sql_names: (&'static str, &'static str),
    /// The type's oid, and the oid of its array type.
    pub oids: (u32, u32),
    /// `typlen`
    pub length: i16,
    /// The type's category for implicit conversions.
    pub kind: Kind,
    order: Order,
    io: Io,
}

/// How values are compared.
#[derive(Debug)]
enum Order {
    /// Values cannot be compared.
    None,
    /// Values compare by their bytes.
    ByBytes,
    /// Values compare by a derived key, from which they cannot be restored.
    ByKey(fn(&[u8]) -> Vec<u8>),
}

/// How values are read and written.
#[derive(Debug)]
enum Io {
    /// The type has its own functions.
    Own(Functions),
    /// A range uses the functions of its bounds; `true`: a multirange.
    Ranges(Subtype, bool),
    /// A row uses the functions of its fields.
    Row,
    /// A collated text is read like this type.
    Text(PgType),
}

#[derive(Debug)]
struct Functions {
    /// Parses text into stored bytes.
    parse: fn(&str) -> SqlResult<Vec<u8>>,
    /// Writes stored bytes as text.
    write: fn(&[u8], &mut Vec<u8>) -> SqlResult<()>,
    /// Converts the binary wire format to stored bytes; `None` if it is invalid.
    receive: fn(&[u8]) -> Option<Vec<u8>>,
    /// Writes stored bytes in the binary wire format.
    send: fn(&[u8], &mut Vec<u8>) -> SqlResult<()>,
}

/// The record of a type of ranges or multiranges.
macro_rules! ranges {
    ($kind:ident, $of:ident, $name:literal, $oids:expr) => {
        Record {
            ty: Simple::$kind(Subtype::$of),
            name: $name,
            array: concat!("_", $name),
            sql_names: ($name, concat!($name, "[]")),
            oids: $oids,
            length: -1,
            kind: Kind::Own,
            order: Order::ByKey(key_of_parts),
            io: Io::Ranges(
                Subtype::$of,
                matches!(Simple::$kind(Subtype::$of), Simple::Multirange(_)),
            ),
        }
    };
}

/// The records of all built-in types.
pub const RECORDS: &[Record] = &[
    Record {
        ty: Simple::Citext,
        name: "citext",
        array: "_citext",
        sql_names: ("citext", "citext[]"),
        oids: (15_900, 15_901),
        length: -1,
        kind: Kind::String,
        order: Order::ByKey(citext::key),
        io: Io::Own(Functions {
            parse: citext::parse,
            write: citext::write,
            receive: citext::receive,
            send: citext::write,
        }),
    },
    Record {
        ty: Simple::Inet,
        name: "inet",
        array: "_inet",
        sql_names: ("inet", "inet[]"),
        oids: (869, 1041),
        length: -1,
        kind: Kind::Network,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: network::parse_inet,
            write: network::write_inet,
            receive: network::receive,
            send: network::send_inet,
        }),
    },
    Record {
        ty: Simple::Cidr,
        name: "cidr",
        array: "_cidr",
        sql_names: ("cidr", "cidr[]"),
        oids: (650, 651),
        length: -1,
        kind: Kind::Network,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: network::parse_cidr,
            write: network::write_cidr,
            receive: network::receive_cidr,
            send: network::send_cidr,
        }),
    },
    Record {
        ty: Simple::MacAddr,
        name: "macaddr",
        array: "_macaddr",
        sql_names: ("macaddr", "macaddr[]"),
        oids: (829, 1040),
        length: 6,
        kind: Kind::Own,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: network::parse_mac,
            write: network::write_mac,
            receive: |bytes| (bytes.len() == 6).then(|| bytes.to_vec()),
            send: plain,
        }),
    },
    Record {
        ty: Simple::MacAddr8,
        name: "macaddr8",
        array: "_macaddr8",
        sql_names: ("macaddr8", "macaddr8[]"),
        oids: (774, 775),
        length: 8,
        kind: Kind::Own,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: network::parse_mac8,
            write: network::write_mac,
            receive: |bytes| (bytes.len() == 8).then(|| bytes.to_vec()),
            send: plain,
        }),
    },
    Record {
        ty: Simple::TimeTz,
        name: "timetz",
        array: "_timetz",
        sql_names: ("time with time zone", "time with time zone[]"),
        oids: (1266, 1270),
        length: 12,
        kind: Kind::Time,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: zoned_time::parse,
            write: zoned_time::write,
            receive: zoned_time::receive,
            send: zoned_time::send,
        }),
    },
    Record {
        ty: Simple::TsVector,
        name: "tsvector",
        array: "_tsvector",
        sql_names: ("tsvector", "tsvector[]"),
        oids: (3614, 3643),
        length: -1,
        kind: Kind::Own,
        order: Order::ByKey(search::vector_key),
        io: Io::Own(Functions {
            parse: search::parse_vector,
            write: text,
            receive: search::receive_vector,
            send: search::send_vector,
        }),
    },
    Record {
        ty: Simple::TsQuery,
        name: "tsquery",
        array: "_tsquery",
        sql_names: ("tsquery", "tsquery[]"),
        oids: (3615, 3645),
        length: -1,
        kind: Kind::Own,
        order: Order::ByKey(<[u8]>::to_vec),
        io: Io::Own(Functions {
            parse: search::parse_query,
            write: text,
            receive: search::receive_query,
            send: search::send_query,
        }),
    },
    Record {
        ty: Simple::RegConfig,
        name: "regconfig",
        array: "_regconfig",
        sql_names: ("regconfig", "regconfig[]"),
        oids: (3734, 3735),
        length: 4,
        kind: Kind::Own,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: search::parse_config,
            write: text,
            receive: |bytes| search::parse_config(std::str::from_utf8(bytes).ok()?).ok(),
            send: text,
        }),
    },
    Record {
        ty: Simple::Bit(None),
        name: "bit",
        array: "_bit",
        sql_names: ("bit", "bit[]"),
        oids: (1560, 1561),
        length: -1,
        kind: Kind::Bits,
        order: Order::ByBytes,
        io: BITS,
    },
    Record {
        ty: Simple::VarBit(None),
        name: "varbit",
        array: "_varbit",
        sql_names: ("bit varying", "bit varying[]"),
        oids: (1562, 1563),
        length: -1,
        kind: Kind::Bits,
        order: Order::ByBytes,
        io: BITS,
    },
    Record {
        ty: Simple::Money,
        name: "money",
        array: "_money",
        sql_names: ("money", "money[]"),
        oids: (790, 791),
        length: 8,
        kind: Kind::Own,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: money::parse,
            write: money::write,
            receive: money::receive,
            send: money::send,
        }),
    },
    Record {
        ty: Simple::JsonPath,
        name: "jsonpath",
        array: "_jsonpath",
        sql_names: ("jsonpath", "jsonpath[]"),
        oids: (4072, 4073),
        length: -1,
        kind: Kind::Own,
        order: Order::None,
        io: Io::Own(Functions {
            parse: parse_path,
            write: text,
            // A version comes first.
            receive: |bytes| parse_path(std::str::from_utf8(bytes.strip_prefix(&[1])?).ok()?).ok(),
            send: |bytes, out| plain(&[&[1], bytes].concat(), out),
        }),
    },
    Record {
        ty: Simple::Tid,
        name: "tid",
        array: "_tid",
        sql_names: ("tid", "tid[]"),
        oids: (27, 1010),
        length: -1,
        kind: Kind::Own,
        order: Order::ByBytes,
        io: Io::Own(Functions {
            parse: row_id::parse,
            write: row_id::write,
            receive: row_id::receive,
            send: row_id::send,
        }),
    },
    ranges!(Range, Int4, "int4range", (3904, 3905)),
    ranges!(Range, Int8, "int8range", (3926, 3927)),
    ranges!(Range, Numeric, "numrange", (3906, 3907)),
    ranges!(Range, Timestamp, "tsrange", (3908, 3909)),
    ranges!(Range, TimestampTz, "tstzrange", (3910, 3911)),
    ranges!(Range, Date, "daterange", (3912, 3913)),
    ranges!(Multirange, Int4, "int4multirange", (4451, 6150)),
    ranges!(Multirange, Int8, "int8multirange", (4536, 6157)),
    ranges!(Multirange, Numeric, "nummultirange", (4532, 6151)),
    ranges!(Multirange, Timestamp, "tsmultirange", (4533, 6152)),
    ranges!(Multirange, TimestampTz, "tstzmultirange", (4534, 6153)),
    ranges!(Multirange, Date, "datemultirange", (4535, 6155)),
    extensions::HSTORE,
    extensions::LTREE,
    extensions::LQUERY,
    extensions::VECTOR,
    extensions::HALFVEC,
    extensions::CUBE,
    extensions::EARTH,
    extensions::QUERY_INT,
    object_ids::PROC,
    object_ids::PROCEDURE,
    object_ids::OPER,
    object_ids::OPERATOR,
    object_ids::NAMESPACE,
    object_ids::ROLE,
    object_ids::COLLATION,
    object_ids::DICTIONARY,
    system::ACL_ITEM,
    system::XID,
    system::LSN,
    system::REF_CURSOR,
    transactions::XID8,
    transactions::SNAPSHOT,
    transactions::TXID_SNAPSHOT,
    xml::XML,
    geometry::POINT,
    geometry::SEGMENT,
    geometry::PATH,
    geometry::BOX,
    geometry::POLYGON,
    geometry::LINE,
    geometry::CIRCLE,
];

const BITS: Io = Io::Own(Functions {
    parse: bits::parse,
    write: text,
    receive: bits::receive,
    send: bits::send,
});

fn parse_path(text: &str) -> SqlResult<Vec<u8>> {
    Ok(Path::parse(text)?.to_string().into_bytes())
}

fn key_of_parts(bytes: &[u8]) -> Vec<u8> {
    parts::split(bytes).0.to_vec()
}

fn plain(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(bytes);
    Ok(())
}

/// The output function of types that are stored as their text.
fn text(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    plain(bytes, out)
}

impl Record {
    /// The record of a collated text, which has the names of its base type.
    pub(crate) fn of_text(ty: Collated, base: PgType) -> Self {
        let array = crate::Element::of(base).map_or(base, PgType::Array);
        Self {
            ty: Simple::Collated(ty),
            name: base.typname(),
            array: array.typname(),
            sql_names: (base.sql_name(), array.sql_name()),
            oids: (base.oid(), array.oid()),
            length: -1,
            kind: Kind::String,
            order: Order::ByKey(<[u8]>::to_vec),
            io: Io::Text(base),
        }
    }
}

impl Simple {
    /// The type's record.
    pub fn record(self) -> &'static Record {
        if let Self::Collated(text) = self {
            return text.record();
        }
        match self.with_length(None) {
            Self::Row(row_type) => row_type.record(),
            Self::Range(Subtype::User(range)) => range.record(false),
            Self::Multirange(Subtype::User(range)) => range.record(true),
            ty => RECORDS.iter().find(|record| record.ty == ty).expect("each type has its record"),
        }
    }

    fn row(self) -> RowType {
        RowType::in_type(PgType::Simple(self)).expect("only a row has the record of one")
    }

    /// The length that it is declared with.
    pub fn length(self) -> Option<u32> {
        match self {
            Self::Bit(length) | Self::VarBit(length) => length,
            Self::Vector(length) | Self::HalfVec(length) => length,
            _ => None,
        }
    }

    /// The type with another declared length, if it accepts one.
    #[must_use]
    pub fn with_length(self, length: Option<u32>) -> Self {
        match self {
            Self::Bit(_) => Self::Bit(length),
            Self::VarBit(_) => Self::VarBit(length),
            Self::Vector(_) => Self::Vector(length),
            Self::HalfVec(_) => Self::HalfVec(length),
            Self::Collated(text) if matches!(text.base(), PgType::Varchar(_)) => {
                Self::Collated(text.with_base(PgType::Varchar(length)))
            }
            other => other,
        }
    }

    /// Refuses a value that does not have the declared length.
    fn fit(self, bytes: Vec<u8>) -> SqlResult<Vec<u8>> {
        match vector::Precision::of(PgType::Simple(self)) {
            Some(precision) => precision.fit(bytes, self.length()),
            None => bits::fit(bytes, self, false),
        }
    }

    /// Whether values can be compared with each other.
    pub fn is_comparable(self) -> bool {
        match self {
            Self::Row(row_type) => row_type.types().all(crate::keyenc::can_be_key),
            _ => !matches!(self.record().order, Order::None),
        }
    }

    /// Whether values are compared by a [key](Self::key) that differs from their bytes.
    pub fn has_key(self) -> bool {
        matches!(self.record().order, Order::ByKey(_))
    }

    /// The type of a name, in `pg_type` or in SQL.
    pub fn by_name(name: &str) -> Option<Self> {
        let has_name = |record: &&Record| record.name == name || record.sql_names.0 == name;
        RECORDS.iter().find(has_name).map(|record| record.ty)
    }

    /// The bytes of a text.
    ///
    /// # Errors
    /// The text is malformed.
    pub fn parse(self, text: &str) -> SqlResult<Vec<u8>> {
        match &self.record().io {
            Io::Own(functions) => self.fit((functions.parse)(text)?),
            Io::Ranges(of, multi) => range::parse(*of, *multi, text),
            Io::Row => self.row().parse(text),
            Io::Text(base) => Ok(crate::text::from_text(text, *base)?.bytes()?.to_vec()),
        }
    }

    /// Appends the text of a value.
    ///
    /// # Errors
    /// `XX001` for bytes that are not a valid value.
    pub fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        match &self.record().io {
            Io::Own(functions) => (functions.write)(bytes, out),
            Io::Ranges(of, multi) => range::write(*of, *multi, bytes, out),
            Io::Row => self.row().write(bytes, out),
            Io::Text(_) => plain(bytes, out),
        }
    }

    /// The bytes of what a client sent in binary.
    ///
    /// # Errors
    /// `22P03`
    pub fn receive(self, bytes: &[u8]) -> SqlResult<Vec<u8>> {
        let value = match &self.record().io {
            Io::Own(functions) => {
                (functions.receive)(bytes).map(|value| self.fit(value)).transpose()?
            }
            Io::Ranges(of, multi) => range::receive(*of, *multi, bytes),
            Io::Row => self.row().receive(bytes),
            Io::Text(_) => {
                std::str::from_utf8(bytes).ok().map(|text| self.parse(text)).transpose()?
            }
        };
        value.ok_or_else(|| {
            let message =
                format!("incorrect binary data format for type {}", self.record().sql_names.0);
            SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
        })
    }

    /// Appends a value in binary.
    ///
    /// # Errors
    /// As [`Simple::write`].
    pub fn send(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        match &self.record().io {
            Io::Own(functions) => (functions.send)(bytes, out),
            Io::Ranges(of, multi) => range::send(*of, *multi, bytes, out),
            Io::Row => self.row().send(bytes, out),
            Io::Text(_) => plain(bytes, out),
        }
    }

    /// What a value is compared by.
    pub fn key(self, bytes: &[u8]) -> Vec<u8> {
        if let Self::Collated(text) = self {
            return text.key(bytes);
        }
        match self.record().order {
            Order::ByKey(key) => key(bytes),
            _ => bytes.to_vec(),
        }
    }
}

/// `22P02`
fn wrong(ty: Simple, text: &str) -> SqlError {
    invalid(PgType::Simple(ty), text)
}

fn damaged(ty: Simple) -> SqlError {
    SqlError::corrupt(format!("a value that is no {}", ty.record().name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_come_back_as_they_are_written() {
        let cases: &[(Simple, &[(&str, &str)])] = &[
            (Simple::Citext, &[("Ab", "Ab"), ("", "")]),
            (
                Simple::Inet,
                &[
                    ("10.1.2.3", "10.1.2.3"),
                    ("10.1.2.3/32", "10.1.2.3"),
                    ("10.1.2.3/8", "10.1.2.3/8"),
                    ("2001:DB8::1", "2001:db8::1"),
                    ("::1/0", "::1/0"),
                    ("::ffff:1.2.3.4/120", "::ffff:1.2.3.4/120"),
                ],
            ),
            (
                Simple::Cidr,
                &[("10", "10.0.0.0/8"), ("10.1", "10.1.0.0/16"), ("192.168", "192.168.0.0/24")],
            ),
            (Simple::MacAddr, &[("0800.2b01.0203", "08:00:2b:01:02:03")]),
            (Simple::MacAddr8, &[("08:00:2b:01:02:03", "08:00:2b:ff:fe:01:02:03")]),
            (
                Simple::TimeTz,
                &[
                    ("12:30:45.5+02", "12:30:45.5+02"),
                    ("12:30-05:30", "12:30:00-05:30"),
                    ("12:30:00+02:00:15", "12:30:00+02:00:15"),
                    ("24:00+00", "24:00:00+00"),
                    ("01:02:03Z", "01:02:03+00"),
                ],
            ),
            (Simple::TsVector, &[("b a:3A,1 'c d'", "'a':1,3A 'b' 'c d'")]),
            (Simple::TsQuery, &[("a&(b|!c:*A)", "'a' & ( 'b' | !'c':*A )")]),
            (Simple::RegConfig, &[("pg_catalog.english", "english")]),
            (Simple::AclItem, &[("=wr*/\"a\"", "=r*w/a")]),
            (Simple::Lsn, &[("01/0a", "1/A")]),
        ];
        for (ty, values) in cases {
            for (given, wanted) in *values {
                let bytes = ty.parse(given).expect(given);
                let mut text = Vec::new();
                ty.write(&bytes, &mut text).expect(given);
                assert_eq!(String::from_utf8(text).as_deref(), Ok(*wanted), "{given}");
                let mut sent = Vec::new();
                ty.send(&bytes, &mut sent).expect(given);
                assert_eq!(ty.receive(&sent).as_ref(), Ok(&bytes), "{given}");
            }
        }
        let refused = [
            (Simple::Inet, "300.1.1.1"),
            (Simple::Inet, "10.1"),
            (Simple::Inet, "10.1.2.3/33"),
            (Simple::Cidr, "10.1.2.3/8"),
            (Simple::MacAddr, "08:00:2b:01:02"),
            (Simple::TimeTz, "25:00+00"),
            (Simple::TsVector, "a:0"),
            (Simple::TsQuery, "a b"),
            (Simple::RegConfig, "nope"),
        ];
        for (ty, text) in refused {
            assert!(ty.parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn bytes_order_as_values_do() {
        let ordered: &[(Simple, &[&str])] = &[
            (
                Simple::Inet,
                &["9.9.9.9", "10.0.0.0/8", "10.1.2.3/8", "10.0.0.0/16", "10.0.0.1", "::1", "::2"],
            ),
            (Simple::TimeTz, &["12:00+02", "11:00+00", "12:00+00", "10:00-03"]),
        ];
        for (ty, values) in ordered {
            let keys: Vec<Vec<u8>> = values.iter().map(|v| ty.parse(v).expect(v)).collect();
            assert!(keys.is_sorted(), "{values:?}");
        }
        let key = |text: &str| Simple::Citext.key(text.as_bytes());
        assert_eq!(key("ÄbC"), key("äBc"));
    }
}
