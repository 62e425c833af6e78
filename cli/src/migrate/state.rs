//! Where a move stands. It is stored in the new database, so any machine can go on with it.

use quorate_client::queries::{identifier, literal};
use serde::{Deserialize, Serialize};

use super::SCHEMA;
use super::args::{ServerArgs, SourceArgs};
use super::error::{MigrateError, Outcome, refuse};
use super::globals::Locale;
use super::inventory::{self, Table};
use super::servers::{APPLICATION, Server, Session, Side};

/// The tables are unlogged, which keeps them out of a publication of all tables.
const CREATE: &str = "CREATE SCHEMA quorate_migrate;
    CREATE UNLOGGED TABLE quorate_migrate.state (state text NOT NULL);
    CREATE UNLOGGED TABLE quorate_migrate.steps (digest text PRIMARY KEY, object text NOT NULL,
        is_of_schema bool NOT NULL, is_skipped bool NOT NULL)";

/// The advisory lock that keeps two commands apart.
const LOCK_KEY: &str = "hashtext('quorate_migrate'), hashtext(current_database())";
/// This outlasts the lock of a command whose node has crashed, and a new leader's grace after that.
const LOCK_WAIT: &str = "45s";

/// The phases, in their order. A switch leads from `Following` through `Stopping` and `Switching`
/// to `Following` again, with the other leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// The roles and the tables are created.
    Tables,
    /// The rows are copied.
    Rows,
    /// The indexes and constraints are built.
    Indexes,
    /// The leader takes writes, and the other side applies them.
    Following,
    /// The leader may have stopped its writes. It can still take them again.
    Stopping,
    /// The other side has every change, and is about to lead.
    Switching,
    /// Nothing is replicated any more.
    Done,
}

/// The stored state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Tells the source from all other databases.
    pub source: String,
    /// The name of the move's slot, publications, subscriptions and role.
    pub name: String,
    /// Whether the source is followed, from [`Phase::Rows`] on.
    pub is_live: bool,
    /// The phase.
    pub phase: Phase,
    /// The side that takes writes.
    pub leader: Side,
    /// Whether the leader is to follow the other side after the present switch.
    pub has_way_back: bool,
    /// The subscription's count of missing rows when all rows were last found equal.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub settled_rows: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A move, with a session on each side.
pub struct Move {
    /// The options.
    pub options: ServerArgs,
    /// The session on the source.
    pub postgres: Session,
    /// The session in the new database.
    pub quorate: Session,
    /// The state.
    pub state: State,
    /// Whether no other command works on the move.
    pub is_locked: bool,
}

/// The two databases.
pub fn servers(options: &ServerArgs) -> Outcome<[Server; 2]> {
    let source = Server::parse(Side::Postgres, &options.source.url)?;
    let mut target = Server::parse(Side::Quorate, &options.to)?;
    target.target = target.target.with_certs(options.certs_dir.as_deref());
    target.target.rotate(options.first_node);
    if !target.target.names_database {
        if source.target.database == "postgres" {
            return refuse("postgres is a name of Quorate's first database; name one in --to");
        }
        target = target.with_database(&source.target.database);
    }
    Ok([source, target])
}

async fn identity(source: &mut Session) -> Outcome<String> {
    let database = "SELECT oid FROM pg_database WHERE datname = current_database()";
    let system = "SELECT system_identifier FROM pg_control_system()";
    Ok(source.column(&format!("{system}; {database}")).await?.join("/"))
}

/// A session in the new database; `None` if that does not exist.
pub async fn enter(target: &Server) -> Outcome<Option<Session>> {
    let mut first = target.with_database(quorate_gateway::DATABASE).connect().await?;
    let row =
        first.row("SELECT version() ~ 'Quorate', current_setting('is_superuser')::bool").await?;
    if !row.is_true(0) || !row.is_true(1) {
        return refuse("--to must name a Quorate cluster, and a superuser");
    }
    let name = &target.target.database;
    let known = first.column("SELECT datname FROM pg_database").await?;
    match known.contains(name) || name == "postgres" {
        true => target.connect().await.map(Some),
        false => Ok(None),
    }
}

async fn stored(quorate: &mut Session) -> Outcome<Option<State>> {
    if quorate.row("SELECT to_regclass('quorate_migrate.state')").await?.get(0).is_none() {
        return Ok(None);
    }
    let row = quorate.row("SELECT state FROM quorate_migrate.state").await?;
    serde_json::from_str(row.text(0))
        .map(Some)
        .or_else(|_| refuse(format!("{SCHEMA}.state is damaged")))
}

async fn lock(quorate: &mut Session) -> Outcome {
    if quorate.row(&format!("SELECT pg_try_advisory_lock({LOCK_KEY})")).await?.is_true(0) {
        return Ok(());
    }
    eprintln!("waiting for another command that works on this move");
    let lock = format!("SELECT pg_advisory_lock({LOCK_KEY})");
    match quorate
        .run(&format!("BEGIN; SET LOCAL lock_timeout = '{LOCK_WAIT}'; {lock}; COMMIT"))
        .await
    {
        Err(error) if error.code() == Some("55P03") => {
            refuse("another command is working on this move")
        }
        done => done,
    }
}

/// Ends the session on PostgreSQL of a command that has lost its lock, and might still act.
async fn take_source(postgres: &mut Session, name: &str) -> Outcome {
    let key = format!("hashtext('{name}') & 2147483647");
    let ending = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
         WHERE locktype = 'advisory' AND classid = 1 AND objid = ({key})::oid
             AND application_name = '{APPLICATION}'"
    );
    postgres.try_run(&ending).await?;
    let lock = format!("SELECT pg_advisory_lock(1, {key})");
    postgres.run(&format!("BEGIN; SET LOCAL lock_timeout = '10s'; {lock}; COMMIT")).await
}

