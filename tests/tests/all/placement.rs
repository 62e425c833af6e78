//! Replicas that move while clients work: nodes leave, join and are lost.

use std::time::Duration;

use quorate_tests::bank::{self, Bank, sqlstate};
use quorate_tests::cluster::{self, Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::text;

const ACCOUNTS: i64 = 40;
const PATIENCE: Duration = Duration::from_secs(180);

/// The numbers of the nodes that are in the cluster.
async fn nodes(client: &Client) -> Vec<i64> {
    let rows = client.query("SHOW NODES", &[]).await.unwrap_or_default();
    rows.iter().map(|row| row.get("node")).collect()
}

/// Waits until all replicas of all ranges are on these nodes, three of each.
async fn wait_for_replicas_on(client: &Client, nodes: &[i64]) {
    wait_until_async("replicas are where they shall be", PATIENCE, async || {
        let ranges = client.query("SHOW RANGES", &[]).await.unwrap_or_default();
        let fits = |replicas: &str| {
            let on: Vec<i64> = replicas.split(',').filter_map(|node| node.parse().ok()).collect();
            on.len() == 3 && on.iter().all(|node| nodes.contains(node))
        };
        !ranges.is_empty() && ranges.iter().all(|range| fits(range.get("replicas")))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_leave_join_and_are_lost_while_clients_work() {
    let _permit = permit::busy().await;
    let env = vec![("QUORATE_REPLACE_AFTER".to_owned(), "10s".to_owned())];
    let options = Options { env, ..Options::replicated(4, 3) };
    let mut cluster = Cluster::start(options.clone().balancing()).await;
    bank::open(&cluster.url(0), ACCOUNTS, true).await;
    let bank = Bank::run(&[cluster.url(0)], ACCOUNTS, 3, 1);
    bank.wait_for_commits(20, PATIENCE).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    assert_eq!(nodes(&client).await, [1, 2, 3, 4]);

    client.batch_execute("DECOMMISSION NODE 2").await.expect("the others have room");
    wait_until_async("node 2 is gone", PATIENCE, async || nodes(&client).await == [1, 3, 4]).await;
    wait_for_replicas_on(&client, &[1, 3, 4]).await;
    let refused = client.batch_execute("DECOMMISSION NODE 3").await.expect_err("two are too few");
    assert_eq!(sqlstate(&refused), "55000", "{refused:?}");
    let unknown = client.batch_execute("DRAIN NODE 2").await.expect_err("it has left");
    assert_eq!(sqlstate(&unknown), "55000", "{unknown:?}");
    wait_until_async("it says so", PATIENCE, async || {
        cluster.said(1).contains("node 2 has left the cluster")
    })
    .await;

    cluster.add_node(&options);
    cluster.kill(3);
    wait_for_replicas_on(&client, &[1, 3, 5]).await;
    bank.wait_for_commits(20, PATIENCE).await;
    let history = bank.stop().await;
    assert!(history.wrong_sums.is_empty());
    bank::audit(&cluster.url(0), ACCOUNTS, &history).await;
}

/// The start keys of the table's ranges, except the first.
async fn cuts(client: &Client) -> Vec<String> {
    let ranges = client.query("SHOW RANGES FROM TABLE t", &[]).await.unwrap_or_default();
    ranges.iter().skip(1).filter_map(|range| range.get("start")).collect()
}

/// Manual split points survive backup and restore.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_ranges_are_merged_but_where_somebody_has_cut_them() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a folder for backups");
    let demo = Demo::plain(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let fill = "CREATE TABLE t (id int8 PRIMARY KEY, v text);
                INSERT INTO t SELECT i, 'row ' || i FROM generate_series(1, 1000) i";
    client.batch_execute(fill).await.expect("a table is filled");
    let split = "ALTER TABLE t SPLIT AT VALUES (300), (600), (900)";
    client.batch_execute(split).await.expect("it is cut");
    let url = folder.path().display();
    client.batch_execute(&format!("BACKUP INTO 'file://{url}'")).await.expect("it is written");
    client.batch_execute("DROP TABLE t").await.expect("it is dropped");
    client.batch_execute(&format!("RESTORE FROM 'file://{url}'")).await.expect("it is restored");
    wait_until_async("it is cut where it was", PATIENCE, async || {
        cuts(&client).await == ["t (id)=(300)", "t (id)=(600)", "t (id)=(900)"]
    })
    .await;

    let error = client.batch_execute("ALTER TABLE t UNSPLIT AT VALUES (301)").await;
    assert_eq!(sqlstate(&error.expect_err("no range begins there")), "42704");
    let unsplit = "ALTER TABLE t UNSPLIT AT VALUES (900), (300)";
    client.batch_execute(unsplit).await.expect("it may be merged");
    wait_until_async("two are merged", PATIENCE, async || cuts(&client).await == ["t (id)=(600)"])
        .await;
    client.batch_execute("ALTER TABLE t UNSPLIT ALL").await.expect("it may be merged");
    wait_until_async("all are merged", PATIENCE, async || cuts(&client).await.is_empty()).await;
    let rows = "SELECT count(*), sum(length(v)) FROM t";
    let row = client.query_one(rows, &[]).await.expect("it is read");
    assert_eq!((row.get(0), row.get(1)), (1_000_i64, 6_893_i64));
}

/// The replicas of the range that a table has to itself.
async fn replicas_of(client: &Client, table: &str) -> Vec<String> {
    let ranges = format!("SHOW RANGES FROM TABLE {table}");
    let ranges = client.query(&ranges, &[]).await.unwrap_or_default();
    ranges.iter().map(|range| range.get("replicas")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_says_how_many_replicas_it_has_and_where() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::start(
        Options {
            env: vec![("QUORATE_LOCALITY".to_owned(), "region=eu".to_owned())],
            ..Options::replicated(3, 1)
        }
        .balancing(),
    )
    .await;
    let env = vec![("QUORATE_LOCALITY".to_owned(), "region=us".to_owned())];
    cluster.add_node(&Options { env, ..Options::replicated(4, 1) });
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let make = "CREATE TABLE eu (a int8 PRIMARY KEY); INSERT INTO eu VALUES (1);
                CREATE TABLE us (a int8 PRIMARY KEY) WITH (constraints = 'region=us');
                INSERT INTO us VALUES (1);
                CREATE TABLE parted (a int8 PRIMARY KEY) PARTITION BY LIST (a);
                CREATE TABLE slice PARTITION OF parted DEFAULT; INSERT INTO parted VALUES (1);
                ALTER TABLE parted SET (constraints = 'region=us', binding_constraints = false);
                ALTER TABLE eu SET (replicas = 3, constraints = 'region=eu')";
    client.batch_execute(make).await.expect("they are made");
    wait_until_async("replicas are where the tables want them", PATIENCE, async || {
        replicas_of(&client, "eu").await == ["1,2,3"]
            && replicas_of(&client, "us").await == ["4"]
            && replicas_of(&client, "slice").await == ["4"]
    })
    .await;
    let wrong = client.batch_execute("ALTER TABLE eu SET (constraints = 'eu')").await;
    assert_eq!(sqlstate(&wrong.expect_err("no place")), "22023");
    client.batch_execute("ALTER TABLE eu RESET (replicas)").await.expect("it is reset");
    wait_until_async("the others go", PATIENCE, async || {
        replicas_of(&client, "eu").await.iter().all(|replicas| replicas.len() == 1)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_not_seen_a_split_changes_the_range_that_is_named() {
    let _permit = permit::light().await;
    let cluster = Cluster::three().await;
    let splitter = bank::connect(&cluster.url(0)).await.expect("it answers");
    let unaware = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&splitter, "CREATE TABLE t (a int8 PRIMARY KEY)").await;
    text(&splitter, "ALTER TABLE t SPLIT AT VALUES (0)").await;
    text(&unaware, "SELECT FROM t WHERE a = 20").await;
    text(&splitter, "ALTER TABLE t SPLIT AT VALUES (10)").await;
    let route = async |key: i64| {
        let shown = text(&splitter, &format!("SHOW LEADER FROM TABLE t FOR VALUES ({key})")).await;
        let fields = Vec::from_iter(shown.split('|').map(str::to_owned));
        (fields[0].clone(), fields[1].clone())
    };
    wait_until_async("the right half is led by node 3", PATIENCE, async || {
        let ((left, _), (right, leader)) = (route(0).await, route(10).await);
        if left != right && leader != "3" {
            // The new range may not serve yet.
            _ = unaware.batch_execute(&format!("ALTER RANGE {right} TRANSFER LEADER TO 3")).await;
        }
        assert_ne!(route(0).await.1, "3", "the left half was not named");
        leader == "3"
    })
    .await;
}

/// Runs a statement and returns its warnings.
fn warnings(url: &str, statement: &str) -> String {
    let mut shell = std::process::Command::new(cluster::binary());
    let output = shell.args(["sql", url, "-c", statement]).output().expect("the shell runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{statement}: {said}");
    said.lines().filter(|line| line.contains("WARNING")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_in_a_shard_group_warns_once_of_the_placement_that_it_ignores() {
    let _permit = permit::light().await;
    let demo = cluster::Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let warned = |sql: &str| warnings(demo.url(), sql);
    let member = |name: &str, key: u8, more: &str| {
        warned(&format!(
            "CREATE TABLE {name} PARTITION OF p FOR VALUES IN ({key})
                WITH (shard_key = 'k', shard_group = '{name}'{more})"
        ))
    };
    assert_eq!(warned("CREATE TABLE p (k int PRIMARY KEY) PARTITION BY LIST (k)"), "");
    assert_eq!(member("first", 1, ""), "");
    let said = warned("ALTER TABLE p SET (replicas = 1)");
    assert!(said.contains("\"first\" is in a shard group, so it does not take the replicas"));
    let said = member("second", 2, "");
    assert!(said.contains("\"second\"") && !said.contains("\"first\""), "{said}");
    assert_eq!(member("third", 3, ", replicas = 1"), "");
    assert_eq!(warned("CREATE TABLE rest PARTITION OF p DEFAULT"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_that_give_up_safety_warn_and_unmet_constraints_do_not_stop_repair() {
    let _permit = permit::light().await;
    let in_zone = |zone: &str, nodes| {
        let env = vec![("QUORATE_LOCALITY".to_owned(), format!("zone={zone}"))];
        Options { env, ..Options::replicated(nodes, 3) }
    };
    let mut cluster = Cluster::start(in_zone("a", 3).balancing()).await;
    cluster.add_node(&in_zone("b", 4));
    let url = cluster.url(0);
    let client = bank::connect(&url).await.expect("it answers");
    let short = "CREATE TABLE t (a int8 PRIMARY KEY) WITH (constraints = 'zone=b')";
    assert_eq!(sqlstate(&client.batch_execute(short).await.expect_err("one replica")), "55000");
    let create = "CREATE TABLE t (a int8 PRIMARY KEY)
        WITH (constraints = 'zone=b', binding_constraints = false)";
    assert!(warnings(&url, create).contains("only 1 of the 3 nodes"));
    assert_eq!(warnings(&url, "ALTER TABLE t SET (constraints = 'zone=a')"), "");
    let typo = "BEGIN; ALTER TABLE t SET (constraints = 'zone=typo'); COMMIT";
    assert!(warnings(&url, typo).contains("no node meets"));

    let mut range = 0_i64;
    wait_until_async("the table has its own range", PATIENCE, async || {
        // On a busy machine, the new range may still be listed under the id of the old one.
        let alone =
            "SELECT range FROM (SHOW RANGES) GROUP BY range HAVING string_agg(tables, '+') = 't'";
        let ranges = client.query(alone, &[]).await.unwrap_or_default();
        ranges.first().map(|only| range = only.get("range")).is_some()
    })
    .await;
    client.batch_execute("PAUSE MOVES").await.expect("they are paused");
    wait_until_async("no move runs", PATIENCE, async || {
        let running = "SELECT FROM (SHOW MOVES) WHERE state = 'running'";
        client.query(running, &[]).await.is_ok_and(|moves| moves.is_empty())
    })
    .await;
    let relocate =
        |nodes: &str| warnings(&url, &format!("ALTER RANGE {range} RELOCATE TO ({nodes})"));
    assert_eq!(relocate("1, 2, 3, 4"), "");
    assert_eq!(relocate("1, 2, 4"), "");
    // On a busy machine, a node may count as silent for a moment.
    let warns = async || warnings(&url, "DECOMMISSION NODE 4 DRY RUN").contains("zone=b");
    wait_until_async("the loss of a zone gets a warning", PATIENCE, warns).await;
    assert!(relocate("1, 2, 3").contains("the same zone"));
    assert!(relocate("1").contains("fewer replicas (1 instead of 3)"));
    wait_until_async("the range is repaired", PATIENCE, async || {
        replicas_of(&client, "t").await.iter().any(|nodes| nodes.split(',').count() == 3)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_may_have_other_addresses_when_they_come_back() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    bank::open(&cluster.url(0), ACCOUNTS, true).await;
    for index in 0..3 {
        assert!(cluster.terminate(index).success());
    }
    cluster.restart_elsewhere();
    let bank = Bank::run(&cluster.urls(), ACCOUNTS, 3, 1);
    bank.wait_for_commits(20, PATIENCE).await;
    let history = bank.stop().await;
    assert!(history.wrong_sums.is_empty());
    cluster.wait_until_replicated(PATIENCE).await;
}

/// Waits until the newest job is in this state; returns its id and the rows it has processed.
async fn newest_job(client: &Client, state: &str) -> (i64, i64) {
    let mut found = None;
    wait_until_async(state, PATIENCE, async || {
        let jobs = client.query("SHOW JOBS", &[]).await.unwrap_or_default();
        let job = jobs.iter().find(|job| job.get::<_, &str>("description").starts_with("CREATE"));
        let job = job.filter(|job| job.get::<_, &str>("state") == state);
        found = job.map(|job| (job.get("job"), job.get("rows")));
        found.is_some()
    })
    .await;
    found.expect("it was waited for")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_is_paused_canceled_and_resumed_from_another_node() {
    let _permit = permit::light().await;
    let cluster = Cluster::steady().await;
    let builder = bank::connect(&cluster.url(0)).await.expect("it answers");
    let operator = bank::connect(&cluster.url(1)).await.expect("it answers");
    let fill = "CREATE TABLE t (id int8 PRIMARY KEY, v int8);
        INSERT INTO t SELECT i, i FROM generate_series(1, 2000) i";
    builder.batch_execute(fill).await.expect("a table is filled");
    for (verb, ends) in [("CANCEL", "canceled"), ("RESUME", "done")] {
        // The job cannot end while a row is locked.
        let holder = bank::connect(&cluster.url(2)).await.expect("it answers");
        let lock = "BEGIN; SELECT 1 FROM t WHERE id = 1 FOR UPDATE";
        holder.batch_execute(lock).await.expect("it is locked");
        let steer = async {
            let (job, _) = newest_job(&operator, "running").await;
            operator.batch_execute(&format!("PAUSE JOB {job}")).await.expect("it is told");
            holder.batch_execute("ROLLBACK").await.expect("it is let go");
            let has_begun = async || newest_job(&operator, "paused").await.1 > 0;
            wait_until_async("its first rows are done", PATIENCE, has_begun).await;
            holder.batch_execute("UPDATE t SET v = -v WHERE id % 400 = 1").await.expect("writes");
            assert!(newest_job(&operator, "paused").await.1 < 2000);
            operator.batch_execute(&format!("{verb} JOB {job}")).await.expect("it is told");
        };
        let (built, ()) = tokio::join!(builder.batch_execute("CREATE INDEX i ON t (v)"), steer);
        assert_eq!(built.is_err_and(|error| sqlstate(&error) == "57014"), verb == "CANCEL");
        let (job, _) = newest_job(&operator, ends).await;
        let late = operator.batch_execute(&format!("PAUSE JOB {job}")).await;
        assert_eq!(sqlstate(&late.expect_err("it is over")), "55000");
    }
    let counted = operator.query_one("SELECT count(*) FROM t WHERE v > 0", &[]).await;
    assert_eq!(counted.expect("it is read").get::<_, i64>(0), 2000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_and_tenants_are_placed_and_binding_constraints_hold() {
    let _permit = permit::light().await;
    let at = |locality: &str, nodes| {
        let env = vec![("QUORATE_LOCALITY".to_owned(), locality.to_owned())];
        Options { env, ..Options::replicated(nodes, 3) }
    };
    let mut cluster = Cluster::start(at("region=us", 3).balancing()).await;
    cluster.add_node(&at("region=eu", 4));
    let url = cluster.url(0);
    let client = bank::connect(&url).await.expect("it answers");
    let refusal =
        async |sql: &str| sqlstate(&client.batch_execute(sql).await.expect_err(sql)).to_owned();
    let leader = async |table: &str, value: i64| {
        let sql = format!("SHOW LEADER FROM TABLE {table} FOR VALUES ({value})");
        client.query_one(&sql, &[]).await.ok()?.get::<_, Option<i64>>(1)
    };
    for sql in [
        "CREATE TABLE plain (a int8 PRIMARY KEY)",
        "CREATE TABLE near (a int8 PRIMARY KEY) WITH (leaders = 'region=eu')",
        "CREATE TABLE tenants (a int8 PRIMARY KEY) WITH (shard_key = 'a', shard_bounds = '{10,20}',
            \"leaders.15\" = 'region=eu')",
        "ALTER DATABASE quorate SET quorate.leaders = 'region=us'",
    ] {
        client.batch_execute(sql).await.expect(sql);
    }
    wait_until_async("the leaders are where they are preferred", PATIENCE, async || {
        let mut is_in_eu = Vec::new();
        for (table, value) in
            [("plain", 1), ("near", 1), ("tenants", 5), ("tenants", 12), ("tenants", 25)]
        {
            is_in_eu.extend(leader(table, value).await.map(|node| node == 4));
        }
        is_in_eu == [false, true, false, true, false]
    })
    .await;
    let options = "SELECT reloptions[1] FROM pg_class WHERE relname = 'tenants'";
    let shown: String = client.query_one(options, &[]).await.expect(options).get(0);
    assert_eq!(shown, "leaders.15=region=eu");
    for wrong in [
        "ALTER TABLE tenants SET (\"leaders.12\" = 'region=us')",
        "ALTER TABLE tenants RESET (shard_key)",
        "ALTER TABLE near SET (\"leaders.1\" = 'region=us')",
        "ALTER TABLE near SET (leaders = 'eu')",
        "ALTER TABLE near SET (binding_constraints)",
        "ALTER DATABASE quorate SET quorate.leaders = 'eu'",
    ] {
        assert_eq!(refusal(wrong).await, "22023", "{wrong}");
    }

    let bound = "CREATE TABLE bound (a int8 PRIMARY KEY, b int4)
        WITH (constraints = 'region=us', binding_constraints = true)";
    assert_eq!(warnings(&url, bound), "");
    assert_eq!(replicas_of(&client, "bound").await, ["1,2,3"]);
    let ranges = client.query_one("SHOW RANGES FROM TABLE bound", &[]).await.expect("one range");
    let range: i64 = ranges.get("range");
    assert_eq!(refusal(&format!("ALTER RANGE {range} RELOCATE TO (1, 2, 4)")).await, "22023");
    assert_eq!(refusal("DECOMMISSION NODE 3").await, "55000");
    assert_eq!(refusal("ALTER TABLE bound ALTER b TYPE text").await, "0A000");
    // A dump adds the key after the rows.
    let dumped = "SET check_function_bodies = off;
        CREATE TABLE dumped (a int8) WITH (constraints = 'zone=z', binding_constraints = true)";
    client.batch_execute(dumped).await.expect("it is made");
    assert!(warnings(&url, "ALTER TABLE dumped ADD PRIMARY KEY (a)").contains("no node meets"));
}
