//! The operations of the mixed workload. Each call is one operation of one client.

use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::Rng as _;
use rand::rngs::StdRng;

use super::audit::{Audit, BEGIN_READING, Part, check};
use super::books::Books;
use super::connection::{Connection, Failed};
use super::schema::{ACCOUNTS, LARGE_ROWS, PAD_BYTES, STOCK_ROWS, TENANTS};
use crate::runtime::{locked, pause};
use crate::verify::migrations::{COPIES, Setting};

const READ_COMMITTED: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";
/// The newest loads are not deleted.
const LOADS_KEPT: usize = 2;
/// The rows in one piece of a load's file.
const PIECE_ROWS: i64 = 500;
/// The historical reports that are remembered.
const PAST_KEPT: usize = 8;
/// The key of the advisory lock.
const LOCK_KEY: i64 = 7_165_766_572;

/// Each summary has a listing of its rows. A descending scan never uses the column cache.
const REPORTS: [(&str, &str); 3] = [
    (
        "SELECT count(*), coalesce(sum(quantity), 0), coalesce(sum(quantity::bigint * id), 0) \
         FROM stock",
        "SELECT id, quantity FROM stock ORDER BY id DESC",
    ),
    (
        "SELECT count(*), coalesce(sum(amount + generation), 0), \
         coalesce(sum((amount + generation)::bigint * id), 0) FROM wide",
        "SELECT id, amount + generation FROM wide ORDER BY id DESC",
    ),
    (
        "SELECT count(*), coalesce(sum(n), 0), coalesce(sum(n::bigint * batch), 0) FROM event",
        "SELECT batch, n FROM event ORDER BY batch DESC, n DESC",
    ),
];

/// What an operation works with.
pub struct Operation<'a> {
    pub books: &'a Books,
    pub setting: &'a Setting,
    pub connection: &'a Connection,
    pub rng: &'a mut StdRng,
}

type Done = Result<(), Failed>;

