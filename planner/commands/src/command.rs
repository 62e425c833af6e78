//! Commands that need no plan, read from their tokens: transactions, settings, splits.

use quorate_catalog::names::reader::Reader;
use quorate_ddl::indexes::reindex;
use quorate_ddl::syntax::from_tokens;
use quorate_ddl::{Parsed, routines, views};
use quorate_syntax::asof::AsOf;
use quorate_syntax::locking::IsolationLevel;
use quorate_syntax::tokens::{position, text_of, word};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::kind::StatementKind;
use crate::{
    absent, backups, channels, cluster, copying, cursors, maintenance, schedules, sets, split,
    txn_status,
};

/// Modes of a transaction; `None` where a mode is not specified.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct TxnModes {
    /// `ISOLATION LEVEL`
    pub isolation: Option<IsolationLevel>,
    /// The level is spelled `READ UNCOMMITTED`, which the settings show.
    pub is_uncommitted: bool,
    /// `READ ONLY` or `READ WRITE`
    pub read_only: Option<bool>,
    /// `DEFERRABLE` or `NOT DEFERRABLE`
    pub deferrable: Option<bool>,
    /// `AS OF SYSTEM TIME`
    pub as_of: Option<AsOf>,
    /// The name after `SNAPSHOT`.
    pub snapshot: Option<String>,
}

/// First words of statements that are refused.
const REFUSED: &[&str] = &["import", "security"];

/// The command that tokens are; `None` if they are something to be parsed.
pub fn command(tokens: &[TokenWithSpan], text: &str) -> SqlResult<Option<StatementKind>> {
    let Some(first) = tokens.first() else { return Ok(Some(StatementKind::Empty)) };
    let Some(first) = word(first) else { return Ok(None) };
    let mut r = Reader::new(tokens, text);
    r.at = 1;
    if let Some(command) = schedules::command(&first, &mut r)? {
        r.end()?;
        return Ok(Some(StatementKind::Schedule(command)));
    }
    if let Some(command) = crate::subscriptions::command(&first, &mut r)? {
        return Ok(Some(StatementKind::Subscription(Box::new(command))));
    }
    if first == "alter"
        && let Some(found) = alter_ranges(&mut r)?
    {
        return Ok(Some(found));
    }
    r.at = 1;
    if let Some((block, tag)) = crate::large_objects::command(&first, &mut r)? {
        return Ok(Some(StatementKind::Do(block.into(), tag)));
    }
    match from_tokens(&first, &mut r)? {
        Some(Parsed::Change(op)) => return Ok(Some(StatementKind::Ddl(op))),
        Some(Parsed::Skipped(tag, None)) => return Ok(Some(StatementKind::Nothing(tag))),
        Some(Parsed::Skipped(tag, Some(notice))) => {
            return Ok(Some(StatementKind::Noted(tag.to_owned(), Box::new(notice))));
        }
        None if matches!(&*first, "create" | "alter" | "drop") => {
            return absent::statement(&first, &mut r);
        }
        None => {}
    }
    if let Some(found) = without_effect(&first) {
        return Ok(Some(found));
    }
    if let Some(found) = of_transaction(&first, &mut r)? {
        r.end()?;
        return Ok(Some(found));
    }
    let kind = match first.as_str() {
        "select" => match txn_status::fate(&mut r)? {
            Some(fate) => StatementKind::TxnStatus(fate),
            None => {
                return Ok(views::syntax::select_into(tokens, text)?.map(StatementKind::Ddl));
            }
        },
        "with" => {
            return Ok(views::syntax::select_into(tokens, text)?.map(StatementKind::Ddl));
        }
        "update" => match crate::invalidation::block(&mut r) {
            Some(block) => StatementKind::Do(block.into(), "DO"),
            None => return Ok(None),
        },
        "do" => StatementKind::Do(routines::syntax::block(&mut r)?.into(), "DO"),
        "copy" => StatementKind::Copy(copying::copy(&mut r)?.into()),
        "backup" => StatementKind::Backup(backups::backup(&mut r)?),
        "restore" => StatementKind::Backup(backups::restore(&mut r)?),
        "set" => sets::set(&mut r)?,
        "show" => sets::show(&mut r)?,
        "reset" => sets::reset(&mut r)?,
        "discard" => sets::discard(&mut r)?,
        "close" | "declare" | "fetch" | "move" => cursors::command(&first, &mut r)?,
        "listen" | "unlisten" | "notify" => channels::command(&first, &mut r)?,
        "deallocate" => deallocate(&mut r)?,
        "explain" if let Some(execute) = explained_execute(&mut r)? => execute,
        "prepare" | "execute" => return named(&mut r, &first).map(Some),
        "vacuum" | "analyze" | "analyse" => {
            StatementKind::Maintenance(maintenance::read(first == "vacuum", &mut r)?)
        }
        "lock" => absent::lock_table(&mut r)?,
        "reindex" => StatementKind::Reindex(reindex::read(&mut r)?),
        word if REFUSED.contains(&word) => {
            return Err(SqlError::unsupported(first.to_uppercase()));
        }
        _ => match cluster::command(&mut r, &first)? {
            Some(command) => StatementKind::Cluster(command),
            None => return Ok(None),
        },
    };
    r.end()?;
    Ok(Some(kind))
}

