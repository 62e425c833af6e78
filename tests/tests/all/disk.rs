//! A data disk that runs full: writes are refused before the reserve is gone, reads go on, and
//! everything recovers when space returns.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

/// Size of the disk.
const DISK_BYTES: u64 = 512 << 20;

/// The bytes that the node keeps free.
const RESERVE_BYTES: u64 = 128 << 20;

/// How long the node may take to notice.
const PATIENCE: Duration = Duration::from_secs(60);

/// A small file system in memory, unmounted when dropped.
struct Disk {
    path: PathBuf,
    _folder: tempfile::TempDir,
}

impl Disk {
    /// Returns `None`, with a message, if this process may not mount.
    fn mount() -> Option<Disk> {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        let path = folder.path().join("disk");
        std::fs::create_dir(&path).expect("a folder can be made");
        let size = format!("size={DISK_BYTES}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "quorate-test"])
            .arg(&path)
            .status()
            .is_ok_and(|status| status.success());
        if !mounted {
            eprintln!("skipped: a full disk needs a file system of its own, and mount is refused");
            return None;
        }
        Some(Disk { path, _folder: folder })
    }

    /// Bytes that are free.
    fn free(&self) -> u64 {
        let output = Command::new("df").args(["--output=avail", "-B1"]).arg(&self.path).output();
        let text = String::from_utf8_lossy(&output.expect("df can be run").stdout).into_owned();
        let last = text.lines().last().unwrap_or_default().trim().to_owned();
        last.parse().expect("df prints a number")
    }

    /// Leaves this many bytes free.
    fn fill(&self, leave: u64) {
        let bytes = self.free().saturating_sub(leave);
        let status = Command::new("fallocate")
            .args(["-l", &bytes.to_string()])
            .arg(self.path.join("filler"))
            .status();
        assert!(status.expect("fallocate can be run").success());
    }

    fn relieve(&self) {
        std::fs::remove_file(self.path.join("filler")).expect("the filler is there");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        Command::new("umount").arg("-l").arg(&self.path).status().ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    let _permit = permit::light().await;
    let Some(disk) = Disk::mount() else { return };
    let reserve = RESERVE_BYTES.to_string();
    let args = ["--replicas", "1", "--disk-reserve", &reserve, "--query-memory-bytes", "33554432"];
    let args = args.map(str::to_owned).to_vec();
    let base = Some(disk.path.clone());
    let mut cluster = Cluster::start(Options { nodes: 1, args, base, ..Options::default() }).await;
    let client = bank::connect(&cluster.url(0)).await.expect("the server answers");
    client.batch_execute("CREATE TABLE full (id int4 PRIMARY KEY, t text)").await.expect("made");
    client.batch_execute("INSERT INTO full VALUES (1, 'before')").await.expect("inserted");
    let more = "CREATE TABLE spare AS SELECT 1 AS id; CREATE TABLE large AS \
                SELECT g AS id, repeat(string_agg(md5(g || '-' || h), ''), 4) AS t \
                FROM generate_series(1, 400) g, generate_series(1, 500) h GROUP BY g";
    client.batch_execute(more).await.expect("made");

    disk.fill(RESERVE_BYTES / 2);
    let mut id = 1;
    let mut last = String::new();
    wait_until_async("a write is refused", PATIENCE, async || {
        id += 1;
        let insert = format!("INSERT INTO full VALUES ({id}, 'meanwhile')");
        last = client.batch_execute(&insert).await.err().map(|e| sqlstate(&e)).unwrap_or_default();
        !last.is_empty()
    })
    .await;
    assert_eq!(last, "53100");
    let row = client.query_one("SELECT t FROM full WHERE id = 1", &[]).await.expect("reads go on");
    assert_eq!(row.get::<_, String>(0), "before");
    let sort = "SELECT count(v) FROM (SELECT repeat('x', 2000) || g v \
                FROM generate_series(1, 40000) g ORDER BY g DESC OFFSET 1) s";
    assert_eq!(sqlstate(&client.batch_execute(sort).await.expect_err("it cannot spill")), "53100");
    let locked = "SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock(1)";
    client.batch_execute(locked).await.expect("a tool that frees space may take its lock");
    client.batch_execute("DELETE FROM full WHERE id = 1").await.expect("a delete makes room");
    for cure in ["TRUNCATE spare", "DROP TABLE spare"] {
        client.batch_execute(cure).await.expect(cure);
    }
    let too_much = client.batch_execute("DELETE FROM large").await.expect_err("it copies the rows");
    assert_eq!(sqlstate(&too_much), "53100");
    assert!(disk.free() > 0, "the reserve is gone");

    // The node serves reads even after a kill and a restart on the full disk.
    cluster.kill(0);
    cluster.restart(0);
    let client = bank::connect(&cluster.url(0)).await.expect("the server answers");
    client.query_one("SELECT count(*) FROM full", &[]).await.expect("reads go on");
    let enough = disk.free() + (2 << 20);
    for cure in ["DROP TABLE large", "FREE DROPPED STORAGE"] {
        client.batch_execute(cure).await.expect(cure);
    }
    wait_until_async("the space comes back", PATIENCE, async || disk.free() > enough).await;
    disk.relieve();
    wait_until_async("a write is accepted again", PATIENCE, async || {
        client.batch_execute("INSERT INTO full VALUES (0, 'after')").await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_table_is_freed_although_its_prepared_rows_have_no_room() {
    let _permit = permit::light().await;
    let Some(disk) = Disk::mount() else { return };
    let reserve = RESERVE_BYTES.to_string();
    let args = ["--replicas", "1", "--disk-reserve", &reserve].map(str::to_owned).to_vec();
    let base = Some(disk.path.clone());
    let cluster = Cluster::start(Options { nodes: 1, args, base, ..Options::default() }).await;
    let client = bank::connect(&cluster.url(0)).await.expect("the server answers");
    let load = "CREATE TABLE large AS \
                SELECT g AS id, repeat(string_agg(md5(g || '-' || h), ''), 4) AS t \
                FROM generate_series(1, 400) g, generate_series(1, 500) h GROUP BY g";
    let prepare = "BEGIN; DELETE FROM large; PREPARE TRANSACTION 'p'";
    for sql in ["CREATE TABLE small (id int4)", load, prepare] {
        client.batch_execute(sql).await.expect(sql);
    }
    disk.fill(RESERVE_BYTES / 2);
    wait_until_async("a write is refused", PATIENCE, async || {
        client.batch_execute("INSERT INTO small VALUES (1)").await.is_err()
    })
    .await;
    client.batch_execute("COMMIT PREPARED 'p'").await.expect("no disk refuses a verdict");
    let unread = client.batch_execute("SELECT count(*) FROM large").await.expect_err("no room");
    assert_eq!(sqlstate(&unread), "53100");
    let enough = disk.free() + (2 << 20);
    for cure in ["DROP TABLE large", "FREE DROPPED STORAGE"] {
        client.batch_execute(cure).await.expect(cure);
    }
    wait_until_async("the space comes back", PATIENCE, async || disk.free() > enough).await;
}

/// The state of node 3 in `SHOW NODES`.
async fn state_of_third(client: &tokio_postgres::Client) -> String {
    let nodes = client.query("SHOW NODES", &[]).await.unwrap_or_default();
    nodes.get(2).map(|node| node.get("state")).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_below_its_reserve_says_so_while_the_cluster_takes_writes() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    // No disk has this much room, so the test needs no file system of its own.
    let with_reserve = |bytes: u64| vec!["--disk-reserve".to_owned(), bytes.to_string()];
    assert!(cluster.terminate(2).success());
    cluster.restart_with(2, with_reserve(1 << 60));
    let client = bank::connect(&cluster.url(0)).await.expect("the server answers");
    let is_full = async || state_of_third(&client).await == "disk full";
    wait_until_async("SHOW NODES says so", PATIENCE, is_full).await;
    let logged = async || cluster.said(2).contains("the disk is below its reserve");
    wait_until_async("the log says so", PATIENCE, logged).await;

    let fill = "CREATE TABLE t (id int8 PRIMARY KEY);
        INSERT INTO t SELECT generate_series(1, 1000)";
    client.batch_execute(fill).await.expect("two nodes have room");
    let third = bank::connect(&cluster.url(2)).await.expect("the full node serves clients");
    third.batch_execute("INSERT INTO t VALUES (0)").await.expect("other nodes store the row");

    // With free space the node catches up, and can then replace another node in the majority.
    assert!(cluster.terminate(2).success());
    cluster.restart_with(2, with_reserve(1 << 20));
    wait_until_async("it is up", PATIENCE, async || state_of_third(&client).await == "up").await;
    cluster.kill(1);
    wait_until_async("nodes 1 and 3 commit", PATIENCE, async || {
        client.batch_execute("INSERT INTO t VALUES (-1) ON CONFLICT DO NOTHING").await.is_ok()
    })
    .await;
}