impl Operation<'_> {
    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())]
    }

    fn within(&mut self, range: RangeInclusive<i64>) -> i64 {
        self.rng.random_range(range)
    }

    /// Moves money between two accounts, by a stored function or in a block.
    pub async fn transfer(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let op = books.next_number();
        let amount = self.within(1..=9);
        let tenant = self.within(1..=TENANTS);
        let other = if self.rng.random_bool(0.6) { tenant } else { self.within(1..=TENANTS) };
        let [source, target] = [(); 2].map(|()| self.within(1..=ACCOUNTS));
        let begin =
            self.one_of(&[None, None, Some("BEGIN"), Some(READ_COMMITTED), Some(SERIALIZABLE)]);
        let write = async {
            if begin.is_none() {
                let accounts = format!("{tenant}, {source}, {other}, {target}");
                return connection
                    .run(&format!("SELECT transfer({accounts}, {amount}, {op})"))
                    .await;
            }
            connection.run(&format!("SELECT book({tenant}, {source}, -{amount}, {op})")).await?;
            connection.run(&format!("SELECT book({other}, {target}, {amount}, {op})")).await
        };
        books.writes.transfers.run(op, connection, begin, write).await
    }

    /// Changes one or two rows of the tables that reports read, and keeps their sums.
    pub async fn write_few_rows(&mut self) -> Done {
        let connection = self.connection;
        if self.rng.random_bool(0.2) {
            let one = self.within(1..=LARGE_ROWS);
            let other = (one + self.within(0..=LARGE_ROWS - 2)) % LARGE_ROWS + 1;
            let sql = format!(
                "UPDATE wide SET amount = amount + CASE id WHEN {one} THEN 1 ELSE -1 END
                 WHERE id IN ({one}, {other})"
            );
            return connection.run(&sql).await;
        }
        connection.run("BEGIN").await?;
        let mut ids = Vec::new();
        for _ in 0..2 {
            let from = self.within(1..=2 * STOCK_ROWS);
            let sql =
                format!("SELECT id FROM stock WHERE id >= {from} ORDER BY id LIMIT 1 FOR UPDATE");
            ids.extend(connection.numbers::<1>(&sql).await?.into_iter().flatten());
        }
        let changes = match ids[..] {
            [one, other] if self.rng.random() => vec![
                format!("quantity = quantity - 1 WHERE id = {one}"),
                format!("quantity = quantity + 1 WHERE id = {other}"),
            ],
            [one, ..] => vec![format!("id = {} WHERE id = {one}", self.within(1..=2 * STOCK_ROWS))],
            [] => Vec::new(),
        };
        for change in changes {
            connection.run(&format!("UPDATE stock SET {change}")).await?;
        }
        connection.run("COMMIT").await
    }

    async fn add_parent(&self, batch: i64) -> Done {
        let sql = format!("INSERT INTO parent VALUES ({batch}) ON CONFLICT DO NOTHING");
        self.connection.run(&sql).await
    }

    /// Loads the even keys of a new batch.
    pub async fn load(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let batch = books.batch.load(Ordering::Relaxed) + 1;
        self.add_parent(batch).await?;
        books.batch.store(batch, Ordering::Relaxed);
        let pad: String = (0..PAD_BYTES).map(|_| self.rng.random_range('a'..='z')).collect();
        let line = |n: i64| format!("{batch}\t{}\t{batch}-{n}\tf\t{pad}\n", 2 * n);
        let pieces = (0..LARGE_ROWS / PIECE_ROWS)
            .map(|piece| (piece * PIECE_ROWS..(piece + 1) * PIECE_ROWS).map(line).collect());
        let begin = self.one_of(&[None, Some("BEGIN"), Some(SERIALIZABLE)]);
        let copy = connection.copy("COPY event FROM STDIN", pieces);
        books.writes.loads.run(batch, connection, begin, copy).await
    }

    /// Deletes the rows of older loads.
    pub async fn delete_loads(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let known = books.acknowledged();
        let stored = &known.loads - &known.deletes;
        for batch in stored.iter().rev().skip(LOADS_KEPT) {
            let sql = format!("DELETE FROM event WHERE batch = {batch} AND NOT is_single");
            books.writes.deletes.run(*batch, connection, None, connection.run(&sql)).await?;
        }
        Ok(())
    }

    /// Writes into the span of every other load, and sometimes takes one of its keys or its parent.
    pub async fn write_into_load(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let newest = books.batch.load(Ordering::Relaxed);
        let batch = newest - (newest + 1) % 2;
        if self.rng.random_bool(0.02) {
            return connection.run(&format!("DELETE FROM parent WHERE id = {batch}")).await;
        }
        self.add_parent(batch).await?;
        let op = books.next_number();
        let n = 2 * self.within(0..=LARGE_ROWS - 1) + i64::from(self.rng.random_bool(0.98));
        let sql = format!("INSERT INTO event VALUES ({batch}, {n}, '{op}', true)");
        books.writes.singles.run(op, connection, None, connection.run(&sql)).await
    }

    /// Updates every row of `wide`.
    pub async fn update_all(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let begin = self.one_of(&[None, Some("BEGIN"), Some(READ_COMMITTED)]);
        let update = connection.run("UPDATE wide SET generation = generation + 1");
        books.writes.updates.run(books.next_number(), connection, begin, update).await
    }

    /// Reads a counter and writes the next value, under a lock of the session, the transaction or
    /// a table.
    pub async fn take_turn(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let op = books.next_number();
        let of_transaction = format!("SELECT pg_advisory_xact_lock({LOCK_KEY})");
        let of_table = "LOCK TABLE guard IN EXCLUSIVE MODE";
        let (lock, locking) =
            self.one_of(&[(0, None), (0, Some(&*of_transaction)), (1, Some(of_table))]);
        let thinking = Duration::from_millis(self.rng.random_range(0..500));
        let read = async || {
            let sql = format!("SELECT n + 1 FROM counter WHERE gate = {lock}");
            let [value] = connection.row(&sql).await?;
            pause(thinking).await;
            Ok::<_, Failed>(value)
        };
        let write = async |value: i64| {
            connection.run(&format!("UPDATE counter SET n = {value} WHERE gate = {lock}")).await?;
            connection.run(&format!("INSERT INTO turn VALUES ({op}, {lock}, {value})")).await
        };
        let turns = &books.writes.turns;
        if let Some(locking) = locking {
            let all = async {
                connection.run(locking).await?;
                write(read().await?).await
            };
            return turns.run(op, connection, Some(READ_COMMITTED), all).await;
        }
        connection.run(&format!("SELECT pg_advisory_lock({LOCK_KEY})")).await?;
        turns.run(op, connection, Some(READ_COMMITTED), write(read().await?)).await?;
        connection.run(&format!("SELECT pg_advisory_unlock({LOCK_KEY})")).await
    }

    /// Takes values of the sequence, which must ascend in real time.
    pub async fn draw_tickets(&mut self) -> Done {
        let books = self.books;
        let least = locked(&books.tickets).last().copied().unwrap_or(0);
        let count = self.one_of(&[1, 1, 30]);
        let sql = format!("SELECT nextval('ticket') FROM generate_series(1, {count})");
        for [value] in self.connection.numbers::<1>(&sql).await? {
            books.expect(value > least, || format!("the sequence gave {value} after {least}"));
            let is_new = locked(&books.tickets).insert(value);
            books.expect(is_new, || format!("the sequence gave {value} twice"));
        }
        Ok(())
    }

    /// Audits a part of the tables, at one node or in stages.
    pub async fn audit(&mut self) -> Done {
        let mode = self.one_of(&["on", "off"]);
        let part = self.one_of(&Part::ALL);
        self.connection.run(&format!("SET force_parallel_mode = {mode}")).await?;
        Audit::begin(self.books, "in a snapshot").read(self.connection, &[part]).await
    }

    /// Asks one snapshot for a report several times: from the column cache, from the rows, and in
    /// stages.
    pub async fn report(&mut self) -> Done {
        let connection = self.connection;
        let (summary, listing) = self.one_of(&REPORTS);
        connection.run(BEGIN_READING).await?;
        let first = connection.row::<3>(summary).await?;
        pause(Duration::from_secs(self.one_of(&[0, 0, 3]))).await;
        let again = connection.row::<3>(summary).await?;
        let add = |[count, sum, products]: [i64; 3], [key, value]: [i64; 2]| {
            [count + 1, sum + value, products + key * value]
        };
        let of_rows = connection.numbers::<2>(listing).await?.into_iter().fold([0; 3], add);
        connection.run("SET LOCAL force_parallel_mode = on").await?;
        let answers = [first, again, of_rows, connection.row::<3>(summary).await?];
        connection.run("COMMIT").await?;
        self.books.expect(answers == [first; 4], || {
            format!("one snapshot has several answers to {summary}: {answers:?}")
        });
        Ok(())
    }

    /// Reads a report as of an earlier moment, or repeats such a read.
    pub async fn read_past(&mut self) -> Done {
        let Self { books, connection, .. } = *self;
        let place = self.rng.random_range(0..2 * PAST_KEPT);
        let earlier = locked(&books.past).get(place).cloned();
        if let Some((sql, expected)) = earlier {
            let answer = connection.row::<3>(&sql).await?;
            books
                .expect(answer == expected, || format!("{sql} gave {expected:?}, then {answer:?}"));
            return Ok(());
        }
        let ago = format!("SELECT now() - interval '{} s'", self.one_of(&[1, 4, 8]));
        let moment = connection.rows(&ago).await?.concat().concat();
        let sql = format!("{} AS OF SYSTEM TIME '{moment}'", self.one_of(&REPORTS).0);
        let answer = connection.row::<3>(&sql).await?;
        let mut past = locked(&books.past);
        past.push_front((sql, answer));
        past.truncate(PAST_KEPT);
        Ok(())
    }

    /// Builds, rebuilds or drops an index, and checks its table.
    pub async fn change_index(&mut self) -> Done {
        let (kind, table, columns) = self.one_of(&[
            ("INDEX", "stock", "quantity"),
            ("INDEX", "wide", "amount"),
            ("UNIQUE INDEX", "event", "n, batch"),
            ("INDEX", "ledger", "tenant, amount"),
        ]);
        let index = format!("{table}_extra");
        let found = format!("SELECT count(to_regclass('{index}'))");
        let sql = match self.connection.row::<1>(&found).await? {
            [0] => format!("CREATE {kind} {index} ON {table} ({columns})"),
            _ => format!("{} INDEX {index}", self.one_of(&["DROP", "REINDEX"])),
        };
        self.connection.run(&sql).await?;
        check(self.books, self.connection, &format!("CHECK TABLE {table}")).await.map(drop)
    }

    /// Copies the bank into another number of buckets.
    pub async fn change_buckets(&mut self) -> Done {
        let buckets = self.one_of(&[3, 4, 8, 12, 16]);
        self.connection.run(&format!("ALTER TABLE account SET (shard_buckets = {buckets})")).await
    }

    /// Makes a full or an incremental backup, restores it under another name, and audits that.
    pub async fn back_up_and_restore(&mut self) -> Done {
        let Self { books, connection, setting, .. } = *self;
        let url = setting.backup_url.as_deref().unwrap_or_default().replace('\'', "''");
        let database = setting.database.replace('"', "\"\"");
        let copies = format!("SELECT datname FROM pg_database WHERE datname ~ '^{COPIES}[0-9]+$'");
        for copy in connection.rows(&copies).await?.concat() {
            connection.run(&format!("DROP DATABASE IF EXISTS {copy}")).await?;
        }
        let audit = Audit::begin(books, "in a restored backup");
        let adds = books.has_full_backup.load(Ordering::Relaxed) && self.rng.random_bool(0.8);
        let latest = if adds { "LATEST IN " } else { "" };
        connection.run(&format!("BACKUP INTO {latest}'{url}'")).await?;
        books.has_full_backup.store(true, Ordering::Relaxed);
        let copy = format!("{COPIES}{}", books.next_number());
        connection.run(&format!("RESTORE DATABASE \"{database}\" AS {copy} FROM '{url}'")).await?;
        let restored = Connection::open(&connection.server.with_database(&copy)).await?;
        audit.read(&restored, &Part::ALL).await?;
        let table = self.one_of(&["event", "ledger", "stock", "wide"]);
        check(books, &restored, &format!("CHECK TABLE {table}")).await.map(drop)
    }

    /// Splits or merges ranges, or moves a leader or replicas.
    pub async fn rearrange(&mut self) -> Done {
        let connection = self.connection;
        let batch = self.books.batch.load(Ordering::Relaxed) + self.within(0..=1);
        let keys = [
            ("stock", self.within(1..=2 * STOCK_ROWS).to_string()),
            ("wide", self.within(1..=LARGE_ROWS).to_string()),
            ("event", format!("{batch}, {}", self.within(0..=2 * LARGE_ROWS))),
        ];
        let (table, key) = self.one_of(&keys.each_ref());
        let mut changes = vec![
            format!("ALTER TABLE {table} SPLIT AT VALUES ({key})"),
            format!("ALTER TABLE {table} UNSPLIT ALL"),
        ];
        let ranges = format!("SELECT range, replicas FROM (SHOW RANGES FROM TABLE {table})");
        let ranges = connection.rows(&ranges).await?;
        let up = "SELECT node FROM (SHOW NODES) WHERE state = 'up'";
        let mut nodes = connection.rows(up).await?.concat();
        if !ranges.is_empty()
            && let [range, replicas] = &self.one_of(&Vec::from_iter(&ranges))[..]
        {
            let replicas = Vec::from_iter(replicas.split(','));
            let leader = self.one_of(&replicas);
            changes.push(format!("ALTER RANGE {range} TRANSFER LEADER TO {leader}"));
            if nodes.len() > replicas.len() {
                rand::seq::SliceRandom::shuffle(&mut nodes[..], self.rng);
                let nodes = nodes[..replicas.len()].join(", ");
                changes.push(format!("ALTER RANGE {range} RELOCATE TO ({nodes})"));
            }
        }
        connection.run(&changes[self.rng.random_range(0..changes.len())]).await
    }
}
