//! What PostgreSQL accepts, and Quorate refuses because it would compare or restore it otherwise.

use quorate_tests::{bank, shared};
use tokio_postgres::Client;

use crate::locales::database;

async fn assert_refused(client: &Client, statements: &[&str]) {
    for sql in statements {
        let error = client.batch_execute(sql).await.expect_err(sql);
        let error = error.as_db_error().expect(sql);
        assert_eq!(error.code().code(), "0A000", "{sql}: {error}");
        assert!(error.hint().is_some(), "{sql}");
    }
}

#[tokio::test]
async fn a_unique_array_of_floats_has_no_negative_zero() {
    let shared = shared::Database::create().await;
    let client = bank::connect(&shared.url(0)).await.unwrap();
    let setup = "CREATE TABLE keyed (a float8[] PRIMARY KEY, b float4[] UNIQUE);
        INSERT INTO keyed VALUES ('{0,NaN}', '{0,NaN}');
        CREATE TABLE plain (a float8[]); INSERT INTO plain VALUES ('{0}'), ('{-0}')";
    client.batch_execute(setup).await.unwrap();
    let refused = [
        "INSERT INTO keyed VALUES ('{-0,NaN}', NULL)",
        "INSERT INTO keyed VALUES ('{1}', '{-0,NaN}') ON CONFLICT DO NOTHING",
        "UPDATE keyed SET b = '{-0}'",
        "CREATE UNIQUE INDEX ON plain (a)",
        "ALTER TABLE plain ADD PRIMARY KEY (a)",
    ];
    assert_refused(&client, &refused).await;
    assert_eq!(client.execute("DELETE FROM keyed WHERE a = '{-0,NaN}'", &[]).await.unwrap(), 1);
}

#[tokio::test]
async fn jsonb_is_not_ordered_by_bytes_under_a_locale() {
    let shared = shared::Database::create().await;
    let url = database(&shared.url(0), "refused_jsonb", "LOCALE 'en_US.UTF-8'").await;
    let client = bank::connect(&url).await.unwrap();
    let create = "CREATE TABLE ranged (j jsonb) PARTITION BY RANGE (j)";
    assert_refused(&client, &[create, "SELECT max(ARRAY['1'::jsonb])"]).await;
    let dump = format!(
        r#"SET check_function_bodies = off; {create};
        CREATE TABLE early PARTITION OF ranged FOR VALUES FROM (MINVALUE) TO ('"a"');
        CREATE TABLE late PARTITION OF ranged FOR VALUES FROM ('"a"') TO (MAXVALUE)"#
    );
    client.batch_execute(&dump).await.unwrap();
    client.batch_execute(r#"INSERT INTO ranged VALUES ('"B"')"#).await.unwrap();
    assert_eq!(client.query(r#"SELECT FROM ranged WHERE j = '"B"'"#, &[]).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_partition_key_names_no_objects() {
    let shared = shared::Database::create().await;
    let client = bank::connect(&shared.url(0)).await.unwrap();
    let refused = [
        "CREATE TABLE t (r regclass) PARTITION BY LIST (r)",
        "CREATE TABLE t (r regtype[]) PARTITION BY RANGE ((r[1]))",
    ];
    assert_refused(&client, &refused).await;
    client.batch_execute("CREATE TABLE t (k int, r regclass) PARTITION BY LIST (k)").await.unwrap();
}

#[tokio::test]
async fn a_collation_has_the_case_rules_of_its_ctype_or_is_refused() {
    let shared = shared::Database::create().await;
    let client = bank::connect(&shared.url(0)).await.unwrap();
    let refused = [
        "CREATE COLLATION c1 (lc_collate = 'en_US.UTF-8', lc_ctype = 'C')",
        "CREATE COLLATION c1 (lc_collate = 'C', lc_ctype = 'tr_TR.UTF-8')",
    ];
    assert_refused(&client, &refused).await;
    let create = "CREATE COLLATION c1 (lc_collate = 'C', lc_ctype = 'en_US.UTF-8');
        CREATE COLLATION c2 (lc_collate = 'C.UTF-8', lc_ctype = 'POSIX');
        CREATE COLLATION c3 (lc_collate = 'de_DE.UTF-8', lc_ctype = 'en_US.UTF-8')";
    client.batch_execute(create).await.unwrap();
    let probe = "SELECT (SELECT lower('É' COLLATE c1)) || (SELECT lower('É' COLLATE c2))";
    assert_eq!(client.query_one(probe, &[]).await.unwrap().get::<_, &str>(0), "éÉ");
}

#[tokio::test]
async fn citext_needs_the_case_rules_of_unicode() {
    let shared = shared::Database::create().await;
    let statements = [
        "CREATE EXTENSION citext",
        "CREATE TABLE u (c citext)",
        "ALTER TABLE t ADD c citext[]",
        "ALTER TABLE t ALTER n TYPE citext",
    ];
    let url = database(&shared.url(0), "refused_citext", "LOCALE 'C'").await;
    let client = bank::connect(&url).await.unwrap();
    client.batch_execute("CREATE TABLE t (n text)").await.unwrap();
    assert_refused(&client, &statements).await;
    client.batch_execute("SET check_function_bodies = off").await.unwrap();
    client.batch_execute(statements[0]).await.unwrap();
    client.batch_execute("RESET check_function_bodies").await.unwrap();
    for sql in &statements[1..] {
        client.batch_execute(sql).await.expect(sql);
    }
}
