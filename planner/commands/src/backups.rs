//! `BACKUP`, `RESTORE` and `SHOW BACKUPS`.

use quorate_catalog::names::Names;
use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_syntax::asof::AsOf;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

/// What a `RESTORE` does if it cannot bring something back as it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Differences {
    /// The statement fails.
    Refused,
    /// `WITH accept_differences`: the client gets a warning.
    Accepted,
}

/// What a `RESTORE` takes from a backup. The second of two names is the one after `AS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Restored {
    /// Everything.
    All,
    /// `TABLE a [AS b], …`
    Tables(Vec<(QualifiedName, Option<String>)>),
    /// `DATABASE a [AS b]`
    Database(String, Option<String>),
}

/// A command about backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupCommand {
    /// `BACKUP [TABLE a, b] INTO [LATEST IN] 'url' [WITH revision_history]`
    Backup {
        /// The tables; without any, all.
        tables: Vec<QualifiedName>,
        /// The folder of backups.
        url: String,
        /// `INTO LATEST IN 'url'`: only what was changed since the newest one there.
        changes: bool,
        /// `WITH revision_history`: also the versions before the backup's timestamp.
        history: bool,
    },
    /// `RESTORE [TABLE … | DATABASE …] FROM 'url' [AS OF SYSTEM TIME '…'] [WITH …]`
    Restore {
        /// What is restored.
        what: Restored,
        /// The folder of backups.
        url: String,
        /// The timestamp to restore; `None`: the newest backup.
        as_of: Option<AsOf>,
        /// Whether the result may differ from the backup.
        differences: Differences,
    },
    /// `SHOW BACKUPS FROM 'url'`
    Show {
        /// The folder of backups.
        url: String,
    },
}

/// Parses what follows `BACKUP`.
pub(crate) fn backup(r: &mut Reader<'_>) -> SqlResult<BackupCommand> {
    let tables = tables(r)?;
    r.expect_word("into")?;
    let changes = r.take("latest");
    if changes && !r.take("in") {
        return Err(r.error());
    }
    Ok(BackupCommand::Backup { tables, url: url(r)?, changes, history: history(r)? })
}

/// `WITH revision_history`, if that is next.
pub(crate) fn history(r: &mut Reader<'_>) -> SqlResult<bool> {
    match r.take("with") {
        true if !r.take("revision_history") => Err(r.error()),
        given => Ok(given),
    }
}

/// Parses what follows `RESTORE`.
pub(crate) fn restore(r: &mut Reader<'_>) -> SqlResult<BackupCommand> {
    let new_name = |r: &mut Reader<'_>| r.take("as").then(|| r.name()).transpose();
    let what = if r.take("database") {
        Restored::Database(r.name()?, new_name(r)?)
    } else if r.take("table") {
        let mut tables = Vec::new();
        while tables.is_empty() || r.take_token(&Token::Comma) {
            // The schema may be missing: the restore brings it back.
            let table = (Names::UNKNOWN.resolve(&r.object()?)?, new_name(r)?);
            if tables.iter().any(|known: &(_, _)| known.0 == table.0 && *known != table) {
                return Err(SqlError::syntax("a table can be restored under only one name"));
            }
            tables.push(table);
        }
        Restored::Tables(tables)
    } else {
        Restored::All
    };
    r.expect_word("from")?;
    let url = url(r)?;
    let as_of = r.as_of()?;
    let differences = match r.take("with") {
        true if !r.take("accept_differences") => return Err(r.error()),
        true => Differences::Accepted,
        false => Differences::Refused,
    };
    Ok(BackupCommand::Restore { what, url, as_of, differences })
}

/// Parses what follows `SHOW BACKUPS FROM`.
pub(crate) fn show(r: &mut Reader<'_>) -> SqlResult<BackupCommand> {
    Ok(BackupCommand::Show { url: url(r)? })
}

/// The names after `TABLE`; none if it is not there.
pub(crate) fn tables(r: &mut Reader<'_>) -> SqlResult<Vec<QualifiedName>> {
    let mut names = Vec::new();
    if !r.take("table") {
        return Ok(names);
    }
    loop {
        let name = Names::UNKNOWN.resolve(&r.object()?)?;
        if !names.contains(&name) {
            names.push(name);
        }
        if !r.take_token(&Token::Comma) {
            return Ok(names);
        }
    }
}

/// Where backups are.
pub(crate) fn url(r: &mut Reader<'_>) -> SqlResult<String> {
    let hint = "A url in quotes is expected, for instance 'file:///backups'.";
    quoted(r).map_err(|error| error.with_hint(hint))
}

/// A text in quotes.
pub(crate) fn quoted(r: &mut Reader<'_>) -> SqlResult<String> {
    let error = r.error();
    match r.advance().map(|t| &t.token) {
        Some(Token::SingleQuotedString(text)) => Ok(text.clone()),
        _ => Err(error),
    }
}
