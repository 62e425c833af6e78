//! Two of three nodes are lost for good (rule U1).

use std::path::Path;

use quorate_tests::cluster::{Cluster, Options, START_LIMIT, binary};
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit};

use crate::groups::{PATIENCE, SHOP, text};

/// Runs `quorate admin`, and returns whether it succeeded and what it printed.
pub async fn admin(arguments: &[&str]) -> (bool, String) {
    let mut command = tokio::process::Command::new(binary());
    let output = command.arg("admin").args(arguments).output().await.expect("it starts");
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

fn path(path: &Path) -> &str {
    path.to_str().expect("temporary folders have plain names")
}

/// Inserts rows until the cluster fails.
async fn write_on(url: String) {
    let client = bank::connect(&url).await.expect("it answers");
    while client.batch_execute("INSERT INTO note (body) VALUES ('n')").await.is_ok() {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_three_nodes_is_exported_and_recovered() {
    let _permit = permit::heavy().await;
    let (mut cluster, files) = (Cluster::three().await, tempfile::tempdir().expect("a folder"));
    let (backups, export) = (files.path().join("backups"), files.path().join("export"));
    let backup = format!("BACKUP INTO LATEST IN 'file://{}'", path(&backups));
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, SHOP).await;
    text(&client, "CREATE TABLE note (id serial PRIMARY KEY, body text)").await;
    text(&client, "ALTER TABLE note SPLIT AT VALUES (1)").await;
    text(&client, &backup).await;
    let rpc = cluster.rpc_addr(0).to_owned();
    let recover =
        async |more: &[&str]| admin(&[&["recover", "--rpc-addr", &rpc], more].concat()).await;
    assert!(recover(&[]).await.1.contains("Every range has a majority"));
    let writers = [1, 2].map(|node| tokio::spawn(write_on(cluster.url(node))));
    let count = async || text(&client, "SELECT count(*) > 300 FROM note").await == "t";
    wait_until_async("rows are written", PATIENCE, count).await;
    // What a follower has applied is known from the outside only by its index.
    let seen = text(&client, "SELECT string_agg(id::text, ',') FROM note").await;
    let applied = async |node| {
        let ranges = cluster.status(node).await.expect("it answers").ranges;
        ranges.iter().map(|range| range.applied).collect::<Vec<_>>()
    };
    let others = [applied(1).await, applied(2).await];
    wait_until_async("the survivor has applied those rows", PATIENCE, async || {
        let here = applied(0).await;
        others.iter().all(|there| here.iter().zip(there).all(|(here, there)| here >= there))
    })
    .await;
    let before_the_loss = text(&client, "SELECT now()").await;
    cluster.kill(1);
    cluster.kill(2);
    futures::future::join_all(writers).await;
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("the folder is there");

    wait_until_async("the leases are over", PATIENCE, async || {
        let (_, nodes) = admin(&["show", "nodes", "--rpc-addr", &rpc]).await;
        nodes.contains("may be stale") && nodes.matches("silent").count() == 2
    })
    .await;
    assert!(text(&client, "SHOW RANGES FROM TABLE note").await.contains("note (id)=(1)"));
    let (folder, url) = (cluster.data_dir(0), format!("file://{}", path(&export)));
    let exporting = ["export", "--data-dir", path(&folder), &url];
    assert!(admin(&exporting).await.1.contains("in use by another process"));
    cluster.kill(0);
    let (is_done, said) = admin(&exporting).await;
    assert!(is_done, "{said}");
    cluster.restart(0);

    let (_, plan) = recover(&[]).await;
    assert!(plan.contains("--lost 2,3") && plan.contains("may be lost"), "{plan}");
    for (lost, why) in [("2", "node 3 does not answer"), ("1,2,3", "node 1 answers")] {
        let (is_done, said) = recover(&["--lost", lost]).await;
        assert!(!is_done && said.contains(why), "{said}");
    }
    let (is_done, said) = recover(&["--lost", "2,3"]).await;
    assert!(is_done && said.contains("(0 rows)"), "{said}");
    cluster.restart_failing(2, "was declared lost").await;
    cluster.add_node(&Options::default());
    let last = cluster.add_node(&Options::default());
    cluster.wait_until_replicated(START_LIMIT).await;
    let client = bank::connect(&cluster.url(last)).await.expect("it answers");
    let kept = format!("SELECT '{{{seen}}}'::int[] <@ array_agg(id) FROM note");
    assert_eq!(text(&client, &kept).await, "t");
    text(&client, "INSERT INTO note (body) SELECT 'new' FROM generate_series(1, 500)").await;
    assert_eq!(text(&client, "CHECK CLUSTER").await, "");
    text(&client, &backup).await;
    let listed = text(&client, &format!("SHOW BACKUPS FROM 'file://{}'", path(&backups))).await;
    assert_eq!(listed.matches("|full|").count(), 2, "{listed}");
    // No history reaches across the recovery.
    let history = format!("'file://{}/history'", path(files.path()));
    let made = text(&client, &format!("BACKUP INTO {history} WITH revision_history")).await;
    let listed = text(&client, &format!("SHOW BACKUPS FROM {history}")).await;
    assert!(listed.rsplit('|').nth(1) > Some(&before_the_loss), "{made} {listed}");
    let members = async || text(&client, "SHOW NODES").await.lines().count() == 3;
    wait_until_async("the lost nodes have left", PATIENCE, members).await;

    text(&client, "DROP TABLE note").await;
    text(&client, &format!("RESTORE TABLE note FROM '{url}'")).await;
    assert_eq!(text(&client, &kept).await, "t");
}
