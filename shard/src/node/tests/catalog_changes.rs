//! D6 with whole nodes: the leader answers what has changed in the catalog from its memory.

use quorate_txn::keys::{SystemClass, prefix_end, system_key, system_prefix};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_changes_of_the_catalog_are_found_without_a_scan() {
    let cluster = Cluster::start(1).await;
    let (start, row) =
        (system_prefix(SystemClass::Catalog), |n: u8| system_key(SystemClass::Catalog, &[1, n]));
    let now = || cluster.live().next().expect("a node").ranges().clock.now();
    let changes = async |after: Timestamp, read_ts: Timestamp| {
        let scan = pb::ScanRequest {
            read_ts: read_ts.0,
            uncertain_upto: read_ts.0,
            start: start.clone(),
            end: prefix_end(&start),
            // A scan would stop after this many rows.
            rows_max: 2,
            changed_after: after.0,
            ..pb::ScanRequest::default()
        };
        match cluster.send(&start, Ask::Scan(scan)).await {
            Ok(Answer::Scan(page)) => page,
            other => panic!("a scan answered {other:?}"),
        }
    };
    for n in 0..10 {
        cluster.commit(&row(n), b"old").await.expect("committed");
    }
    let first = now();
    assert!(!changes(Timestamp(1), first).await.done, "the memory begins with this request");
    for n in [3, 5, 9] {
        cluster.commit(&row(n), b"new").await.expect("committed");
    }
    let page = changes(first, now()).await;
    let keys: Vec<Bytes> = page.rows.into_iter().map(|row| row.key).collect();
    assert_eq!((keys, page.done, page.only_changes), ([3, 5, 9].map(row).into(), true, true));
    cluster.stop().await;
}
