//! A commit token belongs to its database, also after a restore has given that a new id.

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;

/// Commits under a token. Returns the SQLSTATE of a failure.
async fn pay(cluster: &Cluster, database: &str, token: &str) -> Result<(), String> {
    let client = bank::connect(&cluster.database_url(0, database)).await.expect(database);
    let block = format!("BEGIN; SET LOCAL quorate.commit_token = '{token}'; COMMIT");
    client.batch_execute(&block).await.map_err(|error| sqlstate(&error).to_string())
}

async fn status(cluster: &Cluster, database: &str, token: &str) -> String {
    let client = bank::connect(&cluster.database_url(0, database)).await.expect(database);
    client.query_one("SELECT txn_status($1)", &[&token]).await.expect(token).get(0)
}

async fn run(cluster: &Cluster, sql: &str) {
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    client.batch_execute(sql).await.expect(sql);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_counts_only_in_its_database_and_in_the_restored_copies_of_that() {
    let _permit = permit::light().await;
    let start = || Cluster::start(Options::replicated(1, 1).steady());
    let source = start().await;
    run(&source, "CREATE DATABASE shop").await;
    run(&source, "CREATE DATABASE other").await;
    for database in ["quorate", "shop", "other"] {
        assert_eq!(pay(&source, database, "everywhere").await, Ok(()), "{database}");
        assert_eq!(pay(&source, database, database).await, Ok(()));
    }
    assert_eq!(status(&source, "other", "later").await, "aborted");
    assert_eq!(pay(&source, "shop", "later").await, Ok(()));

    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let place = format!("'file://{}'", folder.path().display());
    run(&source, &format!("BACKUP INTO {place}")).await;
    let target = start().await;
    run(&target, "CREATE TABLE takes_an_id (id serial)").await;
    run(&target, &format!("RESTORE FROM {place}")).await;
    run(&target, &format!("RESTORE DATABASE shop AS copy FROM {place}")).await;
    for (database, token) in [("quorate", "quorate"), ("shop", "shop"), ("copy", "shop")] {
        assert_eq!(pay(&target, database, token).await, Err(String::from("23505")));
        assert_eq!(status(&target, database, token).await, "committed");
        assert_eq!(status(&target, database, "other").await, "aborted");
    }
}
