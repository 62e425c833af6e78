//! Writes a row that occupies the connections for longer than an election timeout. No range may
//! hold an election for that (rule L9).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::RangeId;
use rand::Rng as _;

use super::Stuck;
use crate::sim::client::{Client, Failed};
use crate::sim::faults::Faults;
use crate::sim::{runtime, watch};

const BYTES_PER_SECOND: u32 = 4 << 20;
const ROW_BYTES: usize = 10 << 20;
/// An election that the row has caused is over by then.
const AFTERMATH: Duration = Duration::from_secs(6);

impl Faults {
    pub(super) async fn write_large_row(&mut self) -> Result<(), Stuck> {
        let machine = self.rng.random();
        if let Err(why) = self.write_and_compare_terms(machine).await {
            self.trace.violation(format_args!("a large row fails on a healthy cluster: {why}"));
        }
        Ok(())
    }

    /// The highest term of each range that is led.
    fn terms(&self) -> BTreeMap<RangeId, u64> {
        let ups = Vec::from_iter(self.machines.iter().filter_map(|machine| machine.up()));
        let term =
            |range| ups.iter().filter_map(|up| Some(up.node.raft().lease(range)?.term)).max();
        let ranges = watch::led(&self.machines).into_iter().map(|range| RangeId(range.range_id));
        ranges.filter_map(|range| Some((range, term(range)?))).collect()
    }

    async fn write_and_compare_terms(&self, machine: u64) -> Result<(), Failed> {
        let mut client = Client::connect(&self.bank.up_from(machine).ok_or(Failed::Broken)?)?;
        // The balancing of leaders would raise terms too.
        client.query("PAUSE MOVES").await?;
        client.query("CREATE TABLE IF NOT EXISTS large_rows (body text)").await?;
        self.net.set_bytes_per_second(BYTES_PER_SECOND);
        runtime::pause(AFTERMATH).await;
        let before = self.terms();
        client
            .query(&format!("INSERT INTO large_rows VALUES (repeat('x', {ROW_BYTES}))"))
            .await
            .ok();
        runtime::pause(AFTERMATH).await;
        for (range, term) in self.terms() {
            if before.get(&range).is_some_and(|before| *before != term) {
                self.trace.violation(format_args!("{range} has held an election for a large row"));
            }
        }
        client.query("SELECT 1 / count(*) FROM large_rows").await.map(drop)
    }
}
