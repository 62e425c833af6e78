//! Commands about the buckets of shard groups: `SPLIT INTO`, `ISOLATE` and `SHOW LEADER`.

use bytes::Bytes;
use quorate_planner::catalog::roles::Rights;
use quorate_planner::catalog::roles::privileges::Need;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::reports::LEADER;
use quorate_planner::parse::{SplitTarget, bucket_of, group_of, split_keys};

use super::Admin;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::{RowSource, int8};

impl Admin<'_> {
    /// Cuts the group of a table into ranges with equally many buckets.
    pub(super) async fn split_into(
        &self,
        table: &QualifiedName,
        parts: u64,
    ) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("SPLIT INTO")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        let group = group_of(&catalog, table)?;
        let count = group.count();
        let Some(parts) = u16::try_from(parts).ok().filter(|parts| (1..=count).contains(parts))
        else {
            let message = format!("cannot split {count} buckets into {parts} ranges");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        };
        self.gateway.cluster.split_at(group.cuts(parts)).await?;
        Ok(tag("ALTER TABLE"))
    }

    /// Gives the bucket of a value ranges of its own, and has a node lead them.
    pub(super) async fn isolate(
        &self,
        table: &QualifiedName,
        values: &[Option<String>],
        node: Option<u64>,
    ) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("ISOLATE")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        let bucket = bucket_of(&catalog, table, values)?;
        let cluster = &self.gateway.cluster;
        let placements = self.gateway.catalog().current().placements();
        let keys = quorate_planner::kv::Span::new(bucket.start(), bucket.end());
        cluster.check_binding(&placements, &keys, node.as_slice()).await?;
        cluster.split_at(vec![bucket.start(), bucket.end()]).await?;
        if let Some(node) = node {
            cluster.lead_at(&bucket.start(), &bucket.end(), node).await?;
        }
        Ok(tag("ALTER TABLE"))
    }

    /// The node that leads a value of the shard key or, without one, of the primary key. Any user
    /// of the table may ask, to choose its gateway.
    pub(super) async fn show_leader(
        &self,
        name: &QualifiedName,
        values: &[Option<String>],
    ) -> Result<Outcome, SqlError> {
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        let table = catalog.expect_table(name)?;
        let privileges = self.privileges();
        privileges.check_schema_of(&table.name)?;
        let may = |rights| privileges.check_needs(&[Need::of(table.id, rights, Some(Vec::new()))]);
        let writes = [Rights::INSERT, Rights::UPDATE, Rights::DELETE];
        if !self.reads_all_stats() && writes.into_iter().all(|rights| may(rights).is_err()) {
            may(Rights::SELECT)?;
        }
        let key: Bytes = match table.sharding {
            Some(_) => bucket_of(&catalog, name, values)?.key(&table.prefix()),
            None => {
                let target = SplitTarget::Table(name.to_owned());
                split_keys(&catalog, &target, &[values.to_vec()])?.remove(0)
            }
        };
        let cluster = &self.gateway.cluster;
        let ranges = cluster.range_of(&key).await?;
        let report = cluster.report().await?;
        let rows = ranges.iter().map(|range| {
            let leader = report.nodes.iter().find(|node| node.node_id == range.leader);
            vec![
                int8(range.descriptor.range_id),
                leader.map_or(Datum::Null, |node| int8(node.node_id)),
                leader.map_or(Datum::Null, |node| node.sql_addr.clone().into()),
            ]
        });
        let rows = Some(RowSource::of_values(LEADER, rows.collect()));
        Ok(Outcome::Command { tag: String::from("SHOW"), rows })
    }
}
