//! Sequences on a gateway that receives no request to discard its blocks.

use std::sync::Arc;

use quorate_kvclient::testing::{FakeNode, TestClock, node_clock};
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::config::SAFE_POINT_LAG;

use super::{gateway, run, session};

#[tokio::test]
async fn a_restart_ends_the_block_of_a_gateway_that_was_not_told() {
    let clock = node_clock(TestClock::new());
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let mut changer = session(&gateway(&node, &clock));
    let create = "CREATE TABLE t (k bigint GENERATED ALWAYS AS IDENTITY (CACHE 20))";
    run(&mut changer, create).await.unwrap();
    let silent = gateway(&node, &clock);
    let mut client = session(&silent);
    let draw = "SELECT generate_series(1, n) FROM nextval('t_k_seq') AS n";
    for restart in ["ALTER SEQUENCE t_k_seq RESTART", "TRUNCATE t RESTART IDENTITY"] {
        run(&mut client, draw).await.unwrap();
        run(&mut changer, restart).await.unwrap();
        silent.catalog().refresh().await.unwrap();
        assert_eq!(run(&mut client, draw).await, Ok(1), "{restart}");
        assert_eq!(run(&mut client, draw).await, Ok(2), "{restart}");
    }
}
