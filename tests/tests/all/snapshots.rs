//! Snapshots that a transaction shows or exports.

use std::process::Command;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::postgres::program;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::definitions::assert_same_dump;
use crate::dumps::dump;
use crate::locales::database;

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ";

pub async fn text(client: &Client, sql: &str) -> String {
    client.query_one(sql, &[]).await.expect(sql).get(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_nodes_read_an_exported_snapshot() {
    let shared = Database::create().await;
    let connect = async |node| bank::connect(&shared.url(node)).await.expect("it answers");
    let [exporter, writer, importer] = [connect(0).await, connect(1).await, connect(2).await];
    let run = async |client: &Client, sql: &str| client.batch_execute(sql).await.expect(sql);
    let refusal = async |sql: String| {
        let error = importer.batch_execute(&sql).await.expect_err(&sql);
        run(&importer, "ROLLBACK").await;
        sqlstate(&error).to_owned()
    };
    let total = "SELECT sum(n)::text FROM counter";
    run(&writer, "CREATE TABLE counter (id int PRIMARY KEY, n int)").await;
    run(&writer, "INSERT INTO counter VALUES (1, 1)").await;

    // Without the call, a block that has read nothing would move past the update.
    run(&exporter, &format!("{BEGIN}; SELECT pg_current_snapshot()")).await;
    run(&writer, "UPDATE counter SET n = 2").await;
    assert_eq!(text(&exporter, total).await, "1");

    run(&exporter, &format!("COMMIT; {BEGIN}")).await;
    let name = text(&exporter, "SELECT pg_export_snapshot()").await;
    let import = format!("SET TRANSACTION SNAPSHOT '{name}'");
    run(&writer, "UPDATE counter SET n = 3; INSERT INTO counter VALUES (2, 10)").await;
    run(&importer, &format!("{BEGIN}; {import}")).await;
    assert_eq!(text(&importer, total).await, "2");
    assert_eq!(text(&exporter, total).await, "2");
    assert_eq!(refusal(String::from("DELETE FROM counter")).await, "25006");

    assert_eq!(refusal(format!("{BEGIN}; {total}; {import}")).await, "25001");
    assert_eq!(refusal(format!("BEGIN ISOLATION LEVEL READ COMMITTED; {import}")).await, "0A000");
    for (name, state) in [("x", "22023"), ("FFFFFFFF-00000000-1", "42704")] {
        assert_eq!(refusal(format!("{BEGIN}; SET TRANSACTION SNAPSHOT '{name}'")).await, state);
    }
    run(&exporter, "COMMIT").await;

    let (Some(pg_dump), Some(pg_restore)) = (program("pg_dump"), program("pg_restore")) else {
        return;
    };
    run(&writer, "CREATE TABLE other AS SELECT generate_series(1, 100) AS n").await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let files = folder.path().join("dump");
    let copy = database(&shared.url(0), "copy", "").await;
    let mut dumps = Command::new(&pg_dump);
    dumps.args(["--jobs=2", "--format=directory", "--file"]).arg(&files).arg(shared.url(0));
    let mut restores = Command::new(pg_restore);
    restores.args(["--jobs=2", "--dbname", &copy]).arg(&files);
    for mut command in [dumps, restores] {
        let done = command.output().expect("it starts");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    }
    assert_same_dump(&dump(&pg_dump, &copy), &dump(&pg_dump, &shared.url(0)), "the copy");
}
