//! Compares logical replication with PostgreSQL's, in both directions.
//!
//! Each [drawn](drawing) transaction runs on two publishers. PostgreSQL's subscriber of PostgreSQL
//! is the reference. PostgreSQL's subscriber of Quorate, and Quorate's of PostgreSQL, must then
//! have the same rows. Subscribers have a column `own` that no publisher has.
//!
//! After each transaction the subscribers get the published rows again, as an operator would see
//! to after a change of the schema. A scenario ends early if its reference stops at an error.

pub mod drawing;

use std::collections::BTreeMap;
use std::time::Duration;

use drawing::{COLUMNS, Drawing, TABLES};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::bank::{connect, sqlstate};
use crate::process::wait_until_async;
use crate::wire::Url;

const PATIENCE: Duration = Duration::from_secs(120);
const TRANSACTIONS_PER_SCENARIO: usize = 30;
const SUBSCRIBERS: [&str; 3] =
    ["PostgreSQL after PostgreSQL", "PostgreSQL after Quorate", "Quorate after PostgreSQL"];
const SUBSCRIBER_COLUMNS: &str = ", x int, own int";

/// What some scenarios have shown.
#[derive(Debug, Default)]
pub struct Report {
    /// The transactions after which the subscribers were compared.
    pub compared: usize,
    /// The transactions at which the reference has stopped.
    pub stopped: usize,
    /// The transactions that Quorate has refused with `0A000`, by its message.
    pub refused: BTreeMap<String, usize>,
    /// The differences, each with its seed and its statements.
    pub differences: Vec<String>,
}

/// A database of one of the servers.
struct Side {
    client: Client,
    /// The address for a subscription.
    address: String,
}

impl Side {
    async fn create(server: &str, name: &str) -> Self {
        let first = connect(server).await.expect("the server answers");
        first.batch_execute(&format!("CREATE DATABASE {name}")).await.expect("a database");
        let Url { user, port, .. } = Url::parse(server).expect("a URL");
        let address = format!("host=127.0.0.1 port={port} user={user} dbname={name}");
        let side = Self { client: connect(&address).await.expect("it answers"), address };
        side.run("CREATE TABLE mark (id int PRIMARY KEY)").await;
        side
    }

    async fn rows(&self, sql: &str) -> Vec<String> {
        let answers = self.client.simple_query(sql).await;
        let row = |answer| match answer {
            SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or_default().to_owned()),
            _ => None,
        };
        answers
            .unwrap_or_else(|error| panic!("{sql}: {error:?}"))
            .into_iter()
            .filter_map(row)
            .collect()
    }

    async fn run(&self, sql: &str) {
        self.rows(sql).await;
    }

    async fn holds(&self, condition: &str) -> bool {
        self.rows(&format!("SELECT {condition}")).await == ["t"]
    }

    /// Waits until a subscriber meets a condition. Returns false if it stops at an error first.
    async fn reaches(&self, subscription: &str, condition: &str) -> bool {
        let stands =
            format!("NOT subenabled FROM pg_subscription WHERE subname = '{subscription}'");
        let is_over = async || self.holds(condition).await || self.holds(&stands).await;
        wait_until_async(condition, PATIENCE, is_over).await;
        self.holds(condition).await
    }

    async fn content(&self) -> Vec<String> {
        let of = |table| format!("SELECT '{table}' || t::text FROM {table} AS t");
        let mut rows = self.rows(&TABLES.map(of).join(" UNION ALL ")).await;
        rows.sort();
        rows
    }
}

/// The publishers and the subscribers.
pub struct Sides {
    /// PostgreSQL, then Quorate.
    publishers: [Side; 2],
    /// As in [`SUBSCRIBERS`].
    subscribers: [Side; 3],
    /// The number of the last mark.
    mark: usize,
}

/// Why a scenario ends early.
enum End {
    ReferenceStopped,
    Difference(String),
}

impl Sides {
    /// Creates the databases on a server of each kind.
    pub async fn create(postgres: &str, quorate: &str) -> Self {
        let publishers =
            [Side::create(postgres, "publisher").await, Side::create(quorate, "publisher").await];
        for publisher in &publishers {
            publisher.run("CREATE PUBLICATION marks FOR TABLE mark").await;
        }
        let subscribers = [
            Side::create(postgres, "reference").await,
            Side::create(postgres, "subscriber").await,
            Side::create(quorate, "subscriber").await,
        ];
        Self { publishers, subscribers, mark: 0 }
    }

    /// Each subscriber with the name of its subscription and its publisher.
    fn links(&self) -> impl Iterator<Item = (&Side, String, &Side)> {
        let all = self.subscribers.iter().enumerate();
        all.map(|(place, side)| (side, format!("s{place}"), &self.publishers[place % 2]))
    }

    async fn subscribe(&self, drawing: &mut Drawing) {
        let setup = format!("{} {}", drawing.tables(""), drawing.publication());
        for publisher in &self.publishers {
            publisher.run("DROP PUBLICATION IF EXISTS p").await;
            publisher.run(&setup).await;
        }
        for (subscriber, name, publisher) in self.links() {
            subscriber.run(&drawing.tables(SUBSCRIBER_COLUMNS)).await;
            let slot = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
            publisher.run(&slot).await;
            let create = format!(
                "CREATE SUBSCRIPTION {name} CONNECTION '{}' PUBLICATION p, marks
                 WITH (create_slot = false, copy_data = false, disable_on_error = true)",
                publisher.address
            );
            subscriber.run(&create).await;
        }
    }

