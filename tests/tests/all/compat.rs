//! Data of earlier releases opens without loss: `tests/compat` has a data folder of each format
//! (`docs/storage-format.md`), with queries and their results.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_planner::upgrade::LEVEL;
use quorate_tests::bank::{connect, sqlstate};
use quorate_tests::cluster::{self, Demo};
use quorate_tests::permit;
use quorate_tests::postgres::program;
use quorate_tests::process::{wait_until, wait_until_async};
use quorate_tests::root;
use tokio_postgres::Client;

use crate::dumps::{dump, restore};
use crate::groups::{refusal, text};

/// Before the last of these formats, `make test` opens only their folders.
const MAIN_FORMATS: [u32; 6] = [1, 12, 15, 23, 32, 45];

const PATIENCE: Duration = Duration::from_secs(120);

/// The log of a demo, with the steps of the migration.
const LOG: &str = "warn,quorate_shard::node::formats=info,quorate_services::schema::upgrade=info";

/// Each table of a database, with the columns that an `INSERT` can name.
const TABLES: &str = "SELECT c.oid::regclass::text, string_agg(quote_ident(attname), ', ')
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
    WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
        AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
    GROUP BY 1 ORDER BY 1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_the_main_formats_opens_answers_and_takes_writes() {
    all_open(formats().filter(|format| is_main(format))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn data_of_the_other_formats_opens_answers_and_takes_writes() {
    all_open(formats().filter(|format| !is_main(format))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_build_that_an_earlier_release_left_is_finished() {
    let _permit = permit::light().await;
    let folder = unpacked(&root().join("tests/compat/format-45-killed/data.tar.gz"));
    let demo = started(folder.path());
    let client = connect(demo.url()).await.expect("it answers");
    let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = 'line_code'::regclass";
    wait_until_async(is_valid, PATIENCE, async || text(&client, is_valid).await == "t").await;
    assert_eq!(refusal(&client, "INSERT INTO line VALUES (0, 'Article 19999')").await, "23505");
    assert_eq!(text(&client, "CHECK TABLE line").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_at_each_step_of_the_migration_is_followed_by_a_clean_start() {
    // The first start logs everything, so it is killed before the jump.
    let steps = [
        ("debug", "DEBUG"),
        (LOG, "the cluster's format was raised"),
        (LOG, "stores the lifted catalog"),
        (LOG, "the catalog is upgraded"),
        (LOG, "rebuilds a stale index"),
    ];
    let crash = async |(log, words): (&'static str, &'static str)| {
        let _permit = permit::light().await;
        let runtime = tokio::runtime::Handle::current();
        let start = move || runtime.block_on(starts_after_a_crash(log, words));
        assert!(tokio::task::spawn_blocking(start).await.is_ok(), "killed at \"{words}\"");
    };
    futures::future::join_all(steps.map(crash)).await;
}

/// Kills the first start of a folder as soon as its log has some words.
async fn starts_after_a_crash(log: &str, words: &str) {
    let format = root().join("tests/compat/format-23-meanings");
    let folder = unpacked(&format.join("data.tar.gz"));
    let said = folder.path().join("log");
    let mut command = Command::new(cluster::binary());
    command
        .args(["demo", "--no-shell", "--log", log, "--data-dir"])
        .arg(folder.path().join("data"));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&said).expect("a log"));
    let mut child = command.spawn().expect("it starts");
    let has_words = || std::fs::read_to_string(&said).is_ok_and(|said| said.contains(words));
    let is_reached = std::panic::catch_unwind(|| wait_until(words, PATIENCE, has_words)).is_ok();
    child.kill().and_then(|()| child.wait()).expect("it is killed");
    assert!(is_reached, "{words}");

    let mut demo = started(folder.path());
    let invalid = "SELECT FROM pg_index WHERE NOT indisvalid";
    wait_until_async("the indexes are rebuilt", PATIENCE, async || {
        let Ok(client) = connect(demo.url()).await else { return false };
        client.query(invalid, &[]).await.is_ok_and(|rows| rows.is_empty())
    })
    .await;
    answers(&format, &demo);
    checked_rows(&demo, &format, "").await;
    assert!(demo.terminate().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_earlier_formats_are_restored_and_answer_as_before() {
    let [oldest, .., newest] = &with_backups()[..] else { panic!("backups are missing") };
    restores_and_answers(oldest).await;
    restores_and_answers(newest).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn backups_of_the_formats_in_between_are_restored_and_answer_as_before() {
    let [_, between @ .., _] = &with_backups()[..] else { panic!("backups are missing") };
    assert!(between.len() >= 5, "only {between:?} have backups");
    for format in between {
        restores_and_answers(format).await;
    }
}

/// Release 0.13.0 stored `'now'` so that each use reads it. A new definition would read it once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_keeps_the_meaning_of_relative_times_of_earlier_releases() {
    let _permit = permit::light().await;
    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else {
        assert!(std::env::var_os("CI").is_none(), "pg_dump and psql are missing");
        return;
    };
    let format = root().join("tests/compat/format-45-relative");
    let folder = unpacked(&format.join("data.tar.gz"));
    let source = upgraded(&format, folder.path());
    let mut target = Demo::plain(&["--nodes", "1"]).expect("the demo starts");
    restore(&psql, target.url(), &dump(&pg_dump, source.url()));
    answers(&format, &target);
    assert!(target.terminate().success());
}

/// The formats that have a backup, oldest first.
fn with_backups() -> Vec<PathBuf> {
    let mut formats =
        Vec::from_iter(formats().filter(|format| format.join("backup.tar.gz").exists()));
    formats.sort_by_key(|format| (number(format), format.clone()));
    formats
}

fn number(format: &Path) -> u32 {
    let number = || format.file_name()?.to_str()?.split('-').nth(1)?.parse().ok();
    number().expect("a folder is named after its format")
}

fn is_main(format: &Path) -> bool {
    let [.., last] = MAIN_FORMATS;
    MAIN_FORMATS.contains(&number(format)) || number(format) > last
}

async fn restores_and_answers(format: &Path) {
    let _permit = permit::light().await;
    let folder = unpacked(&format.join("backup.tar.gz"));
    let mut demo = Demo::plain(&["--nodes", "1"]).expect("the demo starts");
    let client = connect(demo.url()).await.expect("it answers");
    let restore = format!("RESTORE FROM 'file://{}/backup'", folder.path().display());
    client.batch_execute(&restore).await.expect("it is restored");
    let paused =
        "SELECT oid::regclass::text FROM pg_class WHERE 'ttl_pause=true' = ANY (reloptions)";
    for client in databases(&demo).await {
        for table in text(&client, paused).await.lines() {
            text(&client, &format!("ALTER TABLE {table} RESET (ttl_pause)")).await;
        }
    }
    answers(format, &demo);
    assert!(demo.terminate().success());
}

fn formats() -> impl Iterator<Item = PathBuf> {
    let formats = std::fs::read_dir(root().join("tests/compat")).expect("it is there");
    formats.map(|format| format.expect("it can be read").path())
}

pub fn unpacked(archive: &Path) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let unpacked =
        Command::new("tar").arg("xzf").arg(archive).arg("-C").arg(folder.path()).status();
    assert!(unpacked.expect("tar can be run").success(), "{}", archive.display());
    folder
}

fn started(folder: &Path) -> Demo {
    let data = folder.join("data");
    let data = data.to_str().expect("temporary folders have plain names");
    Demo::plain(&["--data-dir", data, "--log", LOG]).expect("it opens")
}

/// The first start of a format's folder, once its stale indexes take new keys again.
pub fn upgraded(format: &Path, folder: &Path) -> Demo {
    let demo = started(folder);
    let has_ended = || number(format) >= LEVEL || demo.log().contains("the upgrade has ended");
    wait_until("the upgrade has ended", PATIENCE, has_ended);
    demo
}

async fn all_open(formats: impl Iterator<Item = PathBuf>) {
    let open = async |format: PathBuf| {
        let _permit = permit::light().await;
        let (runtime, opened) = (tokio::runtime::Handle::current(), format.clone());
        let task = tokio::task::spawn_blocking(move || runtime.block_on(opens(&opened)));
        task.await.map_err(|_| format)
    };
    let opened = futures::future::join_all(formats.map(open)).await;
    assert!(!opened.is_empty(), "no format is kept");
    let failed = Vec::from_iter(opened.into_iter().filter_map(Result::err));
    assert!(failed.is_empty(), "{failed:?} failed, see above");
}

/// Asks, writes, checks the cluster, and finds the same rows after a second start.
async fn opens(format: &Path) {
    let folder = unpacked(&format.join("data.tar.gz"));
    // What the folder's maker has damaged on purpose.
    let findings = std::fs::read_to_string(format.join("findings.txt")).unwrap_or_default();
    let mut demo = upgraded(format, folder.path());
    answers(format, &demo);
    // It removes what refuses the writes by design, such as a prepared transaction.
    if let Ok(unblock) = std::fs::read_to_string(format.join("unblock.sql")) {
        text(&connect(demo.url()).await.expect("it answers"), &unblock).await;
    }
    for client in databases(&demo).await {
        write(&client, &findings).await;
    }
    let rows = checked_rows(&demo, format, &findings).await;
    assert!(demo.terminate().success());
    let mut demo = started(folder.path());
    assert_eq!(checked_rows(&demo, format, &findings).await, rows, "{}", format.display());
    assert!(demo.terminate().success());
}

pub async fn databases(demo: &Demo) -> Vec<Client> {
    let first = connect(demo.url()).await.expect("it answers");
    let (server, _) = demo.url().rsplit_once('/').expect("the URL names a database");
    let names = "SELECT datname FROM pg_database WHERE NOT datistemplate ORDER BY 1";
    let mut clients = Vec::new();
    for name in text(&first, names).await.lines() {
        clients.push(connect(&format!("{server}/{name}")).await.expect(name));
    }
    clients
}

async fn tables(client: &Client) -> Vec<(String, String)> {
    let tables = client.query(TABLES, &[]).await.expect("they are listed");
    tables.iter().map(|table| (table.get(0), table.get(1))).collect()
}

/// Fills a new table. In each sound one it deletes a row and inserts it again, so that the keys of
/// this release meet the stored ones.
async fn write(client: &Client, findings: &str) {
    text(client, "SET session_replication_role = replica").await;
    text(client, "CREATE TABLE written_later AS SELECT generate_series(1, 3) AS n").await;
    for (table, columns) in tables(client).await {
        if findings.lines().any(|finding| finding.starts_with(&format!("{table}|"))) {
            continue;
        }
        let rewrite = format!(
            "WITH deleted AS (DELETE FROM ONLY {table}
                WHERE ctid = (SELECT ctid FROM ONLY {table} LIMIT 1) RETURNING *)
            INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE SELECT {columns} FROM deleted"
        );
        wait_until_async(&rewrite, PATIENCE, async || match client.batch_execute(&rewrite).await {
            Ok(()) => true,
            // The upgrade is still rebuilding an index of the table.
            Err(error) if ["55000", "40001"].contains(&&*sqlstate(&error)) => false,
            Err(error) => panic!("{rewrite}: {error:?}"),
        })
        .await;
    }
}

/// A digest of each table's rows, after `CHECK CLUSTER` has found nothing but `findings`.
async fn checked_rows(demo: &Demo, format: &Path, findings: &str) -> Vec<String> {
    let first = connect(demo.url()).await.expect("it answers");
    assert_eq!(text(&first, "CHECK CLUSTER").await, findings.trim_end(), "{}", format.display());
    let mut digests = Vec::new();
    for client in databases(demo).await {
        for (table, columns) in tables(&client).await {
            let digest = format!("count(*), sum(hashtext(ROW({columns})::text))");
            let digest = text(&client, &format!("SELECT {digest} FROM ONLY {table}")).await;
            digests.push(format!("{table}: {digest}"));
        }
    }
    digests
}

fn answers(format: &Path, demo: &Demo) {
    let asked = Command::new(cluster::binary())
        .args(["sql", "--no-align", "--tuples-only", "--file", "ask.sql", demo.url()])
        .current_dir(format)
        .output()
        .expect("the shell can be run");
    let said =
        [asked.stdout, asked.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let wanted = std::fs::read_to_string(format.join("answers.txt")).expect("it can be read");
    let [rows, errors] = said;
    assert_eq!(lines(&rows, false), lines(&wanted, false), "{}: {errors}", format.display());
    assert_eq!(lines(&errors, true), lines(&wanted, true), "{}", format.display());
}

/// The lines of errors, without the program's name, or else all other lines.
fn lines(text: &str, errors: bool) -> Vec<&str> {
    let of_error = |line: &&str| {
        ["ERROR: ", "DETAIL: ", "LINE "].iter().any(|word| line.contains(word))
            || line.trim() == "^"
    };
    let kept = text.lines().filter(|line| of_error(line) == errors);
    kept.map(|line| line.find("ERROR: ").map_or(line, |at| &line[at..])).collect()
}
