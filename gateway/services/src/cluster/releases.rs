//! Refuses a definition that calls a built-in function which some node lacks
//! (`docs/decisions/2027-01-09-a-new-function-needs-no-format.md`).

use futures::future::join_all;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::registry::Release;
use quorate_proto::{Feature, NodeId, pb};

use super::Cluster;
use crate::config::FORMAT_TIMEOUT_WHILE_SILENT;

/// A feature, and the first release that has it. No node of a cluster with that feature is older,
/// so none needs to be asked.
const FIRST_WITH: (Feature, Release) = (Feature::Epochs, Release([0, 17, 0]));

/// Why a node may lack the functions of a release, and what to do about it.
fn obstacle(status: Option<&pb::StatusResponse>, release: Release) -> Option<&'static str> {
    match status {
        None => Some("does not answer. Start it, or decommission it."),
        Some(status) if Release::parse(&status.version) < Some(release) => {
            Some("runs an older release. Upgrade all nodes first.")
        }
        Some(status) if status.format_max != 0 => {
            Some("can go back to an older release. Restart it without --max-format.")
        }
        Some(_) => None,
    }
}

impl Cluster {
    /// Checks that every node has the built-in functions that a change of the catalog calls.
    ///
    /// # Errors
    /// `55000`, which names a node that may lack one.
    pub(crate) async fn require_functions(
        &self,
        change: &CatalogChange,
        catalog: &CatalogSnapshot,
    ) -> Result<(), SqlError> {
        let (feature, first) = FIRST_WITH;
        let known = feature.is_in(self.known_format()).then_some(first);
        let Some((release, name)) = change.function_after(known, catalog)? else { return Ok(()) };
        if release <= first && self.has(feature).await? {
            return Ok(());
        }
        let request = pb::StatusRequest { ranges: false };
        let ask = async |node| {
            let status = self.ask_status(node, request, FORMAT_TIMEOUT_WHILE_SILENT).await;
            Some((node, obstacle(status.as_ref(), release)?))
        };
        let answers = join_all(self.members().await?.into_iter().map(ask)).await;
        let Some((NodeId(node), why)) = answers.into_iter().flatten().next() else { return Ok(()) };
        let message = format!("node {node} may not have the function {name}");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(format!("Release {release} has added it."))
            .with_hint(format!("Node {node} {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_may_run_an_older_release_is_in_the_way() {
        let is_in_the_way = |version: &str, format_max| {
            let version = version.to_owned();
            let status = pb::StatusResponse { version, format_max, ..Default::default() };
            obstacle(Some(&status), Release([0, 16, 2])).is_some()
        };
        assert!(is_in_the_way("0.16.1", 0) && is_in_the_way("0.9.9", 0));
        assert!(!is_in_the_way("0.16.2", 0) && !is_in_the_way("0.16.10", 0));
        assert!(is_in_the_way("0.16.2", 48));
        assert!(obstacle(None, Release([0, 16, 2])).is_some());
    }
}
