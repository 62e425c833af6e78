//! Which of an address's servers our own client chooses.

use std::collections::BTreeSet;

use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::Url;

use crate::groups::text;
use crate::moving::{Move, connect};
use crate::security::sql;

fn port(url: &str) -> u16 {
    Url::parse(url).expect("a URL").port
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_chooses_its_server_as_libpq_does() {
    let _permit = permit::light().await;
    let demos = [0, 1].map(|_| Demo::start(&["--nodes", "1"]).expect("the demo starts"));
    sql(demos[0].url(), "ALTER DATABASE quorate SET default_transaction_read_only = on")
        .expect("set");
    let [reads, writes] = [0, 1].map(|at| port(demos[at].url()));
    let is_read_only = |parameters: &str| {
        let address = format!("user=quorate host=127.0.0.1,127.0.0.1 {parameters}");
        sql(&address, "SHOW transaction_read_only")
    };
    for (first, second, kind, wanted) in [
        (reads, writes, "any", Ok("on")),
        (reads, writes, "read-write", Ok("off")),
        (writes, reads, "read-only", Ok("on")),
        (reads, writes, "primary", Ok("on")),
        (writes, reads, "prefer-standby", Ok("off")),
        (reads, reads, "read-write", Err("session is read-only")),
        (reads, writes, "standby", Err("server is not in hot standby mode")),
        (reads, writes, "master", Err("invalid target_session_attrs")),
    ] {
        let found = is_read_only(&format!("port={first},{second} target_session_attrs={kind}"));
        match wanted {
            Ok(value) => assert_eq!(found.as_deref(), Ok(value), "{kind}"),
            Err(words) => assert!(found.expect_err(kind).contains(words), "{kind}"),
        }
    }
    for (parameters, words) in [
        (format!("port={reads},{reads},{reads}"), "3 port numbers"),
        (format!("port={reads} hostaddr=127.0.0.1"), "1 hostaddr values"),
        (format!("port={reads} target_session_attr=any"), "target_session_attr"),
    ] {
        assert!(is_read_only(&parameters).expect_err(&parameters).contains(words), "{parameters}");
    }
    let by_address = format!("user=quorate host=/nowhere hostaddr=127.0.0.1 port={writes}");
    assert_eq!(sql(&by_address, "SELECT 1").as_deref(), Ok("1"));
    let balanced = format!("port={reads},{writes} load_balance_hosts=random");
    let mut seen = BTreeSet::new();
    let reaches_both =
        (0..40).any(|_| seen.insert(is_read_only(&balanced).expect("it runs")) && seen.len() == 2);
    assert!(reaches_both, "{seen:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_reads_the_server_that_takes_writes_also_after_it_has_closed_it() {
    let _permit = permit::busy().await;
    let Some(stale) = Postgres::start().expect("PostgreSQL starts") else { return };
    let Some(primary) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let (_, copy) = Move::new(&stale, demo.url(), "").await;
    text(&copy, "CREATE TABLE old (id int PRIMARY KEY)").await;
    text(&copy, "ALTER DATABASE shop SET default_transaction_read_only = on").await;
    let (mut moving, source) = Move::new(&primary, demo.url(), "").await;
    text(&source, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    text(&source, "CREATE UNLOGGED TABLE cache AS SELECT 2 AS n").await;
    let to = moving.to.clone();
    let wanted = "shop?target_session_attrs=read-write";
    let [stale_port, primary_port] = [&stale, &primary].map(|server| port(&server.url()));
    moving.from = format!("postgres://quorate@127.0.0.1:{stale_port}/{wanted}");
    assert!(moving.run(&["copy"], 2).contains("session is read-only"));
    moving.from =
        format!("postgres://quorate@127.0.0.1:{stale_port},127.0.0.1:{primary_port}/{wanted}");
    moving.to = to.replace("shop", wanted);
    moving.run(&["follow"], 0);
    moving.run(&["cutover"], 0);
    assert_eq!(text(&connect(&to).await, "SELECT id, n FROM t, cache").await, "1|2");
    // The source is read-only now, and only the move's schema tells it from another such server.
    moving.run(&["status"], 0);
}
