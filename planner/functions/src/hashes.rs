//! `hashtext` and its kin. They have PostgreSQL's values, since applications use them as keys of
//! advisory locks and store them.

use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, hash};

use crate::call::Call;
use crate::registry::Registry;

/// The functions, the names of their forms with a seed, and their arguments.
const FUNCTIONS: [(&str, &str, &str); 11] = [
    ("hashtext", "hashtextextended", "text"),
    ("hashname", "hashnameextended", "name"),
    ("hashbpchar", "hashbpcharextended", "bpchar"),
    ("hashint2", "hashint2extended", "int2"),
    ("hashint4", "hashint4extended", "int4"),
    ("hashint8", "hashint8extended", "int8"),
    ("hashoid", "hashoidextended", "oid"),
    ("hashfloat4", "hashfloat4extended", "float4"),
    ("hashfloat8", "hashfloat8extended", "float8"),
    ("uuid_hash", "uuid_hash_extended", "uuid"),
    ("timestamp_hash", "timestamp_hash_extended", "timestamp"),
];

pub(crate) fn define(all: &mut Registry) {
    for (plain, seeded, ty) in FUNCTIONS {
        all.add([&*format!("{plain}({ty}) int4"), &*format!("{seeded}({ty}, int8) int8")], hashed);
    }
}

fn hashed(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let seed = v.get(1).map_or(Ok(0), Datum::int)?;
    let hash = hash::of_value(&v[0], call.types[0], seed.cast_unsigned())?.cast_signed();
    Ok(Datum::Int(if call.ret == PgType::Int4 { (hash as i32).into() } else { hash }))
}
