//! What an upgrade from release 0.1.0 reports and keeps, also after 0.3.0 has opened the data.
//! `compat` checks the answers of the same folders.

use std::process::Command;
use std::time::Duration;

use quorate_tests::cluster::Demo;
use quorate_tests::postgres::program;
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit, root};

use crate::compat::{databases, unpacked};
use crate::groups::text;

const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster on a copy of a folder of `tests/compat`, once its indexes are rebuilt.
async fn upgraded(name: &str) -> (Demo, tempfile::TempDir) {
    let format = root().join("tests/compat").join(name);
    let folder = unpacked(&format.join("data.tar.gz"));
    let demo = crate::compat::upgraded(&format, folder.path());
    for client in databases(&demo).await {
        wait_until_async("the indexes are rebuilt", PATIENCE, async || {
            let invalid = client.query("SELECT FROM pg_index WHERE NOT indisvalid", &[]).await;
            demo.log().contains("is rebuilt") && invalid.is_ok_and(|rows| rows.is_empty())
        })
        .await;
    }
    let client = bank::connect(demo.url()).await.expect("it answers");
    assert_eq!(text(&client, "CHECK CLUSTER").await, "");
    (demo, folder)
}

fn assert_logged(demo: &Demo, rebuilt: &[&str], others: &[&str]) {
    let log = demo.log();
    for index in ["by_moment", "by_wrapper", "by_digest", "by_text", "by_name", "by_lower"] {
        let is_rebuilt = log.contains(&format!("{index} is rebuilt"));
        assert_eq!(is_rebuilt, rebuilt.contains(&index), "{index}: {log}");
    }
    let common =
        ["of stamped keeps its earlier values", "the rows of shift stay in their partitions"];
    common.iter().chain(others).for_each(|words| assert!(log.contains(words), "{words}: {log}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_with_accents_documents_and_zeros_of_format_46_are_rebuilt() {
    let _permit = permit::light().await;
    let (demo, _folder) = upgraded("format-46-values").await;
    let log = demo.log();
    let is_rebuilt = |index: &str| log.contains(&format!("{index} is rebuilt"));
    let changed = ["by_plain_name", "by_words", "by_late_doc", "by_no_weight"];
    assert!(changed.into_iter().all(is_rebuilt), "{log}");
    assert!(!["by_weights", "by_small_name"].into_iter().any(is_rebuilt), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routines_keep_their_callees_and_only_changed_indexes_are_rebuilt() {
    let _permit = permit::light().await;
    let (demo, _folder) = upgraded("format-23-meanings").await;
    let calls = [
        "add_invoice refuses a search path that may lead to tenant",
        "digest_of now calls public.hashtext",
        "executed may call the built-in hashtext",
    ];
    assert_logged(&demo, &["by_moment", "by_wrapper", "by_text"], &calls);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_that_an_earlier_release_has_upgraded_is_repaired_too() {
    let _permit = permit::light().await;
    let (demo, _folder) = upgraded("format-32-meanings").await;
    let rebuilt = ["by_moment", "by_wrapper", "by_digest", "by_text"];
    assert_logged(&demo, &rebuilt, &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dump_of_an_upgraded_database_loads() {
    let _permit = permit::busy().await;
    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else {
        assert!(std::env::var_os("CI").is_none(), "pg_dump and psql are missing");
        return;
    };
    let (demo, folder) = upgraded("format-23-meanings").await;
    let client = bank::connect(demo.url()).await.expect("it answers");
    // An extension has these names, so the changelog asks for others.
    let renames = "ALTER TYPE public.halfvec RENAME TO own_halfvec;
        ALTER FUNCTION public.subvector(vector, int, int) RENAME TO own_subvector";
    client.batch_execute(renames).await.expect(renames);
    let file = folder.path().join("dump.sql");
    assert!(Command::new(pg_dump).arg("-f").arg(&file).arg(demo.url()).status().unwrap().success());
    client.batch_execute("CREATE DATABASE loaded").await.expect("it is made");
    let url = format!("{}/loaded", demo.url().rsplit_once('/').expect("a URL").0);
    let mut load = Command::new(psql);
    let loaded = load.args(["-Xq", "-v", "ON_ERROR_STOP=1", "-f"]).arg(&file).arg(&url).output();
    let loaded = loaded.expect("psql runs");
    let said = String::from_utf8_lossy(&loaded.stderr);
    assert!(loaded.status.success(), "{said}");
    assert_eq!(said.matches("is not supported, and").count(), 3, "{said}");
    let copy = bank::connect(&url).await.expect("it answers");
    let sql = "SELECT concat_ws(' ', word, mine, public.digest_of('url7')) FROM kept";
    let text = async |of: &tokio_postgres::Client| -> String {
        of.query_one(sql, &[]).await.expect(sql).get(0)
    };
    assert_eq!(text(&copy).await, text(&client).await);
}
