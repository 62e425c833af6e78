//! The replication from one side to the other: a publication, a slot and a subscription, all of the
//! move's name. Every step here can be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_client::SessionKind;
use quorate_client::address::pair;
use quorate_client::queries::{Row, identifier, literal};
use quorate_gateway::replication::position::Lsn;
use tokio::time::{Instant, sleep};

use super::args::ServerArgs;
use super::error::{Outcome, refuse};
use super::inventory::Table;
use super::progress::{Progress, Unit};
use super::schema::listed;
use super::servers::{Server, Session, Side};
use super::state::Move;
use crate::output::say;

/// How often a wait looks again.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The follower has caught up if it confirms a new position within this time.
const CLOSE_BEHIND: Duration = Duration::from_secs(4);
/// A follower that makes no progress for so long, and has errors, has failed.
const STALLED: Duration = Duration::from_secs(30);

/// Keeps a password out of PostgreSQL's log and its views of statements.
const UNLOGGED: [&str; 6] = [
    "SET log_statement = none",
    "SET log_min_error_statement = panic",
    "SET log_min_duration_statement = -1",
    "SET log_transaction_sample_rate = 0",
    "SET track_activities = off",
    "SET pg_stat_statements.track_utility = off",
];

/// The replication in one direction.
pub struct Link<'m> {
    /// The name of its parts.
    pub name: String,
    /// The publisher.
    pub leader: &'m mut Session,
    /// The subscriber.
    pub follower: &'m mut Session,
}

/// A position; 0 if the text is none.
pub fn position(text: &str) -> Lsn {
    text.parse().unwrap_or_default()
}

impl Move {
    /// The replication from the present leader.
    pub fn link(&mut self) -> Link<'_> {
        let name = self.state.name.clone();
        let [leader, follower] = self.sides();
        Link { name, leader, follower }
    }

    /// The replication to the present leader.
    pub fn reverse_link(&mut self) -> Link<'_> {
        let Link { name, leader, follower } = self.link();
        Link { name, leader: follower, follower: leader }
    }
}

