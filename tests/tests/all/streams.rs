//! Generated transactions leave the same subscribers as PostgreSQL's.

use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::streams::{Report, Sides};

/// In this scenario a table leaves the subscriptions, and returns to the publication.
const TABLE_RETURNS_SEED: u64 = 770_548_403;

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|number| number.parse().expect("a number"))
}

/// `QUORATE_STREAM_SEED` sets the first seed, and `QUORATE_STREAM_TRANSACTIONS` the least number of
/// transactions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_transactions_leave_equal_subscribers() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let mut sides = Sides::create(&postgres.url(), demo.url()).await;
    let count = setting("QUORATE_STREAM_TRANSACTIONS").unwrap_or(100) as usize;
    let mut seeds = setting("QUORATE_STREAM_SEED").unwrap_or(1)..;
    let mut report = Report::default();
    sides.run(TABLE_RETURNS_SEED, &mut report).await;
    while report.compared < count {
        sides.run(seeds.next().expect("seeds do not end"), &mut report).await;
    }
    let Report { compared, stopped, refused, differences } = report;
    println!("{compared} compared, {stopped} stopped the reference, refused: {refused:?}");
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    assert!(refused.is_empty(), "{refused:?}");
}
