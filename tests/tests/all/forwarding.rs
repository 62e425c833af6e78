//! Statements that run at the leader of their shard key (rule G3).

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, refusal, text};

const TABLES: &str = "
    CREATE TABLE wallet (tenant int PRIMARY KEY, balance numeric(8,2) CHECK (balance < 1000))
        WITH (shard_key = tenant, shard_group = shop);
    CREATE TABLE entry (tenant int, id serial, note text, PRIMARY KEY (tenant, id))
        WITH (shard_key = tenant, shard_group = shop);
    INSERT INTO wallet VALUES (7, 0);
    CREATE FUNCTION pay(amount numeric, payer int, how text) RETURNS text LANGUAGE plpgsql AS $$
    BEGIN
        UPDATE wallet SET balance = balance + amount WHERE tenant = payer;
        INSERT INTO entry (tenant, note) VALUES (payer, current_setting('app.note', true));
        BEGIN
            IF how = 'set' THEN PERFORM set_config('app.note', 'changed', false); END IF;
            IF how = 'currval' THEN RETURN currval('other'); END IF;
        EXCEPTION WHEN OTHERS OR query_canceled THEN RETURN 'caught';
        END;
        RETURN concat_ws(' ', current_user, timestamptz '2024-01-01 00:00+00', pg_backend_pid());
    END $$;
    CREATE SEQUENCE other;
    CREATE ROLE clerk;
    GRANT ALL ON wallet, entry, entry_id_seq TO clerk";

/// A client at node 1, whose tenant 7 is led by node 3.
async fn open() -> (Cluster, Client) {
    let cluster = Cluster::three().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, TABLES).await;
    text(&client, "ALTER TABLE wallet ISOLATE VALUES (7) TO NODE 3").await;
    (cluster, client)
}

async fn was_forwarded(client: &Client) -> bool {
    text(client, "SHOW LAST TRANSACTION").await.contains("forwarded to node")
}

/// Repeats a statement until it is forwarded, and returns its rows.
async fn forwarded(client: &Client, sql: &str) -> String {
    let mut rows = String::new();
    wait_until_async("the statement is forwarded", PATIENCE, async || {
        // The leadership would follow the executions that stay.
        text(client, "ALTER TABLE wallet ISOLATE VALUES (7) TO NODE 3").await;
        for _ in 0..10 {
            rows = text(client, sql).await;
            if was_forwarded(client).await {
                return true;
            }
        }
        false
    })
    .await;
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_statement_behaves_as_in_its_own_session() {
    let _permit = permit::busy().await;
    let (_cluster, client) = open().await;
    let pid = text(&client, "SELECT pg_backend_pid()").await;
    text(&client, "SET TIME ZONE 'Asia/Tokyo'; SET app.note = 'first'").await;
    let answer = forwarded(&client, "SELECT pay(0, 7, 'plain')").await;
    assert_eq!(answer, format!("quorate 2024-01-01 09:00:00+09 {pid}"));
    let note = "SELECT note FROM entry WHERE tenant = 7 AND id = lastval()";
    assert_eq!(text(&client, note).await, "first");

    text(&client, "SET ROLE clerk").await;
    assert!(text(&client, "SELECT pay(0, 7, 'plain')").await.starts_with("clerk "));
    text(&client, "RESET ROLE").await;
    assert_eq!(refusal(&client, "SELECT pay(1000, 7, 'plain')").await, "23514");
    text(&client, "SELECT setval('other', 41)").await;
    assert_eq!(text(&client, "SELECT pay(1, 7, 'currval')").await, "41");
    forwarded(&client, "SELECT pay(0, 7, 'plain')").await;
    assert!(text(&client, "SELECT pay(1, 7, 'set')").await.starts_with("quorate "));
    assert_eq!(text(&client, "SHOW app.note; TABLE wallet").await, "changed\n7|2.00");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepared_statement_is_forwarded_and_waits_in_its_own_session() {
    let _permit = permit::busy().await;
    let (cluster, client) = open().await;
    let sql = "UPDATE wallet SET balance = balance + $1::int WHERE tenant = $2 \
               RETURNING balance::float8, interval '1 day 2 s'::text";
    let (update, mut count) = (client.prepare(sql).await.expect("it is prepared"), 0.0);
    wait_until_async("the statement is forwarded", PATIENCE, async || {
        let row = client.query_one(&update, &[&1, &7]).await.expect("it runs");
        count += 1.0;
        assert_eq!((row.get(0), row.get(1)), (count, "1 day 00:00:02"));
        was_forwarded(&client).await
    })
    .await;

    let holder = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&holder, "BEGIN; SELECT FROM wallet FOR UPDATE").await;
    let cancel = async {
        let waiter = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                      WHERE wait_event_type = 'Lock'";
        wait_until_async("it waits", PATIENCE, async || text(&holder, waiter).await == "t").await;
    };
    let (waited, ()) = tokio::join!(client.execute(&update, &[&1, &7]), cancel);
    assert_eq!(sqlstate(&waited.expect_err("it is canceled")), "57014");
    assert_eq!(text(&holder, "COMMIT; SELECT balance::int FROM wallet").await, count.to_string());
}
