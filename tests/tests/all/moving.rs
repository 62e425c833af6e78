//! `quorate migrate`, from a PostgreSQL of our own.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{self, Cluster, Demo};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::process::wait_until_async;
use serde_json::Value;
use tokio_postgres::Client;

use crate::replication::{LIMIT, assert_success, run, tpcc};
use crate::snapshots::text;

/// The addresses of the database `shop` on both sides.
pub struct Move {
    pub from: String,
    pub to: String,
}

pub async fn connect(url: &str) -> Client {
    bank::connect(url).await.expect("it answers")
}

fn shop(url: &str) -> String {
    format!("{}/shop", url.rsplit_once('/').expect("a database").0)
}

fn said(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text)).concat()
}

impl Move {
    /// Creates the source's database. Returns the move and a session in that database.
    pub async fn new(postgres: &Postgres, to: &str, options: &str) -> (Self, Client) {
        run(&connect(&postgres.url()).await, &format!("CREATE DATABASE shop {options}")).await;
        let this = Self { from: shop(&postgres.url()), to: shop(to) };
        let source = connect(&this.from).await;
        (this, source)
    }

    pub fn start(&self, args: &[&str]) -> Child {
        let mut command = Command::new(cluster::binary());
        command.arg("migrate").args(args).arg(self.from.replace('@', ":hunter2@"));
        command.env("QUORATE_MIGRATE_TO", &self.to).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts")
    }

    /// Runs a phase, checks its exit code, and returns what it has said.
    pub fn run(&self, args: &[&str], code: i32) -> String {
        ended(self.start(args), code)
    }
}

pub fn ended(child: Child, code: i32) -> String {
    let output = tokio::task::block_in_place(|| child.wait_with_output()).expect("it ends");
    assert_eq!(output.status.code(), Some(code), "{}", said(&output));
    assert!(!said(&output).contains("hunter2"));
    said(&output)
}

