//! Short statements of blocks and routines, which run flat (rule R12).

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, Row, SimpleQueryMessage, Statement};

use crate::groups::{PATIENCE, refusal, text};
use crate::key_reads::{Raw, one_node};

const TABLES: &str = "
    CREATE TABLE parent (p int PRIMARY KEY);
    CREATE TABLE t (k int PRIMARY KEY, n int NOT NULL CHECK (n <> 7), s text, u int UNIQUE, i int,
        p int REFERENCES parent, g int GENERATED ALWAYS AS (n * 2) STORED, d numeric(3,1),
        at timestamptz DEFAULT '2020-01-01 00:00+00');
    CREATE INDEX ON t (i);
    CREATE TABLE sharded (k int PRIMARY KEY, n int, s text, u int, i int, p int, g int, d numeric,
        at timestamptz) WITH (shard_key = k);
    CREATE TABLE unused ();
    CREATE POLICY odd ON t USING (n % 2 = 1);
    CREATE FUNCTION marked() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN NEW.i := NEW.n; RETURN NEW; END'";
const ROWS: &str = "
    INSERT INTO parent SELECT generate_series(0, 5);
    INSERT INTO t (k, n, s, u, i, p, d) SELECT g, g, repeat('é', g), g, g % 2, g % 3, g / 3.0
        FROM generate_series(0, 5) g;
    INSERT INTO sharded TABLE t;
    GRANT ALL ON parent, t, sharded, unused TO app";
/// `@` is a table, `KEY` finds the row of `$1`, and `$2` is a value.
const STATEMENTS: [&str; 18] = [
    "SELECT * FROM @ WHERE KEY",
    "SELECT 10 / n, at::text, s || $2::text FROM @ WHERE KEY AND n <> $2",
    "SELECT n, s, current_user FROM @ WHERE KEY FOR UPDATE",
    "SELECT k, d FROM @ WHERE KEY AND n < $2 FOR NO KEY UPDATE",
    "UPDATE @ SET n = $2 WHERE KEY",
    "UPDATE @ SET n = n + 1, s = s || $2::text WHERE KEY RETURNING g, s, at::text, current_user",
    "UPDATE @ SET d = d * $2 * 5 WHERE KEY AND n <> $2 RETURNING 10 / n, d",
    "UPDATE @ SET n = $2, d = 0 WHERE k >= $1",
    "UPDATE @ SET i = $2 WHERE KEY",
    "UPDATE @ SET u = $2 WHERE KEY RETURNING u",
    "UPDATE @ SET p = $2 WHERE KEY",
    "UPDATE @ SET k = $2 WHERE KEY",
    "DELETE FROM @ WHERE KEY RETURNING n, s",
    "DELETE FROM @ WHERE KEY AND n = $2",
    "INSERT INTO @ (k, n, u, p) VALUES ($1, $2, $2, $2 - 1)",
    "INSERT INTO @ (k, n, s) VALUES ($1, $2, 'new') RETURNING k, g, u, at::text",
    "INSERT INTO @ (k, n, i) VALUES ($1, 1, 1), ($2, 2, NULL)",
    "INSERT INTO @ (k, n) VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET n = excluded.n + 1",
];
const BEGINNINGS: [&str; 6] = [
    "BEGIN",
    "BEGIN",
    "BEGIN ISOLATION LEVEL READ COMMITTED",
    "BEGIN ISOLATION LEVEL REPEATABLE READ",
    "BEGIN ISOLATION LEVEL SERIALIZABLE",
    "BEGIN; SET LOCAL ROLE app",
];
/// What the session does between its statements.
const COMMANDS: [&str; 9] = [
    "SAVEPOINT a",
    "SAVEPOINT a",
    "SAVEPOINT a; SET LOCAL transaction_read_only = on",
    "ROLLBACK TO a",
    "SET LOCAL ROLE app",
    "RESET ROLE",
    "SET LOCAL timezone = 'Asia/Tokyo'",
    "SET LOCAL row_security = off",
    "SET LOCAL session_replication_role = replica",
];
/// What another session does meanwhile. `#` is a key.
const INTERFERENCE: [&str; 4] = [
    "SELECT k FROM t ORDER BY k FOR SHARE SKIP LOCKED",
    "SELECT k FROM sharded ORDER BY k FOR KEY SHARE SKIP LOCKED",
    "UPDATE t SET s = 'other' WHERE k = (SELECT k FROM t WHERE k = # FOR UPDATE SKIP LOCKED)",
    "DELETE FROM sharded WHERE k = (SELECT k FROM sharded WHERE k = # FOR UPDATE SKIP LOCKED)",
];
/// What it does between the blocks. The second text undoes the first.
const CHANGES: [[&str; 2]; 7] = [
    ["REVOKE UPDATE, SELECT ON t FROM app", "GRANT ALL ON t TO app"],
    ["ALTER TABLE t ENABLE ROW LEVEL SECURITY", "ALTER TABLE t DISABLE ROW LEVEL SECURITY"],
    ["CREATE INDEX x ON t ((n + 1)) WHERE d > 1", "DROP INDEX x"],
    ["CREATE INDEX y ON sharded (s)", "DROP INDEX y"],
    ["ALTER TABLE t ADD added int DEFAULT 4", "ALTER TABLE t DROP added"],
    [
        "ALTER TABLE sharded ADD CONSTRAINT c CHECK (n < 5) NOT VALID",
        "ALTER TABLE sharded DROP CONSTRAINT c",
    ],
    [
        "CREATE TRIGGER m BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION marked()",
        "DROP TRIGGER m ON t",
    ],
];

