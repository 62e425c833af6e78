//! Long computations let other tasks run.

use std::future::Future;
use std::task::{Context, Waker};

use crate::testing::MemDb;

/// A count over a trillion pairs: the first poll comes back.
#[test]
fn a_long_join_gives_up_its_turn() {
    let db = MemDb::new();
    let sql = "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b";
    let mut answer = std::pin::pin!(db.run(sql));
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..3 {
        assert!(answer.as_mut().poll(&mut context).is_pending());
    }
}

/// A join that finds one pair in billions yields while it searches.
#[tokio::test]
async fn a_join_that_finds_little_gives_up_its_turn_meanwhile() {
    let db = MemDb::new();
    db.run("CREATE TABLE t (id int PRIMARY KEY)").await.unwrap();
    db.run("INSERT INTO t SELECT * FROM generate_series(1, 20000)").await.unwrap();
    db.run("CREATE TABLE u (id int PRIMARY KEY)").await.unwrap();
    db.run("INSERT INTO u VALUES (2), (3)").await.unwrap();
    let mut search = std::pin::pin!(db.run("SELECT 1 FROM u, t WHERE u.id + t.id = 2"));
    let mut context = Context::from_waker(Waker::noop());
    let mut turns = 0;
    while search.as_mut().poll(&mut context).is_pending() {
        turns += 1;
    }
    assert!(turns >= 20_000 / 1024, "{turns} turns");
}
