//! The short writes of a pipeline share their calls to another node, and behave as single
//! statements do (rule W4).

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::{Mode, Reply, Url, WireClient, message, put_cstr};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

const SCHEMA: &str = "CREATE TABLE stock (id int PRIMARY KEY, n int CHECK (n < 500), name text);
    CREATE TABLE lines (id int PRIMARY KEY, item int REFERENCES stock, code int UNIQUE);
    CREATE SEQUENCE numbers;
    INSERT INTO stock SELECT g, 0, 'item' FROM generate_series(1, 40) g";

/// Each is prepared under its place, and takes two numbers.
const STATEMENTS: [&str; 8] = [
    "INSERT INTO lines VALUES ($1, $2, $1)",
    "UPDATE stock SET n = n + $2 WHERE id = $1 RETURNING n",
    "DELETE FROM lines WHERE id = $1 AND item <> $2",
    "UPDATE lines SET item = $2, code = -$2::int WHERE id = $1",
    "INSERT INTO stock VALUES ($1 + 38, $2) RETURNING *",
    "DELETE FROM stock WHERE id = $1 + 38 AND n <> $2",
    "SELECT count(*), sum(n), (SELECT sum(item + code) FROM lines)
        FROM stock WHERE $1::int + $2::int > 0",
    "INSERT INTO stock VALUES ($1, currval('numbers') + 0 * nextval('numbers'), repeat('x', $2))
        RETURNING n, name",
];
const INSERT: usize = 0;
const UPDATE: usize = 1;
const NUMBERED: usize = 7;
const SUMS: Step = (6, 1, 1);

/// A statement with its parameters.
type Step = (usize, i32, i32);

struct Client(WireClient);

impl Client {
    async fn connect(url: &str, schema: &str) -> Self {
        let url = Url::parse(url).expect("a URL");
        let mut client = Self(WireClient::connect(&url).await.expect("it answers"));
        client.run(schema).await;
        for (name, text) in STATEMENTS.iter().enumerate() {
            let parse = message(b'P', |body| {
                put_cstr(body, &name.to_string());
                put_cstr(body, text);
                body.put_i16(0);
            });
            client.0.send(&parse).await.expect("it is sent");
        }
        assert_eq!(client.pipeline(&[]).await, ["1"; STATEMENTS.len()]);
        client
    }

    async fn run(&mut self, text: &str) {
        let reply = self.0.run(text, Mode::Simple).await.expect(text);
        assert!(reply.error.is_none(), "{text}: {reply:?}");
    }

    async fn until_somebody_waits(&mut self) {
        let waiting = "SELECT FROM pg_locks WHERE NOT granted";
        while self.0.run(waiting, Mode::Simple).await.expect(waiting).rows.is_empty() {}
    }

    async fn send(&mut self, steps: &[Step]) {
        let mut all = BytesMut::new();
        for (statement, first, second) in steps {
            all.put(message(b'B', |body| {
                put_cstr(body, "");
                put_cstr(body, &statement.to_string());
                [1, 1, 2].into_iter().for_each(|number| body.put_i16(number));
                [4, *first, 4, *second].into_iter().for_each(|number| body.put_i32(number));
                body.put_i16(0);
            }));
            all.put(message(b'E', |body| body.put_slice(&[0; 5])));
        }
        all.put(message(b'S', |_| {}));
        self.0.send(&all).await.expect("it is sent");
    }

    /// The answers up to `ReadyForQuery`. An error is given by its SQLSTATE.
    async fn answers(&mut self) -> Vec<String> {
        let mut answers = Vec::new();
        loop {
            let (kind, body) = self.0.receive().await.expect("an answer");
            let mut fields = body.split(|byte| *byte == 0);
            let shown = match kind {
                b'Z' => return answers,
                b'E' => fields.find_map(|field| field.strip_prefix(b"C")).expect("a SQLSTATE"),
                _ => &body,
            };
            answers.push(format!("{}{}", char::from(kind), shown.escape_ascii()));
        }
    }

    async fn pipeline(&mut self, steps: &[Step]) -> Vec<String> {
        self.send(steps).await;
        self.answers().await
    }
}