/// The values and counts of a result, or its error.
type Outcome = Result<Vec<String>, String>;

fn described(error: Error) -> String {
    let state = sqlstate(&error);
    let fields = error.as_db_error().filter(|_| state.starts_with('2') && !state.starts_with("25"));
    format!("{state} {:?}", fields.map(|fields| (fields.message(), fields.detail())))
}

async fn simple(client: &Client, sql: &str) -> Outcome {
    let shown = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            format!("{:?}", Vec::from_iter((0..row.len()).map(|at| row.get(at))))
        }
        other => format!("{other:?}"),
    };
    Ok(client.simple_query(sql).await.map_err(described)?.iter().map(shown).collect())
}

/// A statement in a form that gets no flat program: its key is a span, and an update has company.
fn in_general(sql: &str) -> String {
    let with = if sql.starts_with("UPDATE") { "WITH w AS (DELETE FROM unused) " } else { "" };
    format!("{with}{}", sql.replace("WHERE KEY", "WHERE k BETWEEN (SELECT $1::int) AND $1::int"))
}

/// A function that runs a statement for two keys, and returns what it has seen.
fn routine(number: usize, sql: &str) -> String {
    let has_rows = sql.starts_with("SELECT") || sql.contains("RETURNING");
    let (into, seen) = if has_rows { ("INTO got", "got::text") } else { ("", "''") };
    let sql = sql.replace("$1", "wanted");
    format!(
        "CREATE FUNCTION f{number}(int, int) RETURNS text LANGUAGE plpgsql AS $$
        DECLARE got record; counted int; seen text := '';
        BEGIN
            FOR wanted IN coalesce($1, 0)..coalesce($1, 0) + 1 LOOP
                {sql} {into};
                GET DIAGNOSTICS counted = ROW_COUNT;
                seen := seen || counted || FOUND::text || {seen};
            END LOOP;
            RETURN seen;
        END $$"
    )
}

/// A schema with its two sessions.
struct Side {
    client: Client,
    other: Client,
    statements: Vec<(String, Statement)>,
}

impl Side {
    async fn new(cluster: &Cluster, schema: &str, form: fn(&str) -> String) -> Self {
        let client = bank::connect(&cluster.url(0)).await.expect("it answers");
        let other = bank::connect(&cluster.url(0)).await.expect("it answers");
        let path = format!("SET search_path = {schema}");
        text(&other, &format!("CREATE SCHEMA {schema}; GRANT USAGE ON SCHEMA {schema} TO app"))
            .await;
        text(&client, &path).await;
        let of_table = |table| STATEMENTS.map(|sql| form(&sql.replace('@', table)));
        let texts = ["t", "sharded"].map(of_table).concat();
        let routines = texts.iter().enumerate().map(|(number, sql)| routine(number, sql));
        for sql in [&path, TABLES, ROWS, &Vec::from_iter(routines).join(";")] {
            text(&other, sql).await;
        }
        let mut statements = Vec::new();
        for sql in texts {
            let prepared = client.prepare_typed(&sql, &[Type::INT4, Type::INT4]).await.expect(&sql);
            statements.push((sql, prepared));
        }
        Self { client, other, statements }
    }

