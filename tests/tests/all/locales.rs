//! Databases with a locale.

use quorate_tests::cluster::Demo;
use quorate_tests::generator::{collations, paths};
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::Url;
use quorate_tests::{bank, permit, root, slt};
use tokio_postgres::{Client, SimpleQueryMessage};

const ICU: &str = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US' LOCALE 'C.UTF-8'";

pub fn url_of(server: &str, database: &str) -> String {
    format!("{}/{database}", server.rsplit_once('/').expect("it names a database").0)
}

/// Creates a database, and returns its URL.
pub async fn database(url: &str, name: &str, options: &str) -> String {
    let client = bank::connect(url).await.expect("it answers");
    client.batch_execute(&format!("CREATE DATABASE {name} {options}")).await.expect(options);
    url_of(url, name)
}

/// Runs a statement, and counts the rows that it reads.
pub async fn rows_read(client: &Client, sql: &str) -> u64 {
    client.batch_execute(sql).await.expect(sql);
    let events = client.simple_query("SHOW LAST TRANSACTION").await.expect("it is shown");
    let read = events.iter().filter_map(|event| match event {
        SimpleQueryMessage::Row(row) => row.get("rows_read")?.parse::<u64>().ok(),
        _ => None,
    });
    read.sum()
}

pub async fn text_of(url: &str, sql: &str) -> String {
    let rows = bank::connect(url).await.expect("it answers").query(sql, &[]).await.expect(sql);
    Vec::from_iter(rows.iter().map(|row| row.get::<_, String>(0))).join("|")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn texts_are_ordered_as_in_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let files =
        ["orders", "bytewise"].map(|name| root().join(format!("tests/slt/locale/{name}.slt")));
    for (url, engine) in [(&*server.url(), "postgresql"), (demo.url(), "quorate")] {
        let url = database(url, "ordered", ICU).await;
        let outcome = slt::run_files(&files, &url, engine, slt::Protocols::All)
            .await
            .expect("the file can be run");
        assert_eq!(outcome.failed, 0, "{}", outcome.report());
    }
}

/// The rows of a query as texts, or its SQLSTATE.
async fn answer(client: &Client, sql: &str) -> Result<Vec<String>, String> {
    let messages = client.simple_query(sql).await.map_err(|error| format!("{:?}", error.code()))?;
    let row = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            Some(Vec::from_iter((0..row.len()).map(|at| row.get(at).unwrap_or("NULL"))).join("|"))
        }
        _ => None,
    };
    Ok(messages.iter().filter_map(row).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_construct_loses_a_collation() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let mut differences = Vec::new();
    for (seed, options) in [(1, ICU), (2, "TEMPLATE template0 LOCALE 'C.UTF-8'")] {
        let mut clients = Vec::new();
        for url in [&*server.url(), demo.url()] {
            let url = database(url, &format!("collated{seed}"), options).await;
            let client = bank::connect(&url).await.expect("it answers");
            client.batch_execute(collations::SETUP).await.expect("it is made");
            clients.push(client);
        }
        let queries = collations::queries(seed, 30);
        let mut refused = 0;
        for sql in &queries {
            let wanted = answer(&clients[0], sql).await;
            let found = answer(&clients[1], sql).await;
            refused += usize::from(wanted.is_err());
            if wanted.is_ok() && found != wanted {
                differences.push(format!("{options}: {sql}\n  {wanted:?}\n  {found:?}"));
            }
        }
        assert!(refused * 20 < queries.len(), "PostgreSQL refuses {refused} queries");
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_change_no_answer_under_a_locale() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = database(demo.url(), "ordered", "LOCALE 'en_US.UTF-8'").await;
    let url = Url::parse(&url).expect("it is a URL");
    let found = paths::compare([&url, &url], 92, 0..2, 100).await.expect("it answers");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_serve_a_locale_and_copies_keep_it() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = database(demo.url(), "shop", "LOCALE 'en_US.UTF-8'").await;
    let client = bank::connect(&url).await.expect("it answers");
    let setup = "CREATE TABLE item (code text PRIMARY KEY, name varchar(40));
        CREATE INDEX ON item (name);
        INSERT INTO item SELECT 'n' || g, md5(g::text) FROM generate_series(1, 2000) g;
        INSERT INTO item SELECT n, n FROM unnest('{_b,C,a c,ab}'::text[]) n; ANALYZE item";
    client.batch_execute(setup).await.expect("it is made");
    for query in [
        "SELECT * FROM item WHERE code = 'n77'",
        "SELECT * FROM item WHERE name IN ('C', 'ab')",
        "SELECT * FROM item WHERE name LIKE 'abc%'",
        "SELECT * FROM item WHERE code LIKE 'n199%'",
        "SELECT * FROM item WHERE code > 'N5' ORDER BY code LIMIT 5",
        "SELECT * FROM item ORDER BY name DESC LIMIT 5",
        "SELECT max(name), min(code) FROM item",
    ] {
        let read = rows_read(&client, query).await;
        assert!(read < 150, "{query} has read {read} rows");
    }

    // Like the C library, this locale looks at the letters first.
    let first = "SELECT code FROM item WHERE code < 'n' ORDER BY code";
    let folder = tempfile::tempdir().expect("a temporary folder");
    let place = format!("'file://{}'", folder.path().display());
    client.batch_execute(&format!("BACKUP INTO {place}")).await.expect(&place);
    let copy = database(demo.url(), "copy", "TEMPLATE shop").await;
    let other = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let restorer = bank::connect(other.url()).await.expect("it answers");
    restorer.batch_execute(&format!("RESTORE DATABASE shop FROM {place}")).await.expect(&place);
    for url in [url, copy, url_of(other.url(), "shop")] {
        assert_eq!(text_of(&url, first).await, "ab|a c|_b|C", "{url}");
        assert_eq!(text_of(&url, "SHOW lc_collate").await, "en_US.UTF-8", "{url}");
    }
    let named = "SELECT unnest('{C,_b,ab}'::text[]) COLLATE \"en_US\" ORDER BY 1";
    assert_eq!(text_of(demo.url(), named).await, "ab|_b|C");
}
