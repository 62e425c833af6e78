//! The functions that read and write the values of types, by their names: drivers recognize arrays
//! by `pg_type.typinput`. None of them can be called.

use super::text;
use quorate_types::keyenc::Datum;

/// Types whose function names have no underscore after the type name.
const PLAIN: [&str; 24] = [
    "bool",
    "bpchar",
    "bytea",
    "char",
    "citext",
    "float4",
    "float8",
    "int2",
    "int2vector",
    "int4",
    "int8",
    "name",
    "oid",
    "oidvector",
    "regclass",
    "regconfig",
    "regproc",
    "regtype",
    "text",
    "tid",
    "tsquery",
    "tsvector",
    "unknown",
    "varchar",
];

/// Pseudo-types without a binary form.
const ONLY_TEXT: [&str; 5] = ["trigger", "anyelement", "anynonarray", "anyenum", "anycompatible"];

fn name(ty: &str, what: &str) -> String {
    let line = if PLAIN.contains(&ty) { "" } else { "_" };
    format!("{ty}{line}{what}")
}

/// `typinput`, `typoutput`, `typreceive` and `typsend` of a type; `kind` is its `typtype`, and
/// `base` what a domain is made of.
pub(super) fn names(typname: &str, kind: &str, base: &str) -> [Datum<'static>; 4] {
    let (reads, writes) = match kind {
        "d" => ("domain", base),
        "e" => ("enum", "enum"),
        "c" => ("record", "record"),
        "r" => ("range", "range"),
        "m" => ("multirange", "multirange"),
        _ if typname == "refcursor" => ("text", "text"),
        _ if typname == "money" => ("cash", "cash"),
        _ if typname.starts_with('_') => ("array", "array"),
        _ => (typname, typname),
    };
    let [input, output] = [name(reads, "in"), name(writes, "out")];
    if ONLY_TEXT.contains(&typname) {
        return [input.as_str(), &output, "-", "-"].map(text);
    }
    [input, output, name(reads, "recv"), name(writes, "send")].map(text)
}
