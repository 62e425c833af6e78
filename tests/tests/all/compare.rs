//! Generated statements, run on PostgreSQL and on a demo cluster.

use std::time::Duration;

use quorate_tests::cluster::Demo;
use quorate_tests::generator::run::{Setup, run};
use quorate_tests::generator::verdict::Kind;
use quorate_tests::generator::{catalog, fresh_seed, paths, rights, scenarios};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::Url;

/// Differences that fail the test. Other kinds are only printed, because any run still finds some.
/// The list only grows, in the order of [`Kind`].
const FORBIDDEN: &[Kind] = &[Kind::Broken, Kind::Rows, Kind::Internal];

/// A fixed seed, so that a change that causes a difference fails its own test run.
const SEED: u64 = 18;

/// How long each seed runs.
const TIME: Duration = Duration::from_secs(30);

/// How long a seed may take to reach [`STATEMENTS_MIN`] when it is run again on a slow machine.
const SLOW_TIME: Duration = Duration::from_secs(180);

/// Fewer statements than this have compared nothing.
const STATEMENTS_MIN: usize = 50;

#[tokio::test]
async fn indexes_change_no_answer_on_any_access_path() {
    let _permit = permit::heavy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let url = Url::parse(demo.url()).expect("it is a URL");
    let found = paths::compare([&url, &url], SEED, 0..8, 150).await.expect("it answers");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
    let missed: Vec<_> =
        paths::PATHS.iter().filter(|path| !found.covered.contains(*path)).collect();
    assert!(missed.is_empty(), "no plan had {missed:?}");
}

#[tokio::test]
async fn foreign_keys_modifiers_volatile_calls_and_time_zones_agree_with_postgresql() {
    let _permit = permit::heavy().await;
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
async fn generated_schemas_have_the_catalog_and_the_dump_of_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let urls = [demo.url(), &server.url()].map(|url| Url::parse(url).expect("it is a URL"));
    let found = catalog::compare(urls.each_ref(), SEED, 0..3).await.expect("both servers answer");
    assert!(found.differences.is_empty(), "{}", found.differences.join("\n\n"));
}

#[tokio::test]
async fn generated_statements_are_compared_with_postgresql() {
    let _permit = permit::heavy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let demo = Demo::start(&[]).expect("the demo starts");
    for seed in [SEED, fresh_seed()] {
        println!("seed {seed}");
        let setup = |time, statements_max| Setup {
            seed,
            first_round: 0,
            time,
            statements_max,
            jobs: 3,
            harmful_only: false,
            theirs: Url::parse(&server.url()).expect("it is a URL"),
            ours: Url::parse(demo.url()).expect("it is a URL"),
        };
        let mut report = run(setup(TIME, usize::MAX)).await.expect("both servers answer");
        if report.statements < STATEMENTS_MIN {
            report = run(setup(SLOW_TIME, STATEMENTS_MIN)).await.expect("both servers answer");
        }
        println!("{}seed {seed}, {}", report.overview(), report.summary());
        assert!(report.statements >= STATEMENTS_MIN, "only {}", report.summary());
        // On a busy machine a slow statement looks like a hang, so the findings of a fresh seed are
        // only printed.
        if seed == SEED {
            assert_eq!(report.count_of(FORBIDDEN), 0, "seed {seed}:\n{}", report.scripts());
        }
    }
}
