//! Bytes that sort as PostgreSQL's values do, for the types whose stored keys sort otherwise.

use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::fulltext::query::Node;
use quorate_types::keyenc::Datum;
use quorate_types::simple::{hstore, search};
use quorate_types::{PgType, json};

use crate::call::{Arg, Resolved};
use crate::registry::Registry;

/// The key of an `hstore` or a `tsquery`.
pub const SORT_KEY: &str = "pg_sort_key";
/// The key of a `jsonb`. The type of the second argument has the collation of its strings.
pub const JSONB_KEY: &str = "pg_jsonb_sort_key";

/// All keys and values as one text, then the number of pairs, then where each of them ends.
fn of_hstore(bytes: &[u8]) -> SqlResult<Vec<u8>> {
    let pairs = hstore::unpack(bytes)?;
    let mut key = Vec::new();
    let mut ends = Vec::new();
    for text in pairs.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]) {
        key.extend(text.iter().flat_map(|text| text.bytes()));
        ends.extend(key.len().to_be_bytes().into_iter().chain([u8::from(text.is_none())]));
    }
    Ok([&key[..], &[0], &pairs.len().to_be_bytes(), &ends].concat())
}

/// The checksum of a lexeme. PostgreSQL uses the table of the reflected CRC-32 with the steps of
/// the plain one, which no standard does.
fn checksum(lexeme: &str) -> i32 {
    let entry = |index: u32| (0..8).fold(index, |sum, _| (sum >> 1) ^ ((sum & 1) * 0xEDB8_8320));
    let step = |sum: u32, byte: u8| entry((sum >> 24) ^ u32::from(byte)) ^ (sum << 8);
    (!lexeme.bytes().fold(u32::MAX, step)).cast_signed()
}

/// The number of nodes, the length of all lexemes, and then the nodes from the right. Higher
/// operators, distances and checksums come first.
fn of_tsquery(bytes: &[u8]) -> SqlResult<Vec<u8>> {
    let query = search::query(bytes)?;
    let mut open: Vec<Result<&Node, u16>> = query.0.iter().map(Ok).collect();
    let mut nodes = Vec::new();
    let mut sizes = [0_usize; 2];
    while let Some(next) = open.pop() {
        sizes[0] += usize::from(next.is_ok());
        let (rank, children): (u8, Vec<&Node>) = match next {
            Err(distance) => {
                nodes.extend((u16::MAX - distance).to_be_bytes());
                continue;
            }
            Ok(Node::Value(operand)) => {
                sizes[1] += operand.lexeme.len() + 1;
                nodes.push(4);
                nodes.extend(i32::MAX.abs_diff(checksum(&operand.lexeme)).to_be_bytes());
                nodes.extend(operand.lexeme.bytes().chain([0]));
                continue;
            }
            Ok(Node::Phrase(left, right, distance)) => {
                open.push(Err(*distance));
                (0, vec![left, right])
            }
            Ok(Node::Or(left, right)) => (1, vec![left, right]),
            Ok(Node::And(left, right)) => (2, vec![left, right]),
            Ok(Node::Not(inner)) => (3, vec![inner]),
            Ok(Node::Left) => (5, Vec::new()),
        };
        nodes.push(rank);
        open.extend(children.into_iter().map(Ok));
    }
    Ok([&sizes[0].to_be_bytes()[..], &sizes[1].to_be_bytes(), &nodes, bytes].concat())
}

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_sort_key(hstore) bytea", |_, v| Ok(of_hstore(v[0].bytes()?)?.into()));
    all.add("pg_sort_key(tsquery) bytea", |_, v| Ok(of_tsquery(v[0].bytes()?)?.into()));
    let types = |_, args: &[Arg]| {
        let [value, text] = args else { return Ok(None) };
        let fits = value.ty == PgType::Jsonb && Collated::in_type(text.ty).is_some();
        Ok(fits.then(|| Resolved { args: vec![value.ty, text.ty], ret: PgType::Bytea }))
    };
    all.rule(JSONB_KEY, types, |call, v| {
        let order = Collated::in_type(call.types[1]);
        let order = order.ok_or_else(|| SqlError::internal("a text without a collation"))?;
        json::key_under(Some(&|text| order.key(text)), v[0].bytes()?).map(Datum::from)
    });
}
