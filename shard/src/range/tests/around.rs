//! A fake of the cluster around the tested range.

use super::*;

/// The cluster is this node alone; routes are not stored.
pub(super) struct Around(pub Weak<Ranges>);

#[async_trait::async_trait]
impl Cluster for Around {
    async fn allocate(&self, _: u64) -> Result<u64, pb::RangeError> {
        Ok(5000)
    }

    async fn owner(&self, key: &Bytes) -> Result<pb::RangeRoute, pb::RangeError> {
        let replicas = self.0.upgrade().expect("it runs").replicas();
        let descriptors = replicas.iter().map(|replica| replica.descriptor());
        let found = descriptors.filter(|d| d.start <= *key).max_by_key(|d| d.start.clone());
        Ok(pb::RangeRoute { descriptor: found, leader_node_id: 1 })
    }

    async fn report(&self, _: pb::RangeRoute) -> Result<(), pb::RangeError> {
        Ok(())
    }

    async fn ask(&self, _: NodeId, request: pb::RangeRequest) -> Result<Answer, pb::RangeError> {
        let ranges = self.0.upgrade().expect("it runs");
        match ranges.serve(request, Instant::now() + Duration::from_secs(30)).await.body {
            Some(Answer::Error(error)) => Err(error),
            answer => Ok(answer.expect("it answers")),
        }
    }

    /// No gateway runs anything. That of node 3 never answers, and its epoch ends meanwhile. A call
    /// to that of node 4 fails.
    async fn inquire(&self, epoch: quorate_proto::NodeEpoch, ids: &[TxnId]) -> Vec<TxnId> {
        if epoch.node == NodeId(3) {
            let row = pb::EpochState { node_id: 3, ended: epoch.number, ..Default::default() };
            self.0.upgrade().expect("it runs").epochs.learn(&[row]);
            std::future::pending::<()>().await;
        }
        if epoch.node == NodeId(4) { Vec::new() } else { ids.to_vec() }
    }

    async fn flush(&self) -> Result<(), pb::RangeError> {
        self.0.upgrade().expect("it runs").engine.flush().expect("in memory");
        Ok(())
    }

    /// Takes as many turns as some entries need.
    async fn compute(&self, work: Box<dyn FnOnce() + Send>) {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        work();
    }

    fn safe_point_max(&self, _: &KeySpan) -> Timestamp {
        Timestamp::MAX
    }
}
