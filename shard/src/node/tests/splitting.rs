//! Splits by size and by load, and the commits that would cross them.

use std::collections::HashMap;

use super::*;
use crate::node::config::BUSY_LOOKS;
use crate::range::FIRST_DB_RANGE;

const LIMIT_BYTES: u64 = 64 << 10;

/// Commits two rows of 200 bytes for each number, one at either end of the keys.
async fn commit_pairs(cluster: &Cluster, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let keys = ["a", "z"].map(|table| key(&format!("{table}{number:05}")));
        let request = pb::CommitRequest {
            txn: Some(cluster.txn(&keys[0])),
            writes: keys.iter().map(|key| cluster.put(key, &[0; 200])).collect(),
            ..Default::default()
        };
        cluster.send(&keys[0], Ask::Commit(request)).await.expect("it commits");
    }
}

fn is_split(node: &Node) -> bool {
    !node.ranges().replica(FIRST_DB_RANGE).expect("it is led here").span().end.is_empty()
}

/// Whether a look at the sizes splits the range after such commits.
async fn splits_after(cluster: &Cluster, numbers: std::ops::Range<u32>) -> bool {
    commit_pairs(cluster, numbers).await;
    let node = cluster.serving(FIRST_DB_RANGE).await;
    node.split_large(&mut HashMap::new()).await;
    is_split(&node)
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

#[tokio::test]
async fn a_busy_range_stays_whole_while_its_commits_would_cross_the_split() {
    for (postpones_load_splits, commits) in [(true, 5), (true, 0), (false, 5)] {
        let mut cluster = Cluster::empty(1);
        let config = cluster.config(0, Start::Bootstrap);
        let config = NodeConfig { range_requests_max: 0, postpones_load_splits, ..config };
        cluster.nodes[0] = Some(Node::open(config).await.expect("the node opens"));
        commit_pairs(&cluster, 0..200).await;
        let node = cluster.serving(FIRST_DB_RANGE).await;
        let state = tokio::sync::Mutex::new((HashMap::new(), 200));
        until("the range has been busy for long", || async {
            let (busy, next) = &mut *state.lock().await;
            commit_pairs(&cluster, *next..*next + commits).await;
            *next += commits;
            let replica = node.ranges().replica(FIRST_DB_RANGE)?;
            (0..100).for_each(|n| replica.load.note(|| Some(key(&format!("m{n:05}")).into())));
            node.split_busy(busy).await;
            (busy.get(&FIRST_DB_RANGE)?.looks >= BUSY_LOOKS).then_some(())
        })
        .await;
        assert_eq!(is_split(&node), !postpones_load_splits || commits == 0, "{commits} commits");
        drop(node);
        cluster.stop().await;
    }
}
