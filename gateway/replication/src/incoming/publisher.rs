//! A subscriber's connection to its publisher, which is PostgreSQL or Quorate.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_client::queries::{Row, TRANSFER_SETTINGS, identifier, literal};
use quorate_client::{ClientError, Target, Wire};
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_services::subscriptions::Definition;

use super::messages::violation;
use crate::position::Lsn;

/// A publisher that has been silent for so long counts as lost.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);

/// A table of the publications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The columns that are sent.
    pub columns: Vec<String>,
    /// The conditions of which a row must meet one; `None` for all rows.
    filters: Option<Vec<String>>,
    is_partitioned: bool,
}

/// A session on the publisher.
pub struct Publisher {
    /// The connection.
    pub wire: Wire,
}

/// A failure of the publisher as an SQL error.
pub fn failure(error: ClientError) -> SqlError {
    let state = match &error {
        ClientError::Address(_) => SqlState::SYNTAX_ERROR,
        ClientError::Server(message) if !message.code.starts_with("57P") => {
            SqlState::parse(&message.code)
                .filter(|_| message.code != "08006")
                .unwrap_or(unreachable())
        }
        _ => unreachable(),
    };
    SqlError::new(state, format!("publisher: {error}"))
}

/// `08001`. A session ends at `08006`, which stands for its own connection.
pub fn unreachable() -> SqlState {
    SqlState::parse("08001").unwrap_or(SqlState::CONNECTION_FAILURE)
}

/// The error for a publisher that has stopped answering.
pub fn silent() -> SqlError {
    SqlError::new(unreachable(), format!("publisher: no answer for {} s", SILENCE_MAX.as_secs()))
}

/// The error for a publisher that has ended its stream.
pub fn ended() -> SqlError {
    SqlError::new(unreachable(), "publisher: the stream has ended")
}

/// The name of a table in SQL.
pub fn quoted(name: &QualifiedName) -> String {
    format!("{}.{}", identifier(name.schema()), identifier(name.local()))
}

/// Names in SQL, separated by commas.
pub fn name_list(names: &[String]) -> String {
    Vec::from_iter(names.iter().map(|name| identifier(name))).join(", ")
}

fn position_in(row: &Row, column: usize) -> SqlResult<Lsn> {
    row.text(column).parse().map_err(|()| violation("a slot without a position"))
}

impl Published {
    /// The statement that reads the published rows.
    pub fn copy_statement(&self, name: &QualifiedName) -> String {
        let only = if self.is_partitioned { "" } else { "ONLY " };
        let filter = self.filters.as_ref().map(|all| format!(" WHERE ({})", all.join(") OR (")));
        let columns = name_list(&self.columns);
        let table = quoted(name);
        format!(
            "COPY (SELECT {columns} FROM {only}{table}{}) TO STDOUT",
            filter.unwrap_or_default()
        )
    }
}

impl Publisher {
    /// Opens a replication connection, or an ordinary one.
    pub async fn connect(definition: &Definition, replicates: bool) -> SqlResult<Self> {
        let mut target = Target::parse(&definition.connection).map_err(failure)?;
        if let Some(password) = &definition.password {
            target.password = Some(password.0.clone().into_bytes());
        }
        target = target.with_default("application_name", &definition.name);
        if replicates {
            target = target.with_default("replication", "database");
        }
        let mut publisher = Self { wire: Wire::connect_alone(&target).await.map_err(failure)? };
        publisher.ask(TRANSFER_SETTINGS).await?;
        Ok(publisher)
    }

    /// Runs statements that should be quick.
    pub async fn ask(&mut self, sql: &str) -> SqlResult<Vec<Row>> {
        runtime::within(SILENCE_MAX, self.wire.rows(sql)).await.ok_or_else(silent)?.map_err(failure)
    }

    /// The names in a list that no publication has.
    pub async fn missing(&mut self, publications: &[String]) -> SqlResult<Vec<String>> {
        let known = self.ask("SELECT pubname FROM pg_catalog.pg_publication").await?;
        let is_missing = |name: &&String| known.iter().all(|row| row.text(0) != *name);
        Ok(publications.iter().filter(is_missing).cloned().collect())
    }

