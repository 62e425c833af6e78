//! A session holds a lock while its gateway or its leader fails, and another session wants it
//! (rules E10, W6 and W7).

use std::time::Duration;

use super::{AFTERMATH, BRIEF_CUT_MS, LONG_CUT_MS, Stuck};
use crate::sim::client::Client;
use crate::sim::faults::Faults;
use crate::sim::runtime;

impl Faults {
    /// A session at this machine, in a block that has run a statement.
    async fn block_at(&self, number: usize, sql: &str) -> Result<Client, Stuck> {
        let mut client = self.connect(number)?;
        client.query("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
        client.query(sql).await?;
        Ok(client)
    }

    /// A table with one row, and the statement that locks that.
    async fn table_with_row(&self) -> Result<(String, String), Stuck> {
        let (table, _) = self.table_at_second().await?;
        self.connect(1)?.query(&format!("INSERT INTO {table} VALUES (1, 0)")).await?;
        let lock = format!("SELECT n FROM {table} WHERE id = 1 FOR UPDATE");
        Ok((table, lock))
    }

    /// A row lock outlasts a brief cut of its gateway, and no long one.
    pub(super) async fn wait_for_row_behind_cuts(&self) -> Result<(), Stuck> {
        let (_, lock) = self.table_with_row().await?;
        for cut_ms in [BRIEF_CUT_MS, LONG_CUT_MS] {
            let mut holder = self.block_at(3, &lock).await?;
            self.isolate(3, cut_ms);
            let cut = Duration::from_millis(cut_ms);
            let is_taken = runtime::within(cut, self.connect(1)?.query(&lock)).await.is_some();
            if is_taken != (cut_ms == LONG_CUT_MS) {
                let outcome = if is_taken { "is lost in" } else { "outlasts" };
                self.trace.violation(format_args!("a row lock {outcome} a cut of {cut:?}"));
            }
            runtime::pause(AFTERMATH).await;
            holder.query("ROLLBACK").await?;
        }
        Ok(())
    }

    /// A row lock goes with its leader, while its holder's epoch lasts.
    pub(super) async fn take_row_from_new_leader(&self) -> Result<(), Stuck> {
        let (table, lock) = self.table_with_row().await?;
        let mut first = self.block_at(3, &lock).await?;
        first.query(&format!("INSERT INTO {table} VALUES (2, 0)")).await?;
        self.machines[1].life().inspect(|life| life.end(&self.trace, "with a row lock"));
        let _second = self.block_at(1, &lock).await?;
        if matches!(runtime::within(AFTERMATH, first.query("COMMIT")).await, Some(Ok(_))) {
            self.trace.violation("a commit succeeds under a row lock that another holds");
        }
        Ok(())
    }

    /// A writer's gateway is silent for a moment, while another excludes writers.
    pub(super) async fn lock_table_behind_cut(&self) -> Result<(), Stuck> {
        let (table, _) = self.table_at_second().await?;
        let mut writer = self.block_at(3, &format!("INSERT INTO {table} VALUES (1, 0)")).await?;
        self.isolate(3, BRIEF_CUT_MS);
        let commit = async {
            runtime::pause(Duration::from_millis(BRIEF_CUT_MS) + AFTERMATH).await;
            writer.query("COMMIT").await
        };
        let read = format!("TABLE {table}");
        let lock = async {
            let mut owner = self.block_at(1, &format!("LOCK {table} IN EXCLUSIVE MODE")).await?;
            Ok::<_, Stuck>((owner.query(&read).await?, owner))
        };
        let (committed, locked) = futures::join!(commit, lock);
        let (before, mut owner) = locked?;
        if owner.query(&read).await? != before {
            self.trace.violation(format_args!("{table} is written under an exclusive lock"));
        }
        Ok(committed.map(drop)?)
    }
}
