//! A restore brings what was meant, or fails (rule Z3).

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_backup_store::files::checksum;
use quorate_tests::cluster::{self, Cluster, Demo, Options};
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit};
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::compat::unpacked;
use crate::groups::{PATIENCE, refusal, text};

const TABLES: &str = "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables
    WHERE schemaname = 'public'";

pub async fn start() -> (Demo, Client) {
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    (demo, client)
}

/// A location, and its literal.
pub fn place() -> (TempDir, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("'file://{}'", folder.path().display());
    (folder, url)
}

/// Runs a backup or a restore, and returns its timestamp.
async fn timestamp_of(client: &Client, sql: &str) -> String {
    text(client, sql).await.rsplit('|').next().expect("a row").to_owned()
}

/// The folders of a location, the oldest first.
fn backups(place: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(place).expect("it is there");
    let mut folders = Vec::from_iter(entries.map(|entry| entry.expect("it is listed").path()));
    folders.sort();
    folders
}

fn edit_manifest(backup: &Path, edit: impl FnOnce(&mut serde_json::Value)) {
    let path = backup.join("MANIFEST");
    let stored = std::fs::read_to_string(&path).expect("it is there");
    let mut json = serde_json::from_str(stored.lines().next().expect("a line")).expect("JSON");
    edit(&mut json);
    let json = json.to_string();
    std::fs::write(path, format!("{json}\n{}\n", checksum(json.as_bytes()))).expect("written");
}