    /// The tables of some publications. A partition is left out if a table above it is there.
    pub async fn tables(
        &mut self,
        publications: &[String],
    ) -> SqlResult<BTreeMap<QualifiedName, Published>> {
        let names = Vec::from_iter(publications.iter().map(|name| literal(name))).join(", ");
        let (filter, is_sent) = match self.wire.major_version() {
            ..12 => ("NULL", "true"),
            12..15 => ("NULL", "a.attgenerated = ''"),
            15..18 => ("p.rowfilter", "a.attgenerated = '' AND a.attname = ANY (p.attnames)"),
            18.. => ("p.rowfilter", "a.attname = ANY (p.attnames)"),
        };
        let rows = self
            .ask(&format!(
                "SELECT p.schemaname, p.tablename, p.pubname, {filter}, c.relkind = 'p', c.oid,
                 a.attname
             FROM pg_catalog.pg_publication_tables AS p
             JOIN pg_catalog.pg_namespace AS n ON n.nspname = p.schemaname
             JOIN pg_catalog.pg_class AS c ON c.relnamespace = n.oid AND c.relname = p.tablename
             LEFT JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0
                 AND NOT a.attisdropped AND {is_sent}
             WHERE p.pubname IN ({names}) ORDER BY c.oid, p.pubname, a.attnum"
            ))
            .await?;
        let links = "SELECT inhrelid, inhparent FROM pg_catalog.pg_inherits
            JOIN pg_catalog.pg_class AS c ON c.oid = inhrelid WHERE c.relispartition";
        let links = self.ask(links).await?;
        let parents = BTreeMap::from_iter(links.iter().map(|row| (row.text(0), row.text(1))));
        let oids = std::collections::BTreeSet::from_iter(rows.iter().map(|row| row.text(5)));
        let mut tables = BTreeMap::<_, Published>::new();
        for columns in rows.chunk_by(|one, next| one.0[..3] == next.0[..3]) {
            let row = &columns[0];
            let above = std::iter::successors(parents.get(row.text(5)), |oid| parents.get(*oid));
            if above.take(parents.len()).any(|oid| oids.contains(oid)) {
                continue;
            }
            let name = QualifiedName::new(row.text(0), row.text(1));
            let columns = Vec::from_iter(columns.iter().filter_map(|of| Some(of.get(6)?.into())));
            let filters = Some(Vec::new());
            let is_partitioned = row.is_true(4);
            let new = Published { columns: columns.clone(), filters, is_partitioned };
            let table = tables.entry(name.clone()).or_insert(new);
            if table.columns != columns {
                let what = format_args!("different column lists for table \"{}\"", name.dotted());
                return Err(SqlError::unsupported(what));
            }
            match (&mut table.filters, row.get(3)) {
                (Some(filters), Some(filter)) => filters.push(filter.to_owned()),
                (filters, _) => *filters = None,
            }
        }
        Ok(tables)
    }

    /// Creates a lasting slot. PostgreSQL first waits for its open transactions.
    pub async fn create_slot(&mut self, slot: &str) -> SqlResult<Lsn> {
        let slot = identifier(slot);
        let command = format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput NOEXPORT_SNAPSHOT");
        position_in(&self.wire.row(&command).await.map_err(failure)?, 1)
    }

    /// A snapshot, which lasts until this session's next command, and the position before which
    /// it has all commits.
    pub async fn export_snapshot(&mut self) -> SqlResult<(String, Lsn)> {
        let slot = format!("quorate_copy_{:x}", runtime::random_u128() as u64);
        let command =
            format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
        let row = self.wire.row(&command).await.map_err(failure)?;
        Ok((row.text(2).to_owned(), position_in(&row, 1)?))
    }

    /// The confirmed position of a slot, if it exists. Ends the session `stale` of an earlier
    /// worker if that still has the slot.
    pub async fn free_slot(&mut self, slot: &str, stale: Option<i32>) -> SqlResult<Option<Lsn>> {
        let query = format!(
            "SELECT confirmed_flush_lsn, active_pid FROM pg_catalog.pg_replication_slots \
             WHERE slot_name = {}",
            literal(slot)
        );
        let Some(row) = self.ask(&query).await?.pop() else { return Ok(None) };
        if let Some(process) = stale.filter(|process| process.to_string() == row.text(1)) {
            // Without the right to do so, the publisher's own timeout ends it.
            let _ = self.ask(&format!("SELECT pg_catalog.pg_terminate_backend({process})")).await;
        }
        position_in(&row, 0).map(Some)
    }

    /// The position that the publisher has reached.
    pub async fn present(&mut self) -> SqlResult<Lsn> {
        position_in(&self.ask("IDENTIFY_SYSTEM").await?.pop().unwrap_or_default(), 2)
    }

    /// Drops a slot as soon as it is free.
    pub async fn drop_slot(&mut self, slot: &str) -> SqlResult<()> {
        self.ask(&format!("DROP_REPLICATION_SLOT {} WAIT", identifier(slot))).await.map(drop)
    }

    /// Begins the stream of a slot.
    pub async fn start(&mut self, slot: &str, from: Lsn, publications: &[String]) -> SqlResult<()> {
        let command = format!(
            "START_REPLICATION SLOT {} LOGICAL {from} (proto_version '1', publication_names {})",
            identifier(slot),
            literal(&name_list(publications))
        );
        let begun = runtime::within(SILENCE_MAX, self.wire.begin_copy(&command)).await;
        begun.ok_or_else(silent)?.map_err(failure)
    }
}
