//! Fills tables through savepoints (rule B3), tries a rewrite with a duplicate key (I1), builds
//! indexes beside a writer (I2, D3), and copies tables (I4, I5). Afterwards each row is there, and
//! has exactly one entry.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;

const ROWS: i64 = 30;
/// The indexed column has values below this.
const VALUES: u32 = 40;
/// The pause between two tables.
const PAUSE_MS: u64 = 200;

impl Bank {
    /// Indexes these tables, one after the other, until the bank stops.
    pub async fn load_indexes(self: Arc<Self>, tables: Range<u32>, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        for table in tables.take_while(|_| !self.stopped()) {
            let name = format!("loaded_{table}");
            match runtime::within(STUCK_AFTER, self.load_index(&name, table % 3 == 2, &mut rng))
                .await
            {
                Some(Ok(())) => self.trace().event(format_args!("{name} has its index")),
                Some(Err(why)) => self.trace().event(format_args!("{name}: {why}")),
                None => self.trace().event(format_args!("{name} takes long")),
            }
            self.pause(PAUSE_MS).await;
        }
    }

    async fn fill(&self, name: &str, client: &mut Client) -> Result<(), Failed> {
        let insert = |sign| {
            format!("INSERT INTO {name} SELECT {sign}g, g FROM generate_series(1, {ROWS}) g")
        };
        let create = format!("CREATE TABLE {name} (id int PRIMARY KEY, n int)");
        let (kept, undone) = (insert('+'), insert('-'));
        for sql in [&create, "BEGIN", &kept, "SAVEPOINT s", &undone, "ROLLBACK TO s", "COMMIT"] {
            client.query(sql).await?;
        }
        // The last row would get the key of the first, so this must fail.
        let rewrite = format!("ALTER TABLE {name} ALTER id TYPE bigint USING id % ({ROWS} - 1)");
        let _ = client.query(&rewrite).await;
        let found = client.query(&format!("SELECT count(*) FROM {name}")).await?;
        if found != [[Some(ROWS)]] {
            self.trace().violation(format_args!("{name} got {ROWS} rows, and has {found:?}"));
        }
        Ok(())
    }

    async fn load_index(
        &self,
        name: &str,
        is_unique: bool,
        rng: &mut StdRng,
    ) -> Result<(), Failed> {
        let mut connect = || Client::connect(&self.up_from(rng.random()).ok_or(Failed::Broken)?);
        let (mut builder, mut writer) = (connect()?, connect()?);
        self.fill(name, &mut builder).await?;
        let kind = if is_unique { "UNIQUE" } else { "" };
        let is_over = AtomicBool::new(false);
        let build = async {
            let built = builder.query(&format!("CREATE {kind} INDEX ON {name} (n)")).await;
            is_over.store(true, Ordering::SeqCst);
            built
        };
        let write = async {
            while !is_over.load(Ordering::SeqCst) {
                let (id, n) = (rng.random_range(1..=ROWS), rng.random_range(0..VALUES));
                // The index must agree with the rows whatever became of these writes.
                if is_unique {
                    let duplicate = format!("INSERT INTO {name} VALUES (0, {id})");
                    let undo = format!("DELETE FROM {name} WHERE id = 0");
                    for sql in ["BEGIN", &duplicate, &undo, "COMMIT"] {
                        let _ = writer.query(sql).await;
                    }
                } else {
                    let update = format!("UPDATE {name} SET n = {n} WHERE id = {id}");
                    let _ = writer.query(&update).await;
                }
                runtime::pause(Duration::from_millis(5)).await;
            }
        };
        futures::future::join(build, write).await.0?;
        // Each look-up of a value reads the index alone.
        let entries = format!(
            "SELECT count(*) FROM generate_series(0, {VALUES}) g, \
             LATERAL (SELECT id FROM {name} WHERE n = g LIMIT 1000) i"
        );
        let found = builder.query(&entries).await?;
        if found != [[Some(ROWS)]] {
            self.trace().violation(format_args!("{name} has {ROWS} rows, its index {found:?}"));
        }
        self.copy(name, &mut builder, &mut writer).await
    }

    /// Whatever its author was answered, a copy has all rows or does not exist.
    async fn copy(
        &self,
        name: &str,
        author: &mut Client,
        reader: &mut Client,
    ) -> Result<(), Failed> {
        let _ = author.query(&format!("CREATE TABLE {name}_copy AS TABLE {name}")).await;
        let found = reader.query(&format!("SELECT count(*) FROM {name}_copy")).await?;
        if found != [[Some(ROWS)]] {
            self.trace().violation(format_args!("{name} has {ROWS} rows, its copy {found:?}"));
        }
        Ok(())
    }
}
