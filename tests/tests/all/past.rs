//! `AS OF SYSTEM TIME`: reads at any node, without a leader, and within a table's `gc_window`.

use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::{Client, SimpleQueryMessage};

const PATIENCE: Duration = Duration::from_secs(60);

async fn rows(client: &Client, text: &str) -> Result<Vec<Vec<String>>, tokio_postgres::Error> {
    let answer = client.simple_query(text).await?;
    let cells = |message| match message {
        SimpleQueryMessage::Row(row) => {
            let cell = |i| row.get(i).unwrap_or_default().to_owned();
            Some((0..row.len()).map(cell).collect())
        }
        _ => None,
    };
    Ok(answer.into_iter().filter_map(cells).collect())
}

async fn one(client: &Client, text: &str) -> Result<String, tokio_postgres::Error> {
    Ok(rows(client, text).await?.concat().concat())
}

/// How many reads of the last transaction were answered by followers.
async fn by_followers(client: &Client) -> u64 {
    let timeline = rows(client, "SHOW LAST TRANSACTION").await.expect("it is shown");
    timeline.iter().filter_map(|event| event.last()?.parse::<u64>().ok()).sum()
}

async fn refused(client: &Client, text: &str) -> String {
    match client.batch_execute(text).await {
        Ok(()) => panic!("{text} was not refused"),
        Err(error) => sqlstate(&error).to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_answer_for_the_past_and_go_on_when_the_leader_is_killed() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let mut clients = Vec::new();
    for url in cluster.urls() {
        clients.push(bank::connect(&url).await.expect("every node answers"));
    }
    clients[0].batch_execute("CREATE TABLE t (id int PRIMARY KEY, v int)").await.expect("made");
    clients[0].batch_execute("INSERT INTO t VALUES (1, 10), (2, 20)").await.expect("written");
    let moment = one(&clients[0], "SELECT now()::text").await.expect("the time");
    clients[0].batch_execute("UPDATE t SET v = v + 1").await.expect("written");
    let text = format!("SELECT sum(v) FROM t AS OF SYSTEM TIME '{moment}'");
    // A gateway caches a range's route before its node has a replica, and updates the route only
    // when a request is refused. Until the lead has left the first node, no follower is asked.
    let range = &rows(&clients[0], "SHOW RANGES FROM TABLE t").await.expect("shown")[0][0];
    let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO 3");
    wait_until_async("the third node leads", PATIENCE, async || {
        clients[0].batch_execute(&transfer).await.is_ok()
    })
    .await;
    let lately = "SELECT sum(v) FROM t AS OF SYSTEM TIME follower_read_timestamp()";
    for client in &clients {
        wait_until_async("lately it is 32", PATIENCE, async || {
            // Fails until the timestamp is later than the creation of the table.
            one(client, lately).await.is_ok_and(|sum| sum == "32")
        })
        .await;
    }
    // Leads move for balance, so the leader is determined last, after they have spread.
    let (mut leader, mut seen) = (0, None);
    wait_until_async("two nodes answer from their own replicas", PATIENCE, async || {
        let spread = leads_are_spread(&cluster).await;
        let mut pages = [0; 3];
        for (client, pages) in clients.iter().zip(&mut pages) {
            assert_eq!(one(client, &text).await.expect("it is read"), "30");
            *pages = by_followers(client).await;
        }
        if seen.replace((spread, pages)) != Some((spread, pages)) {
            eprintln!("leads are spread: {spread}; reads by followers: {pages:?}");
        }
        leader = pages.iter().position(|pages| *pages == 0).unwrap_or(0);
        pages.sort_unstable();
        spread && pages == [0, 1, 1]
    })
    .await;
    // One follower is frozen while the other reads, so no new leader can be elected and answer.
    let [first, second] = [1, 2].map(|step| (leader + step) % 3);
    cluster.freeze(second);
    cluster.kill(leader);
    read_from_follower(&clients[first], &text).await;
    cluster.freeze(first);
    cluster.thaw(second);
    read_from_follower(&clients[second], &text).await;
}

/// Whether every range has a leader, and no node leads two more than another.
async fn leads_are_spread(cluster: &Cluster) -> bool {
    let (mut leads, mut ranges) = ([0; 3], 0);
    for (node, count) in leads.iter_mut().enumerate() {
        let Ok(status) = cluster.status(node).await else { return false };
        *count = status.ranges.iter().filter(|range| range.leader).count();
        ranges = ranges.max(status.ranges.len());
    }
    leads.sort_unstable();
    leads.iter().sum::<usize>() == ranges && leads[2] <= leads[0] + 1
}

/// Repeats a read that fails: a gateway skips its own replica for a while if that was slow once.
async fn read_from_follower(client: &Client, text: &str) {
    wait_until_async("a follower answers without a leader", PATIENCE, async || {
        let sum = one(client, text).await.inspect_err(|error| eprintln!("{error:?}"));
        sum.inspect(|sum| assert_eq!(sum, "30")).is_ok()
    })
    .await;
    assert_eq!(by_followers(client).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_says_how_far_back_it_can_be_read() {
    let _permit = permit::light().await;
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let create =
        "CREATE TABLE t (id int PRIMARY KEY, v int) WITH (gc_window = 30, fillfactor = 70)";
    client.batch_execute(create).await.expect("made");
    let options = "SELECT reloptions FROM pg_class WHERE relname = 't'";
    assert_eq!(one(&client, options).await.expect("shown"), "{fillfactor=70,gc_window=30}");
    let read = async |span: &str| {
        let text = format!("SELECT * FROM t AS OF SYSTEM TIME '-{span}'");
        match client.batch_execute(&text).await {
            Ok(()) => String::new(),
            Err(e) => {
                let e = e.as_db_error().expect("the server's");
                assert_eq!(e.code().code(), "72000", "{e}");
                e.detail().expect("a reason").to_owned()
            }
        }
    };
    let outside =
        |seconds: u64| format!("Old versions of table \"t\" are kept for {seconds} seconds.");
    assert_eq!(read("31s").await, outside(30));
    // Within the window, but there was no such table.
    let younger = "Table \"t\" was created or truncated ";
    assert_starts(&read("20s").await, younger);
    client.batch_execute("ALTER TABLE t SET (gc_window = '1 hour')").await.expect("set");
    assert_eq!(one(&client, options).await.expect("shown"), "{fillfactor=70,gc_window=3600}");
    assert_starts(&read("59 minutes").await, younger);
    assert_eq!(read("61 minutes").await, outside(3600));
    client.batch_execute("ALTER TABLE t RESET (gc_window)").await.expect("reset");
    assert_eq!(one(&client, options).await.expect("shown"), "{fillfactor=70}");
    // The cluster's window applies, although no range has collected garbage yet.
    assert_starts(&read("9 minutes").await, younger);
    assert_eq!(read("11 minutes").await, outside(600));
    for (text, state) in [
        ("ALTER TABLE t SET (gc_window = 29)", "22023"),
        ("ALTER TABLE t SET (gc_window = 'soon')", "22023"),
        ("ALTER TABLE t SET (nonsense = 1)", "22023"),
        ("ALTER TABLE missing SET (gc_window = 60)", "42P01"),
        ("ALTER TABLE t SET (gc_window 60)", "42601"),
        ("ALTER TABLE t SET (gc_window = 60", "42601"),
        ("CREATE TABLE u (id int) WITH (gc_window = '-1 hour')", "22023"),
    ] {
        assert_eq!(refused(&client, text).await, state, "{text}");
    }
    client
        .batch_execute("ALTER TABLE IF EXISTS missing SET (gc_window = 60)")
        .await
        .expect("a notice");
}

fn assert_starts(text: &str, start: &str) {
    assert!(text.starts_with(start), "{text:?}");
}

/// A read from before a `TRUNCATE` is refused, not answered with an empty table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_before_a_truncate_is_refused() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    client.batch_execute("CREATE TABLE t (v int)").await.expect("made");
    client.batch_execute("INSERT INTO t VALUES (1)").await.expect("filled");
    let full = one(&client, "SELECT now()::text").await.expect("a moment");
    client.batch_execute("TRUNCATE t").await.expect("emptied");
    let empty = one(&client, "SELECT now()::text").await.expect("a moment");
    let count = |moment: &str| format!("SELECT count(*) FROM t AS OF SYSTEM TIME '{moment}'");
    for node in 0..3 {
        let client = bank::connect(&database.url(node)).await.expect("it answers");
        assert_eq!(refused(&client, &count(&full)).await, "72000");
        assert_eq!(one(&client, &count(&empty)).await.expect("it is read"), "0");
    }
}

/// `TRUNCATE` and `CREATE TABLE` in a block take effect at its `COMMIT`, so a timestamp between the
/// statement and the commit is too old.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_before_the_commit_of_a_truncate_is_refused() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let other = bank::connect(&database.url(1)).await.expect("it answers");
    client.batch_execute("CREATE TABLE t (v int)").await.expect("made");
    client.batch_execute("INSERT INTO t VALUES (1)").await.expect("filled");
    client
        .batch_execute("BEGIN; TRUNCATE t; CREATE TABLE u (v int); INSERT INTO u VALUES (1)")
        .await
        .expect("a block");
    let between = one(&other, "SELECT clock_timestamp()::text").await.expect("a moment");
    client.batch_execute("COMMIT").await.expect("committed");
    let after = one(&client, "SELECT clock_timestamp()::text").await.expect("a moment");
    for node in 0..3 {
        let client = bank::connect(&database.url(node)).await.expect("it answers");
        for (table, rows) in [("t", "0"), ("u", "1")] {
            let count = |at: &str| format!("SELECT count(*) FROM {table} AS OF SYSTEM TIME '{at}'");
            assert_eq!(one(&client, &count(&after)).await.expect("it is read"), rows);
            assert_eq!(refused(&client, &count(&between)).await, "72000");
            assert_eq!(one(&client, &count(&after)).await.expect("it is read again"), rows);
        }
    }
}
