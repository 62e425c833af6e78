//! The extension `pg_cron`.

use std::time::Duration;

use quorate_planner::functions::time::crontab::is_job_due;
use quorate_planner::types::Zone;
use quorate_tests::cluster::{Cluster, Demo};
use quorate_tests::postgres::program;
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit};
use tokio_postgres::Client;

use crate::dumps::{dump, restore};
use crate::expiry::wait_for;
use crate::groups::{refusal, text};

async fn connect(url: &str) -> Client {
    bank::connect(url).await.expect("it answers")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_has_its_own_jobs_which_run_with_its_rights() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = connect(demo.url()).await;
    let setup = "CREATE EXTENSION pg_cron; CREATE ROLE ann LOGIN BYPASSRLS; CREATE ROLE bob LOGIN;
        GRANT USAGE ON SCHEMA cron TO ann, bob; CREATE TABLE secret (n int);
        CREATE TABLE seen (who text DEFAULT current_user || ' ' || session_user);
        GRANT INSERT ON seen TO bob; SELECT cron.schedule('0 0 $ * *', 'VACUUM')";
    text(&client, setup).await;
    text(&client, "CREATE DATABASE other").await;
    let [ann, bob] = ["ann", "bob"].map(|name| demo.url().replacen("quorate", name, 1));
    let [ann, bob] = [connect(&ann).await, connect(&bob).await];
    for (sql, code) in [
        ("SELECT cron.schedule('* * * *', 'SELECT 1')", "22023"),
        ("SELECT cron.schedule('60 seconds', 'SELECT 1')", "22023"),
        ("SELECT cron.schedule('@reboot', 'SELECT 1')", "0A000"),
        ("SELECT cron.schedule_in_database('a', '@daily', '', 'other')", "42501"),
        ("SELECT cron.alter_job(1, command := 'ALTER ROLE ann SUPERUSER')", "42501"),
        (
            "INSERT INTO cron.job (schedule, command, username) VALUES ('@daily', '', 'quorate')",
            "42501",
        ),
        (
            "INSERT INTO cron.job (schedule, command, database) VALUES ('@daily', '', 'other')",
            "42501",
        ),
        ("INSERT INTO cron.job_run_details (status) VALUES ('succeeded')", "42501"),
        ("DROP EXTENSION pg_cron", "42501"),
    ] {
        assert_eq!([refusal(&ann, sql).await, refusal(&bob, sql).await], [code; 2], "{sql}");
    }
    for sql in ["UPDATE cron.job SET command = ''", "SELECT cron.unschedule(1)"] {
        assert_eq!(refusal(&ann, sql).await, "42501", "{sql}");
    }
    assert_eq!(refusal(&bob, "SELECT cron.unschedule(1)").await, "42704");
    text(&client, "GRANT TRIGGER ON ALL TABLES IN SCHEMA cron TO bob").await;
    for table in ["job", "job_run_details"] {
        let sql = format!(
            "CREATE OR REPLACE TRIGGER check_job BEFORE UPDATE ON cron.{table}
            FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()"
        );
        assert_eq!(refusal(&bob, &sql).await, "42501", "{table}");
    }
    assert_eq!(refusal(&client, "DROP SCHEMA cron CASCADE").await, "2BP01");

    let id = text(&bob, "SELECT cron.schedule('note', '@daily', 'SELECT 1')").await;
    let again = "SELECT cron.schedule('note', '1 second', 'INSERT INTO seen DEFAULT VALUES')";
    assert_eq!(text(&bob, again).await, id);
    text(&bob, "SELECT cron.schedule('1 second', 'RESET ROLE; TABLE secret')").await;
    text(&bob, "SELECT cron.schedule('sleep', '1 second', 'SELECT pg_sleep(600)')").await;
    let runs = "SELECT DISTINCT status, return_message FROM cron.job_run_details
        WHERE end_time IS NOT NULL ORDER BY 1, 2";
    let ended = "failed|ERROR:  permission denied for table secret\nsucceeded|INSERT 0 1";
    wait_for(&bob, runs, ended).await;
    assert_eq!(text(&client, "SELECT DISTINCT who FROM seen").await, "bob bob");
    assert_eq!(text(&bob, "SELECT count(*) FROM cron.job").await, "3");
    let sleeps = "SELECT count(*) FROM pg_stat_activity
        WHERE application_name = 'pg_cron' AND query LIKE '%pg_sleep%'";
    wait_for(&client, sleeps, "1").await;
    assert_eq!(text(&bob, "SELECT cron.unschedule('sleep')").await, "t");
    wait_for(&client, sleeps, "0").await;

    text(&client, "ALTER ROLE bob RENAME TO rob").await;
    let refused =
        "SELECT count(*) > 0 FROM cron.job_run_details WHERE return_message LIKE '%log in'";
    wait_for(&client, refused, "t").await;
    text(&client, "ALTER ROLE rob RENAME TO bob").await;

    let elsewhere = "SELECT cron.schedule_in_database('a', '1 second', 'VACUUM', 'other')";
    let id = text(&client, elsewhere).await;
    let run = format!("SELECT max(return_message) FROM cron.job_run_details WHERE jobid = {id}");
    wait_for(&client, &run, "VACUUM").await;
    text(&client, &format!("SELECT cron.alter_job({id}, active := false)")).await;
    let other_url = format!("{}other", demo.url().trim_end_matches("quorate"));
    let other = connect(&other_url).await;
    assert_eq!(refusal(&other, "CREATE EXTENSION pg_cron").await, "P0001");
    if let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) {
        let jobs = "SELECT * FROM cron.job ORDER BY 1";
        let dumped = dump(&pg_dump, demo.url());
        text(&client, "ALTER SYSTEM SET cron.database_name = 'other'").await;
        restore(&psql, &other_url, &dumped);
        assert_eq!(text(&other, jobs).await, text(&client, jobs).await);
        text(&other, "SELECT cron.schedule('@daily', 'SELECT 1')").await;
    }
    text(&client, "DROP EXTENSION pg_cron").await;
    assert_eq!(text(&client, "SELECT to_regnamespace('cron')").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_takes_over_and_the_paused_one_commits_nothing() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = connect(&cluster.url(0)).await;
    let setup = "CREATE EXTENSION pg_cron; CREATE TABLE gate (n int); CREATE TABLE done (pid int);
        SELECT cron.schedule('1 second', $$DO 'BEGIN
            WHILE NOT EXISTS (TABLE gate) LOOP PERFORM pg_sleep(0.1); COMMIT; END LOOP;
            INSERT INTO done VALUES (pg_backend_pid());
        END'$$)";
    text(&client, setup).await;
    wait_for(&client, "SELECT status FROM cron.job_run_details", "running").await;
    let pid = text(&client, "SELECT job_pid FROM cron.job_run_details").await;
    let owner = "SELECT node FROM (SHOW JOBS) j WHERE description = 'start jobs of pg_cron'";
    let owner: u64 = text(&client, owner).await.parse().expect("a node");
    let mut index = 0;
    while cluster.status(index).await.expect("it answers").node.expect("a node").node_id != owner {
        index += 1;
    }
    cluster.freeze(index);
    let client = connect(&cluster.url((index + 1) % 3)).await;
    let first = "SELECT return_message FROM cron.job_run_details WHERE return_message IS NOT NULL";
    wait_until_async("the run is marked", Duration::from_secs(180), async || {
        client.query(first, &[]).await.is_ok_and(|rows| rows.len() == 1)
    })
    .await;
    assert_eq!(text(&client, first).await, "server restarted");
    text(&client, "INSERT INTO gate VALUES (1)").await;
    cluster.thaw(index);
    let back = format!("SELECT count(*) FROM (SHOW NODES) n WHERE node = {owner} AND state = 'up'");
    wait_for(&client, &back, "1").await;
    wait_for(&client, &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"), "0")
        .await;
    wait_for(&client, &format!("SELECT bool_and(pid <> {pid}) AND count(*) > 2 FROM done"), "t")
        .await;
}

#[test]
fn a_schedule_is_due_at_its_times_in_its_zone() {
    // 2027-02-28 23:00:00 in UTC, and so midnight in Berlin.
    const NOW: u64 = 1_803_855_600;
    for (schedule, zone, is_due) in [
        ("0 23 $ * *", "UTC", true),
        ("0 23 $ * *", "Europe/Berlin", false),
        ("@monthly", "Europe/Berlin", true),
        ("0 2 1 3 *", "UTC-3", true),
        ("0 23 * * *", "UTC-3", false),
        ("0 16 * * *", "-7", true),
        ("0 23 * * SUN", "GMT", true),
        ("0 23 */2 * SUN", "GMT", false),
        ("* * 31 2 *", "UTC", false),
        ("10 seconds", "UTC", true),
    ] {
        let zone = Zone::of_setting(zone).expect("a zone");
        assert_eq!(is_job_due(schedule, (NOW - 1, NOW), zone), Ok(is_due), "{schedule}");
        assert_eq!(is_job_due(schedule, (NOW, NOW + 1), zone), Ok(false), "{schedule}");
    }
}
