//! Automatic gathering of statistics.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_proto::Timestamp;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};

use super::{gateway, run, session};
use crate::config::ANALYZE_INTERVAL;
use crate::schema::key_names::CatalogNames;
use crate::testing::{FakeNode, TestClock};

#[tokio::test]
async fn a_table_is_read_once_a_plan_has_a_choice_and_it_has_waited() {
    let time = TestClock::new();
    let clock = Arc::new(NodeClock::new(time.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let mut client = session(&gateway);
    for text in [
        "CREATE TABLE t (k int PRIMARY KEY, a int UNIQUE, b int)",
        "CREATE TABLE idle (k int PRIMARY KEY)",
        "INSERT INTO t SELECT i, i, i % 2 FROM generate_series(1, 20) i",
        "INSERT INTO idle VALUES (1)",
        "SELECT t.k FROM t JOIN t u ON u.a = t.b",
    ] {
        run(&mut client, text).await.unwrap();
    }
    let catalog = gateway.catalog().current();
    let rows = |name| {
        let (found, _) =
            gateway.planner().statistics().consult(catalog.table(name).unwrap(), false);
        found.map(|found| found.rows)
    };
    let mut due = BTreeMap::new();
    gateway.analyzer.analyze_due(&mut due).await;
    assert_eq!(rows("t"), None);
    time.advance(ANALYZE_INTERVAL);
    gateway.analyzer.analyze_due(&mut due).await;
    assert_eq!((rows("t"), rows("idle")), (Some(20.0), None));
}