    /// Runs a statement as a text, in a routine, or as it was prepared.
    async fn run(&self, number: usize, way: u32, [key, value]: [Option<i32>; 2]) -> Outcome {
        let (sql, prepared) = &self.statements[number];
        let shown = |value: Option<i32>| value.map_or(String::from("NULL::int"), |n| n.to_string());
        let filled = |sql: &str| sql.replace("$1", &shown(key)).replace("$2", &shown(value));
        match way {
            0 => simple(&self.client, &filled(sql)).await,
            1 => simple(&self.client, &filled(&format!("SELECT f{number}($1, $2)"))).await,
            _ if prepared.columns().is_empty() => {
                let count = self.client.execute(prepared, &[&key, &value]).await;
                Ok(vec![count.map_err(described)?.to_string()])
            }
            _ => {
                let rows = self.client.query(prepared, &[&key, &value]).await.map_err(described)?;
                let values = |row: &Row| {
                    let value = |at| row.get::<_, Option<Raw>>(at).map(|raw| raw.0);
                    format!("{:?}", Vec::from_iter((0..row.len()).map(value)))
                };
                Ok(rows.iter().map(values).collect())
            }
        }
    }
}

/// Sends a text in two sessions, and returns whether it has succeeded in both.
async fn in_both(clients: [&Client; 2], sql: &str) -> bool {
    let outcome = simple(clients[0], sql).await;
    assert_eq!(outcome, simple(clients[1], sql).await, "{sql}");
    outcome.is_ok()
}

async fn run_block([flat, general]: [&Side; 2], random: &mut StdRng) {
    let (clients, others) = ([&flat.client, &general.client], [&flat.other, &general.other]);
    in_both(clients, BEGINNINGS[random.random_range(0..BEGINNINGS.len())]).await;
    // Only a statement that has run before runs flat, so a block keeps to a few.
    let numbers = [(); 3].map(|()| random.random_range(0..flat.statements.len()));
    for _ in 0..12 {
        let values = [(); 2].map(|()| Some(random.random_range(0..10)).filter(|n| *n < 9));
        let goes_on = match random.random_range(0..10) {
            0 | 1 => in_both(clients, COMMANDS[random.random_range(0..COMMANDS.len())]).await,
            2 => {
                let sql = INTERFERENCE[random.random_range(0..INTERFERENCE.len())];
                in_both(others, &sql.replace('#', &values[0].unwrap_or(0).to_string())).await
            }
            _ => {
                let number = numbers[random.random_range(0..numbers.len())];
                let way = random.random_range(0..5);
                let outcome = flat.run(number, way, values).await;
                let sql = &flat.statements[number].0;
                let expected = general.run(number, way, values).await;
                assert_eq!(outcome, expected, "{sql} for {values:?} in way {way}");
                outcome.is_ok()
            }
        };
        if !goes_on && !in_both(clients, "ROLLBACK TO a").await {
            break;
        }
    }
    in_both(clients, "COMMIT").await;
    assert!(in_both(others, "SELECT * FROM t ORDER BY k; SELECT * FROM sharded ORDER BY k").await);
}

