//! An operator trusts the state of a range, and the replicas of a table (rules N10 and N11).

use std::time::Duration;

use quorate_proto::RangeId;
use quorate_shard::range::META_RANGE;

use super::{Stuck, new_name};
use crate::sim::client::Client;
use crate::sim::faults::Faults;
use crate::sim::filter::Filter;
use crate::sim::{runtime, watch};

/// A leader lists a voter that lacks an entry of this age, and an epoch has lapsed by then.
const NOTICE_TIME: Duration = Duration::from_secs(5);

/// Whether `SHOW RANGES` calls all ranges `ok`.
async fn all_are_ok(client: &mut Client) -> Result<bool, Stuck> {
    Ok(client.query("SELECT range FROM (SHOW RANGES) WHERE state <> 'ok'").await?.is_empty())
}

impl Faults {
    /// The third machine answers everything, but gets no entries of one range.
    pub(super) async fn show_range_with_lagging_voter(&self) -> Result<(), Stuck> {
        let (table, range) = self.table_at_second().await?;
        let mut owner = self.connect(1)?;
        let applied = |at: usize| {
            let replica = self.machines[at].up()?.node.ranges().replica(RangeId(range))?;
            Some(replica.state().applied_index)
        };
        self.net.set_filter(Some(Filter::Entries { range, spared: Some(1) }));
        owner.query(&format!("INSERT INTO {table} VALUES (1, 1)")).await?;
        let written = applied(1);
        runtime::pause(NOTICE_TIME).await;
        if all_are_ok(&mut owner).await? && applied(2) < written {
            self.trace.violation(format_args!("r{range} is ok although m3 lacks a row"));
        }
        self.net.set_filter(None);
        while !all_are_ok(&mut owner).await? {
            runtime::pause(NOTICE_TIME / 5).await;
        }
        Ok(())
    }

    /// Two voters of the meta range fail as soon as the ranges are `ok`.
    pub(super) async fn lose_two_of_five(&self) -> Result<(), Stuck> {
        let table = new_name();
        let mut owner = self.connect(1)?;
        owner.query(&format!("CREATE TABLE {table} (id int) WITH (replicas = 5)")).await?;
        while !all_are_ok(&mut owner).await? {
            runtime::pause(NOTICE_TIME / 5).await;
        }
        let led = watch::led(&self.machines);
        let meta = led.iter().filter(|range| range.range_id == META_RANGE.0);
        let voters = meta.flat_map(|range| range.voters()).map(|voter| voter.node_id as usize);
        let lost = Vec::from_iter(voters.take(2).map(|number| &self.machines[number - 1]));
        for machine in &lost {
            machine.keep_down(true);
            machine.life().inspect(|life| life.end(&self.trace, "and stays down"));
        }
        runtime::pause(NOTICE_TIME).await;
        let survivor = self.bank.up_from(0).ok_or(String::from("no node serves"))?;
        let insert = format!("INSERT INTO {table} VALUES (1)");
        let mut writer = Client::connect(&survivor)?;
        if !matches!(runtime::within(NOTICE_TIME, writer.query(&insert)).await, Some(Ok(_))) {
            self.trace.violation(format_args!("three of five replicas of {table} take no write"));
        }
        lost.iter().for_each(|machine| machine.keep_down(false));
        Ok(())
    }
}
