//! Extreme numbers in every place of the grammar, of the settings and of the wire protocol that
//! takes one. `tests/calls` does the same for the functions that need no session.

use bytes::{BufMut as _, BytesMut};
use quorate_calls::{ORDINARY, forms};
use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use quorate_tests::wire::{Mode, Url, WireClient, message, put_cstr};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

const NUMBERS: &str = "0 -1 65536 50000000 2147483647 -2147483648 2147483648 4294967296 \
    9223372036854775807 -9223372036854775808 18446744073709551616 1e300";

const TABLES: &str = "CREATE EXTENSION vector; CREATE EXTENSION pg_trgm;
    CREATE TABLE t (k int PRIMARY KEY, a int, s text, list int[], document jsonb, v vector(3));
    INSERT INTO t SELECT i, i % 3, i::text, '{1}', '[1]', '[1,2,3]' FROM generate_series(1, 9) i;
    CREATE INDEX ON t (a); CREATE INDEX ON t USING hnsw (v vector_l2_ops);
    CREATE TABLE large AS SELECT k, (k % 100)::text s FROM generate_series(1, 3000) k;
    ANALYZE large;
    CREATE TABLE parts (k int8 PRIMARY KEY) PARTITION BY RANGE (k);
    CREATE TABLE low PARTITION OF parts FOR VALUES FROM (MINVALUE) TO (5);
    CREATE TABLE high PARTITION OF parts DEFAULT; INSERT INTO parts SELECT k FROM t;
    CREATE TABLE sharded (k int PRIMARY KEY) WITH (shard_key = k, shard_buckets = 4);
    INSERT INTO sharded SELECT k FROM t; CREATE TABLE spare (k int8 PRIMARY KEY)";

/// A statement whose plan and result depend on many settings.
const PROBE: &str =
    "SELECT k::float8 FROM t WHERE s % 'a' OR a > 0 ORDER BY v <-> '[1,2,3]' LIMIT 3";

/// A node with the least memory for statements, whose address space is capped.
async fn node() -> Cluster {
    let mut options = Options::replicated(1, 1);
    options.args.extend([String::from("--sql-memory-bytes"), (256 << 20).to_string()]);
    let cluster = Cluster::start(options.steady()).await;
    cluster::cap_address_space(cluster.pid(0), 16 << 30);
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    for statement in TABLES.split(';') {
        client.batch_execute(statement).await.expect(statement);
    }
    cluster
}

async fn assert_unharmed(cluster: &Cluster) {
    let client = bank::connect(&cluster.url(0)).await.expect("the node lives");
    let count = client.query_one("SELECT count(*) FROM t", &[]).await;
    assert_eq!(count.map(|row| row.get::<_, i64>(0)).map_err(|error| sqlstate(&error)), Ok(9));
    let log = cluster.said(0);
    let panics = Vec::from_iter(log.lines().filter(|line| line.contains("panicked at")));
    assert!(panics.is_empty(), "{panics:#?}");
    let peak = cluster::peak_resident_bytes(cluster.pid(0));
    assert!(peak < 2 << 30, "the node took {peak} bytes");
}

