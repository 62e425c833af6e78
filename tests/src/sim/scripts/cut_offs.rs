//! A machine is cut off, and serves its clients for as long as it may (rules E6 and E7).

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{AFTERMATH, BRIEF_CUT_MS, LONG_CUT_MS, Stuck, new_name};
use crate::sim::client::Failed;
use crate::sim::faults::Faults;
use crate::sim::runtime;

/// A node that serves by itself answers within this time.
const MOMENT: Duration = Duration::from_millis(10);

impl Faults {
    /// The leader's clock is ahead, and that of its successor behind. The successor's first write
    /// must not appear in the last snapshot that the leader has served.
    pub(super) async fn write_below_last_read(&self) -> Result<(), Stuck> {
        let (table, _) = self.table_at_second().await?;
        let mut writer = self.connect(1)?;
        let update = format!("UPDATE {table} SET n = n + 1 WHERE id IN (1, 2)");
        let read = |id| format!("SELECT n FROM {table} WHERE id = {id}");
        writer.query(&format!("INSERT INTO {table} VALUES (1, 0), (2, 0)")).await?;
        runtime::pause(AFTERMATH).await;
        // The gateway needs the route before the cut.
        self.connect(2)?.query(&read(1)).await?;
        for machine in &self.machines {
            machine.clock.jump(if machine.number == 2 { i64::MAX } else { i64::MIN });
        }
        self.isolate(2, BRIEF_CUT_MS);
        let write = runtime::spawn(async move { writer.query(&update).await.is_ok() });
        let mut last = None;
        loop {
            let mut reader = self.connect(2)?;
            reader.query("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
            let Some(Ok(rows)) = runtime::within(MOMENT, reader.query(&read(1))).await else {
                break;
            };
            last = Some((reader, rows));
            runtime::pause(MOMENT).await;
        }
        let (mut reader, first) = last.ok_or(String::from("the leader serves no read"))?;
        runtime::within(Duration::from_millis(LONG_CUT_MS), write).await;
        runtime::pause(AFTERMATH).await;
        if reader.query(&read(2)).await.is_ok_and(|second| second != first) {
            self.trace.violation(format_args!("a snapshot of {table} has half of a write"));
        }
        Ok(())
    }

    /// The copy of a reference table and a view of constants need no range, so only the gateway's
    /// epoch ends their use.
    pub(super) async fn change_copies_behind_cut(&self) -> Result<(), Stuck> {
        let table = new_name();
        let create = format!("CREATE TABLE {table} (n int PRIMARY KEY) WITH (reference = true)");
        let define = |n| format!("CREATE OR REPLACE VIEW {table}_view AS SELECT {n} AS n");
        let reads = [format!("SELECT n FROM {table} WHERE n = 1"), format!("TABLE {table}_view")];
        let mut owner = self.connect(1)?;
        for sql in [create, format!("INSERT INTO {table} VALUES (1)"), define(1)] {
            owner.query(&sql).await?;
        }
        let gateway = self.machines[2].up().ok_or(Failed::Broken)?.gateway;
        while gateway.kv().copies.reads.load(Ordering::Relaxed) == 0 {
            runtime::pause(AFTERMATH).await;
            self.connect(3)?.query(&reads[0]).await?;
        }
        self.isolate(3, LONG_CUT_MS);
        owner.query(&format!("DELETE FROM {table}")).await?;
        owner.query(&define(2)).await?;
        for read in reads {
            let answer = runtime::within(MOMENT, self.connect(3)?.query(&read)).await;
            if matches!(answer, Some(Ok(rows)) if rows == [[Some(1)]]) {
                self.trace.violation(format_args!("m3 answers {read} as before the change"));
            }
        }
        Ok(())
    }
}
