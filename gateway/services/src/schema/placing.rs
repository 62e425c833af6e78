//! Moves new storage within its binding constraints before it gets a row (rule I9).

use quorate_kvclient::Txn;
use quorate_planner::catalog::store::change::after;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, KeptPlacement};
use quorate_planner::ddl::Step;
use quorate_planner::ddl::apply::FIRST_UNUSED_ID;
use quorate_planner::error::SqlError;
use quorate_proto::PlacedSpan;
use quorate_txn::keys::next_key;

use super::changer::SchemaChanger;
use super::operation::Inputs;
use crate::jobs;

/// The binding placements of the storage that a change creates.
pub(super) fn placements_needed(
    catalog: &CatalogSnapshot,
    (change, inputs): (&CatalogChange, Inputs),
) -> Result<Vec<KeptPlacement>, SqlError> {
    if inputs.first_id == FIRST_UNUSED_ID {
        return Ok(Vec::new());
    }
    Ok(after(catalog, change)?.new_binding_placements(change.objects(), catalog))
}

impl SchemaChanger {
    /// Returns when the ranges of new storage are within their binding constraints. They stay there
    /// for as long as `publisher` runs; a restore has its marker instead.
    ///
    /// # Errors
    /// `55000` if the replicas do not arrive, `0A000` if a table binds the keys elsewhere.
    pub async fn place_ahead(
        &self,
        publisher: Option<&Txn>,
        placements: Vec<KeptPlacement>,
    ) -> Result<(), SqlError> {
        if placements.is_empty() {
            return Ok(());
        }
        if let Some(txn) = publisher {
            txn.keep_search_away().await?;
        }
        let spans = Vec::from_iter(placements.iter().flat_map(KeptPlacement::spans));
        self.commit_step(Step::KeepPlacements(placements)).await?;
        // No node may go on moving these ranges by an earlier catalog.
        self.barrier.wait_until_read().await;
        let placements = self.catalog.refresh().await?.placements();
        let is_overruled = |span: &PlacedSpan| {
            let placement = placements.of(&span.start, &next_key(&span.start));
            span.placement.is_binding && placement.within != span.placement.within
        };
        if spans.iter().any(is_overruled) {
            return Err(SqlError::unsupported(
                "new storage in a group whose constraints are changing",
            )
            .with_hint("Commit the change of the constraints first."));
        }
        let wait = jobs::unless_canceled(self.cluster.wait_for_binding(&spans));
        self.jobs.run(String::from("placing new storage"), wait).await
    }
}