/// Runs lines in the form of `numbers.sql`.
async fn run_lines(cluster: &Cluster, lines: impl IntoIterator<Item = String>) {
    let url = Url::parse(&cluster.url(0)).expect("a URL");
    let mut client = WireClient::connect(&url).await.expect("it answers");
    client.run("SET statement_timeout = '2s'", Mode::Simple).await.expect("it answers");
    let mut internal_errors = Vec::new();
    for line in lines {
        let line = match line.strip_prefix("! ") {
            Some(outside_a_block) => outside_a_block.to_owned(),
            None => format!("BEGIN ;; {line} ;; ROLLBACK"),
        };
        for number in NUMBERS.split(' ').take(if line.contains('№') { usize::MAX } else { 1 }) {
            for sql in line.replace('№', number).split(" ;; ") {
                let error = client.run(sql, Mode::Simple).await.expect(sql).error;
                let internal = error.filter(|error| error.sqlstate().starts_with("XX"));
                internal_errors.extend(internal.map(|error| format!("{sql}: {}", error.message())));
            }
        }
    }
    assert!(internal_errors.is_empty(), "{internal_errors:#?}");
    assert_unharmed(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_number_in_a_statement_or_a_setting_harms_the_node() {
    let _permit = permit::busy().await;
    let cluster = node().await;
    let lines = include_str!("numbers.sql").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("--"));
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let numeric = "SELECT name FROM pg_settings
        WHERE vartype IN ('integer', 'real') AND context = 'user' AND name !~ '^idle_'";
    let settings = client.query(numeric, &[]).await.expect("they are listed");
    assert!(settings.len() > 50);
    let settings =
        settings.iter().map(|row| format!("SET LOCAL {} = № ;; {PROBE}", row.get::<_, &str>(0)));
    run_lines(&cluster, lines.map(String::from).chain(settings)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_argument_of_a_function_of_the_session_harms_the_node() {
    let _permit = permit::busy().await;
    let cluster = node().await;
    let mut lines = Vec::new();
    // The argument of a sleep function is its duration.
    for form in forms().iter().filter(|form| form.needs_session() && !form.name.contains("sleep")) {
        for (varied, ty) in form.args.iter().enumerate() {
            let extreme = match ty {
                _ if ty.is_number() || ty.is_oid() => "'№'",
                _ if ty.is_string() => "repeat('a.', 100000)",
                _ => continue,
            };
            let argument = |(place, ty)| match place == varied {
                true => format!("{extreme}::{ty}"),
                false => format!("$${}$$::{ty}", ORDINARY.of_argument(form, place)[0]),
            };
            let call = form.sql(&Vec::from_iter(form.args.iter().enumerate().map(argument)));
            lines.extend(call.map(|call| format!("SELECT {call}")));
        }
    }
    assert!(lines.len() > 100, "only {} calls", lines.len());
    run_lines(&cluster, lines).await;
}

fn startup() -> BytesMut {
    let mut framed = message(0, |body| {
        body.put_i32(3 << 16);
        ["user", "quorate", "database", "quorate", ""].iter().for_each(|text| put_cstr(body, text));
    });
    framed.split_off(1)
}

/// Messages with every field that is a number: lengths, counts, oids and formats.
fn conversations() -> [BytesMut; 3] {
    let numbers = |body: &mut BytesMut, words: &[u16]| words.iter().for_each(|n| body.put_u16(*n));
    // The parameter is the array `{7}` in the binary format.
    let array = [0, 28, 0, 1, 0, 0, 0, 23, 0, 1, 0, 1, 0, 4, 0, 7];
    let extended = [
        message(b'P', |body| {
            body.put_slice(b"\0SELECT $1\0");
            numbers(body, &[1, 0, 1007]);
        }),
        message(b'B', |body| numbers(body, &[&[0, 1, 1, 1], &array[..], &[1, 1]].concat())),
        message(b'E', |body| body.put_slice(&[0, 0, 0, 0, 1])),
        message(b'S', |_| {}),
    ];
    // `lo_close(7)`
    let call = [message(b'F', |body| numbers(body, &[0, 953, 1, 1, 1, 0, 4, 0, 7, 1]))];
    let copy = [
        message(b'Q', |body| put_cstr(body, "BEGIN; COPY spare FROM STDIN (FORMAT binary)")),
        message(b'd', |body| {
            body.put_slice(b"PGCOPY\n\xff\r\n\0");
            numbers(body, &[0, 0, 0, 0, 1, 0, 8, 0, 0, 0, 7, u16::MAX]);
        }),
        message(b'c', |_| {}),
    ];
    [&extended[..], &call, &copy].map(|messages| messages.concat().as_slice().into())
}

/// Sends bytes, and returns all that the node answers to them.
async fn exchange(url: &Url, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect((url.host.as_str(), url.port)).await.expect("it listens");
    let mut answer = Vec::new();
    // The node may close the connection at any time.
    if stream.write_all(bytes).await.is_ok() && stream.shutdown().await.is_ok() {
        tokio::io::copy(&mut stream, &mut answer).await.ok();
    }
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_number_in_a_message_harms_the_node() {
    const FIELDS: [&[u8]; 6] = [
        &[0x7F, 0xFF, 0xFF, 0xFF],
        &[0x80, 0, 0, 0],
        &[0xFF, 0xFF, 0xFF, 0xFE],
        &[0x3F, 0xFF, 0xFF, 0xF0],
        &[0x7F, 0xFF],
        &[0xFF, 0xFF],
    ];
    let _permit = permit::busy().await;
    let cluster = node().await;
    let url = Url::parse(&cluster.url(0)).expect("a URL");
    let greeted = conversations().map(|messages| (startup(), messages));
    for (before, changed) in greeted.into_iter().chain([(BytesMut::new(), startup())]) {
        for (place, field) in (0..changed.len()).flat_map(|at| FIELDS.map(|field| (at, field))) {
            let mut bytes = changed.to_vec();
            let Some(old) = bytes.get_mut(place..place + field.len()) else { continue };
            old.copy_from_slice(field);
            let answer = exchange(&url, &[&before[..], &bytes].concat()).await;
            let is_internal = answer.windows(4).any(|start| start == b"\0CXX");
            assert!(!is_internal, "{bytes:?}: {}", String::from_utf8_lossy(&answer));
        }
    }
    assert_unharmed(&cluster).await;
}
