//! Backups of a cluster under load, restored by another cluster.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use quorate_tests::bank::{self, Bank, History, sqlstate};
use quorate_tests::bucket::Bucket;
use quorate_tests::cluster::{self, Cluster, Demo, Options};
use quorate_tests::permit;
use tokio_postgres::Client;

const ACCOUNTS: i64 = 40;
const PATIENCE: Duration = Duration::from_secs(120);

async fn transfers(client: &Client) -> BTreeSet<i64> {
    let rows = client.query("SELECT id FROM ledger", &[]).await.expect("the ledger is read");
    rows.iter().map(|row| row.get(0)).collect()
}

/// Rule Z1: a backup has every transfer acknowledged before it began, and no partial transfer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bank_at_work_is_backed_up_and_restored_by_another_cluster() {
    let _permit = permit::busy().await;
    let folder = tempfile::tempdir().expect("a folder for backups");
    let url = format!("'file://{}'", folder.path().display());
    let from = Demo::start(&[]).expect("the first cluster starts");
    bank::open(from.url(), ACCOUNTS, true).await;
    let bank = Bank::run(&[from.url().to_owned()], ACCOUNTS, 3, 1);
    bank.wait_for_commits(30, PATIENCE).await;
    let client = bank::connect(from.url()).await.expect("it answers");
    let before = transfers(&client).await;
    let backup = format!("BACKUP INTO {url}");
    let done = client.query_one(&backup, &[]).await.expect("it is backed up");
    let written = bank.commits();
    bank.wait_for_commits(1, PATIENCE).await;
    assert!(bank.stop().await.wrong_sums.is_empty());
    assert!(done.get::<_, i64>("rows") >= ACCOUNTS + before.len() as i64 && written > 0);
    // An incremental backup, then a drill of both backups.
    let before = transfers(&client).await;
    let latest = format!("BACKUP INTO LATEST IN {url}");
    client.query_one(&latest, &[]).await.expect("the changes are backed up");
    let drill = Command::new(cluster::binary())
        .args(["drill", url.trim_matches('\''), "--nodes", "1", "--against", from.url()])
        .output()
        .expect("a drill");
    let said = String::from_utf8_lossy(&drill.stdout);
    assert!(drill.status.success() && said.contains("ledger: "), "{drill:?}");
    drop((client, from));

    let to = Demo::start(&["--nodes", "1"]).expect("the second cluster starts");
    let client = bank::connect(to.url()).await.expect("it answers");
    let restore = format!("RESTORE FROM {url}");
    let restored = client.query_one(&restore, &[]).await.expect("it is restored");
    assert!(restored.get::<_, i64>("rows") >= done.get::<_, i64>("rows"));
    let balances = "SELECT sum(balance)::int8 FROM account";
    let sum: i64 = client.query_one(balances, &[]).await.expect("it is read").get(0);
    assert_eq!(sum, ACCOUNTS * 1_000);
    // Each balance matches the restored ledger.
    let after = bank::audit_balances(to.url(), ACCOUNTS, &History::default()).await;
    assert!(after.is_superset(&before), "acknowledged transfers are missing");
    let taken = client.batch_execute(&restore).await.expect_err("its names are taken");
    assert_eq!(sqlstate(&taken), "42P07");
    // The restored cluster accepts new transfers.
    let bank = Bank::run(&[to.url().to_owned()], ACCOUNTS, 2, 2);
    bank.wait_for_commits(10, PATIENCE).await;
    assert!(bank.stop().await.wrong_sums.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_holds_backups_as_a_folder_does() {
    let _permit = permit::light().await;
    let bucket = Bucket::serve().await;
    let options = Options { env: bucket.env(), ..Options::replicated(1, 1) };
    let cluster = Cluster::start(options).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let fill = "CREATE TABLE t (id int8 PRIMARY KEY, v text);
                INSERT INTO t SELECT i, 'row ' || i FROM generate_series(1, 1000) i";
    client.batch_execute(fill).await.expect("a table is filled");
    let url = format!("'s3://{}/daily/of t'", Bucket::NAME);
    let done = client.query_one(&format!("BACKUP INTO {url}"), &[]).await.expect("it is stored");
    assert_eq!(done.get::<_, i64>("rows"), 1_000);
    let folders = std::fs::read_dir(bucket.folder().join("daily/of t")).expect("it is there");
    assert_eq!(folders.count(), 1);

    client.batch_execute(&format!("BACKUP INTO LATEST IN {url}")).await.expect("it is stored");
    let shown =
        client.query(&format!("SHOW BACKUPS FROM {url}"), &[]).await.expect("they are read");
    let kinds: Vec<&str> = shown.iter().map(|backup| backup.get("kind")).collect();
    assert_eq!(kinds, ["full", "incremental"]);
    client.batch_execute("DROP TABLE t").await.expect("it is dropped");
    let restore = format!("RESTORE FROM {url}");
    client.query_one(&restore, &[]).await.expect("it is restored");
    let rows = "SELECT count(*), sum(length(v)) FROM t";
    let row = client.query_one(rows, &[]).await.expect("it is read");
    assert_eq!((row.get(0), row.get(1)), (1_000_i64, 6_893_i64));

    for (url, state) in [("s3://backups/empty", "58P01"), ("s3://another", "58P01")] {
        let restore = format!("RESTORE FROM '{url}'");
        let error = client.batch_execute(&restore).await.expect_err("nothing is there");
        assert_eq!(sqlstate(&error), state, "{url}: {error:?}");
    }
}
