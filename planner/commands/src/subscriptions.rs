//! Reads the statements on subscriptions.

use std::fmt;

use quorate_catalog::names::reader::Reader;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::text::parse_bool;
use sqlparser::tokenizer::Token;

/// A connection string. It may have a password, so it is not printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Connection(pub String);

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connection")
    }
}

/// The options of a statement; `None` for one that it does not give.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// `connect`
    pub connect: Option<bool>,
    /// `create_slot`
    pub create_slot: Option<bool>,
    /// `enabled`
    pub enabled: Option<bool>,
    /// `copy_data`
    pub copy_data: Option<bool>,
    /// `refresh`
    pub refresh: Option<bool>,
    /// `disable_on_error`
    pub disable_on_error: Option<bool>,
    /// `slot_name`, which may be `NONE`.
    pub slot: Option<Option<String>>,
    /// `lsn` of `SKIP`, which may be `NONE`.
    pub skip: Option<Option<u64>>,
    /// `stop_lsn`, which may be `NONE`.
    pub stop: Option<Option<u64>>,
    /// `start_lsn`
    pub start: Option<u64>,
    /// `copy_chunk_bytes`
    pub chunk_bytes: Option<u64>,
}

/// How the list of publications changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListChange {
    /// `SET PUBLICATION`
    Set,
    /// `ADD PUBLICATION`
    Add,
    /// `DROP PUBLICATION`
    Drop,
}

/// What `ALTER SUBSCRIPTION` does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Alteration {
    /// `CONNECTION`
    Connection(Connection),
    /// A change of the publications. `REFRESH PUBLICATION` adds none.
    Publications(ListChange, Vec<String>, Options),
    /// `SET`, `SKIP`, `ENABLE` and `DISABLE`
    Options(Options),
    /// `OWNER TO`; `None` for the current role.
    Owner(Option<String>),
    /// `RENAME TO`
    Rename(String),
}

/// A statement on subscriptions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionCommand {
    /// `CREATE SUBSCRIPTION`
    Create {
        /// The name.
        name: String,
        /// The address of the publisher.
        connection: Connection,
        /// The publications.
        publications: Vec<String>,
        /// `WITH`
        options: Options,
    },
    /// `ALTER SUBSCRIPTION`
    Alter(String, Alteration),
    /// `DROP SUBSCRIPTION`
    Drop {
        /// The name.
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
    },
    /// `SHOW SUBSCRIPTIONS`
    Show,
}

/// The options that both `CREATE` and `SET` take.
const LASTING: &str = "slot_name disable_on_error start_lsn stop_lsn copy_chunk_bytes binary \
    streaming synchronous_commit two_phase origin password_required run_as_owner failover";

