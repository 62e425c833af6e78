//! Consistency checks on three nodes whose files were changed while they were stopped.

use quorate_shard::engine::{Batch, Cf, Engine as _, RocksConfig, RocksEngine};
use quorate_tests::cluster::Cluster;
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit};
use quorate_txn::keys::table_and_index;

use crate::groups::{PATIENCE, SHOP, refusal, text};

const PEOPLE: &str = "
    CREATE TABLE team (id int PRIMARY KEY, name text);
    CREATE TABLE person (id int PRIMARY KEY, team int REFERENCES team, mail text, bio text,
        tags text[]);
    CREATE UNIQUE INDEX by_mail ON person (lower(mail)) WHERE id > 0;
    CREATE INDEX by_tags ON person USING gin (tags);
    INSERT INTO team VALUES (1, 'one'), (9, 'ninth team');
    INSERT INTO person VALUES (0, 9);
    INSERT INTO person SELECT g, 1, 'M' || g, 'bio ' || g || '.', ARRAY['a', 'b' || g]
        FROM generate_series(1, 2500) g";

fn contains(bytes: &[u8], words: &str) -> bool {
    bytes.windows(words.len()).any(|window| window == words.as_bytes())
}

/// Changes the one current row of a table or index that contains some words, in a stopped node.
fn damage(cluster: &Cluster, node: usize, words: &str, change: fn(&mut Batch, &[u8], &[u8])) {
    let folder = cluster.data_dir(node).join("rows");
    let engine = RocksEngine::open(&folder, RocksConfig::default()).expect("the node is stopped");
    let (snapshot, mut batch, mut count) = (engine.snapshot(), Batch::new(), 0);
    let mut rows = snapshot.iter(Cf::Latest, &[], &[]);
    rows.seek_first();
    rows.take_while(false, &mut |key, value| {
        if table_and_index(key).is_some() && (contains(key, words) || contains(value, words)) {
            change(&mut batch, key, value);
            count += 1;
        }
        true
    });
    assert_eq!(count, 1, "{words}");
    engine.write(&batch).and_then(|()| engine.flush()).expect("the change is stored");
}

fn remove(batch: &mut Batch, key: &[u8], _value: &[u8]) {
    batch.delete(Cf::Latest, key);
}

fn change_bio(batch: &mut Batch, key: &[u8], value: &[u8]) {
    let mut value = value.to_vec();
    let at = value.windows(4).position(|window| window == b"bio ").expect("the row has it");
    value[at] = b'B';
    batch.put(Cf::Latest, key, &value);
}

/// The last line and the exit status of `quorate admin check`.
fn admin_check(cluster: &Cluster, words: &[&str]) -> (String, Option<i32>) {
    let mut command = std::process::Command::new(quorate_tests::cluster::binary());
    command.args(["admin", "--rpc-addr", cluster.rpc_addr(0), "check"]).args(words);
    let output = command.output().expect("quorate can be run");
    let said = String::from_utf8_lossy(&output.stdout);
    (said.lines().last().unwrap_or_default().to_owned(), output.status.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planted_differences_are_found_with_their_keys_and_repaired() {
    let _permit = permit::busy().await;
    let mut cluster = Cluster::three().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, PEOPLE).await;
    text(&client, SHOP).await;
    text(&client, "ALTER TABLE person SPLIT AT VALUES (1), (2400)").await;
    assert_eq!(text(&client, "CHECK CLUSTER").await, "");
    for node in 0..3 {
        assert!(cluster.terminate(node).success());
        for words in ["m1234", "bio 77.", "ninth team"] {
            damage(&cluster, node, words, remove);
        }
    }
    damage(&cluster, 1, "bio 2345.", change_bio);
    cluster.restart_together(&[0, 1, 2]);
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let range = text(&client, "SHOW LEADER FROM TABLE person FOR VALUES (2345)").await;
    let range = range.split('|').next().expect("a range");
    let found = text(&client, "CHECK TABLE person").await;
    let (of_tags, others): (Vec<_>, Vec<_>) =
        found.lines().partition(|line| line.contains("by_tags"));
    let expected = [
        &format!("person|person_pkey|{range}|2|(id)=(2345)|the replica differs from the majority"),
        "person|by_mail|||(lower(mail))=(m1234)|row (id)=(1234) has no entry",
        "person|by_mail|||(lower(mail))=(m77)|the entry for row (id)=(77) is stale",
        "person|person_team_fkey|||(team)=(9)|table \"team\" has no such key",
    ];
    assert_eq!((others, of_tags.len()), (expected.to_vec(), 2), "{found}");

    let summary = "The check has found damage. Differences: 6.".to_owned();
    assert_eq!(admin_check(&cluster, &["table", "person"]), (summary.clone(), Some(0)));
    assert_eq!(admin_check(&cluster, &["--strict", "table", "person"]), (summary, Some(1)));

    text(&client, "ALTER SYSTEM SET quorate.check_interval = '1s'").await;
    wait_until_async("a scheduled check fails", PATIENCE, async || {
        text(&client, "SHOW JOBS").await.contains("differences: 6, parts not checked: 0")
    })
    .await;
    text(&client, "ALTER SYSTEM SET quorate.check_interval = 0").await;
    assert!(!cluster.said(0).contains("m1234"), "keys are not logged");

    let replace = |node| format!("ALTER RANGE {range} REPLACE REPLICA ON NODE {node}");
    assert_eq!(refusal(&client, &replace(4)).await, "42704");
    text(&client, &format!("ALTER RANGE {range} TRANSFER LEADER TO 2")).await;
    for repair in [&replace(2), "REINDEX TABLE person", "INSERT INTO team VALUES (9)"] {
        text(&client, repair).await;
    }
    assert_eq!(text(&client, "CHECK CLUSTER").await, "");
    assert_eq!(text(&client, "SELECT bio FROM person WHERE id = 2345").await, "bio 2345.");
    assert_eq!(admin_check(&cluster, &["--strict", "cluster"]).1, Some(0));

    cluster.kill(2);
    let summary = "The check is incomplete. Parts not checked: 1.".to_owned();
    assert_eq!(admin_check(&cluster, &["--strict", "replicas"]), (summary, Some(1)));
    let found = text(&client, "CHECK REPLICAS").await;
    assert!(found.contains("|3||not checked") && found.lines().count() == 1, "{found}");
    text(&client, "CREATE ROLE guest; SET ROLE guest").await;
    assert_eq!(refusal(&client, "CHECK REPLICAS").await, "42501");
}
