//! The clauses and settings that are accepted and have no effect. `ignored.txt` lists them, each
//! with the reason why it cannot change a result.

use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::{Mode, Url, WireClient};

const SETUP: &str = "CREATE TABLE t (id int PRIMARY KEY, v text); CREATE INDEX t_v ON t (v); \
    CREATE TABLE p (k int) PARTITION BY LIST (k); \
    CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE SEQUENCE s; \
    CREATE VIEW w AS SELECT id FROM t; CREATE FUNCTION f() RETURNS int RETURN 1; \
    INSERT INTO t VALUES (1, 'b'), (2, 'A '), (3, NULL)";

/// Reads and writes every object of [`SETUP`], and leaves the rows as they were.
const PROBE: &str = "BEGIN; INSERT INTO t VALUES (4, 'b'), (1, '') ON CONFLICT DO NOTHING; \
    INSERT INTO p VALUES (1); UPDATE w SET id = 5 WHERE id = 3; \
    SELECT t::text, f(), (SELECT count(*) FROM p1), (SELECT is_called FROM s) FROM t \
    WHERE v >= 'A' OR v IS NULL ORDER BY v, id";

async fn rows(client: &mut WireClient, sql: &str) -> String {
    let reply = client.run(sql, Mode::Simple).await.expect("the server answers");
    assert!(reply.error.is_none(), "{sql}: {:?}", reply.error);
    format!("{:?}", reply.rows)
}

async fn probe(client: &mut WireClient) -> String {
    let found = rows(client, PROBE).await;
    rows(client, "ROLLBACK").await;
    found
}

#[tokio::test]
async fn what_is_ignored_changes_no_result_in_postgresql_either() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let postgres = Postgres::start().expect("PostgreSQL starts");
    let mut expected = None;
    for url in postgres.iter().map(Postgres::url).chain([demo.url().to_owned()]) {
        let url = Url::parse(&url).expect("it is a URL");
        let mut client = WireClient::connect(&url).await.expect("the server accepts");
        rows(&mut client, SETUP).await;
        let before = probe(&mut client).await;
        assert_eq!(*expected.get_or_insert_with(|| before.clone()), before);
        let lines = include_str!("ignored.txt").lines();
        for sql in lines.filter(|line| line.starts_with(char::is_alphabetic)) {
            rows(&mut client, sql).await;
            assert_eq!(probe(&mut client).await, before, "after {sql}");
        }
    }
}
