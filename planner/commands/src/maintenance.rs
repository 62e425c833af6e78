//! `ANALYZE` and `VACUUM`.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

/// An `ANALYZE` or `VACUUM` command. Old versions are garbage-collected automatically.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Maintenance {
    /// Whether the command is `VACUUM`.
    pub vacuums: bool,
    /// Statistics are to be gathered.
    pub analyzes: bool,
    /// The tables; if empty, all.
    pub tables: Vec<QualifiedName>,
}

/// What follows the first word. All columns are analyzed, whichever are named.
pub(crate) fn read(vacuums: bool, r: &mut Reader<'_>) -> SqlResult<Maintenance> {
    let mut analyzes = !vacuums;
    for option in r.list()? {
        let option = option.to_lowercase();
        let mut words = option.split_whitespace();
        if let Some("analyze" | "analyse") = words.next() {
            analyzes = !matches!(words.next(), Some("false" | "off" | "0"));
        }
    }
    while ["full", "freeze", "verbose"].iter().any(|word| r.take(word)) {}
    analyzes |= r.take("analyze") || r.take("analyse");
    let mut tables = Vec::new();
    while r.peek().is_some() && (tables.is_empty() || r.take_token(&Token::Comma)) {
        let _ = r.take("pg_catalog") && r.take_token(&Token::Period);
        tables.push(r.object()?);
        r.list()?;
    }
    Ok(Maintenance { vacuums, analyzes, tables })
}
