//! A transaction of the workload.

use std::sync::atomic::Ordering;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::books::{Write, audit_query};
use super::{
    COPIES, EVENTS, GATES, Kind, Migrations, NUMBERS, PARTITIONS, QUEUE, RECORDS, TICKETS, locked,
    moves,
};
use crate::args::Isolation;
use crate::verify::session::{Attempt, ClientOutcome, Failure, Link, Rows};

/// The longest pause between two statements of a block, in which faults can strike.
const PAUSE_MAX_MS: u32 = 300;

/// A transaction, or the statements that make and audit a copy.
pub struct Step<'a> {
    workload: &'a Migrations,
    /// What it does.
    pub kind: Kind,
    level: Isolation,
    rng: StdRng,
    write: Option<Write>,
    /// The last statement that was sent.
    pub last_statement: String,
}

impl<'a> Step<'a> {
    pub(super) fn draw(
        workload: &'a Migrations,
        kind: Kind,
        level: Isolation,
        rng: &mut StdRng,
    ) -> Self {
        Self { kind, level, rng: StdRng::from_rng(rng), ..Self::audit(workload) }
    }

    pub(super) fn audit(workload: &'a Migrations) -> Self {
        let (kind, level, rng) = (Kind::Audit, Isolation::ReadCommitted, StdRng::seed_from_u64(0));
        Self { workload, kind, level, rng, write: None, last_statement: String::new() }
    }

    /// Enters the outcome into the books.
    pub(super) fn settle(&self, outcome: &ClientOutcome) {
        let (Some(write), mut books) = (self.write, locked(&self.workload.books)) else { return };
        books.settle(write, outcome);
        if let (Write::Insert(id), Kind::AddRecord, ClientOutcome::Acknowledged) =
            (write, self.kind, outcome)
        {
            books.updatable.push(id);
        }
    }

    async fn run(&mut self, link: &mut impl Link, sql: &str) -> Result<(Rows, u64), Failure> {
        sql.clone_into(&mut self.last_statement);
        link.run(sql).await
    }

    async fn number(&mut self, link: &mut impl Link, sql: &str) -> Result<i64, Failure> {
        let (rows, _) = self.run(link, sql).await?;
        Ok(rows.concat().concat().parse().unwrap_or_default())
    }

    async fn linger(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let ms = self.rng.random_range(0..PAUSE_MAX_MS);
        if self.rng.random() {
            link.run(&format!("SELECT pg_sleep({})", f64::from(ms) / 1000.0)).await?;
        }
        Ok(())
    }

    async fn commit(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        self.linger(link).await?;
        link.commits();
        self.run(link, "COMMIT").await.map(drop)
    }

    /// Begins a block. Instead of naming `REPEATABLE READ` it may leave the level to the server.
    async fn begin(&mut self, link: &mut impl Link, may_name_it: bool) -> Result<(), Failure> {
        if self.level == Isolation::RepeatableRead && !(may_name_it && self.rng.random()) {
            link.run("RESET default_transaction_isolation").await?;
            return link.run("BEGIN").await.map(drop);
        }
        link.run(self.level.begin()).await.map(drop)
    }

    fn will_write(&mut self, write: Write) {
        locked(&self.workload.books).begin(write);
        self.write = Some(write);
    }

    async fn insert(&mut self, link: &mut impl Link, table: &str) -> Result<(), Failure> {
        let id = self.workload.next_number();
        let sql = match table {
            EVENTS => format!("INSERT INTO {table} VALUES ({id}, {id}, {})", id % PARTITIONS),
            _ => format!("INSERT INTO {table} (id, value) VALUES ({id}, {id})"),
        };
        self.will_write(Write::Insert(id));
        self.begin(link, true).await?;
        self.run(link, &sql).await?;
        self.commit(link).await
    }

    async fn update(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let Some(id) = locked(&self.workload.books).updatable.pop() else { return Ok(()) };
        self.begin(link, true).await?;
        let sql = format!("UPDATE {RECORDS} SET value = -id WHERE id = {id}");
        // A snapshot shows no rows of a table that has replaced another since.
        if self.run(link, &sql).await?.1 > 0 {
            self.will_write(Write::Update(id));
        }
        self.commit(link).await
    }

    /// Runs the statements of a migration in a block. On Quorate it may read first, as tools do
    /// that keep a table of versions.
    async fn migrate(
        &mut self,
        link: &mut impl Link,
        statements: &[String],
    ) -> Result<(), Failure> {
        let is_quorate = self.workload.setting.is_quorate;
        if !is_quorate {
            self.level = Isolation::ReadCommitted;
        }
        self.begin(link, true).await?;
        if is_quorate && self.rng.random() {
            self.run(link, &format!("SELECT count(*) FROM {GATES}")).await?;
        }
        for sql in statements {
            self.linger(link).await?;
            self.run(link, sql).await?;
        }
        self.commit(link).await
    }

    /// Runs a schema change by itself, or in a block.
    async fn alter(&mut self, link: &mut impl Link, sql: String) -> Result<(), Failure> {
        if self.rng.random_ratio(1, 3) {
            return self.migrate(link, &[sql]).await;
        }
        link.commits();
        self.run(link, &sql).await.map(drop)
    }