/// Where transactions begin and end.
fn of_transaction(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    Ok(Some(match first {
        "begin" => {
            let _ = r.take("work") || r.take("transaction");
            StatementKind::Begin(modes(r)?)
        }
        "start" => {
            r.expect_word("transaction")?;
            StatementKind::Begin(modes(r)?)
        }
        "commit" | "rollback" if r.take("prepared") => {
            StatementKind::FinishPrepared { name: r.string()?, commits: first == "commit" }
        }
        "prepare" if let Some(name) = transaction_name(r) => {
            StatementKind::PrepareTransaction(name)
        }
        "commit" | "end" => StatementKind::Commit(chain(r)?),
        "rollback" | "abort" => {
            let _ = r.take("work") || r.take("transaction");
            if r.take("to") {
                r.take("savepoint");
                StatementKind::RollbackTo(r.name()?)
            } else {
                StatementKind::Rollback(chain(r)?)
            }
        }
        "savepoint" => StatementKind::Savepoint(r.name()?),
        "release" => {
            r.take("savepoint");
            StatementKind::Release(r.name()?)
        }
        _ => return Ok(None),
    }))
}

/// Commands that other databases need and Quorate accepts without effect: rows are always in
/// the order of their keys, and commits are already on disk.
fn without_effect(first: &str) -> Option<StatementKind> {
    Some(match first {
        "cluster" => StatementKind::Nothing("CLUSTER"),

        "checkpoint" => StatementKind::Nothing("CHECKPOINT"),
        _ => return None,
    })
}

/// Parses what follows `ALTER`, if it is about ranges or nodes.
fn alter_ranges(r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    if let Some(split) = split::split_at(r)? {
        return Ok(Some(split));
    }
    r.at = 1;
    Ok(cluster::alter(r)?.map(StatementKind::Cluster))
}

/// Parses what follows `EXPLAIN`, if the statement is an `EXECUTE`.
fn explained_execute(r: &mut Reader<'_>) -> SqlResult<Option<StatementKind>> {
    let start = r.at - 1;
    if r.peek().is_some_and(|next| next.token == Token::LParen) {
        let close = r.tokens[r.at..].iter().position(|token| token.token == Token::RParen);
        r.at += close.map_or(0, |close| close + 1);
    }
    while r.take("analyze") || r.take("analyse") || r.take("verbose") {}
    let explain = Some(text_of(r.text, &r.tokens[start..r.at]).into());
    if !r.take("execute") {
        r.at = start + 1;
        return Ok(None);
    }
    let name = r.name()?;
    let args = r.list()?;
    Ok(Some(StatementKind::Execute { name, args, explain }))
}

/// Parses what follows `PREPARE` and `EXECUTE`.
fn named(r: &mut Reader<'_>, verb: &str) -> SqlResult<StatementKind> {
    let name = r.name()?;
    if verb == "execute" {
        let args = r.list()?;
        r.end()?;
        return Ok(StatementKind::Execute { name, args, explain: None });
    }
    let types = r.list()?;
    if !r.take("as") || r.peek().is_none() {
        return Err(r.error());
    }
    let rest = &r.tokens[r.at..];
    let offset = rest.first().map_or(0, |first| position(first.span.start) - 1);
    Ok(StatementKind::Prepare { name, types, body: text_of(r.text, rest).into(), offset })
}

fn deallocate(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    r.take("prepare");
    let name = if r.take("all") { None } else { Some(r.name()?) };
    Ok(StatementKind::Deallocate(name))
}

/// Reads `TRANSACTION 'name'`. Without a string, the word is the name of a statement.
fn transaction_name(r: &mut Reader<'_>) -> Option<String> {
    let start = r.at;
    let name = r.take("transaction").then(|| r.string().ok()).flatten();
    if name.is_none() {
        r.at = start;
    }
    name
}

fn chain(r: &mut Reader<'_>) -> SqlResult<bool> {
    let _ = r.take("work") || r.take("transaction");
    if !r.take("and") {
        return Ok(false);
    }
    let no = r.take("no");
    if r.take("chain") { Ok(!no) } else { Err(r.error()) }
}

pub(crate) fn modes(r: &mut Reader<'_>) -> SqlResult<TxnModes> {
    let mut modes = TxnModes::default();
    while r.peek().is_some() {
        if r.take_all(&["isolation", "level"]) {
            modes.is_uncommitted = r.take_all(&["read", "uncommitted"]);
            let level =
                if modes.is_uncommitted { IsolationLevel::ReadCommitted } else { level(r)? };
            modes.isolation = Some(level);
        } else if r.take_all(&["read", "only"]) {
            modes.read_only = Some(true);
        } else if r.take_all(&["read", "write"]) {
            modes.read_only = Some(false);
        } else if r.take("deferrable") {
            modes.deferrable = Some(true);
        } else if r.take_all(&["not", "deferrable"]) {
            modes.deferrable = Some(false);
        } else if let Some(as_of) = r.as_of()? {
            modes.as_of = Some(as_of);
        } else {
            return Err(r.error());
        }
        r.take_token(&Token::Comma);
    }
    Ok(modes)
}

fn level(r: &mut Reader<'_>) -> SqlResult<IsolationLevel> {
    if r.take_all(&["read", "committed"]) {
        Ok(IsolationLevel::ReadCommitted)
    } else if r.take_all(&["repeatable", "read"]) {
        Ok(IsolationLevel::RepeatableRead)
    } else if r.take("serializable") {
        Ok(IsolationLevel::Serializable)
    } else {
        Err(r.error())
    }
}
