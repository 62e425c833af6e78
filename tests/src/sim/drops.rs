//! Drops tables while nodes free storage (rule I3). A read from before a drop sees the whole table
//! or fails. The searches for leaked storage run beside the other workloads, whose checks would
//! miss any row that a search took for garbage.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::clock::OFFSET_MAX;
use super::runtime;

/// More rows than a part has under the small limits, so that the table is cleared as a span.
const ROWS: u32 = 40;
/// The longest pause between two steps.
const PAUSE_MAX_MS: u64 = 1_200;

impl Bank {
    /// Fills and drops one table after the other until the bank stops.
    pub async fn drop_on(self: Arc<Self>, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        for table in (0..).take_while(|_| !self.stopped()) {
            let name = format!("dropped_{table}");
            match runtime::within(STUCK_AFTER, self.drop_one(&name, &mut rng)).await {
                Some(Ok(())) => self.trace().event(format_args!("{name} was read after its drop")),
                Some(Err(why)) => self.trace().event(format_args!("{name}: {why}")),
                None => self.trace().event(format_args!("{name} takes long")),
            }
            self.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        }
    }

    async fn drop_one(&self, name: &str, rng: &mut StdRng) -> Result<(), Failed> {
        let connect =
            |rng: &mut StdRng| Client::connect(&self.up_from(rng.random()).ok_or(Failed::Broken)?);
        let mut client = connect(rng)?;
        client.query(&format!("CREATE TABLE {name} (n int PRIMARY KEY)")).await?;
        client.query(&format!("INSERT INTO {name} SELECT generate_series(1, {ROWS})")).await?;
        runtime::pause(2 * OFFSET_MAX + Duration::from_millis(1)).await;
        let (now, _) = client.texts("SELECT now()::text").await?;
        let past = format!("BEGIN AS OF SYSTEM TIME '{}'", now[0][0]);
        // A historical transaction takes no table lock, and keeps its catalog.
        let (mut reader, count) = (connect(rng)?, format!("SELECT count(*)::text FROM {name}"));
        reader.query(&past).await?;
        let (before, _) = reader.texts(&count).await?;
        client.query(&format!("DROP TABLE {name}")).await?;
        for _ in 0..2 {
            self.pause(rng.random_range(0..PAUSE_MAX_MS)).await;
            connect(rng)?.collect_garbage().await?;
            let (after, _) = reader.texts(&count).await?;
            if after != before {
                self.trace()
                    .violation(format_args!("{past}: {name} had {before:?}, has {after:?}"));
            }
        }
        Ok(())
    }
}
