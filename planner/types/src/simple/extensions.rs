//! The records of the types of extensions. An extension's types have other oids in each database,
//! so clients ask by the name. Drivers take a type below 10,000 for one that is built in.

use super::cube::Cube;
use super::vector::Precision;
use super::{
    Functions, Io, Kind, Order, Record, Simple, cube, hstore, integer_query, ltree, plain, text,
};

macro_rules! record {
    ($ty:expr, $name:literal, $oid:literal, $order:expr, $functions:expr) => {
        Record {
            ty: $ty,
            name: $name,
            array: concat!("_", $name),
            sql_names: ($name, concat!($name, "[]")),
            oids: ($oid, $oid + 1),
            length: -1,
            kind: Kind::Own,
            order: $order,
            io: Io::Own($functions),
        }
    };
}

pub(super) const HSTORE: Record = record!(
    Simple::Hstore,
    "hstore",
    15_902,
    Order::ByBytes,
    Functions { parse: hstore::parse, write: hstore::write, receive: hstore::receive, send: plain }
);

pub(super) const LTREE: Record = record!(
    Simple::Ltree,
    "ltree",
    15_904,
    Order::ByBytes,
    Functions {
        parse: ltree::parse,
        write: ltree::write,
        receive: |bytes| ltree::parse(ltree::received(bytes)?).ok(),
        send: |bytes, out| plain(&[1], out).and_then(|()| ltree::write(bytes, out)),
    }
);

pub(super) const LQUERY: Record = record!(
    Simple::Lquery,
    "lquery",
    15_906,
    Order::None,
    Functions {
        parse: ltree::parse_pattern,
        write: text,
        receive: |bytes| ltree::parse_pattern(ltree::received(bytes)?).ok(),
        send: |bytes, out| plain(&[&[1], bytes].concat(), out),
    }
);

macro_rules! vectors {
    ($ty:ident, $name:literal, $oid:literal, $precision:ident) => {
        record!(
            Simple::$ty(None),
            $name,
            $oid,
            Order::ByKey(|bytes| Precision::$precision.key(bytes)),
            Functions {
                parse: |text| Precision::$precision.parse(text),
                write: |bytes, out| Precision::$precision.write(bytes, out),
                receive: |bytes| Precision::$precision.receive(bytes),
                send: |bytes, out| Precision::$precision.send(bytes, out),
            }
        )
    };
}

pub(super) const VECTOR: Record = vectors!(Vector, "vector", 15_908, Single);
pub(super) const HALFVEC: Record = vectors!(HalfVec, "halfvec", 15_910, Half);

macro_rules! cubes {
    ($ty:ident, $name:literal, $oid:literal, $check:expr) => {
        record!(
            Simple::$ty,
            $name,
            $oid,
            Order::ByKey(cube::key),
            Functions {
                parse: |text| cube::parse(text).and_then($check)?.to_bytes(),
                write: cube::write,
                receive: |bytes| Cube::from_bytes(bytes).and_then($check).ok()?.to_bytes().ok(),
                send: plain,
            }
        )
    };
}

pub(super) const CUBE: Record = cubes!(Cube, "cube", 15_912, Ok);
pub(super) const EARTH: Record = cubes!(Earth, "earth", 15_914, Cube::on_earth);

pub(super) const QUERY_INT: Record = record!(
    Simple::QueryInt,
    "query_int",
    15_916,
    Order::None,
    Functions {
        parse: integer_query::parse,
        write: text,
        receive: |bytes| integer_query::parse(std::str::from_utf8(bytes).ok()?).ok(),
        send: plain
    }
);

/// Whether a type's name, perhaps with a modifier or `[]`, is that of an extension's type. Such a
/// type is in the schema `public`.
pub fn is_of_extension(name: &str) -> bool {
    let name = name.split(['(', '[']).next().unwrap_or(name);
    name == "citext"
        || [&HSTORE, &LTREE, &LQUERY, &VECTOR, &HALFVEC, &CUBE, &EARTH, &QUERY_INT]
            .iter()
            .any(|record| record.name == name)
}