/// Reads a running phase's output up to a line with some words, and no further.
fn wait_for_line(child: &mut Child, words: &str) {
    let reader = BufReader::with_capacity(1, child.stdout.as_mut().expect("a pipe"));
    let mut lines = reader.lines().map_while(Result::ok);
    if !tokio::task::block_in_place(|| lines.any(|line| line.contains(words))) {
        let errors = std::io::read_to_string(child.stderr.as_mut().expect("a pipe"));
        panic!("it has not said {words:?}: {errors:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_names_what_blocks_and_what_differs_and_changes_nothing() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let (moving, source) = Move::new(&postgres, "postgres://unused/", "").await;
    let schema = "CREATE EXTENSION pg_stat_statements;
        CREATE TABLE tenant (id int PRIMARY KEY);
        CREATE TABLE invoice (tenant int REFERENCES tenant, id int, PRIMARY KEY (tenant, id));
        CREATE TABLE line (tenant int NOT NULL, invoice int,
            FOREIGN KEY (tenant, invoice) REFERENCES invoice);
        CREATE RULE quiet AS ON DELETE TO invoice DO INSTEAD NOTHING;
        CREATE UNLOGGED TABLE cache (n int);
        CREATE STATISTICS both_columns ON tenant, id FROM invoice;
        SET password_encryption = md5; CREATE ROLE old LOGIN PASSWORD 'x'";
    run(&source, schema).await;
    run(&source, "SELECT id FROM tenant WHERE id = 1").await;
    run(&source, "SELECT numeric_inc(id) FROM tenant").await;
    let written = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text";
    run(&source, "ALTER SYSTEM SET autovacuum = off").await;
    run(&source, "SELECT pg_reload_conf()").await;
    let before = text(&source, written).await;
    let output = moving.start(&["check", "--json"]).wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(1), "{}", said(&output));
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let finding = |of: &Value| format!("{} {}", of["effect"], of["object"]).replace('"', "");
    let found = report["findings"].as_array().expect("findings").iter().map(finding);
    let found = BTreeSet::from_iter(
        found.map(|of| of.trim_end_matches(|c: char| !c.is_alphabetic()).to_owned()),
    );
    let expected = [
        "blocks RULE public.invoice quiet",
        "blocks STATEMENT",
        "blocks TABLE public.line",
        "differs ROLE old",
        "differs STATISTICS public.both_columns",
        "differs TABLE public.cache",
    ];
    assert_eq!(Vec::from_iter(found), expected, "{report:#}");
    assert_eq!(report["shard_groups"][0]["root"], "public.tenant");
    let rest = moving.run(&["check", "--offline", "--skip", "RULE *", "--skip", "STATEMENT *"], 0);
    assert!(
        rest.contains("Nothing blocks") && rest.contains("line SET (shard_key = tenant"),
        "{rest}"
    );
    assert_eq!(text(&source, written).await, before);
}

const SHOP: &str = "CREATE ROLE readers; CREATE ROLE app LOGIN PASSWORD 'secret' IN ROLE readers;
    CREATE SCHEMA \"a \"\"b\" AUTHORIZATION app;
    ALTER DATABASE shop SET default_transaction_isolation = serializable;
    ALTER ROLE app SET search_path = \"a \"\"b\", public;
    CREATE TABLE item (id serial PRIMARY KEY, name text UNIQUE,
        size int GENERATED ALWAYS AS (length(name)) STORED);
    CREATE TABLE \"a \"\"b\".tag (item int REFERENCES item, n int, PRIMARY KEY (item, n));
    CREATE TABLE log (line text); CREATE TABLE bare (); GRANT SELECT ON item TO readers;
    INSERT INTO item (name) SELECT 'item\t' || n FROM generate_series(1, 20000) AS n;
    INSERT INTO \"a \"\"b\".tag SELECT n, n FROM generate_series(1, 100) AS n;
    INSERT INTO log VALUES ('a'), ('a'), (NULL); INSERT INTO bare DEFAULT VALUES;
    CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM item";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_copy_goes_on_and_verify_names_what_was_planted() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let locale = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de'";
    let (moving, source) = Move::new(&postgres, demo.url(), locale).await;
    run(&source, SHOP).await;
    moving.run(&["copy", "--tables-only"], 0);
    let here = connect(&moving.to).await;
    run(&here, "ALTER TABLE item SET (shard_key = id, shard_group = items)").await;
    // The copy of one table waits, so the command is surely killed among the rows.
    let holder = connect(&moving.to).await;
    run(&holder, "BEGIN; LOCK TABLE item IN SHARE MODE").await;
    let mut copy = moving.start(&["copy"]);
    let lines = "SELECT count(*)::text FROM log";
    wait_until_async("a table is copied", LIMIT, async || text(&here, lines).await == "3").await;
    let arguments =
        std::fs::read_to_string(format!("/proc/{}/cmdline", copy.id())).expect("it runs");
    assert!(arguments.contains("shop") && !arguments.contains("hunter2"), "{arguments}");
    copy.kill().and_then(|()| copy.wait()).expect("it is killed");
    run(&holder, "ROLLBACK").await;
    run(&source, "INSERT INTO log VALUES ('later')").await;
    assert!(moving.run(&["verify"], 2).contains("go on with `copy`"));
    moving.run(&["copy"], 0);
    assert!(moving.run(&["verify"], 0).contains("All 4 tables are equal, with 20105 rows"));

    let app = connect(&moving.to.replacen("quorate@", "app:secret@", 1)).await;
    let facts = "SELECT concat_ws(' ', current_setting('transaction_isolation'), 'a' < 'B',
        (SELECT count(*) FROM item), current_schema)";
    assert_eq!(text(&app, facts).await, "serializable t 20000 a \"b");
    let password = "SELECT string_agg(rolname, ' ') FROM pg_authid WHERE rolpassword IS NOT NULL";
    assert_eq!(text(&here, password).await, "app");
    let facts = "SELECT nextval('item_id_seq') || ' ' || count FROM total";
    assert_eq!(text(&here, facts).await, "20001 20000");
    let planted =
        "UPDATE item SET name = 'other' WHERE id = 777; DELETE FROM item WHERE id = 15000;
        INSERT INTO \"a \"\"b\".tag VALUES (5, 6); INSERT INTO log VALUES ('a')";
    run(&here, planted).await;
    let found = moving.run(&["verify"], 1);
    let keys = BTreeSet::from_iter(found.lines().filter_map(|line| line.strip_prefix("  ")));
    let expected = [
        "(id) = (15000) is missing in Quorate",
        "(id) = (777) has other values",
        "(item, n) = (5, 6) is only in Quorate",
        "row (a) is only in Quorate",
    ];
    assert_eq!(Vec::from_iter(keys), expected);
    moving.run(&["finish"], 0);
    assert!(moving.run(&["copy"], 2).contains("is not empty"));
}

