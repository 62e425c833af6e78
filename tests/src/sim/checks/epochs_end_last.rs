//! At any instant of true time, no process uses an epoch that any node knows as ended (rule E1).

use std::sync::Arc;

use quorate_proto::Epochs;

/// # Errors
/// Which epoch is used after its end.
pub fn check(nodes: &[Arc<Epochs>]) -> Result<(), String> {
    let mut valid = nodes.iter().filter_map(|node| node.current());
    match valid.find(|epoch| nodes.iter().any(|node| node.has_ended(*epoch))) {
        Some(epoch) => Err(format!("the epoch {epoch} has ended, and its holder still uses it")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_proto::{NodeId, Timestamp, pb};

    use super::*;

    #[test]
    fn a_holder_that_outlasts_its_epoch_is_found() {
        let nodes = [1, 2].map(|node| Epochs::new(NodeId(node), || Duration::ZERO));
        nodes[0].begin(5);
        nodes[0].renew(5, Duration::MAX, Timestamp::MAX);
        assert_eq!(check(&nodes), Ok(()));
        nodes[1].learn(&[pb::EpochState { node_id: 1, begun: 5, ended: 5, ..Default::default() }]);
        assert!(check(&nodes).is_err());
    }
}
