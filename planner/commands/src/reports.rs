//! The `SHOW` commands that list rows about the cluster: their columns, and their use as tables, as
//! in `SELECT * FROM (SHOW RANGES) WHERE bytes > 0`.

use quorate_syntax::tokens::{is_word, text_of};
use quorate_types::PgType::{self, Float8, Int8, Text, TimestampTz};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::backups::BackupCommand;
use crate::cluster::ClusterCommand;
use crate::kind::StatementKind;
use crate::schedules::ScheduleCommand;
use crate::subscriptions::SubscriptionCommand;
use crate::{command, statement};

/// The names and types of a result's columns.
pub type Columns = &'static [(&'static str, PgType)];

/// The columns of `SHOW NODES`.
pub const NODES: Columns = &[
    ("node", Int8),
    ("sql", Text),
    ("rpc", Text),
    ("state", Text),
    ("locality", Text),
    ("replicas", Int8),
    ("leads", Int8),
    ("bytes", Int8),
    ("release", Text),
    ("commit", Text),
    ("disk_used", Int8),
    ("disk_free", Int8),
];

/// The columns of `SHOW RANGES`.
pub const RANGES: Columns = &[
    ("range", Int8),
    ("start", Text),
    ("end", Text),
    ("leader", Int8),
    ("replicas", Text),
    ("bytes", Int8),
    ("requests", Int8),
    ("state", Text),
    ("tables", Text),
];

/// The columns of `SHOW HOT RANGES`.
pub const HOT_RANGES: Columns = &[
    ("range", Int8),
    ("start", Text),
    ("end", Text),
    ("leader", Int8),
    ("requests", Int8),
    ("percent", Int8),
    ("statement", Text),
];

/// The columns of `SHOW LEADER`.
pub const LEADER: Columns = &[("range", Int8), ("node", Int8), ("sql", Text)];

/// The columns of `SHOW MOVES`.
pub const MOVES: Columns = &[
    ("range", Int8),
    ("from", Int8),
    ("to", Int8),
    ("bytes", Int8),
    ("reason", Text),
    ("state", Text),
    ("began", TimestampTz),
    ("took_ms", Int8),
    ("error", Text),
];

/// The columns of `SHOW JOBS`.
pub const JOBS: Columns = &[
    ("job", Int8),
    ("node", Int8),
    ("description", Text),
    ("state", Text),
    ("rows", Int8),
    ("began", TimestampTz),
    ("error", Text),
    ("phase", Text),
];

/// How many columns `SHOW STATEMENTS` has without `VERBOSE`.
const BRIEF_STATEMENTS: usize = 11;

/// The columns of `SHOW STATEMENTS VERBOSE`.
const STATEMENTS: Columns = &[
    ("id", Int8),
    ("role", Text),
    ("database", Text),
    ("statement", Text),
    ("calls", Int8),
    ("rows", Int8),
    ("total_ms", Float8),
    ("mean_ms", Float8),
    ("max_ms", Float8),
    ("failures", Int8),
    ("last_error", Text),
    ("p50_ms", Float8),
    ("p95_ms", Float8),
    ("p99_ms", Float8),
    ("retries", Int8),
    ("lock_ms", Float8),
    ("commit_ms", Float8),
];

/// The columns of `SHOW RATES`.
const RATES: Columns = &[
    ("time", TimestampTz),
    ("node", Int8),
    ("statements", Float8),
    ("commits", Float8),
    ("errors", Float8),
    ("p50_ms", Float8),
    ("p99_ms", Float8),
    ("commit_p99_ms", Float8),
    ("cores", Float8),
    ("memory_bytes", Int8),
];

/// The columns of `SHOW EVENTS`.
const EVENTS: Columns = &[("time", TimestampTz), ("node", Int8), ("role", Text), ("event", Text)];

/// The columns of `SHOW LOCKS`.
pub const LOCKS: Columns = &[
    ("table", Text),
    ("key", Text),
    ("mode", Text),
    ("state", Text),
    ("age_ms", Text),
    ("application", Text),
    ("statement", Text),
    ("node", Text),
    ("transaction", Text),
    ("blocked_by", Text),
];

/// The columns of `SHOW BACKUPS`.
pub const BACKUPS: Columns = &[
    ("timestamp", TimestampTz),
    ("kind", Text),
    ("tables", Int8),
    ("rows", Int8),
    ("bytes", Int8),
    ("restorable_since", TimestampTz),
    ("scope", Text),
];