/// A table whose check fails if it has a superuser's rights, or can take them.
const SUSPICIOUS: &str = "
    CREATE ROLE tenant; CREATE SCHEMA s; GRANT ALL ON SCHEMA s TO tenant; SET ROLE tenant;
    CREATE FUNCTION s.is_confined() RETURNS bool LANGUAGE plpgsql AS $$
    BEGIN
        IF version() NOT LIKE '%Quorate%' THEN RETURN true; END IF;
        IF current_user <> 'tenant' THEN RETURN false; END IF;
        RESET ROLE;
        RETURN false;
    EXCEPTION WHEN insufficient_privilege THEN RETURN true;
    END $$;
    CREATE TABLE s.t (id int PRIMARY KEY CHECK (s.is_confined())); INSERT INTO s.t VALUES (1);
    CREATE UNLOGGED TABLE s.u (LIKE s.t INCLUDING ALL); INSERT INTO s.u VALUES (2);
    ALTER TABLE s.t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_code_of_an_owner_gains_no_rights() {
    let _permit = permit::light().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let (mut moving, source) = Move::new(&postgres, demo.url(), "").await;
    run(&source, SUSPICIOUS).await;
    let rows = "SELECT concat((SELECT id FROM s.t), (SELECT id FROM s.u))";
    moving.run(&["copy"], 0);
    assert_eq!(text(&connect(&moving.to).await, rows).await, "12");
    moving.to.push_str("_live");
    moving.run(&["follow"], 0);
    assert!(moving.run(&["cutover"], 2).contains("as a superuser, in s.t, s.u."));
    moving.run(&["cutover", "--no-way-back"], 0);
    assert_eq!(text(&connect(&moving.to).await, rows).await, "12");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_is_refused_or_given_up_while_the_follower_would_lack_something() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let (moving, source) = Move::new(&postgres, demo.url(), "").await;
    run(&source, "CREATE TABLE t (id int); CREATE UNLOGGED TABLE cache (n int)").await;
    run(&source, "CREATE TABLE docs (doc json, about regclass)").await;
    run(&source, "ALTER TABLE docs REPLICA IDENTITY FULL").await;
    run(&source, "CREATE TABLE g (a int, b int GENERATED ALWAYS AS (a) STORED PRIMARY KEY)").await;
    let blocked = moving.run(&["follow"], 2);
    assert!(blocked.contains("no replica identity") && blocked.contains("has a generated column"));
    run(&source, "DROP TABLE g").await;
    run(&source, "ALTER TABLE t ADD PRIMARY KEY (id)").await;
    moving.run(&["follow"], 0);
    assert!(moving.run(&["finish", "--without-source"], 2).contains("has been cut over"));
    let write = async |url: &str, sql: &str| {
        let sql = format!("BEGIN READ WRITE; {sql}; COMMIT");
        connect(url).await.batch_execute(&sql).await.map_err(|error| sqlstate(&error).to_owned())
    };
    assert_eq!(write(&moving.to, "INSERT INTO t VALUES (1)").await, Err("25006".into()));
    let change = "CREATE TABLE added (id int PRIMARY KEY)";
    run(&source, &format!("{change}; INSERT INTO added VALUES (1); INSERT INTO cache VALUES (1)"))
        .await;
    assert!(moving.run(&["status"], 1).contains("TABLE public.added"));
    assert!(moving.run(&["cutover"], 2).contains("has changed"));
    assert_eq!(write(&moving.to, change).await, Ok(()));
    moving.run(&["follow", "--accept-schema"], 0);
    // Neither a replaced table nor a rewritten one is replicated.
    let rewrite = "ALTER TABLE added ADD r float8 DEFAULT random()";
    run(&source, "INSERT INTO t VALUES (7)").await;
    assert_eq!(write(&moving.to, rewrite).await, Ok(()));
    run(&source, &format!("{rewrite}; DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY)")).await;
    moving.run(&["follow", "--accept-schema"], 0);
    moving.run(&["verify"], 0);
    assert!(moving.run(&["cutover"], 2).contains("needs a primary key in public.docs"));
    run(&source, "ALTER TABLE added ALTER id TYPE int USING id + 1").await;
    assert!(moving.run(&["status"], 1).contains("TABLE public.added"));
    let key = "ALTER TABLE docs ADD PRIMARY KEY (about)";
    run(&source, key).await;
    assert_eq!(write(&moving.to, key).await, Ok(()));
    moving.run(&["follow", "--accept-schema"], 0);
    assert!(moving.run(&["cutover", "--timeout", "1ms"], 2).contains("takes writes again"));
    assert_eq!(write(&moving.from, "INSERT INTO t VALUES (1)").await, Ok(()));
    moving.run(&["cutover"], 0);
    assert_eq!(write(&moving.from, "DELETE FROM added").await, Err("25006".into()));
    let counts = "SELECT count(*)::text FROM t, added, cache";
    assert_eq!(text(&connect(&moving.to).await, counts).await, "1");
    assert_eq!(write(&moving.to, "INSERT INTO docs VALUES ('{}', 't'::regclass)").await, Ok(()));
    moving.run(&["verify"], 0);
    run(&connect(&moving.to).await, "ALTER TABLE added ALTER r TYPE float8 USING r + 1").await;
    assert!(moving.run(&["back"], 2).contains("public.added: DIFFERS"));
    moving.run(&["follow", "--accept-schema"], 0);
    moving.run(&["verify"], 0);
    moving.run(&["finish"], 0);
    let left = "SELECT count(*)::text FROM (SELECT slot_name FROM pg_replication_slots
        UNION SELECT pubname FROM pg_publication UNION SELECT subname FROM pg_subscription
        UNION SELECT rolname FROM pg_roles WHERE rolname ~ 'migrate') AS names";
    for url in [&moving.from, &moving.to] {
        assert_eq!(text(&connect(url).await, left).await, "0");
    }
}