/// The locked session in the new database and the state of its move, if there is one.
pub async fn find_alone(options: &ServerArgs) -> Outcome<Option<(Session, State)>> {
    let [_, target] = servers(options)?;
    let Some(mut quorate) = enter(&target).await? else { return Ok(None) };
    lock(&mut quorate).await?;
    Ok(stored(&mut quorate).await?.map(|state| (quorate, state)))
}

impl State {
    fn literal(&self) -> Outcome<String> {
        let json = serde_json::to_string(self);
        json.map(|json| literal(&json)).map_err(|error| MigrateError::Refused(error.to_string()))
    }
}

impl Move {
    /// Finds a move that has begun. With `locks`, no other command works on it meanwhile.
    pub async fn find(options: &ServerArgs, locks: bool) -> Outcome<Option<Self>> {
        let [source, target] = servers(options)?;
        let mut postgres = source.connect().await?;
        let Some(mut quorate) = enter(&target).await? else { return Ok(None) };
        if locks {
            lock(&mut quorate).await?;
        }
        let Some(state) = stored(&mut quorate).await? else { return Ok(None) };
        if state.source != identity(&mut postgres).await? {
            return refuse(format!(
                "database \"{}\" is the target of another source",
                target.target.database
            ));
        }
        if locks {
            take_source(&mut postgres, &state.name).await?;
        }
        Ok(Some(Self { options: options.clone(), postgres, quorate, state, is_locked: locks }))
    }

    /// Like [`Self::find`], for a command that needs one.
    pub async fn open(options: &ServerArgs, locks: bool) -> Outcome<Self> {
        let why = "no move into this database is under way; begin one with `copy` or `follow`";
        Self::find(options, locks).await?.map_or_else(|| refuse(why), Ok)
    }

    /// Begins a move into a new database, or into an empty one that sorts as the source does.
    pub async fn begin(options: &ServerArgs) -> Outcome<Self> {
        let [source, target] = servers(options)?;
        let mut postgres = source.connect().await?;
        let locale = Locale::read(&mut postgres).await?;
        let name = &target.target.database;
        let mut quorate = match enter(&target).await? {
            Some(session) => session,
            None => {
                let create = format!("CREATE DATABASE {} {}", identifier(name), locale.options);
                target
                    .with_database(quorate_gateway::DATABASE)
                    .connect()
                    .await?
                    .run(&create)
                    .await?;
                target.connect().await?
            }
        };
        lock(&mut quorate).await?;
        if !inventory::relations(&mut quorate, "true").await?.is_empty() {
            return refuse(format!("database \"{name}\" is not empty; name a new one in --to"));
        }
        if Locale::read(&mut quorate).await?.order != locale.order {
            return refuse(format!(
                "database \"{name}\" has another locale; name a new one in --to"
            ));
        }
        let state = State {
            source: identity(&mut postgres).await?,
            name: format!("{SCHEMA}_{}", &crate::process::random_word()[..10]),
            is_live: false,
            phase: Phase::Tables,
            leader: Side::Postgres,
            has_way_back: false,
            settled_rows: 0,
        };
        let insert = format!("INSERT INTO quorate_migrate.state VALUES ({})", state.literal()?);
        quorate.run(&format!("BEGIN; {CREATE}; {insert}; COMMIT")).await?;
        Ok(Self { options: options.clone(), postgres, quorate, state, is_locked: true })
    }

    /// Stores a new state, unless another command has changed the known one.
    pub async fn store(&mut self, new: State) -> Outcome {
        let known = self.state.literal()?;
        let wanted = new.literal()?;
        let update =
            format!("UPDATE quorate_migrate.state SET state = {wanted} WHERE state = {known}");
        if self.quorate.rows(&format!("{update} RETURNING 1")).await?.is_empty() {
            return refuse("another command has worked on this move");
        }
        self.state = new;
        Ok(())
    }

    /// Stores the phase.
    pub async fn enter(&mut self, phase: Phase) -> Outcome {
        self.store(State { phase, ..self.state.clone() }).await
    }

    /// The sessions of the leader and of the other side.
    pub fn sides(&mut self) -> [&mut Session; 2] {
        match self.state.leader {
            Side::Postgres => [&mut self.postgres, &mut self.quorate],
            Side::Quorate => [&mut self.quorate, &mut self.postgres],
        }
    }

    /// The objects of the schema that have been left out.
    pub async fn left_out(&mut self) -> Outcome<Vec<String>> {
        let query = "SELECT object FROM quorate_migrate.steps WHERE is_skipped AND is_of_schema";
        self.quorate.column(&format!("{query} ORDER BY 1")).await
    }

    /// The options for the source, which also skip those objects.
    pub async fn with_left_out(&mut self) -> Outcome<SourceArgs> {
        let mut options = self.options.source.clone();
        options.skip.extend(self.left_out().await?);
        Ok(options)
    }

    /// The tables of a side, without those that the operator has left out.
    pub async fn tables(&mut self, side: Side) -> Outcome<Vec<Table>> {
        let skipped = self.left_out().await?;
        let session = if side == Side::Postgres { &mut self.postgres } else { &mut self.quorate };
        let mut tables = inventory::tables(session).await?;
        tables.retain(|table| !skipped.contains(&format!("TABLE {}", table.label)));
        Ok(tables)
    }
}
