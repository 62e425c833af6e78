//! The queries of TPC-H give PostgreSQL's answers, from rows and from the column cache.

use std::process::Command;

use quorate_tests::cluster::{self, Demo};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;

#[tokio::test]
async fn tpch_has_the_answers_of_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let bench = |more: &[&str]| {
        let mut command = Command::new(cluster::binary());
        command.args(["bench", "tpch", "--url", demo.url()]).args(more);
        let output = command.output().expect("quorate can be run");
        let said = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&said).into_owned())
    };
    let (is_clean, said) = bench(&["--versus", &server.url(), "-s", "0.01", "--rounds", "2"]);
    assert!(is_clean && said.contains("22 of 22 queries ran with equal answers"), "{said}");

    let (is_clean, said) = bench(&["--no-load", "-s", "1"]);
    assert!(!is_clean && said.contains("the tables have scale 0.01"), "{said}");
    let client = quorate_tests::bank::connect(demo.url()).await.expect("it answers");
    let change = "UPDATE tpch.lineitem SET l_quantity = 99 WHERE l_orderkey = 1";
    client.batch_execute(change).await.expect("it runs");
    let (is_clean, said) =
        bench(&["--versus", &server.url(), "--no-load", "-s", "0.01", "--queries", "1"]);
    assert!(!is_clean && said.contains("the answers differ"), "{said}");
}
