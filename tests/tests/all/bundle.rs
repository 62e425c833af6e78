//! The bundle for a bug report.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use quorate_tests::cluster::{self, Cluster, Options};
use serde_json::Value;

use crate::groups::{PATIENCE, refusal, text};

/// Every kind of statement that leaves a value or a secret somewhere. All contain `hidden`.
const WITH_VALUES: [&str; 14] = [
    "CREATE DATABASE shop",
    "CREATE TYPE mood AS ENUM ('hidden')",
    "CREATE TABLE t (k text PRIMARY KEY, v text DEFAULT 'hidden' CHECK (v <> 'hidden0'), m mood)",
    "CREATE INDEX partial ON t ((v || 'hidden')) WHERE v > 'hidden'",
    "INSERT INTO t (k) VALUES ('hidden1'), ($$hidden2$$) /* hidden */",
    "ALTER TABLE t SPLIT AT VALUES ('hidden2')",
    "CREATE TABLE b (k text PRIMARY KEY) WITH (shard_key = k, shard_bounds = '{hidden}')",
    "ALTER ROLE quorate SET app.key = hidden",
    "CREATE VIEW w AS SELECT 'hidden' AS one",
    "COMMENT ON TABLE t IS 'hidden'",
    "CREATE ROLE ann LOGIN PASSWORD 'hidden'",
    "ALTER SYSTEM SET application_name = hidden",
    "ALTER SYSTEM SET lock_timeout = '7min'",
    "CREATE SCHEDULE s FOR BACKUP INTO 'file://@/hidden' RECURRING '@yearly'",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_has_the_state_of_the_cluster_and_no_values() {
    let _permit = quorate_tests::permit::busy().await;
    let mut cluster = Cluster::start(Options::replicated(3, 3)).await;
    cluster.wait_until_replicated(PATIENCE).await;
    let client = quorate_tests::bank::connect(&cluster.url(1)).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a folder");
    for statement in WITH_VALUES {
        text(&client, &statement.replace("//@", &format!("//{}", folder.path().display()))).await;
    }
    text(
        &client,
        &format!("SELECT $x$hidden$x$ {}", ", 1".repeat(1_000) + &" ".repeat(8_000) + "+ 1"),
    )
    .await;
    assert_eq!(refusal(&client, "CREATE UNIQUE INDEX ON t (v)").await, "23505");
    text(&client, "BEGIN; UPDATE t SET v = 'hidden3' WHERE k = 'hidden1'").await;
    let write = |cluster: &Cluster, name: &str| {
        let (mut command, path) = (Command::new(cluster::binary()), folder.path().join(name));
        command.args(["admin", "debug", "--rpc-addr", cluster.rpc_addr(0)]).arg(&path);
        command.output().expect("it runs").status.success().then(|| {
            assert_eq!(path.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
            let content = std::fs::read_to_string(path).expect("a file");
            assert!(!content.contains("hidden") && !content.contains("SCRAM"), "{content}");
            serde_json::from_str::<Value>(&content).expect("JSON")
        })
    };
    let bundle = write(&cluster, "whole").expect("it is written");
    for (part, expected) in [
        ("nodes", "up"),
        ("moves", "["),
        ("rates", "["),
        ("jobs", "failed"),
        ("schedules", "@yearly"),
        ("settings", "7min"),
        ("statements", "INSERT INTO t (k) VALUES ($1), ($2)"),
        ("events", "CREATE ROLE"),
        ("sessions", "idle in transaction"),
        ("locks", "held"),
        ("relations", "k text, v text, m mood"),
        ("relations", r#""shop":[]"#),
        ("status", "applied"),
    ] {
        assert!(bundle[part].to_string().contains(expected), "{part}: {}", bundle[part]);
    }
    assert_eq!(write(&cluster, "whole"), None, "no file is replaced");
    cluster.kill(1);
    cluster.kill(2);
    let bundle = write(&cluster, "alone").expect("it needs no majority");
    assert_eq!([0, 1].map(|node| bundle["status"][node]["up"].clone()), [true, false]);
}
