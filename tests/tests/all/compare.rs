//! Generated statements, run on PostgreSQL and on a demo cluster.

use std::time::Duration;

use quorate_tests::cluster::Demo;
use quorate_tests::generator::run::{Setup, run};
use quorate_tests::generator::verdict::Kind;
use quorate_tests::generator::{catalog, paths, rights, scenarios, sessions};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::Url;

/// A fixed seed, so that a change that causes a difference fails its own test run.
const SEED: u64 = 18;

/// The statements that are compared.
const STATEMENTS: usize = 1_500;

#[tokio::test]
async fn indexes_change_no_answer_on_any_access_path() {
    compare_paths(1).await;
}

#[tokio::test]
#[ignore = "slow: make soak runs it"]
async fn the_comparison_of_access_paths_covers_them_all_in_every_layout() {
    let found = compare_paths(8).await;
    let missed: Vec<_> =
        paths::PATHS.iter().filter(|path| !found.covered.contains(*path)).collect();
    assert!(missed.is_empty(), "no plan had {missed:?}");
}

async fn compare_paths(rounds: u64) -> paths::Findings {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = Url::parse(demo.url()).expect("it is a URL");
    let found = paths::compare([&url, &url], SEED, 0..rounds, 150).await.expect("it answers");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
    found
}

#[tokio::test]
async fn foreign_keys_modifiers_volatile_calls_and_time_zones_agree_with_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let urls = [demo.url(), &server.url()].map(|url| Url::parse(url).expect("it is a URL"));
    let setup = scenarios::Setup { seed: SEED, rounds: 0..2, statements: 600, slow_from: None };
    let found = scenarios::compare(urls.each_ref(), &setup).await.expect("both servers answer");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test]
async fn generated_scenarios_about_rights_end_as_on_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let urls = [demo.url(), &server.url()].map(|url| Url::parse(url).expect("it is a URL"));
    let found = rights::compare(urls.each_ref(), SEED, 0..60).await.expect("both servers answer");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test]
async fn generated_sessions_get_the_answers_of_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&[]).expect("the demo starts");
    let urls = [demo.url(), &server.url()].map(|url| Url::parse(url).expect("it is a URL"));
    let known = sessions::compare_cases(urls.each_ref()).await.expect("both answer");
    assert!(known.differences.is_empty(), "{}", known.differences.join("\n\n"));
    let found = sessions::compare(urls.each_ref(), SEED, 0..150).await.expect("both answer");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test]
async fn generated_schemas_have_the_catalog_and_the_dump_of_postgresql() {
    compare_catalogs(0..1).await;
}

#[tokio::test]
#[ignore = "slow: make soak runs it"]
async fn more_generated_schemas_have_the_catalog_and_the_dump_of_postgresql() {
    compare_catalogs(1..3).await;
}

async fn compare_catalogs(rounds: std::ops::Range<u64>) {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let urls = [demo.url(), &server.url()].map(|url| Url::parse(url).expect("it is a URL"));
    let found = catalog::compare(urls.each_ref(), SEED, rounds).await.expect("both servers answer");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test]
async fn generated_statements_are_compared_with_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&[]).expect("the demo starts");
    // One worker and a count of statements, so that every machine compares the same ones.
    let setup = Setup {
        seed: SEED,
        first_round: 0,
        time: Duration::MAX,
        statements_max: STATEMENTS,
        jobs: 1,
        harmful_only: true,
        theirs: Url::parse(&server.url()).expect("it is a URL"),
        ours: Url::parse(demo.url()).expect("it is a URL"),
    };
    let report = run(setup).await.expect("both servers answer");
    println!("{}{}", report.overview(), report.summary());
    assert!(report.statements >= STATEMENTS, "only {}", report.summary());
    assert_eq!(report.count_of(&Kind::HARMFUL), 0, "{}", report.scripts());
}