impl Link<'_> {
    /// Makes the publication have these tables.
    pub async fn publish(&mut self, tables: &[Table]) -> Outcome {
        let name = &self.name;
        let known = format!("SELECT true FROM pg_publication WHERE pubname = '{name}'");
        if !self.leader.row(&known).await?.is_true(0) {
            self.leader.run(&format!("CREATE PUBLICATION {name}")).await?;
        }
        let published = tables.iter().filter(|table| table.is_publishable());
        let (verb, names) = match Vec::from_iter(published.map(|table| table.sql.clone())) {
            names if !names.is_empty() => ("SET", names),
            _ => {
                let members = format!(
                    "SELECT prrelid::regclass FROM pg_publication_rel
                     JOIN pg_publication AS p ON p.oid = prpubid WHERE pubname = '{name}'"
                );
                ("DROP", self.leader.column(&members).await?)
            }
        };
        if !names.is_empty() {
            let list = names.join(", ONLY ");
            self.leader.run(&format!("ALTER PUBLICATION {name} {verb} TABLE ONLY {list}")).await?;
        }
        Ok(())
    }

    /// Makes the follower take the changes of the tables, and copy the `stale` ones anew.
    pub async fn republish(&mut self, tables: &[Table], stale: &BTreeSet<String>) -> Outcome {
        let refresh = format!("ALTER SUBSCRIPTION {} REFRESH PUBLICATION", self.name);
        let (stale, kept): (Vec<_>, Vec<_>) =
            tables.iter().cloned().partition(|table| stale.contains(&table.label));
        self.publish(&kept).await?;
        self.follower.run(&refresh).await?;
        for table in &stale {
            say!("copying {} anew", table.label);
            self.follower.run(&format!("DELETE FROM {}", table.without_children())).await?;
            if self.leader.side() == Side::Quorate {
                let Table { sql, schema, .. } = table;
                let role = &self.name;
                let grants = format!(
                    "GRANT USAGE ON SCHEMA {schema} TO {role}; GRANT SELECT ON {sql} TO {role}"
                );
                self.leader.run(&grants).await?;
            }
        }
        self.publish(tables).await?;
        self.follower.run(&refresh).await?;
        let progress = Progress::begin("copying tables", stale.len() as u64, Unit::Objects);
        let began = Instant::now();
        loop {
            match self.unfollowed(tables).await?.len() {
                0 => return Ok(()),
                left => progress.set(stale.len().saturating_sub(left) as u64),
            }
            self.check_follower(began.elapsed()).await?;
            sleep(POLL_INTERVAL * 5).await;
        }
    }

    /// Whether the subscription exists.
    pub async fn is_subscribed(&mut self) -> Outcome<bool> {
        let query = format!("SELECT true FROM pg_subscription WHERE subname = '{}'", self.name);
        Ok(self.follower.row(&query).await?.is_true(0))
    }

    /// How the follower reaches the leader. PostgreSQL shows a subscription's password to its
    /// superusers, so it gets a role of its own, which can only follow this database.
    async fn address(&mut self, options: &ServerArgs) -> Outcome<String> {
        let side = self.leader.side();
        let given =
            if side == Side::Postgres { &options.source_address } else { &options.target_address };
        let known = self.leader.server.target.clone();
        let parsed = given.as_deref().map(|address| Server::parse(side, address)).transpose()?;
        let mut target = parsed.map_or(known.clone(), |server| server.target);
        target.database.clone_from(&known.database);
        // A switch makes the leader read-only, and the follower still needs its last changes.
        target.session_kind = match (side, target.session_kind) {
            (Side::Postgres, SessionKind::ReadWrite) => SessionKind::Primary,
            (Side::Postgres, kind) => kind,
            (Side::Quorate, _) => SessionKind::Any,
        };
        if side == Side::Postgres {
            let password = target.password.take().or_else(|| known.first_password());
            let password = password.map(|bytes| pair("password", &String::from_utf8_lossy(&bytes)));
            target.user = if target.names_user { target.user } else { known.user };
            return Ok(format!("{} {}", target.conninfo(true), password.unwrap_or_default()));
        }
        let role = self.name.clone();
        let password = crate::process::random_word();
        self.drop_role_on(side).await?;
        let create = format!(
            "CREATE ROLE {role} LOGIN REPLICATION BYPASSRLS PASSWORD '{password}';
             GRANT CONNECT ON DATABASE {} TO {role}",
            identifier(&known.database),
        );
        self.leader.run(&create).await?;
        let database = literal(&self.leader.server.target.database);
        self.leader
            .run(&format!("ALTER ROLE {role} SET quorate.only_database = {database}"))
            .await?;
        target.user.clone_from(&self.name);
        // Without the authority's file, the password proves that the server is the right one.
        let binding = if options.certs_dir.is_some() { " channel_binding=require" } else { "" };
        Ok(format!("{}{binding} password={password}", target.conninfo(given.is_some())))
    }

    /// Drops the role with which PostgreSQL follows, on the side that has it.
    pub async fn drop_role_on(&mut self, side: Side) -> Outcome {
        let session =
            if self.leader.side() == side { &mut *self.leader } else { &mut *self.follower };
        let role = &self.name;
        if session
            .row(&format!("SELECT true FROM pg_roles WHERE rolname = '{role}'"))
            .await?
            .is_true(0)
        {
            session.run(&format!("DROP OWNED BY {role}; DROP ROLE {role}")).await?;
        }
        Ok(())
    }

    /// Creates the subscription, with some options of `WITH`.
    pub async fn subscribe(&mut self, options: &ServerArgs, with: &str) -> Outcome {
        let address = literal(self.address(options).await?.trim());
        let mut session = self.follower.server.connect().await?;
        let mut with = with.to_owned();
        if session.side() == Side::Postgres {
            for statement in UNLOGGED {
                session.try_run(statement).await?;
            }
            // A table's owner cannot write through a policy that is forced on it.
            let is_forced =
                session.row("SELECT bool_or(relforcerowsecurity) FROM pg_class").await?;
            if is_forced.is_true(0) && session.wire.major_version() >= 16 {
                with += ", run_as_owner = true";
            }
        }
        let name = &self.name;
        let create = format!(
            "CREATE SUBSCRIPTION {name} CONNECTION {address} PUBLICATION {name} WITH ({with})"
        );
        match session.run(&create).await {
            Err(error)
                if matches!(error.code(), Some("08001" | "08006"))
                    && session.row("SELECT 1").await.is_ok() =>
            {
                let flag = if session.side() == Side::Postgres { "target" } else { "source" };
                refuse(format!(
                    "{error}. If the servers reach each other by other addresses, \
                     give --{flag}-address."
                ))
            }
            Err(error) if error.code() == Some("42501") && session.side() == Side::Postgres => {
                refuse(format!("{error}. Connect as a superuser, or pass --no-way-back."))
            }
            done => done,
        }
    }

    /// Lets the follower follow an empty publication for a moment, which tries its connection, its
    /// workers and the slot.
    pub async fn rehearse(&mut self, options: &ServerArgs) -> Outcome {
        self.publish(&[]).await?;
        self.create_slot().await?;
        self.subscribe(options, "create_slot = false, copy_data = false").await?;
        self.wait_for_present().await?;
        self.remove().await
    }

    /// Drops the subscription, and leaves its slot.
    pub async fn unsubscribe(&mut self) -> Outcome {
        if self.is_subscribed().await? {
            let name = &self.name;
            self.follower.run(&format!("ALTER SUBSCRIPTION {name} DISABLE")).await?;
            self.follower.run(&format!("ALTER SUBSCRIPTION {name} SET (slot_name = NONE)")).await?;
            self.follower.run(&format!("DROP SUBSCRIPTION {name}")).await?;
        }
        Ok(())
    }

    async fn slot(&mut self) -> Outcome<Option<Row>> {
        let columns = "confirmed_flush_lsn, active_pid";
        let query =
            format!("SELECT {columns} FROM pg_replication_slots WHERE slot_name = '{}'", self.name);
        Ok(self.leader.rows(&query).await?.pop())
    }

    /// Creates the slot.
    pub async fn create_slot(&mut self) -> Outcome {
        let call = format!("pg_create_logical_replication_slot('{}', 'pgoutput')", self.name);
        self.leader.run(&format!("SELECT {call}")).await
    }

    /// Leaves out all that the leader has committed so far.
    pub async fn skip_to_present(&mut self) -> Outcome {
        let name = &self.name;
        if self.leader.side() == Side::Quorate {
            let advance =
                format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())");
            return self.leader.run(&advance).await;
        }
        // PostgreSQL forgets the advance of a slot in a crash.
        let present = self.leader.row("SELECT pg_current_wal_flush_lsn()").await?;
        let start = literal(present.text(0));
        self.follower.run(&format!("ALTER SUBSCRIPTION {name} SET (start_lsn = {start})")).await
    }

    /// Drops the slot, if it exists.
    pub async fn drop_slot(&mut self) -> Outcome {
        while let Some(slot) = self.slot().await? {
            let sql = match slot.get(1) {
                Some(process) => format!("SELECT pg_terminate_backend({process}), pg_sleep(0.1)"),
                None => format!("SELECT pg_drop_replication_slot('{}')", self.name),
            };
            self.leader.run(&sql).await?;
        }
        Ok(())
    }

    /// Drops the subscription, the slot and the publication.
    pub async fn remove(&mut self) -> Outcome {
        self.unsubscribe().await?;
        self.drop_slot().await?;
        self.leader.run(&format!("DROP PUBLICATION IF EXISTS {}", self.name)).await
    }

    /// The position before which the follower has stored every change.
    pub async fn confirmed(&mut self) -> Outcome<Lsn> {
        let gone = format!("the slot {} is gone from {}", self.name, self.leader.side());
        self.slot().await?.map_or_else(|| refuse(gone), |slot| Ok(position(slot.text(0))))
    }

    /// Quorate's row of `SHOW SUBSCRIPTIONS`: state, tables left to copy, bytes copied, position,
    /// error.
    ///
    /// # Errors
    /// Also if the subscription stands at an error that will not pass.
    pub async fn subscription(&mut self) -> Outcome<Row> {
        let query = format!(
            "SELECT state, tables - tables_copied, bytes_copied, position, error
             FROM (SHOW SUBSCRIPTIONS) AS s WHERE name = '{}'",
            self.name
        );
        let row = self.follower.row(&query).await?;
        match row.text(0) {
            "" => refuse(format!("the subscription {} is gone from Quorate", self.name)),
            "failed" | "disabled" => refuse(format!(
                "the subscription has stopped: {}",
                row.get(4).unwrap_or("it is disabled")
            )),
            _ => Ok(row),
        }
    }

    /// The changes that Quorate's subscription has found no row for. PostgreSQL counts none.
    pub async fn missing_rows(&mut self) -> Outcome<u64> {
        if self.follower.side() == Side::Postgres {
            return Ok(0);
        }
        let all = "SELECT missing_rows FROM (SHOW SUBSCRIPTIONS) AS s";
        Ok(self.follower.row(&format!("{all} WHERE name = '{}'", self.name)).await?.count(0))
    }

    /// Sets the position at which Quorate's subscription pauses.
    pub async fn stop_at(&mut self, stop: Option<Lsn>) -> Outcome {
        let stop = stop.map_or(String::from("NONE"), |stop| format!("'{stop}'"));
        self.follower
            .run(&format!("ALTER SUBSCRIPTION {} SET (stop_lsn = {stop})", self.name))
            .await
    }

    /// Lets Quorate apply exactly the changes before a position.
    pub async fn pause_at(&mut self, stop: Lsn) -> Outcome {
        self.stop_at(Some(stop)).await?;
        while position(self.subscription().await?.text(3)) < stop {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Lets the subscription run, and try again at once if it has failed.
    pub async fn resume(&mut self) -> Outcome {
        if self.follower.side() == Side::Quorate {
            self.stop_at(None).await?;
        }
        self.follower.run(&format!("ALTER SUBSCRIPTION {} ENABLE", self.name)).await
    }

    /// The tables whose changes the follower does not take.
    pub async fn unfollowed(&mut self, tables: &[Table]) -> Outcome<BTreeSet<String>> {
        let name = &self.name;
        let ready = format!(
            "SELECT n.nspname || '.' || c.relname FROM pg_subscription_rel AS r
             JOIN pg_subscription AS s ON s.oid = r.srsubid AND s.subname = '{name}'
             JOIN pg_class AS c ON c.oid = r.srrelid
             JOIN pg_namespace AS n ON n.oid = c.relnamespace
             WHERE r.srsubstate = 'r'"
        );
        let sent = format!(
            "SELECT schemaname || '.' || tablename FROM pg_publication_tables
             WHERE pubname = '{name}'"
        );
        let ready = BTreeSet::from_iter(self.follower.column(&ready).await?);
        let sent = BTreeSet::from_iter(self.leader.column(&sent).await?);
        let labels =
            tables.iter().filter(|table| table.is_publishable()).map(|table| &*table.label);
        let lacking = labels.filter(|label| !ready.contains(*label) || !sent.contains(*label));
        Ok(lacking.map(str::to_owned).collect())
    }

    /// Checks that the follower takes the changes of all tables.
    pub async fn check_subscribed(&mut self, tables: &[Table]) -> Outcome {
        match listed(self.unfollowed(tables).await?.iter().map(String::as_str)) {
            missing if missing.is_empty() => Ok(()),
            missing => refuse(format!(
                "{} does not follow these tables yet: {missing}. For new ones, \
                 run `follow --accept-schema`.",
                self.follower.side()
            )),
        }
    }

    /// Waits until the follower has stored all that the leader has committed until now.
    pub async fn wait_for_present(&mut self) -> Outcome {
        let present = position(self.leader.row("SELECT pg_current_wal_lsn()").await?.text(0));
        let first = self.confirmed().await?;
        let progress =
            Progress::begin("catching up", present.0.saturating_sub(first.0), Unit::Share);
        let mut confirmed = first;
        let mut moved_at = Instant::now();
        while confirmed < present {
            sleep(POLL_INTERVAL).await;
            let before = std::mem::replace(&mut confirmed, self.confirmed().await?);
            progress.set(confirmed.0.saturating_sub(first.0));
            if confirmed > before {
                moved_at = Instant::now();
            } else if moved_at.elapsed() > CLOSE_BEHIND {
                self.check_follower(moved_at.elapsed()).await?;
                sleep(POLL_INTERVAL * 5).await;
            }
        }
        Ok(())
    }

    /// Checks why a follower has made no progress for some time.
    async fn check_follower(&mut self, stalled: Duration) -> Outcome {
        let why = match self.follower.side() {
            Side::Quorate => self.subscription().await?.get(4).map(str::to_owned),
            Side::Postgres => {
                let query =
                    format!("SELECT pid FROM pg_stat_subscription WHERE subname = '{}'", self.name);
                let has_worker = self.follower.row(&query).await?.get(0).is_some();
                (!has_worker)
                    .then(|| String::from("its log says why the subscription's worker ends"))
            }
        };
        match why.filter(|_| stalled > STALLED) {
            Some(why) => refuse(format!("{} does not follow: {why}", self.follower.side())),
            None => Ok(()),
        }
    }

    /// Waits until the follower is at most a few seconds behind, and returns how far.
    pub async fn catch_up(&mut self) -> Outcome<Duration> {
        let mut before = Duration::MAX;
        loop {
            let began = Instant::now();
            self.wait_for_present().await?;
            let took = began.elapsed();
            if took < CLOSE_BEHIND {
                return Ok(took);
            }
            if std::mem::replace(&mut before, took) < took {
                let behind = super::progress::duration(took.as_secs_f64());
                eprintln!("{} is {behind} behind, and not gaining", self.follower.side());
            }
        }
    }
}
