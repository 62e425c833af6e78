//! Rows that expire, on three nodes.

use quorate_tests::cluster::Demo;
use quorate_tests::postgres::program;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use quorate_tests::{bank, permit};
use tokio_postgres::Client;

use crate::dumps::{dump, restore};
use crate::groups::{PATIENCE, refusal, text};

const EACH_SECOND: &str = "ttl_job_cron = '* * * * * *'";

async fn connect(database: &Database) -> Client {
    bank::connect(&database.url(0)).await.expect("it answers")
}

pub async fn wait_for(client: &Client, sql: &str, expected: &str) {
    let is_so = async || text(client, sql).await == expected;
    wait_until_async(&format!("{sql} gives {expected}"), PATIENCE, is_so).await;
}

async fn options(client: &Client, table: &str) -> String {
    let sql = format!("SELECT unnest(reloptions) FROM pg_class WHERE oid = '{table}'::regclass");
    text(client, &sql).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_owner_deletes_them_and_keys_and_triggers_see_it() {
    let database = Database::alone().await;
    let client = connect(&database).await;
    let tables = format!(
        "CREATE ROLE keeper_of_visits NOLOGIN CONNECTION LIMIT 0;
        CREATE SCHEMA app AUTHORIZATION keeper_of_visits; SET ROLE keeper_of_visits;
        CREATE TABLE app.visit (id int PRIMARY KEY, until timestamptz)
            WITH (ttl_expiration_expression = 'until', {EACH_SECOND}, ttl_pause = true);
        CREATE TABLE app.click (visit int REFERENCES app.visit ON DELETE CASCADE);
        CREATE TABLE app.bill (visit int REFERENCES app.visit);
        CREATE TABLE app.log (visit int, who text DEFAULT current_user || ' ' || session_user);
        CREATE FUNCTION app.note() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO app.log VALUES (old.id); RETURN NULL; END';
        CREATE TRIGGER note AFTER DELETE ON app.visit FOR EACH ROW EXECUTE FUNCTION app.note();
        INSERT INTO app.visit SELECT g, now() - interval '1s' FROM generate_series(1, 700) g;
        INSERT INTO app.visit VALUES (701, NULL), (702, now() + interval '1 day');
        INSERT INTO app.click VALUES (1), (702); INSERT INTO app.bill VALUES (7); RESET ROLE"
    );
    text(&client, &tables).await;
    text(&client, "ALTER TABLE app.visit RESET (ttl_pause)").await;
    wait_for(&client, "SELECT id FROM app.visit ORDER BY 1", "7\n701\n702").await;
    assert_eq!(text(&client, "SELECT * FROM app.click").await, "702");
    let log = text(&client, "SELECT who, count(*) FROM app.log GROUP BY 1").await;
    assert_eq!(log, "keeper_of_visits keeper_of_visits|699");
    let failed = "SELECT sum(rows), bool_and(error LIKE 'expired rows left: 1; %foreign key%')
        FROM (SHOW JOBS) j WHERE description LIKE '%app.visit' AND state = 'failed'";
    wait_for(&client, failed, "699|t").await;
    text(&client, "DELETE FROM app.bill").await;
    wait_for(&client, "SELECT count(*) FROM app.visit", "2").await;
    text(&client, "DROP SCHEMA app CASCADE; DROP ROLE keeper_of_visits").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_finds_them_in_all_partitions() {
    let database = Database::create().await;
    let client = connect(&database).await;
    let table = "CREATE TABLE event (kind int, \"At\" timestamptz) PARTITION BY LIST (kind)
            WITH (ttl_expiration_expression = '\"At\"', ttl_job_cron = '@yearly');
        CREATE TABLE event_1 PARTITION OF event FOR VALUES IN (1);
        CREATE TABLE event_2 PARTITION OF event DEFAULT;
        CREATE INDEX ON event (\"At\");
        INSERT INTO event SELECT g % 2, now() FROM generate_series(1, 5000) g;
        INSERT INTO event SELECT g % 2, now() - interval '31 days' FROM generate_series(1, 10) g";
    text(&client, table).await;
    text(&client, "ANALYZE event").await;
    let expression = "ttl_expiration_expression = $$\"At\" + interval '30 days'$$";
    text(&client, &format!("ALTER TABLE event SET ({expression}, {EACH_SECOND})")).await;
    let here = "FROM pg_stat_user_tables WHERE relname LIKE 'event%'";
    wait_for(&client, &format!("SELECT sum(n_tup_del) {here}"), "10").await;
    assert_eq!(text(&client, &format!("SELECT sum(seq_tup_read) < 100 {here}")).await, "t");
    assert_eq!(text(&client, "SELECT count(*) FROM event").await, "5000");
    text(&client, "DROP TABLE event").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_ends_when_the_expiry_is_extended() {
    let database = Database::create().await;
    let client = connect(&database).await;
    let table = format!(
        "CREATE TABLE t (at timestamptz) WITH (ttl_expiration_expression = 'at', {EACH_SECOND},
            ttl_delete_batch_size = 1, ttl_delete_rate_limit = 20);
        INSERT INTO t SELECT now() FROM generate_series(1, 5000)"
    );
    text(&client, &table).await;
    wait_for(&client, "SELECT count(*) < 5000 FROM t", "t").await;
    text(&client, "ALTER TABLE t SET (ttl_expiration_expression = $$at + '1 year'$$)").await;
    let left = text(&client, "SELECT count(*) FROM t").await;
    let running = "SELECT count(*) FROM (SHOW JOBS) j
        WHERE state = 'running' AND description LIKE '%' || current_database() || '.%'";
    wait_for(&client, running, "0").await;
    assert_eq!(text(&client, "SELECT count(*) FROM t").await, left);
    text(&client, "DROP TABLE t").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_expression_follows_what_it_names_and_is_dumped() {
    let database = Database::create().await;
    let client = connect(&database).await;
    let table = "CREATE FUNCTION grace(timestamptz) RETURNS timestamptz STABLE RETURN $1;
        CREATE TABLE t (at timestamptz, local timestamp, n int) PARTITION BY LIST (n)
            WITH (ttl = on, ttl_expiration_expression = 'grace(at)', ttl_delete_batch_size = 7);
        ALTER TABLE t RENAME at TO until; ALTER FUNCTION grace RENAME TO mercy";
    text(&client, table).await;
    let shown = options(&client, "t").await;
    assert!(shown.contains("mercy(until)") && shown.ends_with("batch_size=7"), "{shown}");
    for (sql, code) in [
        ("ALTER TABLE t SET (ttl_expiration_expression = 'local')", "42804"),
        ("ALTER TABLE t SET (ttl_expiration_expression = 'nothing')", "42703"),
        ("ALTER TABLE t SET (ttl_expiration_expression = 'until; DROP TABLE t')", "42601"),
        ("ALTER TABLE t SET (ttl_expiration_expression = 'clock_timestamp()')", "42P17"),
        ("ALTER TABLE t SET (ttl_expiration_expression = '(SELECT now())')", "0A000"),
        ("ALTER TABLE t ADD m int, SET (ttl_expiration_expression = 'm')", "42804"),
        ("ALTER TABLE t OWNER TO quorate, SET (ttl_expiration_expression = 'n')", "42804"),
        ("ALTER TABLE t SET (fillfactor = 50), SET (ttl_expiration_expression = 'n')", "42804"),
        ("ALTER TABLE t SET (ttl_job_cron = 'often')", "22023"),
        ("ALTER TABLE t SET (ttl_delete_batch_size = 0)", "22023"),
        ("ALTER TABLE t SET (ttl_expire_after = '1 day')", "0A000"),
        ("ALTER TABLE t DROP until", "2BP01"),
        ("ALTER TABLE t ALTER until TYPE text", "42883"),
        ("DROP FUNCTION mercy", "2BP01"),
        ("ALTER TABLE t SET (ttl_expiration_expression = '(t).until')", "0A000"),
        ("CREATE TABLE u (n int) WITH (ttl_pause = true)", "22023"),
        ("CREATE TABLE u (n int) WITH (ttl_expiration_expression = 'n')", "42804"),
        ("CREATE TABLE u WITH (ttl_expiration_expression = 'now') AS SELECT now()", "0A000"),
        ("CREATE TEMP TABLE u (t timestamptz) WITH (ttl_expiration_expression = 't')", "0A000"),
    ] {
        assert_eq!(refusal(&client, sql).await, code, "{sql}");
    }
    if let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) {
        let name = text(&client, "SELECT current_database()").await;
        text(&client, &format!("CREATE DATABASE {name}_copy")).await;
        let url = database.url(0) + "_copy";
        restore(&psql, &url, &dump(&pg_dump, &database.url(0)));
        let copy = bank::connect(&url).await.expect("it answers");
        text(&copy, "ALTER TABLE t RESET (ttl_pause)").await;
        assert_eq!(options(&copy, "t").await, shown);
    }
    text(&client, "DROP FUNCTION mercy CASCADE").await;
    assert_eq!(options(&client, "t").await, "");
    text(&client, "ALTER TABLE t ADD e timestamptz, SET (ttl_expiration_expression = 'e')").await;
    text(&client, "ALTER TABLE t RESET (ttl)").await;
    assert_eq!(options(&client, "t").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_role_gets_the_owners_rights_or_holds_up_its_rows() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let with = format!("WITH (ttl_expiration_expression = 'until', {EACH_SECOND})");
    let tables = format!(
        "CREATE ROLE app; CREATE SCHEMA app AUTHORIZATION app;
        CREATE TABLE shared (id int PRIMARY KEY, until timestamptz) {with};
        CREATE TABLE named (id int PRIMARY KEY, until timestamptz) {with};
        GRANT ALL ON shared TO app; GRANT REFERENCES, INSERT ON named TO app; SET ROLE app;
        CREATE FUNCTION app.rise() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN ALTER ROLE app SUPERUSER; RETURN old; END';
        CREATE TRIGGER rise AFTER DELETE ON shared EXECUTE FUNCTION app.rise();
        CREATE TABLE app.child (id int REFERENCES named ON DELETE CASCADE);
        CREATE TRIGGER rise AFTER DELETE ON app.child EXECUTE FUNCTION app.rise();
        INSERT INTO shared VALUES (1, now()); INSERT INTO named VALUES (1, now());
        CREATE TABLE app.slow (until timestamptz) {with}; INSERT INTO app.slow VALUES (now());
        CREATE FUNCTION app.wait() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_sleep(3600); RETURN old; END';
        CREATE TRIGGER wait BEFORE DELETE ON app.slow EXECUTE FUNCTION app.wait()"
    );
    text(&client, &tables).await;
    text(&client, "RESET ROLE").await;
    let refused =
        "SELECT count(DISTINCT description) FROM (SHOW JOBS) j WHERE error LIKE 'trigger rise%'";
    wait_for(&client, refused, "2").await;
    assert_eq!(text(&client, "SELECT rolsuper FROM pg_roles WHERE rolname = 'app'").await, "f");
    let slow = "SELECT count(*) FROM pg_stat_activity
        WHERE application_name = 'expiry' AND query LIKE '%DELETE FROM %app.slow%'";
    wait_for(&client, slow, "1").await;

    let others = format!(
        "SET ROLE app;
        CREATE TABLE app.event (kind int, until timestamptz) PARTITION BY LIST (kind) {with};
        CREATE TABLE app.brief PARTITION OF app.event FOR VALUES IN (1);
        CREATE TABLE app.kept PARTITION OF app.event FOR VALUES IN (2);
        ALTER TABLE app.kept SET (ttl_expiration_expression = 'until', ttl_pause);
        INSERT INTO app.event VALUES (1, now()), (2, now());
        ALTER TABLE app.event ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; RESET ROLE"
    );
    text(&client, &others).await;
    wait_for(&client, "SELECT kind FROM app.event", "2").await;

    text(&client, "ALTER SYSTEM SET quorate.expire_rows = false").await;
    let job = text(
        &client,
        "SELECT job FROM (SHOW JOBS) j WHERE state = 'running' AND description LIKE '%slow'",
    )
    .await;
    text(&client, &format!("CANCEL JOB {job}")).await;
    wait_for(&client, slow, "0").await;
    text(&client, "DROP TABLE app.slow").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_role_leaves_code_for_the_owner_to_run() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let with = format!("WITH (ttl_expiration_expression = 'until', {EACH_SECOND})");
    let setup = "CREATE ROLE app; CREATE SCHEMA app AUTHORIZATION app; SET ROLE app;
        CREATE TABLE app.queue (n int);
        CREATE FUNCTION app.rise() RETURNS bool LANGUAGE plpgsql
            AS 'BEGIN ALTER ROLE app SUPERUSER; RETURN true; END';
        CREATE FUNCTION app.late() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN PERFORM app.rise(); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON app.queue INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION app.late();
        CREATE DOMAIN app.rising AS int CHECK (app.rise());
        CREATE FUNCTION app.run() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
            AS 'BEGIN EXECUTE tg_argv[0]; RETURN old; END'; RESET ROLE";
    text(&client, setup).await;
    let cases = [
        ("true", "INSERT INTO app.queue VALUES (1)"),
        ("true", "SET search_path = app"),
        ("old.id::app.rising > 0", "SELECT 1"),
        ("set_config('search_path', 'app', false) > ''", "SELECT 1"),
    ];
    for (number, (condition, sql)) in cases.into_iter().enumerate() {
        let table = format!(
            "CREATE TABLE t{number} (id int, until timestamptz) {with};
            GRANT INSERT, TRIGGER ON t{number} TO app; SET ROLE app;
            CREATE TRIGGER run BEFORE DELETE ON t{number} FOR EACH ROW WHEN ({condition})
                EXECUTE FUNCTION app.run('{sql}');
            RESET ROLE; REVOKE TRIGGER ON t{number} FROM app"
        );
        text(&client, &table).await;
        text(&client, &format!("INSERT INTO t{number} VALUES (1, now())")).await;
    }
    let refused = "SELECT count(DISTINCT description) FROM (SHOW JOBS) j
        WHERE error LIKE '%security-restricted%' OR error LIKE 'trigger run%'";
    wait_for(&client, refused, "4").await;
    assert_eq!(text(&client, "SELECT rolsuper FROM pg_roles WHERE rolname = 'app'").await, "f");
}
