//! The wait of a statement whose gateway has no valid liveness epoch (rule E1).

use quorate_proto::{NodeEpoch, NodeId};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::config::{MAJORITY_TIMEOUT, READ_TIMEOUT};
use crate::{KvClient, errors, runtime};

impl KvClient {
    /// Waits for a valid epoch, as long as a read waits for its range.
    ///
    /// # Errors
    /// `57P03` if none comes, or the node stops.
    pub async fn valid_epoch(&self) -> SqlResult<NodeEpoch> {
        match self.epochs().current() {
            Some(epoch) => Ok(epoch),
            None => Box::pin(self.wait_for_epoch()).await,
        }
    }

    async fn wait_for_epoch(&self) -> SqlResult<NodeEpoch> {
        let epochs = self.epochs();
        let ends = self.clock().monotonic() + READ_TIMEOUT;
        while epochs.retired().is_none() && self.clock().monotonic() < ends {
            // A node whose clock is off asks for no renewal.
            errors::check_own_clock(self.clock())?;
            if let Some(epoch) = runtime::within(MAJORITY_TIMEOUT, epochs.valid()).await {
                return Ok(epoch);
            }
            let nodes = self.sender().connector().nodes();
            let silent = nodes.iter().filter(|node| epochs.is_silent(**node));
            let silent = Vec::from_iter(silent.map(NodeId::to_string));
            // The meta range has three replicas or more, if there are as many nodes.
            if silent.len() >= nodes.len().div_ceil(2).clamp(1, 2) {
                let doing = "confirming that this node is alive";
                return Err(errors::no_majority(&silent.join(", "), doing));
            }
        }
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this node has no liveness epoch")
            .with_detail("The leader of the meta range does not confirm that it is alive.")
            .with_hint("SHOW RANGES at another node tells whether that range has a leader."))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::epochs::Silence;

    use super::*;
    use crate::testing::cluster;

    #[tokio::test]
    async fn a_lapse_is_waited_out_unless_a_majority_may_be_gone() {
        let (node, kv) = cluster();
        node.epochs.lapse();
        let mut waiting = Box::pin(kv.valid_epoch());
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        let next = node.begin_next_epoch();
        assert_eq!(waiting.await, Ok(next));

        node.epochs.lapse();
        node.epochs.set_silent([(NodeId(1), Silence::Unreached)].into());
        let error = kv.valid_epoch().await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW);
        assert!(error.message.contains("has lost its majority"), "{error}");
    }
}