fn publications(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    r.expect_word("publication")?;
    let mut names = vec![r.name()?];
    while r.take_token(&Token::Comma) {
        let name = r.name()?;
        if names.contains(&name) {
            let message = format!("publication name \"{name}\" used more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        names.push(name);
    }
    Ok(names)
}

fn position(text: &str) -> SqlResult<Option<u64>> {
    let half = |digits: &str| u32::from_str_radix(digits, 16).ok().map(u64::from);
    let read = text.split_once('/').and_then(|(high, low)| Some(half(high)? << 32 | half(low)?));
    match read {
        None if text == "none" => Ok(None),
        Some(1..) => Ok(read),
        _ => {
            let message = format!("invalid WAL location (LSN): {text}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

impl Options {
    fn set(&mut self, name: &str, value: Option<&str>) -> SqlResult<()> {
        let refusal = |what| SqlError::syntax(format!("{name} requires {what}"));
        let truth = || value.map_or(Ok(true), parse_bool).map_err(|_| refusal("a Boolean value"));
        let text = || value.ok_or_else(|| refusal("a parameter"));
        match name {
            "connect" => self.connect = Some(truth()?),
            "create_slot" => self.create_slot = Some(truth()?),
            "enabled" => self.enabled = Some(truth()?),
            "copy_data" => self.copy_data = Some(truth()?),
            "refresh" => self.refresh = Some(truth()?),
            "disable_on_error" => self.disable_on_error = Some(truth()?),
            "slot_name" => self.slot = Some(Some(text()?.to_owned()).filter(|slot| slot != "none")),
            "lsn" => self.skip = Some(position(text()?)?),
            "start_lsn" => self.start = position(text()?)?,
            "stop_lsn" => self.stop = Some(position(text()?)?),
            "copy_chunk_bytes" => {
                let bytes = text()?.parse().ok().filter(|bytes| *bytes > 0);
                self.chunk_bytes = Some(bytes.ok_or_else(|| refusal("a positive integer"))?);
            }
            "two_phase" | "run_as_owner" | "failover" if truth()? => {
                return Err(SqlError::unsupported(format_args!("a subscription with {name}")));
            }
            "origin" if text()? != "any" => {
                return Err(SqlError::unsupported("a subscription that filters by origin"));
            }
            "streaming" if value == Some("parallel") => {}
            "origin" | "synchronous_commit" => drop(text()?),
            // The others choose how changes travel, and do not change the rows.
            _ => drop(truth()?),
        }
        Ok(())
    }
}

/// Options in brackets. Each of the `allowed` lists has names that are separated by blanks.
fn options(r: &mut Reader<'_>, allowed: &[&str]) -> SqlResult<Options> {
    let mut found = Options::default();
    let mut names = Vec::new();
    while r.take_token(if names.is_empty() { &Token::LParen } else { &Token::Comma }) {
        let name = r.name()?;
        let value = match r.take_token(&Token::Eq).then(|| r.peek().map(|next| &next.token)) {
            None => None,
            Some(Some(Token::Number(digits, _))) => r.advance().map(|_| digits.clone()),
            Some(_) => Some(r.string().or_else(|_| r.name())?),
        };
        if !allowed.iter().flat_map(|list| list.split(' ')).any(|known| known == name) {
            let message = format!("unrecognized subscription parameter: \"{name}\"");
            return Err(SqlError::syntax(message));
        }
        if names.contains(&name) {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
        found.set(&name, value.as_deref())?;
        names.push(name);
    }
    if !names.is_empty() && r.take_token(&Token::RParen) { Ok(found) } else { Err(r.error()) }
}

fn with_options(r: &mut Reader<'_>, allowed: &[&str]) -> SqlResult<Options> {
    if r.take("with") { options(r, allowed) } else { Ok(Options::default()) }
}

fn create(r: &mut Reader<'_>) -> SqlResult<SubscriptionCommand> {
    let name = r.name()?;
    r.expect_word("connection")?;
    let connection = Connection(r.string()?);
    let publications = publications(r)?;
    let mut options = with_options(r, &["connect create_slot enabled copy_data", LASTING])?;
    let exclusive = |first: &str, second: &str| {
        Err(SqlError::syntax(format!("{first} and {second} = true are mutually exclusive options")))
    };
    let Options { connect, slot, enabled, create_slot, copy_data, .. } = &mut options;
    let needing = [("enabled", enabled), ("create_slot", create_slot), ("copy_data", copy_data)];
    for (name, value) in needing {
        if *connect == Some(false) && value.replace(false) == Some(true) {
            return exclusive("connect = false", name);
        }
        if *slot == Some(None) && name != "copy_data" && *value != Some(false) {
            return exclusive("slot_name = NONE", name);
        }
    }
    Ok(SubscriptionCommand::Create { name, connection, publications, options })
}

fn alteration(r: &mut Reader<'_>) -> SqlResult<Alteration> {
    let switch =
        |is_on| Alteration::Options(Options { enabled: Some(is_on), ..Options::default() });
    let change = match () {
        () if r.take("connection") => return Ok(Alteration::Connection(Connection(r.string()?))),
        () if r.take("enable") => return Ok(switch(true)),
        () if r.take("disable") => return Ok(switch(false)),
        () if r.take("skip") => return Ok(Alteration::Options(options(r, &["lsn"])?)),
        () if r.take_all(&["rename", "to"]) => return Ok(Alteration::Rename(r.name()?)),
        () if r.take_all(&["owner", "to"]) => {
            let is_current = r.take("current_user") || r.take("current_role");
            return Ok(Alteration::Owner((!is_current).then(|| r.name()).transpose()?));
        }
        () if r.take_all(&["refresh", "publication"]) => {
            let options = with_options(r, &["copy_data"])?;
            return Ok(Alteration::Publications(ListChange::Add, Vec::new(), options));
        }
        () if r.take("add") => ListChange::Add,
        () if r.take("drop") => ListChange::Drop,
        () if !r.take("set") => return Err(r.error()),
        () if r.peek().is_some_and(|next| next.token == Token::LParen) => {
            return Ok(Alteration::Options(options(r, &[LASTING])?));
        }
        () => ListChange::Set,
    };
    Ok(Alteration::Publications(change, publications(r)?, with_options(r, &["refresh copy_data"])?))
}

/// The statement that begins with this word; `None` if it is about something else.
pub(crate) fn command(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<SubscriptionCommand>> {
    let command = match first {
        "show" if r.tokens.len() == 2 && r.take("subscriptions") => SubscriptionCommand::Show,
        "create" if r.take("subscription") => create(r)?,
        "alter" if r.take("subscription") => SubscriptionCommand::Alter(r.name()?, alteration(r)?),
        "drop" if r.take("subscription") => {
            let if_exists = r.take_all(&["if", "exists"]);
            let name = r.name()?;
            let _ = r.take("cascade") || r.take("restrict");
            SubscriptionCommand::Drop { name, if_exists }
        }
        _ => return Ok(None),
    };
    r.end()?;
    Ok(Some(command))
}
