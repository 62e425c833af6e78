//! The detail of a conflict shows a role only the keys and the statements that it may read.

use quorate_tests::bank;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::groups::text;

/// A session at a node that has logged in as a role.
pub async fn login(database: &Database, node: usize, role: &str) -> Client {
    let url = database.url(node);
    let (_, server) = url.rsplit_once('@').expect("it names a user");
    bank::connect(&format!("postgres://{role}@{server}")).await.expect("it answers")
}

async fn detail(client: &Client, sql: &str, state: &str) -> String {
    let error = client.batch_execute(sql).await.expect_err(sql);
    let error = error.as_db_error().expect("the server's");
    assert_eq!(error.code().code(), state, "{error:?}");
    text(client, "ROLLBACK").await;
    error.detail().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_is_shown_without_values_and_only_as_in_pg_stat_activity() {
    let database = Database::create().await;
    let admin = login(&database, 0, "quorate").await;
    let made = "CREATE ROLE cashier LOGIN; CREATE ROLE teller LOGIN;
        CREATE ROLE overseer LOGIN IN ROLE pg_read_all_stats;
        CREATE TABLE card (number text); GRANT ALL ON card TO cashier;
        CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0);
        GRANT ALL ON counter TO PUBLIC";
    text(&admin, made).await;
    let cashier = login(&database, 0, "cashier").await;
    let count = "UPDATE counter /* secret */ SET n = n + 4111";
    // The text that describes a long statement ends inside this value.
    let pay = format!("INSERT INTO card VALUES ('{}')", "secret ".repeat(2_000));
    for (role, sees) in [("teller", false), ("cashier", true), ("overseer", true)] {
        let reader = login(&database, 0, role).await;
        text(&cashier, &format!("BEGIN; {count}; {pay}")).await;
        let busy = detail(&reader, "SELECT FROM counter FOR UPDATE NOWAIT", "55P03").await;
        text(&reader, "BEGIN; TABLE counter").await;
        text(&cashier, "COMMIT").await;
        let lost = detail(&reader, "UPDATE counter SET n = 0", "40001").await;
        for (detail, statement) in [(busy, "UPDATE counter SET n = n + $1"), (lost, "INTO card")] {
            assert!(detail.contains("Key (id)=(1)") && detail.contains("of node 1"), "{detail}");
            assert!(!detail.contains("secret") && !detail.contains("4111"), "{role}: {detail}");
            assert_eq!(detail.contains(statement), sees, "{role}: {detail}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_key_of_a_conflict_needs_its_own_rights() {
    let database = Database::create().await;
    let admin = login(&database, 0, "quorate").await;
    let made = "CREATE ROLE nurse LOGIN;
        CREATE TABLE patient (name text PRIMARY KEY, n int); INSERT INTO patient VALUES ('Ann', 0);
        CREATE POLICY few ON patient USING (n < 0);
        CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0);
        GRANT ALL ON counter TO nurse";
    text(&admin, made).await;
    let nurse = login(&database, 0, "nurse").await;
    for (change, sees) in [
        ("GRANT SELECT (n) ON patient TO nurse", false),
        ("GRANT SELECT (name) ON patient TO nurse", true),
        ("GRANT SELECT ON patient TO nurse; ALTER TABLE patient ENABLE ROW LEVEL SECURITY", false),
    ] {
        text(&admin, change).await;
        text(&nurse, "SET quorate.repeat_transactions = off").await;
        text(&nurse, "BEGIN; SELECT n FROM patient").await;
        text(&admin, "UPDATE patient SET n = n + 1; UPDATE counter SET n = n + 1").await;
        let detail = detail(&nurse, "UPDATE counter SET n = 0", "40001").await;
        assert!(detail.contains("Key (id)=(1)") && detail.contains("\"patient\""), "{detail}");
        assert_eq!(detail.contains("Ann"), sees, "{change}: {detail}");
    }
}
