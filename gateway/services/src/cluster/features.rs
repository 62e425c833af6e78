//! The gateway's one check of the cluster's format (rule N3): nothing is stored that some node
//! could not read.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quorate_kvclient::prepared::Prepared;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::{Feature, NEWEST_FORMAT, NodeId, pb};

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
            let obstacle = self.obstacle_to(feature).await?;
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

    /// The prepared transactions. A cluster without their format has none, and cannot list them.
    ///
    /// # Errors
    /// As for any read.
    pub async fn prepared_transactions(&self) -> Result<Vec<Prepared>, SqlError> {
        match self.has(Feature::PreparedTransactions).await? {
            true => self.kv.list_prepared().await,
            false => Ok(Vec::new()),
        }
    }

    /// Whether every node answers that it takes the format of a feature.
    pub(crate) async fn will_have(&self, feature: Feature) -> bool {
        matches!(self.obstacle_to(feature).await, Ok(None))
    }

    async fn obstacle_to(&self, feature: Feature) -> Result<Option<Obstacle>, SqlError> {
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
        Ok(join_all(self.members().await?.into_iter().map(ask)).await.into_iter().flatten().min())
    }
}
