//! A range that is lost stops only the work that depends on it (rule N9).

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

use crate::groups::{PATIENCE, text};

const TABLES: &str = "
    CREATE TABLE orders (id int PRIMARY KEY);
    CREATE TABLE parent (id int PRIMARY KEY)";
const SCRATCH: &str = "CREATE TABLE scratch (id int PRIMARY KEY REFERENCES parent)
    WITH (replicas = 1, constraints = 'zone=b', binding_constraints = false)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_table_holds_up_only_the_changes_that_depend_on_it() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::start(Options::replicated(1, 1)).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let mut in_zone = Options::replicated(1, 1);
    in_zone.args.extend(["--locality", "zone=b"].map(String::from));
    let other = cluster.add_node(&in_zone);
    text(&client, TABLES).await;
    text(&client, SCRATCH).await;
    let its_ranges = "FROM (SHOW RANGES FROM TABLE scratch)";
    let bounds = format!("SELECT range {its_ranges} WHERE tables = 'scratch'");
    wait_until_async("the table has a range of its own", PATIENCE, async || {
        let range = text(&client, &bounds).await;
        let _ = client.batch_execute(&format!("ALTER RANGE {range} RELOCATE TO (2)")).await;
        text(&client, &format!("SELECT replicas {its_ranges}")).await == "2"
    })
    .await;
    cluster.kill(other);

    text(&client, "ALTER TABLE orders ADD COLUMN n int").await;
    text(&client, "CREATE INDEX ON orders (n)").await;
    text(&client, "BEGIN; LOCK TABLE orders; COMMIT").await;
    for change in ["DROP TABLE scratch", "BEGIN; LOCK TABLE parent"] {
        let error = client.batch_execute(change).await.expect_err(change);
        let hint = error.as_db_error().and_then(|error| error.hint()).unwrap_or_default();
        assert!(sqlstate(&error) == "57P03" && hint.contains("admin recover"), "{error:?}");
    }
    text(&client, "ROLLBACK").await;
    let log = cluster.said(0);
    assert!(log.contains("a node does not answer") && log.contains("lost their majority"), "{log}");

    cluster.restart(other);
    wait_until_async("the table can be dropped", PATIENCE, async || {
        client.batch_execute("DROP TABLE scratch").await.is_ok()
    })
    .await;
}
