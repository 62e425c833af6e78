//! Backups of a cluster under load, restored by another cluster.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use quorate_tests::bank::{self, Bank, History, sqlstate};
use quorate_tests::blobs::Blobs;
use quorate_tests::bucket::Bucket;
use quorate_tests::cluster::{self, Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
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
    client.batch_execute("SELECT pg_advisory_lock(1)").await.expect("it is free");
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
    let lock = client.query_one("SELECT pg_try_advisory_lock(1)", &[]).await.expect("it answers");
    assert!(lock.get::<_, bool>(0), "a backup has no advisory locks");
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
    let cluster = Cluster::start(options.steady()).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_deletes_its_old_backups_and_no_others() {
    let _permit = permit::light().await;
    let bucket = Bucket::serve().await;
    let folder = tempfile::tempdir().expect("a folder");
    let cluster =
        Cluster::start(Options { env: bucket.env(), ..Options::replicated(1, 1) }.steady()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let run = async |sql: &str| client.batch_execute(sql).await.expect(sql);
    run("CREATE TABLE t AS SELECT 1 AS a").await;
    for url in [format!("file://{}", folder.path().display()), format!("s3://{}/b", Bucket::NAME)] {
        let times = async || {
            let sql = format!("SELECT timestamp::text FROM (SHOW BACKUPS FROM '{url}')");
            let rows = client.query(&sql, &[]).await.unwrap_or_default();
            BTreeSet::from_iter(rows.iter().map(|row| row.get::<_, String>(0)))
        };
        run(&format!("BACKUP INTO '{url}'")).await;
        let manual = times().await;
        let mut seen = BTreeSet::new();
        let rule = "RECURRING '* * * * * *' FULL BACKUP ALWAYS KEEP LAST 2";
        run(&format!("CREATE SCHEDULE s FOR BACKUP INTO '{url}' {rule}")).await;
        wait_until_async("there were five backups", PATIENCE, async || {
            seen.extend(times().await);
            seen.len() >= 5
        })
        .await;
        run("PAUSE SCHEDULE s").await;
        let ended = "SELECT FROM (SHOW SCHEDULES)
            WHERE state = 'paused' AND keep = 'LAST 2' AND error IS NULL";
        wait_until_async("no backup runs", PATIENCE, async || {
            client.query_one(ended, &[]).await.is_ok()
        })
        .await;
        let left = times().await;
        assert!(left.len() == 3 && left.is_superset(&manual), "{left:?} of {seen:?}");
        run("DROP SCHEDULE s").await;
        run("DROP TABLE t").await;
        run(&format!("RESTORE TABLE t FROM '{url}'")).await;
    }
    assert_eq!(std::fs::read_dir(folder.path()).expect("the folder is there").count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_in_each_cloud_keeps_foreign_files_and_shows_its_failures() {
    let _permit = permit::light().await;
    let blobs = Blobs::serve().await;
    let cluster =
        Cluster::start(Options { env: blobs.env(), ..Options::replicated(1, 1) }.steady()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let run = async |sql: &str| client.batch_execute(sql).await.expect(sql);
    run("CREATE TABLE t AS SELECT 7 AS a").await;
    for url in ["gs://gs/b?auth=implicit", "azure://azure/b", "s3://s3/b"] {
        let bucket = &url[..url.find(':').expect("a scheme")];
        let folders_with = |file: &str| {
            let objects = blobs.objects.lock();
            let paths = objects.all.keys().filter(|path| path.starts_with(bucket));
            Vec::from_iter(paths.filter_map(|path| Some(path.strip_suffix(file)?.to_owned())))
        };
        blobs.objects.lock().locked = Some(bucket.to_owned());
        let rule = "RECURRING '* * * * * *' FULL BACKUP ALWAYS KEEP LAST 1";
        run(&format!("CREATE SCHEDULE s FOR BACKUP INTO '{url}' {rule}")).await;
        let failed = "SELECT FROM (SHOW SCHEDULES) WHERE error LIKE 'old backups stay%'";
        wait_until_async("deletions fail", PATIENCE, async || {
            folders_with("SCHEDULE").len() >= 3 && client.query_one(failed, &[]).await.is_ok()
        })
        .await;
        let folders = folders_with("MANIFEST");
        let foreign = ["notes.txt", "copy/MANIFEST.old"].map(|file| folders[0].clone() + file);
        blobs.objects.lock().all.extend(foreign.clone().map(|path| (path, "mine".into())));
        blobs.objects.lock().locked = Some(folders[1].clone());
        let is_gone = async || !folders_with("SCHEDULE").contains(&folders[0]);
        wait_until_async("the backup before a locked one goes", PATIENCE, is_gone).await;
        let mut left = Vec::from_iter(blobs.objects.lock().all.keys().cloned());
        left.retain(|path| path.starts_with(&folders[0]));
        assert_eq!(BTreeSet::from_iter(left), BTreeSet::from(foreign));
        run("PAUSE SCHEDULE s").await;
        let ended = "SELECT FROM (SHOW SCHEDULES) WHERE state = 'paused'";
        let has_ended = async || client.query_one(ended, &[]).await.is_ok();
        wait_until_async("no backup runs", PATIENCE, has_ended).await;
        for sql in ["DROP SCHEDULE s", "DROP TABLE t", &format!("RESTORE TABLE t FROM '{url}'")] {
            run(sql).await;
        }
        assert_eq!(client.query_one("TABLE t", &[]).await.expect("a row").get::<_, i32>(0), 7);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_table_refers_to_the_tables_that_exist_or_fails() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a folder for backups");
    let url = format!("'file://{}'", folder.path().display());
    let demo = Demo::start(&["--nodes", "1"]).expect("the cluster starts");
    let warnings = |statements: &[&str]| {
        let arguments = statements.iter().flat_map(|statement| ["-c", statement]);
        let mut shell = Command::new(cluster::binary());
        let output = shell.args(["sql", demo.url()]).args(arguments).output().expect("it runs");
        assert!(output.status.success(), "{statements:?}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let restore = format!("RESTORE TABLE orders FROM {url}");
    let schema = r#"CREATE TABLE "Buyers" (id int PRIMARY KEY); INSERT INTO "Buyers" VALUES (1);
        CREATE TABLE orders (id int PRIMARY KEY, buyer int REFERENCES "Buyers" ON UPDATE CASCADE);
        INSERT INTO orders VALUES (1, 1)"#;
    assert_eq!(
        warnings(&[schema, &format!("BACKUP INTO {url}"), "DROP TABLE orders", &restore]),
        ""
    );
    let client = bank::connect(demo.url()).await.expect("it answers");
    let orphan = async || {
        let refused = client.batch_execute("INSERT INTO orders VALUES (2, 7)").await;
        assert_eq!(sqlstate(&refused.expect_err("it has no parent")), "23503");
    };
    orphan().await;
    let beside = warnings(&[&format!("RESTORE TABLE orders AS old FROM {url}")]);
    assert!(beside.contains("\"orders_buyer_fkey\" of table \"old\" is not restored"), "{beside}");
    // The second attempt would find the tables of the first, had that left any.
    let differences = async |before: &str, restore: &str| {
        client.batch_execute(before).await.expect(before);
        assert_eq!(sqlstate(&client.batch_execute(restore).await.expect_err(restore)), "55000");
        warnings(&[&format!("{restore} WITH accept_differences")])
    };
    let unmatched = differences(r#"UPDATE "Buyers" SET id = 2; DROP TABLE orders"#, &restore).await;
    assert!(unmatched.contains("NOT VALID"), "{unmatched}");
    orphan().await;
    let retyped = r#"DROP TABLE orders; ALTER TABLE "Buyers" ALTER id TYPE text"#;
    let retyped = differences(retyped, &restore).await;
    assert!(retyped.contains("orders_buyer_fkey"), "{retyped}");
    let alone = differences(r#"DROP TABLE orders, "Buyers""#, &restore).await;
    assert!(alone.contains("refers to does not exist"), "{alone}");

    let schema = "CREATE TABLE base (n int); CREATE TABLE child () INHERITS (base);
        CREATE TABLE whole (n int) PARTITION BY LIST (n); INSERT INTO child VALUES (1);
        CREATE TABLE part PARTITION OF whole DEFAULT";
    let restore = format!("RESTORE TABLE child, part FROM {url}");
    warnings(&[schema, &format!("BACKUP INTO {url}")]);
    let lost = differences("DROP TABLE child, part", &restore).await;
    assert!(lost.contains("the parent of table \"part\"") && !lost.contains("child"), "{lost}");
    let inherited = client.query("SELECT n FROM base", &[]).await.expect("it is read");
    assert_eq!(inherited.len(), 1);
    client
        .batch_execute("DROP TABLE child; ALTER TABLE base ADD m int")
        .await
        .expect("it is added");
    let unfit = client.batch_execute(&format!("RESTORE TABLE child FROM {url}")).await;
    assert_eq!(sqlstate(&unfit.expect_err("it lacks a column")), "55000");
}
