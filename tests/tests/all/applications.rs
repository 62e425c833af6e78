//! What applications use beside tables: text search, large objects, event triggers, transaction
//! ids, and the syntax of newer releases of PostgreSQL.

use std::process::Command;

use bytes::{BufMut, BytesMut};
use quorate_tests::cluster::Demo;
use quorate_tests::postgres::{Postgres, program};
use quorate_tests::shared::Database;
use quorate_tests::wire::{Mode, Reply, Url, WireClient, message, put_cstr};
use quorate_tests::{bank, permit, root, slt};
use tokio_postgres::SimpleQueryMessage;

use crate::dumps::{dump, restore};
use crate::locales::{database, rows_read, text_of, url_of};

const MAKE: &str = include_str!("../../compat/format-28/make.sql");
const ASK: &str = include_str!("../../compat/format-28/ask.sql");
const ANSWERS: &str = include_str!("../../compat/format-28/answers.txt");

/// Checks the answers of a database that has the objects of [`MAKE`].
async fn assert_whole(url: &str) {
    let client = bank::connect(url).await.expect("it answers");
    let mut answers = String::new();
    for reply in client.simple_query(ASK).await.expect(url) {
        if let SimpleQueryMessage::Row(row) = reply {
            let values = (0..row.len()).map(|place| row.get(place).unwrap_or_default());
            answers += &(Vec::from_iter(values).join("|") + "\n");
        }
    }
    assert_eq!(answers, ANSWERS, "{url}");
    let refusal = client.batch_execute("DROP VIEW notes").await.expect_err("the trigger fires");
    assert_eq!(refusal.as_db_error().expect(url).message(), "DROP VIEW is refused");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dumps_backups_and_templates_carry_every_object() {
    let _permit = permit::busy().await;
    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else { return };
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = database(demo.url(), "hotel", "").await;
    let client = bank::connect(&url).await.expect("it answers");
    client.batch_execute(MAKE).await.expect("it is made");
    client.batch_execute("CREATE ROLE guest").await.expect("it is made");
    let give = |role| format!("ALTER LARGE OBJECT 4711 OWNER TO {role}");
    client.batch_execute(&give("guest")).await.expect("it is given away");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let place = format!("'file://{}'", folder.path().display());
    client.batch_execute(&format!("BACKUP INTO {place}")).await.expect(&place);
    client.batch_execute(&give("quorate")).await.expect("it is taken back");
    drop(client);
    assert_whole(&url).await;

    restore(&psql, &server.url(), &dump(&pg_dump, &url));
    assert_whole(&server.url()).await;
    let back = database(demo.url(), "back", "").await;
    restore(&psql, &back, &dump(&pg_dump, &server.url()));
    assert_whole(&back).await;
    assert_whole(&database(demo.url(), "copy", "TEMPLATE hotel").await).await;

    let other = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let restorer = bank::connect(other.url()).await.expect("it answers");
    restorer.batch_execute(&format!("RESTORE DATABASE hotel FROM {place}")).await.expect(&place);
    let restored = url_of(other.url(), "hotel");
    assert_whole(&restored).await;
    let owner = "SELECT lomowner::regrole::text FROM pg_largeobject_metadata";
    assert_eq!(text_of(&restored, owner).await, "guest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_by_index_and_by_ctid_read_few_rows() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    client.batch_execute(MAKE).await.expect("it is made");
    let by_ctid = "DELETE FROM stay WHERE ctid = ANY (ARRAY(SELECT ctid FROM stay WHERE id < 3))";
    for query in ASK.lines().filter(|line| line.contains("FROM stay")).chain([by_ctid]) {
        let read = rows_read(&client, query).await;
        assert!(read < 50, "{query} has read {read} rows");
    }
}

/// libpq reads and writes large objects with the protocol's function call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn psql_imports_and_exports_a_large_object() {
    let _permit = permit::light().await;
    let Some(psql) = program("psql") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let bytes = Vec::from_iter((0..100_000_u32).map(|place| (place % 251) as u8));
    std::fs::write(folder.path().join("in"), &bytes).expect("it is written");
    let done = Command::new(psql)
        .args(["-X", "-v", "ON_ERROR_STOP=1", demo.url()])
        .args(["-c", "\\lo_import in", "-c", "\\lo_export :LASTOID out"])
        .current_dir(folder.path())
        .output()
        .expect("psql starts");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    assert_eq!(std::fs::read(folder.path().join("out")).expect("it is exported"), bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_portal_is_moved_and_fetched_like_a_cursor() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = Url::parse(demo.url()).expect("it is a URL");
    let mut client = WireClient::connect(&url).await.expect("it answers");
    client.run("BEGIN", Mode::Simple).await.expect("it begins");
    let mut out = BytesMut::new();
    out.put(message(b'P', |body| {
        put_cstr(body, "");
        put_cstr(body, "SELECT generate_series(1, 9)");
        body.put_i16(0);
    }));
    out.put(message(b'B', |body| {
        put_cstr(body, "numbers");
        put_cstr(body, "");
        body.put_bytes(0, 6);
    }));
    out.put(message(b'S', |_| {}));
    client.send(&out).await.expect("it is sent");
    client.until_ready(Reply::default()).await.expect("it is bound");
    let moved = client.run("MOVE FORWARD 7 numbers", Mode::Simple).await.expect("it answers");
    assert_eq!(moved.tag.as_deref(), Some("MOVE 7"), "{moved:?}");

    let mut out = message(b'E', |body| {
        put_cstr(body, "numbers");
        body.put_i32(0);
    });
    out.put(message(b'S', |_| {}));
    client.send(&out).await.expect("it is sent");
    let rest = client.until_ready(Reply::default()).await.expect("it answers");
    assert_eq!(rest.rows, [[Some("8".into())], [Some("9".into())]]);
}

/// Rule R9: no transaction below the `xmin` of a snapshot commits later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outbox_relay_skips_no_message_of_other_gateways() {
    const EACH: usize = 40;
    let database = Database::alone().await;
    let relay = bank::connect(&database.url(0)).await.expect("it answers");
    let outbox = "CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
        txn xid8 NOT NULL DEFAULT pg_current_xact_id())";
    relay.batch_execute(outbox).await.expect(outbox);
    let write = async |node: usize| {
        let client = bank::connect(&database.url(node)).await.expect("it answers");
        for round in 0..EACH {
            let wait = format!("SELECT pg_sleep(0.00{})", (round * (node + 2)) % 9);
            let send = format!("BEGIN; INSERT INTO outbox DEFAULT VALUES; {wait}; COMMIT");
            client.batch_execute(&send).await.expect(&send);
        }
    };
    let read = async {
        let next = "SELECT txn::text FROM outbox WHERE txn > $1::text::xid8
            AND txn < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY outbox.txn";
        let mut last = String::from("0");
        let mut relayed = 0;
        loop {
            let all = "SELECT count(*) FROM outbox WHERE txn <= $1::text::xid8";
            let passed = relay.query_one(all, &[&last]).await.expect(all);
            assert_eq!(passed.get::<_, i64>(0), relayed, "a message has appeared behind the relay");
            if relayed == 3 * EACH as i64 {
                break;
            }
            for row in relay.query(next, &[&last]).await.expect(next) {
                last = row.get(0);
                relayed += 1;
            }
        }
    };
    tokio::join!(write(0), write(1), write(2), read);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_transaction_takes_the_token_of_an_id() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let refusal = client.batch_execute("BEGIN; SET LOCAL quorate.commit_token = 'xid:7'").await;
    assert_eq!(refusal.expect_err("it is reserved").code().expect("a code").code(), "22023");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_restores_definitions_with_sql_json() {
    let _permit = permit::light().await;
    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let setup = "CREATE TABLE note (body text CHECK (body IS JSON ARRAY));
        INSERT INTO note VALUES ('[{\"a\": 1}]');
        CREATE VIEW items AS SELECT json_object('all': json_array(a))::text
            FROM note, json_table(body, '$[*]' COLUMNS (a int))";
    let client = bank::connect(demo.url()).await.expect("it answers");
    client.batch_execute(setup).await.expect("it is made");
    let copy = database(demo.url(), "copy", "").await;
    restore(&psql, &copy, &dump(&pg_dump, demo.url()));
    let client = bank::connect(&copy).await.expect("it answers");
    let row = client.query_one("TABLE items", &[]).await.expect("it has a row");
    assert_eq!(row.get::<_, &str>(0), "{\"all\" : [1]}");
}

/// PostgreSQL 18 gave the results in these files.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_syntax_answers_as_in_postgresql_18() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let files = [root().join("tests/slt/postgresql_18/newer.slt")];
    let outcome = slt::run_files(&files, demo.url(), "quorate", slt::Protocols::All)
        .await
        .expect("the file can be run");
    assert_eq!(outcome.failed, 0, "{}", outcome.report());
}
