//! Kinds of objects that Quorate lacks: rules, servers and so on. Creating one is
//! refused by name. Dropping one finds nothing, as `DROP … IF EXISTS` expects.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_syntax::table_modes::TableMode;
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use crate::kind::StatementKind;

/// The name of each kind, the SQLSTATE for a missing object of it, and what to use instead.
const KINDS: &[(&str, SqlState, Option<&str>)] = &[
    ("operator class", UNDEFINED, Some(FOR_INDEXES)),
    ("operator family", UNDEFINED, Some(FOR_INDEXES)),
    (
        "rule",
        UNDEFINED,
        Some("Use a trigger, or an updatable view. A view can have INSTEAD OF triggers."),
    ),
    ("user mapping", UNDEFINED, Some(FOR_SERVERS)),
    ("database", SqlState::INVALID_CATALOG_NAME, None),
    ("collation", UNDEFINED, None),
    ("conversion", UNDEFINED, Some("Use client_encoding, convert_from or convert_to.")),
    ("language", UNDEFINED, Some("Write routines in SQL or PL/pgSQL.")),
    ("server", UNDEFINED, Some(FOR_SERVERS)),
    ("foreign table", SqlState::UNDEFINED_TABLE, Some(FOR_SERVERS)),
    ("foreign data wrapper", UNDEFINED, Some(FOR_SERVERS)),
    ("statistics", UNDEFINED, None),
    (
        "tablespace",
        UNDEFINED,
        Some("Leave it out. A table's storage parameters choose the nodes that hold it."),
    ),
];

const UNDEFINED: SqlState = SqlState::UNDEFINED_OBJECT;
const FOR_INDEXES: &str = "Index an expression that has a built-in type.";
const FOR_SERVERS: &str = "Copy the rows with COPY, or follow them with CREATE SUBSCRIPTION.";

/// The statement after `CREATE`, `DROP` or `ALTER`; `None` if it is about something else.
pub(crate) fn statement(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    r.take_all(&["or", "replace"]);
    r.take("trusted");
    r.take("procedural");
    let takes = |(kind, ..): &&(&str, _, _)| r.take_all(&kind.split(' ').collect::<Vec<_>>());
    let Some((kind, missing, instead)) = KINDS.iter().find(takes) else { return Ok(None) };
    let command = format!("{} {}", first.to_uppercase(), kind.to_uppercase());
    r.take_all(&["if", "not", "exists"]);
    let if_exists = r.take_all(&["if", "exists"]);
    if first == "create" && *kind == "statistics" {
        return statistics(r).map(Some);
    }
    let name = r.name().unwrap_or_default();
    match first {
        "drop" if *kind != "database" => {
            let message = format!("{kind} \"{name}\" does not exist");
            match if_exists {
                true => Ok(Some(noted(command, SqlState::SUCCESSFUL_COMPLETION, &message, r))),
                false => Err(SqlError::new(*missing, message)),
            }
        }
        _ => Err(instead
            .iter()
            .fold(SqlError::unsupported(command), |error, hint| error.with_hint(*hint))),
    }
}

/// What follows `CREATE STATISTICS`. An object without a name goes into the schema of its table.
fn statistics(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let is_named = !r.take("on") && !r.take_token(&Token::LParen);
    let name = is_named.then(|| r.object()).transpose()?;
    let from = r.tokens.iter().rposition(|token| is_word(Some(token), "from"));
    r.at = from.map_or(r.tokens.len(), |at| at + 1);
    let table = r.object()?;
    r.rest();
    Ok(StatementKind::CreateStatistics(table, name))
}

fn noted(command: String, state: SqlState, message: &str, r: &mut Reader<'_>) -> StatementKind {
    r.rest();
    let notice = SqlError::new(state, format!("{message}, skipping"));
    StatementKind::Noted(command, Box::new(notice))
}

/// What `LOCK TABLE` asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LockTable {
    /// The tables.
    pub tables: Vec<QualifiedName>,
    /// The places of those that are named with `ONLY`.
    pub only: Vec<usize>,
    /// The mode.
    pub mode: TableMode,
    /// `NOWAIT`
    pub nowait: bool,
}

/// `LOCK TABLE`
pub(crate) fn lock_table(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    r.take("table");
    let mut tables = Vec::new();
    let mut only = Vec::new();
    loop {
        only.extend(r.take("only").then_some(tables.len()));
        tables.push(r.object()?);
        r.take_token(&Token::Mul);
        if !r.take_token(&Token::Comma) {
            break;
        }
    }
    let mode = match r.take("in") {
        true => TableMode::ALL
            .into_iter()
            .find(|mode| r.take_all(&[mode.words(), &["mode"]].concat()))
            .ok_or_else(|| SqlError::syntax("a lock mode is expected after IN"))?,
        false => TableMode::AccessExclusive,
    };
    let nowait = r.take("nowait");
    Ok(StatementKind::LockTable(LockTable { tables, only, mode, nowait }))
}
