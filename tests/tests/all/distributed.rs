//! Large queries on several nodes (rule R8).

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, place, refusal, text};
use crate::metrics::{three_with_metrics, value_of};

const TABLES: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
    CREATE TABLE fact (id int PRIMARY KEY, kind int, tenant int8, price numeric(8,2), note text,
        at timestamptz, mood mood, tags jsonb);
    INSERT INTO fact SELECT g, nullif(g % 12, 5), g % 40, g % 997 / 7.0, 'n' || g % 300,
        timestamptz '2024-01-01 00:00+00' + g * interval '1 minute',
        (enum_range(NULL::mood))[g % 3 + 1], jsonb_build_array(g % 4)
        FROM generate_series(1, 3000) g;
    ALTER TABLE fact SPLIT AT VALUES (1000), (2000);
    CREATE TABLE kind (id int PRIMARY KEY, name text) WITH (reference = true);
    INSERT INTO kind SELECT g, 'k' || g % 4 FROM generate_series(2, 14) g;
    CREATE TABLE small (id int PRIMARY KEY, weight int);
    INSERT INTO small SELECT g, g % 3 FROM generate_series(3, 20) g;
    CREATE TABLE orders (tenant int, id int, total int, PRIMARY KEY (tenant, id))
        WITH (shard_key = tenant, shard_group = shop);
    CREATE TABLE line (tenant int8, id int, n int, total int, PRIMARY KEY (tenant, id, n))
        WITH (shard_key = tenant, shard_group = shop);
    INSERT INTO orders SELECT g % 30, g, g % 7 FROM generate_series(1, 600) g;
    INSERT INTO line SELECT g % 33, g, n, n FROM generate_series(1, 500) g, generate_series(1, 3) n;
    ALTER TABLE orders ISOLATE VALUES (7) TO NODE 2;
    ALTER TABLE orders ISOLATE VALUES (8) TO NODE 3;
    ANALYZE";

/// A client at node 1, whose queries of any size are distributed. Each node leads a part of `fact`.
async fn open(cluster: &Cluster) -> Client {
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    for statement in TABLES.split(';') {
        text(&client, statement).await;
    }
    spread(&client).await;
    text(&client, "SET force_parallel_mode = on").await;
    client
}

/// The balancer may move these leaders again, but not those that `ISOLATE` has placed.
async fn spread(client: &Client) {
    for (key, node) in [(1, 1), (1000, 2), (2000, 3)] {
        wait_until_async("a node leads its range", PATIENCE, async || {
            let (range, leader) = place(client, "fact", key).await;
            let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {node}");
            leader == node || client.batch_execute(&transfer).await.is_ok()
        })
        .await;
    }
}

/// The exchanges of a query, from the first stage to the last.
async fn exchanges(client: &Client, query: &str) -> String {
    let plan = text(client, &format!("EXPLAIN ANALYZE {query}")).await;
    let stages = plan.lines().filter_map(|line| line.trim().strip_prefix("Stages: "));
    let kinds =
        stages.flat_map(|line| line.split(", ")).filter_map(|stage| stage.split(' ').next());
    Vec::from_iter(kinds).join(" ")
}

