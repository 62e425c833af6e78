//! Splits by size, and the commits that would cross them.

use std::collections::HashMap;

use super::*;
use crate::range::FIRST_DB_RANGE;

const LIMIT_BYTES: u64 = 64 << 10;

/// Commits two rows of 200 bytes for each number, one at either end of the keys, and returns
/// whether a look at the sizes then splits the range.
async fn splits_after(cluster: &Cluster, numbers: std::ops::Range<u32>) -> bool {
    for number in numbers {
        let keys = ["a", "z"].map(|table| key(&format!("{table}{number:05}")));
        let request = pb::CommitRequest {
            txn: Some(cluster.txn(&keys[0])),
            writes: keys.iter().map(|key| cluster.put(key, &[0; 200])).collect(),
            ..Default::default()
        };
        cluster.send(&keys[0], Ask::Commit(request)).await.expect("it commits");
    }
    let node = cluster.serving(FIRST_DB_RANGE).await;
    node.split_large(&mut HashMap::new()).await;
    !node.ranges().replica(FIRST_DB_RANGE).expect("it is led here").span().end.is_empty()
}

#[tokio::test]
async fn a_split_that_commits_would_cross_waits_until_the_range_is_much_larger() {
    for postpones_splits in [true, false] {
        let mut cluster = Cluster::empty(1);
        let config = cluster.config(0, Start::Bootstrap);
        let config = NodeConfig { range_bytes_max: LIMIT_BYTES, postpones_splits, ..config };
        cluster.nodes[0] = Some(Node::open(config).await.expect("the node opens"));
        // The range reaches the limit with enough samples.
        assert!(!splits_after(&cluster, 0..130).await);
        assert_eq!(splits_after(&cluster, 130..400).await, !postpones_splits);
        assert!(!postpones_splits || splits_after(&cluster, 400..1_400).await);
        cluster.stop().await;
    }
}
