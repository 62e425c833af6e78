//! The two servers of a move, and sessions on them.

use std::collections::BTreeMap;
use std::ffi::OsString;

use quorate_client::address::split_password;
use quorate_client::queries::{Row, TRANSFER_SETTINGS, literal};
use quorate_client::{ClientError, SessionKind, Target, Wire};
use serde::{Deserialize, Serialize};

use super::SCHEMA;
use super::error::{MigrateError, Outcome, refuse};
use super::inventory::Table;

/// The `application_name` of our sessions, which a cutover does not end.
pub const APPLICATION: &str = "quorate migrate";
/// The variable that holds the passwords which were taken off the command line, by their address.
const PASSWORDS: &str = "QUORATE_MIGRATE_PASSWORDS";

/// A side of the move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The source.
    Postgres,
    /// The target.
    Quorate,
}

/// A database to connect to.
#[derive(Debug, Clone)]
pub struct Server {
    /// Which side it is.
    pub side: Side,
    /// The address and the credentials.
    pub target: Target,
}

/// A session whose errors name its side.
pub struct Session {
    /// The database.
    pub server: Server,
    /// The connection.
    pub wire: Wire,
}

/// Runs this command again without the passwords in its arguments, which every user of the machine
/// can see. Returns only if there are none, or if that fails.
pub fn hide_passwords() -> std::io::Result<()> {
    let mut passwords = BTreeMap::new();
    let mut hide = |argument: OsString| {
        let Some(text) = argument.to_str() else { return argument };
        let flag = text.find('=').filter(|_| text.starts_with("--")).map_or(0, |at| at + 1);
        let Ok((address, Some(password))) = split_password(&text[flag..]) else { return argument };
        let hidden = format!("{}{address}", &text[..flag]);
        passwords.insert(address, password);
        hidden.into()
    };
    let arguments = Vec::from_iter(std::env::args_os().skip(1).map(&mut hide));
    match passwords.is_empty() {
        true => Ok(()),
        false => Err(crate::process::restart_as(
            arguments,
            (PASSWORDS, &serde_json::to_string(&passwords)?),
        )),
    }
}

impl std::fmt::Display for Side {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Postgres => "PostgreSQL",
            Self::Quorate => "Quorate",
        })
    }
}

impl Side {
    /// The other side.
    pub fn other(self) -> Self {
        match self {
            Self::Postgres => Self::Quorate,
            Self::Quorate => Self::Postgres,
        }
    }

    /// An error of this side.
    pub fn failed(self, error: ClientError) -> MigrateError {
        MigrateError::Server { place: self.to_string(), error }
    }
}

impl Server {
    /// Reads an address.
    pub fn parse(side: Side, address: &str) -> Outcome<Self> {
        let target = Target::parse(address).map_err(|error| side.failed(error))?;
        let mut target = target.with_default("application_name", APPLICATION).with_password_file();
        let hidden = std::env::var(PASSWORDS).unwrap_or_default();
        let mut hidden: BTreeMap<String, String> =
            serde_json::from_str(&hidden).unwrap_or_default();
        target.password = hidden.remove(address).map(String::into_bytes).or(target.password);
        Ok(Self { side, target })
    }

    /// Another database of the same server.
    pub fn with_database(&self, database: &str) -> Self {
        let mut other = self.clone();
        database.clone_into(&mut other.target.database);
        other
    }

    /// A session on a primary that counts as read-write although the move has made it read-only.
    async fn closed_by_move(&self) -> Option<Wire> {
        let query = format!("SELECT true FROM pg_catalog.pg_namespace WHERE nspname = '{SCHEMA}'");
        for mut target in self.target.each_server() {
            target.session_kind = SessionKind::Primary;
            if let Ok(mut wire) = Wire::connect_alone(&target).await
                && wire.row(&query).await.is_ok_and(|row| row.is_true(0))
            {
                return Some(wire);
            }
        }
        None
    }

    /// Opens a session with the settings that the application would have. The further sessions of
    /// its server reach the same PostgreSQL, since another of the address may have other rows.
    pub async fn connect_plainly(&self) -> Outcome<Session> {
        let connected = match Wire::connect_alone(&self.target).await {
            Err(error) if self.target.session_kind == SessionKind::ReadWrite => {
                self.closed_by_move().await.ok_or(error)
            }
            connected => connected,
        };
        let wire = connected.map_err(|error| self.side.failed(error))?;
        let target = match self.side {
            Side::Postgres => self.target.only_at(&wire),
            Side::Quorate => self.target.clone(),
        };
        Ok(Session { server: Self { side: self.side, target }, wire })
    }

