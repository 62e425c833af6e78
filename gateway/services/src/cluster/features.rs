//! The gateway's one check of the cluster's format (rule N3): nothing is stored that some node
//! could not read.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::{Feature, NEWEST_FORMAT, NodeId, must_rise, pb};

use super::Cluster;
use crate::config::{FORMAT_POLL_INTERVAL, FORMAT_TIMEOUT, FORMAT_TIMEOUT_WHILE_SILENT};

/// Why a node keeps the cluster from taking a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    OlderRelease(NodeId),
    Held(NodeId),
    Silent(NodeId),
}

impl Obstacle {
    /// How long a statement waits for the obstacle to go away.
    fn patience(self) -> Duration {
        match self {
            Self::OlderRelease(_) | Self::Held(_) => Duration::ZERO,
            Self::Silent(_) => FORMAT_TIMEOUT_WHILE_SILENT,
        }
    }

    fn hint(self) -> String {
        match self {
            Self::OlderRelease(NodeId(node)) => {
                format!("Node {node} runs an older release. Upgrade all nodes first.")
            }
            Self::Held(NodeId(node)) => {
                format!("Node {node} holds the format back. Restart it without --max-format.")
            }
            Self::Silent(NodeId(node)) => {
                format!("Node {node} does not answer. Start it, or decommission it.")
            }
        }
    }
}

/// Refuses a format from which the cluster has yet to jump.
fn check_risen(format: u32, obstacles: Vec<Obstacle>) -> Result<(), SqlError> {
    if !must_rise(format) {
        return Ok(());
    }
    let hints = Vec::from_iter(obstacles.into_iter().map(Obstacle::hint)).join(" ");
    let message = format!(
        "the cluster is being upgraded from format {format}, and serves once all nodes run this \
         release. {}",
        if hints.is_empty() { "Try again." } else { hints.as_str() }
    );
    Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
}

impl Cluster {
    /// Whether the cluster is known to have the newest format, so that nothing needs a check.
    pub fn has_every_feature(&self) -> bool {
        self.format.load(Ordering::Relaxed) >= NEWEST_FORMAT
    }

    /// The newest format that this gateway has seen the cluster have.
    pub fn known_format(&self) -> u32 {
        self.format.load(Ordering::Relaxed)
    }

    /// Whether this gateway has learnt that the cluster's format has a feature.
    pub fn is_known_to_have(&self, feature: Feature) -> bool {
        feature.is_in(self.format.load(Ordering::Relaxed))
    }

    /// Whether the cluster's format has a feature now.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn has(&self, feature: Feature) -> Result<bool, SqlError> {
        Ok(self.is_known_to_have(feature) || feature.is_in(self.report().await?.format))
    }

    /// Returns once the cluster's format has a feature. It waits if the format is about to rise,
    /// as it is in the first seconds after the last node was upgraded.
    ///
    /// # Errors
    /// `55000` if some node keeps the cluster at an older format.
    pub async fn require(&self, feature: Feature) -> Result<(), SqlError> {
        let clock = self.kv.clock();
        let began = clock.monotonic();
        while !self.has(feature).await? {
            let obstacle =
                self.obstacles_to(feature, self.members().await?).await.into_iter().min();
            if clock.monotonic() >= began + obstacle.map_or(FORMAT_TIMEOUT, Obstacle::patience) {
                let message = format!("the cluster does not have format {} yet", feature.format());
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_detail(format!("That format is needed for {feature}."))
                    .with_hint(obstacle.map_or(String::from("Try again."), Obstacle::hint)));
            }
            runtime::pause(FORMAT_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for a jump that no node is in the way of, until requests may go to ranges. It does not
    /// wait for a cluster that does not answer, which the caller's next request reports.
    ///
    /// # Errors
    /// `57P03` while the cluster has not jumped yet, with the nodes that are in the way.
    pub async fn await_jump(&self) -> Result<(), SqlError> {
        let clock = self.kv.clock();
        let began = clock.monotonic();
        while !self.connector().are_ranges_open() {
            let report = runtime::within(FORMAT_TIMEOUT_WHILE_SILENT, self.report()).await;
            let Some(Ok(report)) = report else { break };
            let obstacles = self.obstacles_to_jump(&report).await;
            let first = obstacles.iter().copied().min();
            if clock.monotonic() >= began + first.map_or(FORMAT_TIMEOUT, Obstacle::patience) {
                return check_risen(report.format, obstacles);
            }
            runtime::pause(FORMAT_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The format that the cluster has jumped from; `None` if it never has. The answer is final,
    /// and only the first one takes a request.
    ///
    /// # Errors
    /// `57P03` while the cluster has not jumped yet, with the nodes that are in the way.
    pub async fn origin_format(&self) -> Result<Option<u32>, SqlError> {
        if must_rise(self.format.load(Ordering::SeqCst)) {
            let report = self.report().await?;
            check_risen(report.format, self.obstacles_to_jump(&report).await)?;
        }
        Ok(Some(self.origin_format.load(Ordering::SeqCst)).filter(|format| *format != 0))
    }

    async fn obstacles_to_jump(&self, report: &pb::ReportResponse) -> Vec<Obstacle> {
        if !must_rise(report.format) {
            return Vec::new();
        }
        let mut nodes = self.adopt_members(report);
        for node in report.nodes.iter().filter(|n| n.standing() == pb::NodeStanding::Leaving) {
            nodes.remove(&NodeId(node.node_id));
        }
        self.obstacles_to(Feature::CatalogLevel, nodes).await
    }

    async fn obstacles_to(&self, feature: Feature, nodes: BTreeSet<NodeId>) -> Vec<Obstacle> {
        let request = pb::StatusRequest { ranges: false };
        let ask =
            async |node| match self.ask_status(node, request, FORMAT_TIMEOUT_WHILE_SILENT).await {
                None => Some(Obstacle::Silent(node)),
                Some(status) if !feature.is_in(status.newest_format) => {
                    Some(Obstacle::OlderRelease(node))
                }
                Some(status) if status.format_max != 0 && !feature.is_in(status.format_max) => {
                    Some(Obstacle::Held(node))
                }
                Some(_) => None,
            };
        join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}
