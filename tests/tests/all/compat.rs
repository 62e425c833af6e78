//! Data of earlier releases opens without loss: `tests/compat` has a data folder of each format
//! (`docs/storage-format.md`), with queries and their results.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_tests::cluster::{self, Demo};
use quorate_tests::permit;
use quorate_tests::postgres::program;
use quorate_tests::root;

use crate::dumps::{dump, restore};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_every_released_format_opens_and_answers_as_before() {
    let open = async |format: PathBuf| {
        let _permit = permit::light().await;
        tokio::task::spawn_blocking(move || opens_and_answers(&format)).await.is_ok()
    };
    let opened = futures::future::join_all(formats().map(open)).await;
    assert!(!opened.is_empty(), "no format is kept");
    assert!(!opened.contains(&false), "a format failed, see above");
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
    let data = folder.path().join("data");
    let data = data.to_str().expect("temporary folders have plain names");
    let source = Demo::plain(&["--data-dir", data]).expect("it opens");
    let target = Demo::plain(&["--nodes", "1"]).expect("the demo starts");
    restore(&psql, target.url(), &dump(&pg_dump, source.url()));
    answers(&format, target);
}

/// The formats that have a backup, oldest first.
fn with_backups() -> Vec<PathBuf> {
    let mut formats =
        Vec::from_iter(formats().filter(|format| format.join("backup.tar.gz").exists()));
    let number = |format: &Path| format.file_name()?.to_str()?.split('-').nth(1)?.parse().ok();
    formats.sort_by_key(|format| (number(format).unwrap_or(0_u32), format.clone()));
    formats
}

async fn restores_and_answers(format: &Path) {
    let _permit = permit::light().await;
    let folder = unpacked(&format.join("backup.tar.gz"));
    let demo = Demo::plain(&["--nodes", "1"]).expect("the demo starts");
    let client = quorate_tests::bank::connect(demo.url()).await.expect("it answers");
    let restore = format!("RESTORE FROM 'file://{}/backup'", folder.path().display());
    client.batch_execute(&restore).await.expect("it is restored");
    let paused =
        "SELECT oid::regclass::text FROM pg_class WHERE 'ttl_pause=true' = ANY (reloptions)";
    for table in crate::groups::text(&client, paused).await.lines() {
        crate::groups::text(&client, &format!("ALTER TABLE {table} RESET (ttl_pause)")).await;
    }
    answers(format, demo);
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

fn opens_and_answers(format: &Path) {
    let folder = unpacked(&format.join("data.tar.gz"));
    let data = folder.path().join("data");
    let data = data.to_str().expect("temporary folders have plain names");
    answers(format, Demo::plain(&["--data-dir", data]).expect("it opens"));
}

fn answers(format: &Path, mut demo: Demo) {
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
    assert!(demo.terminate().success());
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