/// The exit status and the output of the program.
fn quorate(args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(cluster::binary()).args(args).output().expect("it runs");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_tables_does_not_hide_that_of_the_cluster() {
    let _permit = permit::light().await;
    let (_demo, client) = start().await;
    let (folder, url) = place();
    text(&client, "CREATE TABLE big AS SELECT 1 AS n; CREATE TABLE small AS SELECT 1 AS n").await;

    // A backup of an earlier release may follow one of the cluster if it lacks nothing.
    let followed = async || {
        let (folder, url) = place();
        text(&client, &format!("BACKUP INTO {url}")).await;
        text(&client, &format!("BACKUP TABLE big, small INTO {url}")).await;
        edit_manifest(&backups(folder.path())[1], |json| json["named"] = serde_json::Value::Null);
        (folder, format!("RESTORE FROM {url}"))
    };
    let (_complete, complete) = followed().await;
    text(&client, "CREATE VIEW v AS SELECT 1 AS n").await;
    let (_lacking, lacking) = followed().await;
    text(&client, "DROP VIEW v; DROP TABLE big, small").await;
    assert_eq!(refusal(&client, &lacking).await, "55000");
    text(&client, &complete).await;

    let whole = timestamp_of(&client, &format!("BACKUP INTO {url}")).await;
    text(&client, "UPDATE small SET n = 2").await;
    let part = timestamp_of(&client, &format!("BACKUP TABLE small INTO {url}")).await;
    for (what, expected) in [
        ("TABLE small AS small_2", &part),
        ("TABLE big AS big_2", &whole),
        ("DATABASE quorate AS copy", &whole),
    ] {
        let restored = timestamp_of(&client, &format!("RESTORE {what} FROM {url}")).await;
        assert_eq!(restored, *expected, "{what}");
    }
    let scopes = text(&client, &format!("SELECT scope FROM (SHOW BACKUPS FROM {url})")).await;
    assert_eq!(scopes, "cluster\ntables");
    let restore = format!("RESTORE FROM {url}");
    text(&client, "DROP TABLE big, small, big_2, small_2").await;
    text(&client, &restore).await;
    assert_eq!(text(&client, TABLES).await, "big small");

    // Earlier releases did not record what a backup is of.
    text(&client, "DROP TABLE big, small").await;
    for backup in backups(folder.path()) {
        edit_manifest(&backup, |json| json["named"] = serde_json::Value::Null);
    }
    assert_eq!(refusal(&client, &restore).await, "55000");
    text(&client, &format!("{restore} AS OF SYSTEM TIME '{whole}'")).await;

    let (folder, url) = place();
    text(&client, &format!("BACKUP INTO {url}")).await;
    let moment = text(&client, "SELECT clock_timestamp()").await;
    text(&client, &format!("BACKUP TABLE small INTO {url} WITH revision_history")).await;
    text(&client, &format!("BACKUP INTO {url}")).await;
    let past = format!("RESTORE DATABASE quorate AS past FROM {url} AS OF SYSTEM TIME '{moment}'");
    assert_eq!(refusal(&client, &past).await, "55000");
    for backup in backups(folder.path()) {
        edit_manifest(&backup, |json| json["named"] = serde_json::Value::Null);
    }
    assert_eq!(refusal(&client, &past).await, "55000");

    let (_folder, url) = place();
    text(&client, &format!("BACKUP TABLE big INTO {url}")).await;
    text(&client, &format!("BACKUP TABLE small INTO {url}")).await;
    text(&client, "DROP TABLE big, small").await;
    assert_eq!(refusal(&client, &format!("RESTORE FROM {url}")).await, "55000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_fails_if_a_backup_of_the_cluster_lacks_a_table() {
    let _permit = permit::light().await;
    let (demo, client) = start().await;
    let (folder, url) = place();
    text(&client, "CREATE TABLE t AS SELECT 1 AS n").await;
    text(&client, &format!("BACKUP INTO {url}")).await;
    text(&client, "CREATE TABLE later AS SELECT 1 AS n").await;
    text(&client, "CREATE DATABASE newer TEMPLATE quorate").await;
    let args = ["drill", url.trim_matches('\''), "--nodes", "1", "--against", demo.url()];
    let (code, said) = quorate(&args);
    assert!(code == Some(0) && said.contains("\nlater: not in the backup"), "{said}");
    edit_manifest(&backups(folder.path())[0], |json| json["tables"] = serde_json::json!([]));
    let (code, said) = quorate(&args);
    assert!(code == Some(1) && said.contains("\nt: MISSING in the backup"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_location_holds_the_backups_of_one_cluster() {
    let _permit = permit::light().await;
    let (_first, ours) = start().await;
    let (_second, theirs) = start().await;
    let (folder, url) = place();
    let (elsewhere, their_url) = place();
    text(&ours, "CREATE TABLE t AS SELECT 'ours' AS whose").await;
    text(&theirs, "CREATE TABLE t AS SELECT 'theirs' AS whose").await;
    let made = timestamp_of(&ours, &format!("BACKUP INTO {url}")).await;
    for what in ["INTO", "INTO LATEST IN", "TABLE t INTO"] {
        assert_eq!(refusal(&theirs, &format!("BACKUP {what} {url}")).await, "55000", "{what}");
    }
    let schedule = format!("CREATE SCHEDULE s FOR BACKUP INTO {url} RECURRING '@yearly'");
    assert_eq!(refusal(&theirs, &schedule).await, "55000");
    text(&ours, &schedule).await;
    // Earlier releases mixed them.
    text(&theirs, &format!("BACKUP INTO {their_url}")).await;
    let stray = backups(elsewhere.path()).remove(0);
    std::fs::rename(&stray, folder.path().join(stray.file_name().expect("a name"))).expect("moved");
    assert_eq!(text(&ours, &format!("SHOW BACKUPS FROM {url}")).await.lines().count(), 2);
    text(&ours, "PAUSE SCHEDULE s").await;
    assert_eq!(refusal(&ours, "RESUME SCHEDULE s").await, "55000");
    let restore = format!("RESTORE TABLE t AS u FROM {url}");
    assert_eq!(refusal(&ours, &restore).await, "55000");
    text(&ours, &format!("{restore} AS OF SYSTEM TIME '{made}'")).await;
    text(&theirs, &restore).await;
    assert_eq!([text(&ours, "TABLE u").await, text(&theirs, "TABLE u").await], ["ours", "theirs"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_that_no_backup_covers_and_other_code_of_the_same_name_are_refused() {
    let _permit = permit::light().await;
    let (_demo, client) = start().await;
    let (_folder, url) = place();
    let tax = "CREATE OR REPLACE FUNCTION tax(n int) RETURNS int IMMUTABLE";
    let operator = "CREATE OPERATOR === (leftarg = int, rightarg = int, function";
    let schema = format!(
        "{tax} RETURN n * 2; {operator} = int4eq);
        CREATE TABLE t (n int CHECK (n === n), due int GENERATED ALWAYS AS (tax(n)) STORED)"
    );
    text(&client, &schema).await;
    text(&client, &format!("BACKUP INTO {url}")).await;
    let between = text(&client, "INSERT INTO t VALUES (1) RETURNING clock_timestamp()").await;
    text(&client, &format!("BACKUP INTO {url}")).await;
    let after = text(&client, "SELECT clock_timestamp()").await;
    text(&client, "DROP TABLE t").await;
    let restore = format!("RESTORE TABLE t FROM {url}");
    for moment in [between, after] {
        let sql = format!("{restore} AS OF SYSTEM TIME '{moment}'");
        assert_eq!(refusal(&client, &sql).await, "58P01", "{moment}");
    }
    for other in ["RETURN n * 3", "SECURITY DEFINER RETURN n * 2"] {
        text(&client, &format!("{tax} {other}")).await;
        assert_eq!(refusal(&client, &restore).await, "42723", "{other}");
    }
    text(&client, &format!("{tax} COST 7 RETURN n * 2")).await;
    text(&client, &format!("DROP OPERATOR === (int, int); {operator} = int4ne)")).await;
    assert_eq!(refusal(&client, &restore).await, "42710");
    text(&client, &format!("DROP OPERATOR === (int, int); {operator} = int4eq)")).await;
    text(&client, &restore).await;
    assert_eq!(text(&client, "TABLE t").await, "1|2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_backup_leaves_out_a_damaged_table_unasked() {
    let _permit = permit::light().await;
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/format-23-damaged/data.tar.gz");
    let old = unpacked(&archive);
    let data = old.path().join("data");
    let (_folder, url) = place();
    let mut demo = Demo::plain(&["--data-dir", data.to_str().expect("a name")]).expect("it opens");
    let client = bank::connect(demo.url()).await.expect("it answers");
    assert_eq!(refusal(&client, &format!("BACKUP INTO {url}")).await, "XX001");
    text(&client, &format!("BACKUP TABLE checked INTO {url}")).await;
    assert!(demo.terminate().success());

    let (_folder, url) = place();
    let stopped = unpacked(&archive);
    let node = stopped.path().join("data/node1");
    let export =
        ["admin", "export", "--data-dir", node.to_str().expect("a name"), url.trim_matches('\'')];
    let (code, said) = quorate(&export);
    assert!(code != Some(0) && said.contains("damaged; --partial"), "{said}");
    let (code, said) = quorate(&[&export[..], &["--partial"]].concat());
    assert!(code == Some(0) && said.contains("is left out"), "{said}");
}

/// `/proc/self/cwd` names another directory in each process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_needs_a_directory_that_all_nodes_share() {
    let _permit = permit::light().await;
    let disks = [place().0, place().0];
    let on = |disk: &TempDir| {
        Options { directory: Some(disk.path().to_owned()), ..Options::replicated(1, 1) }.steady()
    };
    let mut cluster = Cluster::start(on(&disks[0])).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let create = |url: &str| {
        format!(
            "CREATE SCHEDULE s FOR BACKUP INTO {url} RECURRING '* * * * * *' FULL BACKUP ALWAYS"
        )
    };
    let has = async |condition: &str| {
        !text(&client, &format!("SELECT 1 FROM (SHOW SCHEDULES) WHERE {condition}"))
            .await
            .is_empty()
    };
    let apart = create("'file:///proc/self/cwd/backups'");
    // The schedule is older than the second node, and has made no backup yet.
    text(&client, &apart.replace("cwd/", "cwd/disk/")).await;
    cluster.add_node(&on(&disks[1]));
    disks.iter().for_each(|disk| std::fs::create_dir(disk.path().join("disk")).expect("made"));
    let is_refused = async || has("error LIKE '%another directory%' AND last_backup IS NULL").await;
    wait_until_async("its runs are refused", PATIENCE, is_refused).await;
    text(&client, "DROP SCHEDULE s").await;
    assert_eq!(refusal(&client, &apart).await, "55000");

    let (folder, url) = place();
    text(&client, "CREATE TABLE t AS SELECT 1 AS n").await;
    let older = timestamp_of(&client, &format!("BACKUP INTO {url}")).await;
    text(&client, &create(&url)).await;
    wait_until_async("it has run", PATIENCE, async || has("last_backup IS NOT NULL").await).await;
    text(&client, "PAUSE SCHEDULE s").await;
    wait_until_async("it rests", PATIENCE, async || has("state = 'paused'").await).await;
    // Earlier releases left the newest backup on another node.
    let newest = backups(folder.path()).pop().expect("a backup");
    std::fs::remove_dir_all(newest).expect("it is removed");
    let restore = format!("RESTORE TABLE t AS u FROM {url}");
    assert_eq!(refusal(&client, &restore).await, "58P01");
    text(&client, &format!("{restore} AS OF SYSTEM TIME '{older}'")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_and_encrypted_backups_do_not_mix_unasked() {
    let _permit = permit::light().await;
    let key = (String::from("QUORATE_BACKUP_KEY"), "ab".repeat(32));
    let lenient = (String::from("QUORATE_BACKUP_ENCRYPTED_ONLY"), String::from("false"));
    let mut cluster = Cluster::start(Options::replicated(1, 1).steady()).await;
    for env in [vec![key.clone()], vec![key, lenient]] {
        cluster.add_node(&Options { env, ..Options::default() }.steady());
    }
    let connect = async |node| bank::connect(&cluster.url(node)).await.expect("it answers");
    let [keyless, keyed, lenient] = [connect(0).await, connect(1).await, connect(2).await];
    let (_folder, url) = place();
    text(&keyless, "CREATE TABLE t AS SELECT 1 AS n").await;
    let backup = format!("BACKUP INTO {url}");
    text(&keyless, &backup).await;
    let restore = format!("RESTORE TABLE t AS u FROM {url}");
    assert_eq!(refusal(&keyed, &restore).await, "42501");
    text(&lenient, &restore).await;
    text(&keyed, &backup).await;
    assert_eq!(refusal(&keyless, &backup).await, "42501");
}