/// The columns of `SHOW SCHEDULES`.
pub const SCHEDULES: Columns = &[
    ("name", Text),
    ("backup", Text),
    ("recurring", Text),
    ("full_backup", Text),
    ("state", Text),
    ("next", TimestampTz),
    ("last_backup", TimestampTz),
    ("error", Text),
    ("keep", Text),
];

/// The columns of `SHOW SUBSCRIPTIONS`.
pub const SUBSCRIPTIONS: Columns = &[
    ("database", Text),
    ("name", Text),
    ("state", Text),
    ("node", Int8),
    ("tables", Int8),
    ("tables_copied", Int8),
    ("bytes_copied", Int8),
    ("position", Text),
    ("lag_seconds", Float8),
    ("missing_rows", Int8),
    ("error", Text),
];

/// The columns of a command that only lists something about the cluster.
pub fn columns_of_cluster(command: &ClusterCommand) -> Option<Columns> {
    Some(match command {
        ClusterCommand::ShowNodes => NODES,
        ClusterCommand::ShowRanges(_) => RANGES,
        ClusterCommand::ShowHotRanges => HOT_RANGES,
        ClusterCommand::ShowLeader(..) => LEADER,
        ClusterCommand::ShowMoves => MOVES,
        ClusterCommand::ShowJobs => JOBS,
        ClusterCommand::ShowStatements => &STATEMENTS[..BRIEF_STATEMENTS],
        ClusterCommand::ShowStatementsVerbose => STATEMENTS,
        ClusterCommand::ShowRates => RATES,
        ClusterCommand::ShowEvents => EVENTS,
        ClusterCommand::ShowSystem => &[("name", Text), ("setting", Text)],
        _ => return None,
    })
}

/// The columns of a statement that can be used as a table.
pub fn columns(kind: &StatementKind) -> Option<Columns> {
    match kind {
        StatementKind::Cluster(command) => columns_of_cluster(command),
        StatementKind::Backup(BackupCommand::Show { .. }) => Some(BACKUPS),
        StatementKind::Schedule(ScheduleCommand::Show) => Some(SCHEDULES),
        StatementKind::Subscription(command) if **command == SubscriptionCommand::Show => {
            Some(SUBSCRIPTIONS)
        }
        StatementKind::Show(Some(name)) if name == "locks" => Some(LOCKS),
        _ => None,
    }
}

/// The columns of the system table that `as_tables` has named after a command.
pub fn columns_of_table(name: &str) -> Option<Columns> {
    name.get(..4).filter(|word| word.eq_ignore_ascii_case("show"))?;
    match &statement::parse(name).ok()?[..] {
        [only] => columns(&only.kind),
        _ => None,
    }
}

/// Replaces each `(SHOW …)` in a `FROM` by a table of `pg_catalog` whose name is that command.
///
/// # Errors
/// `0A000` for a `SHOW` of the session's own state; an error in the command.
pub(crate) fn as_tables(tokens: &mut Vec<TokenWithSpan>, text: &str) -> SqlResult<()> {
    let mut at = 1;
    while at + 3 < tokens.len() {
        let before = tokens.get(at - 1);
        if tokens[at].token == Token::LParen
            && is_word(tokens.get(at + 1), "show")
            && matches!(tokens[at + 2].token, Token::Word(_))
            && (is_word(before, "from")
                || is_word(before, "join")
                || tokens[at - 1].token == Token::Comma)
        {
            let mut depth = 0;
            let is_last = |token: &TokenWithSpan| {
                depth += i32::from(token.token == Token::LParen)
                    - i32::from(token.token == Token::RParen);
                depth == 0
            };
            let Some(length) = tokens[at..].iter().position(is_last) else { return Ok(()) };
            let command = &tokens[at + 1..at + length];
            let kind = command::command(command, text);
            if kind.as_ref().is_ok_and(|kind| kind.as_ref().and_then(columns).is_some()) {
                let name = Token::make_word(text_of(text, command), Some('"'));
                let table = [Token::make_word("pg_catalog", None), Token::Period, name];
                let span = tokens[at].span;
                tokens.splice(at..=at + length, table.map(|token| TokenWithSpan { token, span }));
            } else if kind.is_ok() && tokens[at - 1].token != Token::Comma {
                // Otherwise `show` may be a column: `SELECT a, (show OR b)`.
                let error = SqlError::unsupported("this SHOW as a table");
                return Err(error.with_hint("Query pg_settings for settings."));
            }
        }
        at += 1;
    }
    Ok(())
}
