//! The limit of connections, and the queue of statements.

use futures::future::join_all;
use quorate_tests::bank::{connect, sqlstate};
use quorate_tests::cluster::{Cluster, Options, cap_open_files};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

use crate::groups::{PATIENCE, refusal, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_connections_are_for_superusers() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let url = cluster.url(0);
    let first = connect(&url).await.expect("it answers");
    text(&first, "CREATE ROLE app LOGIN").await;
    assert_eq!(refusal(&first, "SET max_connections = 5").await, "55P02");
    assert_eq!(refusal(&first, "ALTER DATABASE quorate SET max_connections = 5").await, "55P02");
    assert_eq!(refusal(&first, "ALTER SYSTEM SET max_connections = 0").await, "22023");
    text(&first, "ALTER SYSTEM SET max_connections = 4").await;
    text(&first, "ALTER SYSTEM SET superuser_reserved_connections = 2").await;
    let as_app = url.replacen("quorate@", "app@", 1);
    let app = connect(&as_app).await.expect("there is room");
    assert_eq!(text(&app, "SHOW max_connections").await, "4");
    assert_eq!(sqlstate(&connect(&as_app).await.expect_err("the rest is reserved")), "53300");
    let superusers =
        [connect(&url).await.expect("reserved"), connect(&url).await.expect("reserved")];
    assert_eq!(sqlstate(&connect(&url).await.expect_err("the node is full")), "53300");
    drop((app, superusers));
    wait_until_async("there is room again", PATIENCE, async || connect(&as_app).await.is_ok())
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_leave_storage_its_open_files() {
    const FILES: usize = 256;
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let url = cluster.url(0);
    let first = connect(&url).await.expect("it answers");
    text(&first, "CREATE ROLE app LOGIN").await;
    text(&first, "CREATE TABLE kept (id int PRIMARY KEY, body text)").await;
    cap_open_files(cluster.pid(0), FILES as u64);
    let as_app = url.replacen("quorate@", "app@", 1);
    let mut pool = Vec::new();
    let refused = loop {
        match connect(&as_app).await {
            Ok(client) => pool.push(client),
            Err(error) => break error,
        }
        assert!(pool.len() < FILES / 2);
    };
    assert_eq!(sqlstate(&refused), "53300");
    // Connections that never say anything, more than the node may have.
    let mut silent = Vec::new();
    for _ in 0..FILES {
        silent.push(tokio::net::TcpStream::connect(cluster.rpc_addr(0)).await.expect("it listens"));
    }
    // More than one file of the Raft log.
    for id in 0..20 {
        text(&first, &format!("INSERT INTO kept VALUES ({id}, repeat('x', 1000000))")).await;
    }
    drop((pool, silent));
    wait_until_async("there is room again", PATIENCE, async || connect(&as_app).await.is_ok())
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_for_a_lock_hold_nobody_up_and_a_full_queue_refuses() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1).steady()).await;
    let holder = &connect(&cluster.url(0)).await.expect("it answers");
    text(holder, "CREATE ROLE app LOGIN").await;
    let url = cluster.url(0).replacen("quorate@", "app@", 1);
    let waiters = join_all((0..11).map(async |_| connect(&url).await.expect("it answers"))).await;
    text(holder, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
    text(holder, "GRANT ALL ON t TO app").await;
    text(holder, "ALTER SYSTEM SET quorate.running_statements = 1").await;
    let update = "UPDATE t SET n = n + 1";
    text(holder, "SELECT pg_advisory_lock(1)::text").await;
    let locked = format!("SELECT pg_advisory_xact_lock(1)::text; {update}");
    let releasing = async {
        let count = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        wait_until_async("all wait", PATIENCE, async || text(holder, count).await == "11").await;
        text(holder, "SELECT pg_advisory_unlock(1)").await;
    };
    tokio::join!(join_all(waiters.iter().map(|waiter| text(waiter, &locked))), releasing);
    assert_eq!(text(holder, "SELECT n FROM t").await, "11");

    text(holder, "ALTER SYSTEM SET quorate.max_queued_statements = 0").await;
    let mut done = 11;
    let slow = format!("{update} FROM pg_sleep(0.05)");
    for is_extended in [false, true] {
        wait_until_async("a statement is refused", PATIENCE, async || {
            let outcomes = join_all(waiters.iter().map(async |waiter| match is_extended {
                true => waiter.execute(&slow, &[]).await.map(drop),
                false => waiter.batch_execute(&slow).await,
            }));
            let operator = connect(&cluster.url(0)).await.expect("it answers");
            let (outcomes, _) = tokio::join!(biased; outcomes, text(&operator, "SHOW NODES"));
            let errors = Vec::from_iter(outcomes.into_iter().filter_map(Result::err));
            done += waiters.len() - errors.len();
            errors.iter().any(|error| sqlstate(error) == "53000")
        })
        .await;
    }
    // What a client has sent behind a refused `BEGIN` does not run.
    wait_until_async("a block is refused", PATIENCE, async || {
        let Ok(client) = connect(&url).await else { return false };
        let block = async {
            let steps = ["BEGIN", update, "ROLLBACK"].map(|step| client.batch_execute(step));
            join_all(steps).await.remove(0)
        };
        let busy =
            join_all(waiters.iter().map(|waiter| waiter.batch_execute("SELECT pg_sleep(0.05)")));
        tokio::join!(busy, block).1.is_err()
    })
    .await;
    wait_until_async("the sum is read", PATIENCE, async || {
        let sum = holder.query_one("SELECT n FROM t", &[]).await;
        sum.inspect(|sum| assert_eq!(sum.get::<_, i32>(0) as usize, done)).is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_has_its_own_limit_of_connections() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let url = cluster.url(0);
    let admin = connect(&url).await.expect("it answers");
    for sql in ["CREATE ROLE app LOGIN", "CREATE DATABASE narrow CONNECTION LIMIT 1"] {
        admin.batch_execute(sql).await.expect(sql);
    }
    let as_admin = format!("{}/narrow", url.rsplit_once('/').expect("a database").0);
    let as_app = as_admin.replacen("quorate@", "app@", 1);
    let _first = connect(&as_app).await.expect("the first connection");
    assert_eq!(sqlstate(&connect(&as_app).await.expect_err("the second one")), "53300");
    connect(&as_admin).await.expect("a superuser has no limit");
    admin.batch_execute("ALTER DATABASE narrow CONNECTION LIMIT = -1").await.expect("lifted");
    connect(&as_app).await.expect("the limit is gone");
}