    /// Opens a session in which both sides write values alike, and no trigger fires.
    pub async fn connect(&self) -> Outcome<Session> {
        let mut session = self.connect_plainly().await?;
        session.run(TRANSFER_SETTINGS).await?;
        let name = literal(APPLICATION);
        session.run(&format!("SET application_name = {name}; SET role = none")).await?;
        session.run("SET default_transaction_isolation = 'read committed'").await?;
        // Only a superuser may. Another role can still copy.
        session.try_run("SET session_replication_role = replica").await?;
        Ok(session)
    }

    /// Opens a session in Quorate that has the rights of one role, whatever code it runs.
    async fn connect_as(&self, role: &str) -> Outcome<Session> {
        let target = self.target.clone().with_default("quorate.load_as", role);
        let mut session = Self { target, side: self.side }.connect_plainly().await?;
        if session.row("SELECT current_user").await?.text(0) != role {
            return refuse(format!("Quorate cannot load as the role {role}; upgrade its nodes"));
        }
        let usual = session.row("SHOW search_path").await?;
        session.run(TRANSFER_SETTINGS).await?;
        session.run("SET default_transaction_isolation = 'read committed'").await?;
        // Checks and generated columns may call routines that rely on the usual search path.
        let parts = ["pg_catalog", usual.text(0), "public"].into_iter().filter(|of| !of.is_empty());
        let path = literal(&Vec::from_iter(parts).join(", "));
        session.run(&format!("SELECT set_config('search_path', {path}, false)")).await?;
        Ok(session)
    }

    /// Opens a session that reads an exported snapshot.
    pub async fn connect_at(&self, snapshot: &str) -> Outcome<Session> {
        let mut session = self.connect().await?;
        session.run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        session.run(&format!("SET TRANSACTION SNAPSHOT {}", literal(snapshot))).await?;
        Ok(session)
    }

    /// Opens a session that holds the present snapshot, and returns the snapshot's name.
    pub async fn export_snapshot(&self) -> Outcome<(Session, String)> {
        let mut session = self.connect().await?;
        session.run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        let name = session.row("SELECT pg_export_snapshot()").await?.text(0).to_owned();
        Ok((session, name))
    }
}

impl Session {
    /// Which side the session is on.
    pub fn side(&self) -> Side {
        self.server.side
    }

    /// Opens a session that writes one table. In Quorate it has only the rights of the table's
    /// owner, because the checks, generated columns and triggers are that role's code.
    pub async fn writer_of(&mut self, table: &Table) -> Outcome<Self> {
        if self.side() == Side::Postgres {
            return self.server.connect().await;
        }
        let name = literal(&table.sql);
        let query =
            format!("SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = {name}::regclass");
        let owner = self.row(&query).await?;
        self.server.connect_as(owner.text(0)).await
    }

    /// Runs statements, and returns the rows of all.
    pub async fn rows(&mut self, sql: &str) -> Outcome<Vec<Row>> {
        self.wire.rows(sql).await.map_err(|error| self.server.side.failed(error))
    }

    /// Runs statements, and returns the first row. Without one, all columns are NULL.
    pub async fn row(&mut self, sql: &str) -> Outcome<Row> {
        Ok(self.rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// The first column of a query.
    pub async fn column(&mut self, sql: &str) -> Outcome<Vec<String>> {
        Ok(self.rows(sql).await?.iter().map(|row| row.text(0).to_owned()).collect())
    }

    /// Runs statements for their effect.
    pub async fn run(&mut self, sql: &str) -> Outcome {
        self.rows(sql).await.map(drop)
    }

    /// Runs statements; `None` if the role lacks the right to.
    pub async fn try_run(&mut self, sql: &str) -> Outcome<Option<Vec<Row>>> {
        match self.rows(sql).await {
            Err(error) if error.code() == Some("42501") => Ok(None),
            rows => rows.map(Some),
        }
    }

    /// Sends a `COPY TO STDOUT`.
    pub async fn begin_reading(&mut self, sql: &str) -> Outcome {
        self.wire.query(sql).await.map_err(|error| self.server.side.failed(error))
    }

    /// The next line of the `COPY`.
    pub async fn line(&mut self) -> Outcome<Option<bytes::Bytes>> {
        self.wire.copied().await.map_err(|error| self.server.side.failed(error))
    }
}