    /// The statement that locks the row of the gate, and those that follow the ticket. They may
    /// write the row and ask for a stronger mode, which must not hide the loss of the lock.
    fn use_of_row(&mut self) -> (String, Vec<String>) {
        let select = |mode: &str| format!("SELECT id FROM {GATES} WHERE id = 0 FOR {mode}");
        let update = format!("UPDATE {GATES} SET id = id WHERE id = 0");
        // Above READ COMMITTED, an UPDATE does not move the snapshot.
        let may_update_first = self.level == Isolation::ReadCommitted;
        match self.rng.random_range(0..8) {
            0 => (select("UPDATE"), vec![update]),
            1 => (select("NO KEY UPDATE"), vec![select("UPDATE")]),
            2 if may_update_first => (update, Vec::new()),
            3 if may_update_first => (update, vec![select("UPDATE")]),
            _ => (select("UPDATE"), Vec::new()),
        }
    }

    async fn draw_ticket(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let gate: u8 = self.rng.random_range(0..3);
        // At REPEATABLE READ, PostgreSQL keeps the snapshot from before the lock.
        if !self.workload.setting.is_quorate && self.level == Isolation::RepeatableRead {
            self.level = Isolation::ReadCommitted;
        }
        let (lock, afterwards) = match gate {
            0 => (String::from("SELECT pg_advisory_xact_lock(7301)"), Vec::new()),
            1 => self.use_of_row(),
            _ => (format!("LOCK TABLE {GATES} IN SHARE ROW EXCLUSIVE MODE"), Vec::new()),
        };
        self.begin(link, false).await?;
        link.run("SELECT 1").await?;
        self.run(link, &lock).await?;
        let last = format!("SELECT coalesce(max(number), 0) FROM {TICKETS} WHERE gate = {gate}");
        let next = self.number(link, &last).await? + 1;
        self.linger(link).await?;
        self.run(link, &format!("INSERT INTO {TICKETS} VALUES ({gate}, {next})")).await?;
        for sql in afterwards {
            self.run(link, &sql).await?;
        }
        self.commit(link).await
    }

    async fn draw_number(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let greatest = &self.workload.greatest_drawn;
        let before = greatest.load(Ordering::SeqCst);
        let value = self.number(link, &format!("SELECT nextval('{NUMBERS}')")).await?;
        if value <= before {
            self.workload.report(format!("the sequence has returned {value} after {before}"));
        }
        greatest.fetch_max(value, Ordering::SeqCst);
        Ok(())
    }

    fn judge(&self, rows: &Rows, mark: u64, place: &str) {
        let checked = locked(&self.workload.books).check(rows, mark);
        checked.unwrap_or_else(|finding| self.workload.report(format!("{place}{finding}")));
    }

    async fn read_all(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let mark = locked(&self.workload.books).mark();
        // At this level PostgreSQL, too, takes the snapshot after the locks.
        link.run(Isolation::ReadCommitted.begin()).await?;
        let (rows, _) = self.run(link, &audit_query()).await?;
        self.judge(&rows, mark, "");
        link.run("COMMIT").await.map(drop)
    }

    /// Copies the database, directly or through a backup, and audits and drops the copy.
    async fn copy(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let (setting, number) = (&self.workload.setting, self.workload.next_number());
        let (copy, mark) = (format!("{COPIES}{number}"), locked(&self.workload.books).mark());
        let database = format!("\"{}\"", setting.database.replace('"', "\"\""));
        link.commits();
        let place = match setting.backup_url.as_ref().filter(|_| self.kind == Kind::Restore) {
            Some(url) => {
                let url = format!("'{}'", url.replace('\'', "''"));
                self.run(link, &format!("BACKUP INTO {url}")).await?;
                let restore = format!("RESTORE DATABASE {database} AS {copy} FROM {url}");
                self.run(link, &restore).await.map(|_| "in a restored backup, ")?
            }
            None => {
                let create = format!("CREATE DATABASE {copy} TEMPLATE {database}");
                self.run(link, &create).await.map(|_| "in a copy of the database, ")?
            }
        };
        self.last_statement = format!("the audit of {copy}");
        self.judge(&link.query_in(&copy, &audit_query()).await?, mark, place);
        self.run(link, &format!("DROP DATABASE {copy}")).await.map(drop)
    }
}

impl Attempt for Step<'_> {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let coin = self.rng.random();
        match self.kind {
            Kind::Enqueue => self.insert(link, QUEUE).await,
            Kind::AddEvent => self.insert(link, EVENTS).await,
            Kind::AddRecord => self.insert(link, RECORDS).await,
            Kind::Update => self.update(link).await,
            Kind::Archive => {
                let is_exposed =
                    self.level == Isolation::ReadCommitted || !self.workload.setting.is_quorate;
                self.migrate(link, &moves::archive(is_exposed || coin)).await
            }
            Kind::Detach => self.migrate(link, &moves::detach(i64::from(coin))).await,
            Kind::SwapColumn => self.migrate(link, &moves::swap_column()).await,
            Kind::SwapTable => self.migrate(link, &moves::swap_table()).await,
            Kind::Rewrite => self.alter(link, moves::rewrite(coin)).await,
            Kind::Reshard => self.alter(link, moves::reshard(coin)).await,
            Kind::Reindex => {
                self.migrate(link, &moves::reindex_over_duplicate()).await?;
                self.workload.report(String::from("a duplicate was committed after REINDEX"));
                Ok(())
            }
            Kind::Template | Kind::Restore => self.copy(link).await,
            Kind::Ticket => self.draw_ticket(link).await,
            Kind::Number => self.draw_number(link).await,
            Kind::Audit => self.read_all(link).await,
        }
    }
}
