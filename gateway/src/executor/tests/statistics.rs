//! Automatic gathering of statistics, and their way to other gateways.

use std::sync::Arc;

use quorate_kvclient::testing::{FakeNode, TestClock};
use quorate_planner::names::QualifiedName;
use quorate_proto::Timestamp;
use quorate_services::config::ANALYZE_REST_MIN;
use quorate_services::schema::key_names::CatalogNames;
use quorate_services::statistics::Watch;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};

use super::{gateway, run, session};
use crate::Gateway;

fn rows(gateway: &Gateway, table: &str) -> Option<f64> {
    let catalog = gateway.catalog().current();
    gateway
        .planner()
        .statistics()
        .of(catalog.table(&QualifiedName::public(table)).unwrap())
        .map(|statistics| statistics.rows)
}

#[tokio::test]
async fn statistics_follow_enough_changes_and_reach_a_new_gateway() {
    let time = TestClock::new();
    let clock = Arc::new(NodeClock::new(time.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let (first, mut watch) = (gateway(&node, &clock), Watch::default());
    let mut client = session(&first);
    let mut after = async |text: &str| {
        run(&mut client, text).await.unwrap();
        time.advance(ANALYZE_REST_MIN);
        first.analyzer.analyze_due(&mut watch).await;
        rows(&first, "t")
    };
    assert_eq!(
        after("CREATE TABLE t (k int PRIMARY KEY, a int); CREATE TABLE idle (k int)").await,
        None
    );
    assert_eq!(
        after("INSERT INTO t SELECT i, i % 2 FROM generate_series(1, 1000) i").await,
        Some(1000.0)
    );
    assert_eq!(after("DELETE FROM t WHERE k <= 100").await, Some(1000.0), "too few changes");
    assert_eq!(after("DELETE FROM t WHERE k <= 200").await, Some(800.0));
    assert_eq!(after("DELETE FROM t WHERE k <= 300").await, Some(800.0));
    assert_eq!(after("ANALYZE t").await, Some(700.0));
    assert_eq!(after("DELETE FROM t WHERE k <= 400").await, Some(700.0), "counted from ANALYZE");
    let back = "INSERT INTO t SELECT i, i % 2 FROM generate_series(201, 400) i";
    assert_eq!(after(back).await, Some(800.0));
    assert_eq!(rows(&first, "idle"), None);

    let started = gateway(&node, &clock);
    run(&mut session(&started), "SELECT 1").await.unwrap();
    assert_eq!(rows(&started, "t"), Some(800.0));
}
