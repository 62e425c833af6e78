//! The names and oids of PostgreSQL's functions.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::built_in::PG_PROC;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::names::{PUBLIC, identifier_sql};

struct Functions {
    oids: HashMap<&'static str, Vec<u32>>,
    names: HashMap<u32, &'static str>,
}

/// The functions without a row: those of the type `cid`, and of later versions, with oids of ours.
const WITHOUT_ROWS: [(&str, u32); 7] = [
    ("cideq", 69),
    ("cidin", 52),
    ("cidout", 53),
    ("cidrecv", 2442),
    ("cidsend", 2443),
    ("uuidv4", 15_930),
    ("uuidv7", 15_931),
];

static FUNCTIONS: LazyLock<Functions> = LazyLock::new(|| {
    let rows = PG_PROC.rows().filter(|row| row.extension().is_none());
    let mut oids: HashMap<_, Vec<u32>> = HashMap::new();
    for (name, oid) in rows.map(|row| (row.text("proname"), row.oid())).chain(WITHOUT_ROWS) {
        oids.entry(name).or_default().push(oid);
    }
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
