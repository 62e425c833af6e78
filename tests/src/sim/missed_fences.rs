//! A gateway pauses while its commit is on the way, and the fence against it misses the commit's
//! range (rule N9). A constraint that is added meanwhile must hold for that commit too.

use std::time::Duration;

use super::bank::STUCK_AFTER;
use super::client::{Client, Failed};
use super::faults::Faults;
use super::{runtime, system};

/// The pause is extended in such steps, so that it can end when the constraint is added.
const PAUSE_STEP: Duration = Duration::from_millis(100);
/// The time for a new range to report to the meta range.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// Long enough for a range to see its last write, after which it leaves its floor alone.
const IDLE_TIME: Duration = Duration::from_secs(25);
/// The time for the late commit to arrive and for its gateway to return.
const RETURN_TIME: Duration = Duration::from_secs(10);

impl Faults {
    pub(super) async fn miss_a_fence(&self) {
        let table = format!("guarded_{}", system::now().as_millis());
        match runtime::within(2 * STUCK_AFTER, self.add_check_beside_a_pause(&table)).await {
            Some(Ok(())) => self.trace.event(format_args!("{table} has its check")),
            Some(Err(why)) => self.trace.event(format_args!("{table}: {why}")),
            None => self.trace.violation(format_args!("{table} never gets its check")),
        }
        self.net.lose_floors_of(None);
    }

    async fn add_check_beside_a_pause(&self, table: &str) -> Result<(), Failed> {
        let connect =
            |number: usize| Client::connect(&self.machines[number - 1].up().ok_or(Failed::Broken)?);
        // The first machine fences the others, and the second one has the rows.
        let mut owner = connect(1)?;
        let mut writer = connect(3)?;
        owner.query("PAUSE MOVES").await?;
        owner.query(&format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)")).await?;
        owner.query(&format!("ALTER TABLE {table} SPLIT AT VALUES (0)")).await?;
        let found = owner.query(&format!("SHOW LEADER FROM TABLE {table} FOR VALUES (1)")).await?;
        let range = found[0][0].unwrap_or_default();
        runtime::pause(REPORT_TIME).await;
        owner.query(&format!("ALTER RANGE {range} TRANSFER LEADER TO 2")).await?;
        runtime::pause(IDLE_TIME).await;

        writer.query("BEGIN").await?;
        writer.query(&format!("INSERT INTO {table} VALUES (1, -1)")).await?;
        self.net.lose_floors_of(u64::try_from(range).ok());
        let pause = async {
            loop {
                self.net.pause(3, system::now() + 2 * PAUSE_STEP);
                runtime::pause(PAUSE_STEP).await;
            }
        };
        let commit = runtime::spawn(async move { writer.query("COMMIT").await.is_ok() });
        let add = format!("ALTER TABLE {table} ADD CHECK (n > 0)");
        let change = async {
            runtime::pause(PAUSE_STEP).await;
            while let Err(why) = owner.query(&add).await {
                self.trace.event(format_args!("{add}: {why}"));
                self.net.lose_floors_of(None);
                runtime::pause(PAUSE_STEP).await;
            }
        };
        runtime::unless(change, pause).await;
        self.net.unstamp_calls_of(3);
        runtime::within(RETURN_TIME, commit).await;
        runtime::pause(RETURN_TIME).await;
        if owner.query(&format!("SELECT count(*) FROM {table} WHERE n + 0 < 0")).await?
            != [[Some(0)]]
        {
            self.trace.violation(format_args!("a row of {table} breaks its check"));
        }
        Ok(())
    }
}
