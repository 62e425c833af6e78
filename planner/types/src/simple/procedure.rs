//! The names and oids of PostgreSQL's functions.
//!
//! `procedures.txt` has a line for each name in `pg_proc` of PostgreSQL 15, with the oids of the
//! functions that have it. The last lines are those of later versions, whose oids are ours.

use std::collections::HashMap;
use std::sync::LazyLock;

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

/// The oid of the only function that a text names.
///
/// # Errors
/// `42883`, `42725`
pub fn only_oid(text: &str) -> SqlResult<u32> {
    match named(text) {
        [oid] => Ok(*oid),
        [] => Err(missing(text)),
        _ => Err(ambiguous(text)),
    }
}

/// `42883`
pub fn missing(text: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{text}\" does not exist"))
}

/// `42725`
pub fn ambiguous(text: &str) -> SqlError {
    SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\""))
}

/// The name of a function as `regproc` shows it.
pub fn name_of(oid: u32) -> Option<String> {
    let name = FUNCTIONS.names.get(&oid)?;
    let schema = if FUNCTIONS.oids[name].len() > 1 { "pg_catalog." } else { "" };
    Some(format!("{schema}{}", identifier_sql(name)))
}
