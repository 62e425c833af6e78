//! `CHECK CLUSTER`, `CHECK REPLICAS`, `CHECK TABLE`, and the replacement of a wrong replica.

use quorate_maintenance::consistency::{Finding, Scope};
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::Checked;
use quorate_planner::types::PgType;

use super::Admin;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::int8;

pub(super) const COLUMNS: [(&str, PgType); 6] = [
    ("table", PgType::Text),
    ("part", PgType::Text),
    ("range", PgType::Int8),
    ("node", PgType::Int8),
    ("key", PgType::Text),
    ("problem", PgType::Text),
];

fn row(Finding { table, part, range, node, key, problem, .. }: Finding) -> Vec<Datum<'static>> {
    let text = |text: Option<String>| text.map_or(Datum::Null, Datum::from);
    let id = |id: Option<u64>| id.map_or(Datum::Null, int8);
    vec![text(table), text(part), id(range), id(node), text(key), problem.into()]
}

impl Admin<'_> {
    pub(super) async fn check_rows(
        &self,
        checked: &Checked,
    ) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        self.restrictions.outside_a_block("CHECK")?;
        let (scope, words) = match checked {
            Checked::Cluster => (Scope::Cluster, String::from("CLUSTER")),
            Checked::Replicas => (Scope::Replicas, String::from("REPLICAS")),
            Checked::Table(name) => {
                let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
                let tables = catalog.with_partitions(catalog.expect_table(name)?);
                let words = format!("TABLE {}", name.sql());
                (Scope::Tables(tables.iter().map(|table| table.id).collect()), words)
            }
        };
        let check = self.gateway.checker.check(&scope);
        let findings = self.gateway.jobs.run(format!("CHECK {words}"), check).await?;
        Ok(findings.into_iter().map(row).collect())
    }

    pub(super) async fn replace_replica(&self, range: u64, node: u64) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("ALTER RANGE")?;
        self.gateway.cluster.replace_replica(range, node).await?;
        Ok(tag("ALTER RANGE"))
    }
}
