//! Generated schemas keep their meaning under other settings, in backups and in dumps.
//! `QUORATE_DEFINITION_SEEDS=100..140` runs other seeds.

use std::ops::Range;

use quorate_tests::cluster::Demo;
use quorate_tests::generator::definitions::{AUTHOR, Case, case};
use quorate_tests::postgres::{Postgres, program};
use quorate_tests::shared::Database;
use quorate_tests::{bank, permit};
use tokio_postgres::SimpleQueryMessage;

use crate::dumps::{dump, restore};
use crate::groups::text;

const READERS: [&str; 2] = [
    "SET TimeZone = 'UTC'",
    "SET TimeZone = 'America/Denver'; SET DateStyle = 'German, MDY'; SET search_path = public",
];

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("QUORATE_DEFINITION_SEEDS") else { return 0..4 };
    let (from, to) = text.split_once("..").expect("a range of seeds");
    from.parse().expect("a number")..to.parse().expect("a number")
}

/// The URL of another database of a server.
fn beside(url: &str, database: &str) -> String {
    format!("{}/{database}", url.rsplit_once('/').expect("a URL").0)
}

async fn new_database(url: &str, name: &str) -> String {
    let client = bank::connect(url).await.expect("it answers");
    client.batch_execute(&format!("CREATE DATABASE {name}")).await.expect("it is made");
    beside(url, name)
}

async fn made(url: &str, name: &str, case: &Case) -> String {
    let url = new_database(url, name).await;
    let client = bank::connect(&url).await.expect("it answers");
    client.batch_execute(AUTHOR).await.expect("they are set");
    for statement in &case.statements {
        let done = client.batch_execute(statement).await;
        done.unwrap_or_else(|error| panic!("{url}: {statement}: {error:?}"));
    }
    url
}

/// For each question, its sorted rows or that a check refuses it.
async fn answers(url: &str, settings: &str, case: &Case) -> Vec<Vec<String>> {
    let client = bank::connect(url).await.expect("it answers");
    client.batch_execute(settings).await.expect("they are set");
    let mut all = Vec::new();
    for question in &case.questions {
        let shown = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                Some(format!("{:?}", Vec::from_iter((0..row.len()).map(|at| row.get(at)))))
            }
            _ => None,
        };
        let mut rows = match client.simple_query(&format!("BEGIN; {question}")).await {
            Ok(messages) => messages.iter().filter_map(shown).collect(),
            Err(error) if bank::sqlstate(&error) == "23514" => vec![String::from("refused")],
            Err(error) => panic!("{url}: {question}: {error:?}"),
        };
        client.batch_execute("ROLLBACK").await.expect("it ends");
        rows.sort();
        all.push(rows);
    }
    all
}

async fn check(url: &str, case: &Case, wanted: &[Vec<String>]) {
    for settings in READERS {
        let found = answers(url, settings, case).await;
        for ((question, found), wanted) in case.questions.iter().zip(&found).zip(wanted) {
            let script = case.statements.join(";\n");
            assert_eq!(found, wanted, "{url}\n{AUTHOR};\n{script};\n{settings};\n{question}");
        }
    }
}

pub fn assert_same_dump(second: &str, first: &str, name: &str) {
    for (second, first) in second.lines().zip(first.lines()) {
        assert_eq!(second, first, "{name}");
    }
    assert_eq!(second.lines().count(), first.lines().count(), "{name}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_schemas_keep_their_meaning() {
    let _permit = permit::busy().await;
    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else {
        assert!(std::env::var_os("CI").is_none(), "pg_dump and psql are missing");
        return;
    };
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let [source, copy, target] =
        [(); 3].map(|()| Demo::start(&["--nodes", "1"]).expect("the demo starts"));
    let mut all = Vec::new();
    for seed in seeds() {
        let (name, is_portable) = (format!("seed_{seed}"), seed % 4 != 3);
        let case = case(seed, is_portable);
        let url = made(source.url(), &name, &case).await;
        let first = dump(&pg_dump, &url);
        let copied = new_database(copy.url(), &name).await;
        restore(&psql, &copied, &first);
        assert_same_dump(&dump(&pg_dump, &copied), &first, &name);

        let wanted = answers(&url, AUTHOR, &case).await;
        check(&url, &case, &wanted).await;
        check(&copied, &case, &wanted).await;
        if is_portable {
            check(&made(&server.url(), &name, &case).await, &case, &wanted).await;
            let theirs = new_database(&server.url(), &format!("{name}_dumped")).await;
            restore(&psql, &theirs, &first);
            check(&theirs, &case, &wanted).await;
        }
        all.push((name, case, wanted));
    }

    let folder = tempfile::tempdir().expect("a folder");
    for (demo, verb) in [(&source, "BACKUP INTO"), (&target, "RESTORE FROM")] {
        let client = bank::connect(demo.url()).await.expect("it answers");
        let statement = format!("{verb} 'file://{}'", folder.path().display());
        client.batch_execute(&statement).await.expect(verb);
    }
    for (name, case, wanted) in &all {
        let restored = beside(target.url(), name);
        check(&restored, case, wanted).await;
        let types = |dump: &str| dump.matches("CREATE TYPE").count();
        assert_eq!(types(&dump(&pg_dump, &restored)), 3, "{name}");
    }
}

/// `tests/slt` has the definitions in a transaction block.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn now_in_a_definition_is_the_start_of_the_transaction_that_runs_it() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let in_one_query = "CREATE TABLE listed (at timestamptz DEFAULT 'now');
        INSERT INTO listed DEFAULT VALUES RETURNING at = now()";
    assert_eq!(text(&client, in_one_query).await, "t");

    for (name, begin, end) in [("alone", "", ""), ("in_block", "BEGIN", "COMMIT")] {
        let create = format!("CREATE TABLE {name} (at timestamptz DEFAULT 'now')");
        let parsed = client.prepare(&create).await.expect("it is parsed");
        let between = text(&client, "SELECT now()").await;
        client.batch_execute(begin).await.expect(begin);
        client.execute(&parsed, &[]).await.expect("it runs");
        client.batch_execute(end).await.expect(end);
        let insert = format!("INSERT INTO {name} DEFAULT VALUES RETURNING at >= '{between}'");
        assert_eq!(text(&client, &insert).await, "t", "{name}");
    }
}