/// Checks the answer of a query until it runs in stages, and returns its exchanges. The leaders
/// move to the gateway now and then, because it uses them most; `admin` spreads them again.
async fn in_stages(client: &Client, admin: &Client, query: &str, expected: &str) -> String {
    let mut found = String::new();
    wait_until_async(&format!("{query} runs in stages"), PATIENCE, async || {
        spread(admin).await;
        assert_eq!(text(client, query).await, expected, "{query}");
        found = exchanges(client, query).await;
        !found.is_empty()
    })
    .await;
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stages_give_the_answers_of_one_node_with_the_fewest_exchanges() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = open(&cluster).await;
    text(&client, "SET TIME ZONE 'Asia/Tokyo'; SET DateStyle = German").await;
    text(&client, "SET default_text_search_config = simple").await;
    for (query, expected) in [
        ("SELECT count(*) FROM fact WHERE note || ' the' @@ 'the'::text", "gather"),
        ("SELECT count(*) FROM fact WHERE date_trunc('day', at) = '2024-01-02 00:00+09'", "gather"),
        ("SELECT count(*), sum(price), min(note), avg(id * price) FROM fact", "gather"),
        ("SELECT mood, at::date::text, max(tags::text) FROM fact GROUP BY 1, 2 ORDER BY 1, 2", ""),
        (
            "SELECT tags, count(*) FILTER (WHERE price < 'NaN'::float8) FROM fact
             GROUP BY 1 ORDER BY 1",
            "",
        ),
        ("SELECT id, note FROM fact ORDER BY price DESC, id LIMIT 7 OFFSET 2", "gather"),
        ("SELECT id + 1, sum(price) FROM fact GROUP BY 1 ORDER BY 2, 1", "shuffle gather"),
        (
            "SELECT kind, count(DISTINCT note), array_agg(id ORDER BY id) FROM fact
             GROUP BY 1 ORDER BY 1",
            "shuffle gather",
        ),
        ("SELECT DISTINCT note, kind FROM fact ORDER BY 1, 2", ""),
        (
            "SELECT name, sum(price) FROM fact LEFT JOIN kind k ON k.id = kind
             GROUP BY 1 ORDER BY 1",
            "gather",
        ),
        ("SELECT sum(weight * price) FROM fact JOIN small s ON s.id = kind", "broadcast gather"),
        (
            "SELECT count(*), count(s.id) FROM fact FULL JOIN small s ON s.id = kind",
            "shuffle shuffle gather",
        ),
        ("SELECT count(*) FROM small s WHERE NOT EXISTS (SELECT FROM fact WHERE kind = s.id)", ""),
        ("SELECT count(*), count(k.id) FROM kind k LEFT JOIN fact ON k.id = kind", ""),
        (
            "SELECT count(*), sum(o.total), sum(n) FROM orders o
             FULL JOIN line l USING (tenant, total)",
            "gather",
        ),
        (
            "SELECT l.tenant, count(*) FROM orders o LEFT JOIN line l
             ON (o.tenant, o.total) = (l.tenant, n + 1) GROUP BY 1 ORDER BY 1",
            "",
        ),
        ("SELECT tenant, count(DISTINCT total) FROM orders GROUP BY 1 ORDER BY 1", "gather"),
        (
            "SELECT count(*), sum(total) FROM fact f JOIN orders o
             ON o.id = f.id % 700 AND total < kind",
            "",
        ),
        (
            "SELECT sum(x) FROM (SELECT id x FROM fact UNION ALL SELECT max(n) FROM line
             UNION ALL SELECT total FROM orders) u",
            "",
        ),
        ("SELECT count(*) FROM fact JOIN (SELECT max(kind) most FROM fact) m ON kind = most", ""),
    ] {
        let workers = "max_parallel_workers_per_gather";
        let serial = text(&client, &format!("SET {workers} = 0; {query}; RESET {workers}")).await;
        let found = in_stages(&client, &client, query, &serial).await;
        assert!(found == expected || expected.is_empty(), "{query}: {found}");
    }
    let plan = text(&client, "EXPLAIN ANALYZE SELECT sum(total) FROM line WHERE n = 1").await;
    for part in ["gather (nodes=3 rows=", "Bytes Sent: ", "Rows Removed by Filter: 1000"] {
        assert!(plan.contains(part) && !plan.contains("Bytes Sent: 0"), "{plan}");
    }
    assert_eq!(refusal(&client, "SELECT sum(1 / (id - 2500)) FROM fact").await, "22012");
    // Two tasks have their groups long before the third finds a row that needs smaller batches.
    text(&client, "INSERT INTO orders SELECT 8, g, 0 FROM generate_series(1000, 30000) g").await;
    let late = "SELECT o.tenant, count(*) FROM orders o JOIN line l ON o.tenant = l.tenant
                AND o.id || repeat('y', o.id / 30000 * 10000) = l.id::text GROUP BY 1";
    assert_eq!(text(&client, late).await.lines().count(), 30);
    let ordered = "SELECT total, array_agg(id) FROM orders GROUP BY 1 ORDER BY 1";
    assert_eq!(exchanges(&client, ordered).await, "");
    text(&client, "SET quorate.distribute_queries = off").await;
    assert_eq!(exchanges(&client, "SELECT sum(total) FROM orders").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stages_obey_the_snapshot_and_the_policies_of_their_transaction() {
    const COUNT: &str = "SELECT count(*) FROM fact";
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = open(&cluster).await;
    let other = bank::connect(&cluster.url(2)).await.expect("it answers");

    assert_eq!(
        text(&client, &format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {COUNT}")).await,
        "3000"
    );
    text(&other, "INSERT INTO fact (id) VALUES (4000)").await;
    assert_eq!(in_stages(&client, &other, COUNT, "3000").await, "gather");
    text(&client, "DELETE FROM fact WHERE id IN (1500, 2500)").await;
    assert_eq!(text(&client, &format!("{COUNT}; ROLLBACK; {COUNT}")).await, "2998\n3001");

    text(&client, &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {COUNT}")).await;
    text(&other, "INSERT INTO fact (id) VALUES (4001)").await;
    let skewed =
        "SET LOCAL quorate.repeat_transactions = off; INSERT INTO small VALUES (1); COMMIT";
    assert_eq!(refusal(&client, skewed).await, "40001");

    let policy = "ROLLBACK; CREATE ROLE clerk; GRANT SELECT ON fact TO clerk;
        ALTER TABLE fact ENABLE ROW LEVEL SECURITY;
        CREATE POLICY mine ON fact USING (kind = length(current_user) - 4); SET ROLE clerk";
    text(&client, policy).await;
    assert_eq!(in_stages(&client, &other, COUNT, "250").await, "gather");
    text(&client, "RESET ROLE").await;

    // Each sum is taken while rows on two other nodes change.
    let total = "SELECT sum(price) FROM fact";
    let expected = text(&client, total).await;
    let transfers = async {
        loop {
            let transfer =
                "UPDATE fact SET price = price + sign(id - 2000) WHERE id IN (1999, 2999)";
            text(&other, transfer).await;
        }
    };
    let sums = async {
        for _ in 0..10 {
            assert_eq!(text(&client, total).await, expected);
        }
    };
    tokio::select! { () = transfers => {}, () = sums => {} }
}

/// Waits until a node runs stages of so many queries.
async fn wait_for_queries(cluster: &Cluster, node: usize, count: u64) {
    let has_them = async || value_of(cluster, node, "quorate_distributed_queries").await == count;
    wait_until_async("a node runs so many queries", PATIENCE, has_them).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stages_stop_on_cancel_and_a_query_survives_the_loss_of_a_node() {
    let _permit = permit::busy().await;
    let mut cluster = three_with_metrics().await;
    let client = open(&cluster).await;
    let endless = "SELECT sum(length(md5(repeat(n::text, 20000000)))) FROM line";
    let cancel = async {
        wait_for_queries(&cluster, 2, 1).await;
        client.cancel_token().cancel_query(tokio_postgres::NoTls).await.expect("it is sent");
    };
    let (canceled, ()) = tokio::join!(client.simple_query(endless), cancel);
    assert_eq!(sqlstate(&canceled.expect_err("it is canceled")), "57014");
    for node in 0..3 {
        wait_for_queries(&cluster, node, 0).await;
    }

    // Node 3 has the costly rows.
    let long = "SELECT count(*), count(DISTINCT id),
                sum(length(md5(repeat('x', CASE tenant WHEN 8 THEN 8000000 ELSE 1 END))))
                FROM orders GROUP BY id % 1";
    let kill = async {
        wait_for_queries(&cluster, 2, 1).await;
        cluster.kill(2);
    };
    let (answer, ()) = tokio::join!(text(&client, long), kill);
    assert_eq!(answer, "600|600|19200");
    assert!(cluster.said(0).contains("runs again on its gateway"), "{}", cluster.said(0));
}
