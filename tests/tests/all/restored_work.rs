//! Expiry and `pg_cron` after a restore or a dump, and the time zone of an expiry.

use quorate_tests::postgres::program;
use quorate_tests::shared::Database;
use quorate_tests::{bank, permit};
use tokio_postgres::Client;

use crate::dumps::{dump, restore};
use crate::expiry::wait_for;
use crate::groups::text;
use crate::restoring::{place, start};

const EACH_SECOND: &str = "ttl_job_cron = '* * * * * *'";
const PAUSED: &str = "SELECT relname FROM pg_class WHERE 'ttl_pause=true' = ANY (reloptions)";

/// Returns when the tasks have had several rounds in which they could have started a run.
async fn let_rounds_pass(client: &Client) {
    let table = format!(
        "CREATE TABLE witness (until timestamptz)
        WITH (ttl_expiration_expression = 'until', {EACH_SECOND});
        INSERT INTO witness VALUES (now() + interval '2 seconds')"
    );
    text(client, &table).await;
    wait_for(client, "SELECT count(*) FROM witness", "0").await;
    text(client, "DROP TABLE witness").await;
}

/// Checks that nothing of the copy has run, and that everything does once it is resumed.
async fn check_paused_and_resume(client: &Client) {
    const STATE: &str = "SELECT (SELECT count(*) FROM visit), (SELECT count(*) FROM work)";
    assert_eq!(text(client, PAUSED).await, "visit");
    text(client, "INSERT INTO visit VALUES ('2000-01-01'); INSERT INTO work VALUES (1)").await;
    let_rounds_pass(client).await;
    assert_eq!(text(client, STATE).await, "1|1");
    text(client, "ALTER TABLE visit RESET (ttl_pause)").await;
    text(client, "ALTER SYSTEM RESET cron.launch_active_jobs").await;
    wait_for(client, STATE, "0|0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_and_dumps_pause_expiry_and_jobs() {
    let _permit = permit::light().await;
    let (demo, source) = start().await;
    let (_folder, url) = place();
    let schema = format!(
        "CREATE TABLE visit (until timestamptz)
            WITH (ttl_expiration_expression = 'until', {EACH_SECOND});
        CREATE TABLE work (n int); CREATE EXTENSION pg_cron;
        SELECT cron.schedule_in_database('a', '1 second', 'DELETE FROM work', 'quorate', 'quorate')"
    );
    text(&source, &schema).await;
    text(&source, &format!("BACKUP INTO {url}")).await;
    for what in ["", "DATABASE quorate"] {
        let (_demo, target) = start().await;
        text(&target, &format!("RESTORE {what} FROM {url}")).await;
        check_paused_and_resume(&target).await;
    }
    if let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) {
        let (copy, target) = start().await;
        restore(&psql, copy.url(), &dump(&pg_dump, demo.url()));
        check_paused_and_resume(&target).await;
    }

    // The jobs of another database never run, so those of the original go on.
    text(&source, &format!("RESTORE DATABASE quorate AS copy FROM {url}")).await;
    let copy = format!("{}copy", demo.url().trim_end_matches("quorate"));
    assert_eq!(text(&bank::connect(&copy).await.expect("it answers"), PAUSED).await, "visit");
    text(&source, "DROP TABLE visit; INSERT INTO work VALUES (1)").await;
    text(&source, &format!("RESTORE TABLE visit FROM {url}")).await;
    assert_eq!(text(&source, PAUSED).await, "visit");
    wait_for(&source, "SELECT count(*) FROM work", "0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expiry_keeps_the_zone_of_its_definition() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    for (zone, expression) in [
        ("America/Los_Angeles", "made::timestamptz + interval '1 hour'"),
        ("Asia/Tokyo", "CASE WHEN made + '1 hour' < localtimestamp THEN now() END"),
    ] {
        text(&client, &format!("SET TimeZone = '{zone}'")).await;
        let table = format!(
            "CREATE TABLE t (id int, made timestamp)
            WITH (ttl_expiration_expression = $${expression}$$, {EACH_SECOND})"
        );
        text(&client, &table).await;
        text(&client, "SET TimeZone = 'Europe/Berlin'; ALTER TABLE t RENAME made TO begun").await;
        text(&client, &format!("SET TimeZone = '{zone}'")).await;
        text(&client, "INSERT INTO t VALUES (1, now()), (2, now() - interval '3 hours')").await;
        wait_for(&client, "SELECT id FROM t", "1").await;
        text(&client, "DROP TABLE t").await;
    }
    // A dump states every setting that is not the default.
    text(&client, "SET check_function_bodies = off; SET search_path = ''").await;
    let dumped = "CREATE TABLE public.t (made timestamp)
        WITH (ttl_expiration_expression = 'made::timestamptz')";
    text(&client, dumped).await;
    let options = text(&client, "SELECT reloptions FROM pg_class WHERE relname = 't'").await;
    assert!(!options.contains("with_settings"), "{options}");
    text(&client, "DROP TABLE public.t").await;
}
