//! `SPLIT AT` and `UNSPLIT`.

use quorate_planner::error::SqlError;
use quorate_planner::parse::{SplitTarget, key_span, split_keys};

use super::Admin;
use crate::executor::outcome::{Outcome, tag};

impl Admin<'_> {
    pub(crate) async fn split_ranges(
        &mut self,
        target: &SplitTarget,
        rows: &[Vec<Option<String>>],
    ) -> Result<Outcome, SqlError> {
        self.restrictions.outside_a_block("SPLIT AT")?;
        self.privileges().check_superuser("split ranges")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        let keys = split_keys(&catalog, target, rows)?;
        self.gateway.cluster.split_at(keys).await?;
        Ok(altered(target))
    }

    pub(crate) async fn unsplit_ranges(
        &mut self,
        target: &SplitTarget,
        rows: Option<&[Vec<Option<String>>]>,
    ) -> Result<Outcome, SqlError> {
        self.restrictions.outside_a_block("UNSPLIT")?;
        self.privileges().check_superuser("merge ranges")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
        if let Some(rows) = rows {
            self.gateway.cluster.unsplit_at(split_keys(&catalog, target, rows)?).await?;
        } else {
            let span = key_span(&catalog, target)?;
            self.gateway.cluster.unsplit_all(&span.start, &span.end).await?;
        }
        Ok(altered(target))
    }
}

fn altered(target: &SplitTarget) -> Outcome {
    tag(match target {
        SplitTarget::Table(_) => "ALTER TABLE",
        SplitTarget::Index(_) => "ALTER INDEX",
    })
}