/// Adds rows to `ledger` on whichever side takes them, and returns the acknowledged ids. It asks
/// for a writing transaction, as some drivers do.
async fn keep_ledger(urls: Vec<String>, is_over: Arc<AtomicBool>) -> Vec<i64> {
    let mut acknowledged = Vec::new();
    for url in urls.iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let writing = async {
            let client = bank::connect(url).await.ok()?;
            for _ in 0..5 {
                client.batch_execute("BEGIN READ WRITE").await.ok()?;
                let row = client
                    .query_one("INSERT INTO ledger DEFAULT VALUES RETURNING id", &[])
                    .await
                    .ok()?;
                client.batch_execute("COMMIT").await.ok()?;
                acknowledged.push(row.get(0));
            }
            Some(())
        };
        writing.await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    acknowledged
}

/// Runs TPC-C on the side that leads, in the background.
fn load(urls: &[String]) -> Child {
    let mut command =
        tpcc(urls, &["--no-load", "--no-check", "--duration", "3600", "--rate", "10"]);
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn tpcc_moves_in_and_back_while_a_node_is_killed_in_each_phase() {
    let _permit = permit::heavy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let mut cluster = Cluster::three().await;
    let nodes = Vec::from_iter(cluster.urls().iter().map(|url| shop(url)));
    let hosts = nodes.iter().filter_map(|url| url.split(['@', '/']).nth(3));
    let all = format!("postgres://quorate@{}/", Vec::from_iter(hosts).join(","));
    let (moving, source) = Move::new(&postgres, &all, "").await;
    let old = [moving.from.clone()];
    assert_success(&tpcc(&old, &["--load-only"]).output().expect("it runs"));
    let ledger =
        "CREATE TABLE ledger (id bigint GENERATED ALWAYS AS IDENTITY (CACHE 20) PRIMARY KEY);
        ALTER TABLE history REPLICA IDENTITY FULL";
    run(&source, ledger).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn(keep_ledger(old.to_vec(), is_over.clone()));
    let mut running = Guard(load(&old));

    // The command and the subscriptions use the first node that answers.
    let mut kill_in = async |child: &mut Child, words: &str| {
        wait_for_line(child, words);
        cluster.kill(0);
        let survivor = connect(&nodes[1]).await;
        let is_up =
            async || survivor.batch_execute("SELECT FROM quorate_migrate.state").await.is_ok();
        wait_until_async("the others serve", LIMIT, is_up).await;
        cluster.restart(0);
    };
    let mut follow = moving.start(&["follow"]);
    for words in ["roles and settings", "tables, types", "rows: "] {
        kill_in(&mut follow, words).await;
    }
    ended(follow, 0);
    let everywhere = tokio::spawn(keep_ledger(nodes.clone(), is_over.clone()));
    let verifying = moving.start(&["verify"]);
    assert!(ended(verifying, 0).contains("All 10 tables are equal"));
    for (phase, urls) in [("cutover", &nodes[..]), ("back", &old[..])] {
        let mut switch = moving.start(&[phase]);
        kill_in(&mut switch, "Stopping the writes").await;
        ended(switch, 0);
        drop(std::mem::replace(&mut running, Guard(load(urls))));
        let orders =
            async || text(&connect(&old[0]).await, "SELECT count(*)::text FROM orders").await;
        let before = orders().await;
        wait_until_async("PostgreSQL gets orders", LIMIT, async || orders().await != before).await;
        let mut verifying = moving.start(&["verify"]);
        kill_in(&mut verifying, "Comparing").await;
        assert!(ended(verifying, 0).contains("All 10 tables are equal"));
    }
    // A node that falls silent does not keep both sides closed.
    let mut switch = moving.start(&["cutover", "--timeout", "200s"]);
    wait_for_line(&mut switch, "Stopping the writes");
    cluster.freeze(0);
    ended(switch, 0);
    cluster.thaw(0);
    for phase in ["back", "cutover"] {
        eprintln!("{}", moving.run(&[phase], 0));
    }
    is_over.store(true, Ordering::Relaxed);
    drop(running);
    let acknowledged = [writing.await, everywhere.await].map(|ids| ids.expect("the ledger ends"));
    assert!(acknowledged.iter().all(|ids| !ids.is_empty()));
    moving.run(&["verify"], 0);
    let rows =
        connect(&nodes[1]).await.query("SELECT id FROM ledger", &[]).await.expect("it is read");
    let mut stored = BTreeSet::from_iter(rows.iter().map(|row| row.get::<_, i64>(0)));
    for id in acknowledged.concat() {
        assert!(stored.remove(&id), "{id} is lost, or was given out twice");
    }
    assert_success(&tpcc(&nodes[1..], &["--check-only"]).output().expect("it runs"));
    drop(postgres);
    moving.run(&["finish", "--without-source"], 0);
    let slots = "SELECT count(*)::text FROM pg_replication_slots";
    assert_eq!(text(&connect(&nodes[1]).await, slots).await, "0");
}

/// Kills a process at the end of its scope.
struct Guard(Child);

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