    /// Gives the subscribers the rows that are published, each with a value in `own`.
    async fn level(&self) {
        let publisher = &self.publishers[0];
        let mut sql = String::new();
        for table in TABLES {
            let filter = format!(
                "SELECT coalesce(max(rowfilter), 'true') FROM pg_publication_tables
                 WHERE pubname = 'p' AND tablename = '{table}'"
            );
            let filter = publisher.rows(&filter).await.remove(0);
            let cells = COLUMNS.map(|name| format!("coalesce(to_jsonb(t) ->> '{name}', 'NULL')"));
            // PostgreSQL's subscriber would not find such a row without a key.
            let local_value = if table == "keyless" { "'NULL'" } else { "id" };
            let select = format!(
                "SELECT '(' || concat_ws(', ', id, {}, {local_value}) || ')'
                 FROM {table} AS t WHERE {filter}",
                cells.join(", ")
            );
            let rows = publisher.rows(&select).await;
            sql += &format!("DELETE FROM {table};");
            if !rows.is_empty() {
                sql += &format!("INSERT INTO {table} VALUES {};", rows.join(", "));
            }
        }
        for subscriber in &self.subscribers {
            subscriber.run(&sql).await;
        }
    }

    /// Compares the subscribers once they meet a condition.
    async fn compare_at(&self, condition: &str) -> Result<(), End> {
        let mut contents = Vec::new();
        for (subscriber, name, _) in self.links() {
            let has_reached = subscriber.reaches(&name, condition).await;
            contents.push(if has_reached { Some(subscriber.content().await) } else { None });
        }
        let Some(expected) = &contents[0] else { return Err(End::ReferenceStopped) };
        for (content, name) in contents.iter().zip(SUBSCRIBERS) {
            let Some(content) = content else {
                return Err(End::Difference(format!("{name} has stopped")));
            };
            if content != expected {
                let only = |these: &[String], those: &[String]| {
                    let count = |all: &[String], row| all.iter().filter(|of| *of == row).count();
                    let more = these.iter().filter(|row| count(these, *row) > count(those, *row));
                    Vec::from_iter(more.cloned()).join(" ")
                };
                let [lacks, has] = [only(expected, content), only(content, expected)];
                return Err(End::Difference(format!("{name} lacks [{lacks}], and has [{has}]")));
            }
        }
        Ok(())
    }

    async fn compare(&mut self) -> Result<(), End> {
        self.mark += 1;
        for publisher in &self.publishers {
            publisher.run(&format!("INSERT INTO mark VALUES ({})", self.mark)).await;
        }
        self.compare_at(&format!("EXISTS (SELECT FROM mark WHERE id = {})", self.mark)).await
    }

    /// Drops and creates the subscribers' tables, which a refresh must copy.
    async fn copy_anew(&self, drawing: &Drawing) -> Result<(), End> {
        for (subscriber, name, _) in self.links() {
            subscriber.run(&drawing.tables(SUBSCRIBER_COLUMNS)).await;
            subscriber.run(&format!("ALTER SUBSCRIPTION {name} REFRESH PUBLICATION")).await;
        }
        self.compare_at("NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r')")
            .await
    }

    /// Commits those statements on both publishers that PostgreSQL accepts, and leaves only them.
    async fn commit(&self, statements: &mut Vec<String>) -> Result<(), tokio_postgres::Error> {
        let [postgres, quorate] = &self.publishers;
        postgres.run("BEGIN").await;
        for sql in std::mem::take(statements) {
            match postgres.client.batch_execute(&format!("SAVEPOINT tried; {sql}")).await {
                Ok(()) => statements.push(sql),
                Err(_) => postgres.run("ROLLBACK TO tried").await,
            }
        }
        let block = format!("BEGIN; {}; COMMIT", statements.join("; "));
        let done = quorate.client.batch_execute(&block).await;
        quorate.run("ROLLBACK").await;
        postgres.run(if done.is_ok() { "COMMIT" } else { "ROLLBACK" }).await;
        done
    }

    /// Runs and compares one transaction, or a new copy. `statements` says what has run.
    async fn step(
        &mut self,
        drawing: &mut Drawing,
        statements: &mut Vec<String>,
        report: &mut Report,
    ) -> Result<(), End> {
        if drawing.chance(0.02) {
            *statements =
                vec![String::from("-- the subscribers create and copy their tables anew")];
            return self.copy_anew(drawing).await;
        }
        self.level().await;
        *statements = drawing.transaction();
        if let Err(error) = self.commit(statements).await {
            let message = error.as_db_error().map_or("no answer", |error| error.message());
            if sqlstate(&error) != "0A000" {
                return Err(End::Difference(format!("Quorate fails: {error:?}")));
            }
            *report.refused.entry(message.to_owned()).or_default() += 1;
        } else if !statements.is_empty() {
            self.compare().await?;
            report.compared += 1;
        }
        Ok(())
    }

    /// Runs the scenario of a seed.
    pub async fn run(&mut self, seed: u64, report: &mut Report) {
        let mut drawing = Drawing::new(seed);
        self.subscribe(&mut drawing).await;
        let mut statements = Vec::new();
        for _ in 0..TRANSACTIONS_PER_SCENARIO {
            let published = "SELECT concat_ws(' ', tablename, attnames, rowfilter, pubinsert,
                pubupdate, pubdelete, pubtruncate) FROM pg_publication_tables
                JOIN pg_publication USING (pubname) WHERE pubname = 'p'";
            let published = self.publishers[0].rows(published).await.join("\n  ");
            let Err(end) = self.step(&mut drawing, &mut statements, report).await else { continue };
            match end {
                End::ReferenceStopped => report.stopped += 1,
                End::Difference(what) => report.differences.push(format!(
                    "seed {seed}: {what}\npublished:\n  {published}\nafter:\n  {}",
                    statements.join(";\n  ")
                )),
            }
            break;
        }
        for (subscriber, name, _) in self.links() {
            subscriber.run(&format!("DROP SUBSCRIPTION {name}")).await;
        }
    }
}