/// A cluster, and a node of it that does not lead the tables.
async fn cluster() -> (Cluster, usize) {
    let args = ["--http-addr", "127.0.0.1:0"].map(String::from).into();
    let cluster = Cluster::start(Options { args, ..Options::replicated(3, 3) }.steady()).await;
    cluster.wait_until_replicated(Duration::from_secs(120)).await;
    let leader = cluster.leader_of_the_busiest_range().await;
    (cluster, (leader + 1) % 3)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_writes_of_a_pipeline_share_their_calls() {
    let _permit = permit::exclusive().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    let mut least = u64::MAX;
    for round in 0..8 {
        let line = |item| [(INSERT, 100 * round + item, item), (UPDATE, item, 1)];
        let steps: Vec<Step> = (1..=20).flat_map(line).collect();
        client.run("BEGIN").await;
        let before = crate::metrics::value_of(&cluster, node, "quorate_rpc_calls_total").await;
        assert_eq!(client.pipeline(&steps).await.len(), 100);
        least = least.min(
            crate::metrics::value_of(&cluster, node, "quorate_rpc_calls_total").await - before,
        );
        client.run("COMMIT").await;
    }
    assert!(least <= 2, "{least} calls instead of one for the rows and one for the locks");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_pipelines_get_the_answers_of_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let (cluster, node) = cluster().await;
    let mut ours = Client::connect(&cluster.url(node), SCHEMA).await;
    let mut theirs = Client::connect(&server.url(), SCHEMA).await;
    let mut random = StdRng::seed_from_u64(68);
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].repeat(50) {
        let pipelines = [(); 2].map(|()| {
            let count = random.random_range(2..7);
            let step = |_| {
                let statement = [0, 0, 1, 1, 1, 2, 2, 2, 2, 3, 4, 5, 6][random.random_range(0..13)];
                (statement, random.random_range(1..45), random.random_range(1..43))
            };
            (0..count).map(step).collect::<Vec<Step>>()
        });
        let mut answers = Vec::new();
        for client in [&mut ours, &mut theirs] {
            client.run(&format!("BEGIN ISOLATION LEVEL {level}; SAVEPOINT before")).await;
            let mut all = Vec::new();
            for steps in &pipelines {
                all.extend(client.pipeline(steps).await);
                let has_failed = all.last().is_some_and(|last| last.starts_with('E'));
                client
                    .run(if has_failed { "ROLLBACK TO before" } else { "SAVEPOINT before" })
                    .await;
            }
            client.run("COMMIT").await;
            answers.push([all, client.pipeline(&[SUMS]).await]);
        }
        assert_eq!(answers[0], answers[1], "{level}: {pipelines:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_waits_for_a_writer_and_holds_its_locks() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    let mut other = Client::connect(&cluster.url((node + 1) % 3), "SET lock_timeout = 50").await;
    client.run("BEGIN ISOLATION LEVEL READ COMMITTED").await;
    assert_eq!(client.pipeline(&[(UPDATE, 1, 1), (INSERT, 1, 2)]).await.len(), 5);
    for step in [(UPDATE, 1, 1), (INSERT, 1, 3)] {
        other.run("BEGIN").await;
        assert_eq!(other.pipeline(&[step]).await, ["2", "E55P03"]);
        other.run("ROLLBACK").await;
    }
    other.run("SET lock_timeout = 0").await;
    other.run("BEGIN; UPDATE stock SET n = 100 WHERE id = 6").await;
    client.send(&[(UPDATE, 5, 1), (UPDATE, 6, 1), (UPDATE, 7, 1)]).await;
    other.until_somebody_waits().await;
    other.run("COMMIT").await;
    let answers = client.answers().await;
    assert_eq!(answers.len(), 9, "{answers:?}");
    assert!(answers[4].ends_with("101") && answers[1].ends_with("x011"), "{answers:?}");
    client.run("COMMIT").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_outside_a_block_waits_for_the_writer_of_its_first_row() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    let mut other = Client::connect(&cluster.url((node + 1) % 3), "").await;
    for (row, level) in [(1, "'read committed'"), (3, "DEFAULT"), (5, "'serializable'")] {
        client.run(&format!("SET default_transaction_isolation = {level}")).await;
        other.run(&format!("BEGIN; UPDATE stock SET n = 100 WHERE id = {row}")).await;
        client.send(&[(UPDATE, row, 1), (UPDATE, row + 1, 1)]).await;
        other.until_somebody_waits().await;
        other.run("COMMIT").await;
        let answers = client.answers().await;
        assert_eq!(answers.len(), 6, "{level}: {answers:?}");
        assert!(answers[1].ends_with("101") && answers[4].ends_with("x011"), "{answers:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stronger_lock_keeps_its_place_in_the_order() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    let mut other = Client::connect(&cluster.url((node + 1) % 3), "BEGIN").await;
    client.run("BEGIN ISOLATION LEVEL READ COMMITTED; INSERT INTO lines VALUES (1, 2)").await;
    other.run("UPDATE stock SET n = 100 WHERE id = 1").await;
    client.send(&[(UPDATE, 1, 1), (UPDATE, 2, 1)]).await;
    other.until_somebody_waits().await;
    other.run("SET lock_timeout = '30s'; UPDATE stock SET n = 200 WHERE id = 2; COMMIT").await;
    let answers = client.answers().await;
    assert!(answers[1].ends_with("101") && answers[4].ends_with("201"), "{answers:?}");
    client.run("COMMIT").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_run_starts_with_the_same_currval() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    client.run("BEGIN; SELECT setval('numbers', 77)").await;
    // The second row is too long to be held back.
    let answers = client.pipeline(&[(NUMBERED, 101, 0), (NUMBERED, 102, 200_000)]).await;
    assert!(answers[1].contains("x0277"), "{}", answers[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_pipeline_undoes_its_first_schema_change() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    client.run("INSERT INTO lines VALUES (1, 2, 3)").await;
    let before = client.pipeline(&[SUMS]).await;
    let mut run = async |texts: &[&str]| {
        let mut all = BytesMut::new();
        for text in texts {
            all.put(message(b'P', |body| {
                put_cstr(body, "");
                put_cstr(body, text);
                body.put_i16(0);
            }));
            all.put(message(b'B', |body| body.put_slice(&[0; 8])));
            all.put(message(b'E', |body| body.put_slice(&[0; 5])));
        }
        client.0.send(&all).await.expect("it is sent");
        (client.pipeline(&[]).await, client.pipeline(&[SUMS]).await)
    };
    for change in ["TRUNCATE lines", "DROP TABLE lines", "ALTER TABLE lines DROP code"] {
        let (answers, sums) = run(&[change, "INSERT INTO stock VALUES (100, 500)"]).await;
        assert_eq!(answers.last().map(String::as_str), Some("E23514"), "{change}");
        assert_eq!(sums, before, "{change}");
    }
    let new = "CREATE TABLE new (n int PRIMARY KEY)";
    let (answers, _) = run(&[new, "ALTER TABLE new SPLIT AT VALUES (5)", "TABLE new"]).await;
    assert!(answers.iter().all(|answer| !answer.starts_with('E')), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_that_is_not_utf8_is_refused() {
    let _permit = permit::busy().await;
    let (cluster, node) = cluster().await;
    let mut client = Client::connect(&cluster.url(node), SCHEMA).await;
    let text = b"INSERT INTO stock VALUES (100, 1, 'M\xfcller')\0";

    let mut all = message(b'P', |body| body.put_slice(&[&b"\0"[..], text, b"\0\0"].concat()));
    all.put(message(b'B', |body| body.put_slice(&[0; 8])));
    all.put(message(b'E', |body| body.put_slice(&[0; 5])));
    client.0.send(&all).await.expect("it is sent");
    assert_eq!(client.pipeline(&[]).await, ["E22021"]);

    client.run("BEGIN").await;
    client.0.send(&message(b'Q', |body| body.put_slice(text))).await.expect("it is sent");
    let reply = client.0.until_ready(Reply::default()).await.expect("it answers");
    assert_eq!(reply.error.expect("it is refused").sqlstate(), "22021");
    assert_eq!(reply.status, b'E');
    client.run("ROLLBACK").await;
}