pub async fn flat_statements(cluster: &Cluster) -> u64 {
    crate::metrics::value_of(cluster, 0, "quorate_flat_statements_total").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flat_statements_do_what_general_ones_do() {
    let _permit = permit::light().await;
    let (cluster, admin, _) = one_node().await;
    text(&admin, "CREATE ROLE app").await;
    let with_key = |sql: &str| sql.replace("WHERE KEY", "WHERE k = $1");
    let flat = Side::new(&cluster, "flat", with_key).await;
    let general = Side::new(&cluster, "general", in_general).await;
    // Such a session checks each execution anew.
    text(&general.client, "SET restrict_nonsystem_relation_kind = 'view'").await;
    let (others, mut random) = ([&flat.other, &general.other], StdRng::seed_from_u64(139));
    for change in CHANGES.into_iter().flatten() {
        for _ in 0..20 {
            run_block([&flat, &general], &mut random).await;
        }
        assert!(in_both(others, change).await, "{change}");
        for table in ["t", "sharded"] {
            assert_eq!(text(&flat.other, &format!("CHECK TABLE {table}")).await, "");
        }
    }
    let count = flat_statements(&cluster).await;
    assert!(count >= 200, "only {count} statements ran flat");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flat_statement_is_counted_and_heeds_locks_and_rights() {
    let _permit = permit::light().await;
    let (cluster, client, other) = one_node().await;
    text(&other, "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE ROLE app").await;
    text(&other, "INSERT INTO t VALUES (1, 0), (2, 0); GRANT ALL ON t TO app").await;
    text(&client, "SET ROLE app").await;
    let update = client.prepare("UPDATE t SET v = v + 1 WHERE k = $1 RETURNING v").await;
    let update = update.expect("it is planned");
    let run = async |key: i32| match client.query_one(&update, &[&key]).await {
        Ok(row) => row.get::<_, i32>(0).to_string(),
        Err(error) => sqlstate(&error),
    };
    let mut runs = 0;
    wait_until_async("updates run flat", PATIENCE, async || {
        text(&client, "BEGIN").await;
        assert_eq!(run(1).await, "1");
        text(&client, "ROLLBACK").await;
        runs += 1;
        flat_statements(&cluster).await >= 3
    })
    .await;
    let counts = "SELECT calls, rows, idx_scan, n_tup_upd \
                  FROM pg_stat_statements, pg_stat_user_tables \
                  WHERE query LIKE 'UPDATE t SET%' AND relname = 't'";
    assert_eq!(text(&other, counts).await, format!("{runs}|{runs}|{runs}|{runs}"));

    // A rollback releases the table lock of a plan that has passed.
    text(&client, "BEGIN; SAVEPOINT a").await;
    assert_eq!(run(1).await, "1");
    assert_eq!(refusal(&other, "BEGIN; LOCK TABLE t NOWAIT").await, "55P03");
    text(&other, "ROLLBACK").await;
    text(&client, "ROLLBACK TO a; SET LOCAL lock_timeout = '50ms'").await;
    text(&other, "BEGIN; LOCK TABLE t").await;
    assert_eq!(run(1).await, "55P03");
    text(&client, "ROLLBACK").await;
    text(&other, "ROLLBACK; BEGIN; UPDATE t SET v = 10 WHERE k = 2").await;

    text(&client, "BEGIN; SET LOCAL statement_timeout = '50ms'").await;
    assert_eq!(run(2).await, "57014");
    text(&client, "ROLLBACK; BEGIN ISOLATION LEVEL READ COMMITTED").await;
    let committing = async {
        let waits = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        wait_until_async("the update waits", PATIENCE, async || text(&other, waits).await == "1")
            .await;
        text(&other, "COMMIT").await;
    };
    assert_eq!(tokio::join!(run(2), committing).0, "11", "it starts again with the new row");

    text(&other, "REVOKE UPDATE ON t FROM app").await;
    assert_eq!(run(1).await, "42501");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_routine_checks_a_plan_again_after_a_rollback_or_another_role() {
    let _permit = permit::light().await;
    let (_cluster, client, other) = one_node().await;
    let setup = "
        CREATE TABLE t (k int PRIMARY KEY, v int); CREATE ROLE app;
        CREATE FUNCTION again(changes_role bool) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            FOR round IN 1..2 LOOP
                BEGIN
                    PERFORM v FROM t WHERE k = round;
                    IF round = 1 AND NOT changes_role THEN RAISE EXCEPTION 'undone'; END IF;
                EXCEPTION WHEN raise_exception THEN NULL;
                END;
                IF changes_role THEN PERFORM set_config('role', 'app', true); END IF;
            END LOOP;
        END $$";
    text(&other, setup).await;
    text(&client, "BEGIN; SELECT again(false)").await;
    assert_eq!(refusal(&other, "BEGIN; LOCK TABLE t NOWAIT").await, "55P03");
    text(&other, "ROLLBACK").await;
    assert_eq!(refusal(&client, "SELECT again(true)").await, "42501");
}

/// The comparison above cannot show this: its inserts have the same form on both sides.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_holds_its_keys_and_takes_nothing_from_an_earlier_row() {
    let _permit = permit::light().await;
    let (_cluster, client, other) = one_node().await;
    let setup = "
        CREATE TABLE t (k int PRIMARY KEY, u int UNIQUE, s text);
        CREATE FUNCTION marked() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN IF NEW.k = 1 THEN NEW.s := ''first''; END IF; RETURN NEW; END';
        CREATE TRIGGER m BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION marked();
        SET lock_timeout = '50ms'";
    text(&other, setup).await;
    let insert = client.prepare("INSERT INTO t (k, u) VALUES ($1, $2)").await.expect("a plan");
    let run = async |key: i32, unique: i32| {
        client.execute(&insert, &[&key, &unique]).await.map_err(|error| sqlstate(&error))
    };
    text(&client, "BEGIN").await;
    for key in 1..4 {
        assert_eq!(run(key, key).await, Ok(1));
    }
    assert_eq!(text(&client, "SELECT count(*), count(s) FROM t").await, "3|1");
    for taken in ["(3, 9)", "(9, 3)"] {
        assert_eq!(refusal(&other, &format!("INSERT INTO t VALUES {taken}")).await, "55P03");
    }
    text(&other, "INSERT INTO t VALUES (4, 4)").await;
    assert_eq!(run(5, 4).await, Err(String::from("23505")), "the row is newer than the snapshot");
    text(&client, "ROLLBACK").await;
    text(&other, "INSERT INTO t VALUES (3, 3), (5, 5)").await;
}
