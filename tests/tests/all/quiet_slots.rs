//! The slot of a connected consumer whose tables are quiet (rule O4).

use std::convert::Infallible;

use bytes::{Buf as _, BufMut as _};
use quorate_tests::permit;
use quorate_tests::wire::{Reply, Url, WireClient, message, put_cstr};

use crate::expiry::wait_for;
use crate::groups::text;
use crate::restoring::start;

/// Streams a slot, and confirms only the positions of the messages that begin with some words.
async fn consume(url: &str, slot: &str, confirmed_words: &str) -> std::io::Result<Infallible> {
    let mut wire = WireClient::open(&Url::parse(url)?).await?;
    let hello = message(0, |body| {
        body.put_i32(3 << 16);
        let fields = ["user", "quorate", "database", "quorate", "replication", "database", ""];
        fields.iter().for_each(|field| put_cstr(body, field));
    });
    wire.send(&hello[1..]).await?;
    wire.until_ready(Reply::default()).await?;
    let command = format!("START_REPLICATION SLOT {slot} LOGICAL 0/0");
    wire.send(&message(b'Q', |body| put_cstr(body, &command))).await?;
    let mut position = 0;
    loop {
        match wire.receive().await? {
            (b'd', data) if data[0] == b'k' => {}
            (b'd', data) if data[25..].starts_with(confirmed_words.as_bytes()) => {
                position = (&data[1..]).get_u64();
            }
            _ => continue,
        }
        let status = message(b'd', |body| {
            body.put_u8(b'r');
            [position, position, position, 0].into_iter().for_each(|at| body.put_u64(at));
            body.put_u8(0);
        });
        wire.send(&status).await?;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_consumer_that_has_confirmed_every_change_keeps_its_slot() {
    let _permit = permit::light().await;
    let (demo, client) = start().await;
    text(&client, "CREATE TABLE t (id int PRIMARY KEY)").await;
    let consumers = [("commits", "COMMIT"), ("rows", "table"), ("stuck", "BEGIN")];
    let mut running = Vec::new();
    for (slot, words) in consumers {
        let create =
            format!("SELECT pg_create_logical_replication_slot('{slot}', 'test_decoding')");
        text(&client, &create).await;
        let url = demo.url().to_owned();
        running.push(tokio::spawn(async move { consume(&url, slot, words).await }));
    }
    text(&client, "INSERT INTO t VALUES (1)").await;
    let inserted = text(&client, "SELECT pg_current_wal_lsn()").await;
    text(&client, "ALTER SYSTEM SET quorate.max_slot_age = '15s'").await;
    let lost = "SELECT slot_name FROM pg_replication_slots WHERE wal_status = 'lost'";
    wait_for(&client, lost, "stuck").await;
    text(&client, "ALTER SYSTEM RESET quorate.max_slot_age").await;

    running.iter().for_each(|consumer| consumer.abort());
    wait_for(&client, "SELECT count(*) FROM pg_replication_slots WHERE active", "0").await;
    // A subscriber would refuse a slot that is ahead of it.
    let ahead = format!(
        "SELECT count(*) FROM pg_replication_slots
        WHERE confirmed_flush_lsn - '{inserted}'::pg_lsn > 2 ^ 32"
    );
    assert_eq!(text(&client, &ahead).await, "0");
    text(&client, "INSERT INTO t VALUES (2)").await;
    for slot in ["commits", "rows"] {
        let changes = format!(
            "SELECT data FROM pg_logical_slot_get_changes('{slot}', NULL, NULL)
            WHERE data LIKE 'table%'"
        );
        assert_eq!(text(&client, &changes).await, "table public.t: INSERT: id[integer]:2");
    }
}
