//! `regproc`: the oid of a function, shown as its name.
//!
//! `procedures.txt` has a line for each name in `pg_proc` of PostgreSQL 15, with the oids of the
//! functions that have it. The last lines are those of extensions, whose oids are ours.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::{Simple, damaged};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::names::{PUBLIC, identifier_sql};

struct Functions {
    oids: HashMap<&'static str, Vec<u32>>,
    names: HashMap<u32, &'static str>,
}

static FUNCTIONS: LazyLock<Functions> = LazyLock::new(|| {
    let line = |line: &'static str| {
        let mut words = line.split(' ');
        Some((words.next()?, words.filter_map(|oid| oid.parse().ok()).collect::<Vec<u32>>()))
    };
    let oids: HashMap<_, _> = include_str!("procedures.txt").lines().filter_map(line).collect();
    let names = oids.iter().flat_map(|(name, oids)| oids.iter().map(|oid| (*oid, *name)));
    Functions { names: names.collect(), oids }
});

/// Whether PostgreSQL has a function of this name, be it one behind an operator or a type.
pub fn exists(name: &str) -> bool {
    FUNCTIONS.oids.contains_key(name)
}

/// The oids of the functions that a text names.
fn named(text: &str) -> &'static [u32] {
    let part = |part: &str| {
        let quoted = part.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        quoted.map_or_else(|| part.trim().to_ascii_lowercase(), str::to_owned)
    };
    let name = match text.split_once('.') {
        Some((schema, name)) if ["pg_catalog", PUBLIC].contains(&&*part(schema)) => name,
        _ => text,
    };
    FUNCTIONS.oids.get(&*part(name)).map_or(&[], Vec::as_slice)
}

/// The function of a name, if there is exactly one.
pub fn find(text: &str) -> Option<Vec<u8>> {
    if let [oid] = named(text) { Some(bytes_of(*oid)) } else { None }
}

/// What an oid is kept as.
pub fn bytes_of(oid: u32) -> Vec<u8> {
    oid.to_be_bytes().to_vec()
}

/// The oid that is kept as these bytes.
pub fn oid_of(bytes: &[u8]) -> SqlResult<u32> {
    bytes.try_into().map(u32::from_be_bytes).map_err(|_| damaged(Simple::RegProc))
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    if let Some(oid) = text.parse().ok().or((text == "-").then_some(0)) {
        return Ok(bytes_of(oid));
    }
    find(text).ok_or_else(|| match named(text) {
        [] => {
            let message = format!("function \"{text}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        }
        _ => {
            let message = format!("more than one function named \"{text}\"");
            SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
        }
    })
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let oid = oid_of(bytes)?;
    let text = match FUNCTIONS.names.get(&oid) {
        Some(name) if FUNCTIONS.oids[name].len() > 1 => {
            format!("pg_catalog.{}", identifier_sql(name))
        }
        Some(name) => identifier_sql(name),
        None if oid == 0 => String::from("-"),
        None => crate::relations::name_of(oid),
    };
    out.extend_from_slice(text.as_bytes());
    Ok(())
}
