//! The claims of a subscription's workers (rule O6).

use quorate_planner::catalog::ObjectId;
use quorate_planner::names::QualifiedName;
use quorate_replication::incoming::table::{Input, Write};
use quorate_services::subscriptions::{Progress, Subscription, Worker};

use super::*;
use crate::session::applying::Applier;

#[tokio::test]
async fn a_worker_commits_nothing_after_a_takeover_or_a_statement() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let mut first = session(&gateway);
    run(&mut first, "CREATE TABLE log (n int)").await.unwrap();
    let create =
        "CREATE SUBSCRIPTION s CONNECTION 'host=/none' PUBLICATION p WITH (connect = false)";
    run(&mut first, create).await.unwrap();
    let claim = async |claim| {
        let take = |stored: &mut Option<Subscription>| {
            let stored = stored.as_mut().unwrap();
            stored.hand_over(Some(Worker { claim, node: 1, epoch: 0, seen_at: clock.now() }));
            Ok(stored.clone())
        };
        gateway.subscriptions.change((ObjectId(0), "s"), take).await.unwrap()
    };
    for interference in [None, Some("takeover"), Some("ALTER SUBSCRIPTION s DISABLE")] {
        let Subscription { definition, progress, .. } = claim(1).await;
        let mut worker = Applier::open(&gateway, "quorate", gateway.database()).unwrap();
        worker.begin().await.unwrap();
        let table = QualifiedName::public("log");
        let sql = String::from("COPY log FROM STDIN");
        worker
            .write(Write { table, sql, input: Input::Rows("1\n".into()), rows: 1 })
            .await
            .unwrap();
        match interference {
            Some("takeover") => drop(claim(2).await),
            Some(sql) => drop(run(&mut first, sql).await.unwrap()),
            None => {}
        }
        let new = Progress { position: progress.position + 1, ..progress };
        let committed =
            match definition.advance(&*worker.transaction().unwrap(), [progress, new]).await {
                Ok(()) => worker.run("COMMIT").await,
                Err(error) => Err(error),
            };
        let expected = interference.map(|_| SqlState::SERIALIZATION_FAILURE);
        assert_eq!(committed.err().map(|error| error.sqlstate), expected);
        assert_eq!(run(&mut first, "TABLE log").await, Ok(1));
    }
}
