//! Constraints bind unless a preference is asked for, and those that no node meets are refused.

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_constraints_bind_and_are_refused_if_no_node_meets_them() {
    let _permit = permit::light().await;
    let env = vec![("QUORATE_LOCALITY".to_owned(), "country=us".to_owned())];
    let cluster = Cluster::start(Options { env, ..Options::replicated(1, 1) }.balancing()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let run = async |sql: &str| client.batch_execute(sql).await.expect(sql);
    let binds = async |table: &str| -> bool {
        let sql = "SELECT coalesce('binding_constraints=true' = ANY (reloptions), false)
            FROM pg_class WHERE relname = $1";
        client.query_one(sql, &[&table]).await.expect(table).get(0)
    };
    run("CREATE TABLE plain (id int PRIMARY KEY) WITH (shard_key = id, shard_buckets = 2)").await;
    run("CREATE TABLE bound (id int) WITH (constraints = 'country=us')").await;
    run("CREATE TABLE loose (id int) WITH (constraints = 'country=ch', binding_constraints = off)")
        .await;
    assert!(binds("bound").await && !binds("loose").await);
    for (refused, state) in [
        ("CREATE TABLE t (id int) WITH (constraints = 'country=ch')", "55000"),
        (
            "CREATE TABLE t (id int) WITH (constraints = 'country=ch', binding_constraints = on)",
            "55000",
        ),
        ("ALTER TABLE plain SET (constraints = 'country=ch')", "55000"),
        ("ALTER TABLE plain SET (\"constraints.1\" = 'country=ch')", "55000"),
        ("ALTER TABLE plain ADD n int, SET (constraints = 'country=ch')", "55000"),
        ("ALTER TABLE bound SET (constraints = 'country=ch')", "55000"),
        ("ALTER TABLE loose SET (binding_constraints = true)", "55000"),
        ("CREATE TABLE t WITH (constraints = 'country=us') AS SELECT 1", "0A000"),
        (
            "CREATE TABLE t (id int) PARTITION BY LIST (id) WITH (constraints = 'country=us')",
            "0A000",
        ),
    ] {
        let error = client.batch_execute(refused).await.expect_err(refused);
        assert_eq!(sqlstate(&error), state, "{refused}");
        let hint = error.as_db_error().and_then(|error| error.hint()).unwrap_or_default();
        assert!(hint.contains("binding_constraints = false"), "{refused}: {hint}");
    }
    run("ALTER TABLE loose SET (constraints = 'country=us')").await;
    run("ALTER TABLE bound RESET (constraints)").await;
    assert!(!binds("bound").await && !binds("loose").await);

    run("SET check_function_bodies = off").await;
    run("CREATE TABLE old (id int) WITH (constraints = 'country=ch')").await;
    run("CREATE TABLE kept (id int) WITH (constraints = 'country=ch', binding_constraints = on)")
        .await;
    assert!(binds("kept").await && !binds("old").await, "a dump keeps its meaning");
}
