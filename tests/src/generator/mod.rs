//! A generator of tables and statements that sends PostgreSQL and Quorate the same SQL, and reports
//! the smallest statement in which their answers differ (`docs/compare.md`).
//!
//! # The life of a difference
//!
//! 1. A worker draws three tables ([`schema`]) and makes them on both servers, on Quorate split
//!    into ranges and with indexes, and once more without either: the twins.
//! 2. It draws statements over them ([`query`], [`write`](mod@write)), whose expressions are put
//!    together from [`templates`] by [`maker`], as [`tree`]s.
//! 3. Both servers are asked many at once ([`session`]), as text, as binary, with parameters, in
//!    transactions, about the tables or their twins ([`pair`]).
//! 4. Two answers are the same, or a refusal, or differ in what PostgreSQL leaves open, or they
//!    differ ([`verdict`]).
//! 5. A difference is shrunk step by step, as long as it persists ([`shrink`]), and then shown on
//!    fresh tables with as few rows as possible ([`example`]).
//! 6. Differences of one cause are counted together ([`report`]).
//!
//! These tables are too small for most plans. So [`paths`] compares a larger one with its twin.

pub mod answer;
pub mod example;
pub mod maker;
pub mod more_types;
pub mod options;
pub mod pair;
pub mod paths;
pub mod query;
pub mod report;
pub mod run;
pub mod schema;
pub mod session;
pub mod shrink;
pub mod templates;
pub mod tree;
pub mod types;
pub mod values;
pub mod verdict;
pub mod write;

use std::io;
use std::process::ExitCode;

use crate::cluster::Demo;
use crate::postgres::Postgres;
use crate::wire::Url;

use options::{Options, USAGE};
use report::Report;
use run::Setup;

/// The binary: 0 if nothing differs, 1 if something does, 2 if it could not be carried out.
pub fn main(args: &[String]) -> ExitCode {
    let options = match Options::parse(args) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if options.help {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let seed = options.seed.unwrap_or_else(fresh_seed);
    println!("seed {seed}");
    if let Some(rounds) = options.paths {
        return match compare_paths(&options, seed, rounds) {
            Ok(found) => {
                found.differences.iter().for_each(|own| println!("{own}\n"));
                let (count, covered, all) =
                    (found.differences.len(), found.covered.len(), paths::PATHS.len());
                println!(
                    "seed {seed}, {} statements, {count} differ, {covered} of {all} paths",
                    found.statements
                );
                ExitCode::from(u8::from(count > 0))
            }
            Err(error) => {
                eprintln!("it could not be carried out: {error}");
                ExitCode::from(2)
            }
        };
    }
    match compare(&options, seed) {
        Ok(report) => {
            print!("{}", report.overview());
            if options.refusals {
                print!("{}", report.refusals());
            }
            println!("seed {seed}, {}", report.summary());
            ExitCode::from(u8::from(report.differences().0 > 0))
        }
        Err(error) => {
            eprintln!("it could not be carried out: {error}");
            ExitCode::from(2)
        }
    }
}

/// A random seed.
pub fn fresh_seed() -> u64 {
    rand::random_range(1..1_000_000_000)
}

fn compare_paths(options: &Options, seed: u64, rounds: u64) -> io::Result<paths::Findings> {
    let demo = options.url.is_none().then(|| Demo::start(&[])).transpose()?;
    let ours = options.url.as_deref().or(demo.as_ref().map(Demo::url)).expect("given or started");
    let urls = [Url::parse(ours)?, Url::parse(options.postgres.as_deref().unwrap_or(ours))?];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(paths::compare(
        urls.each_ref(),
        seed,
        options.round..options.round + rounds,
        1_200,
    ))
}

fn compare(options: &Options, seed: u64) -> io::Result<Report> {
    let postgres = match options.postgres {
        Some(_) => None,
        None => Some(Postgres::start()?.ok_or_else(|| io::Error::other("no PostgreSQL"))?),
    };
    let demo = match options.url {
        Some(_) => None,
        None => Some(Demo::start(&[])?),
    };
    let theirs = options.postgres.clone().or(postgres.as_ref().map(Postgres::url));
    let ours = options.url.clone().or(demo.as_ref().map(|demo| demo.url().to_owned()));
    let setup = Setup {
        seed,
        first_round: options.round,
        time: options.time,
        statements_max: options.count,
        jobs: options.jobs,
        harmful_only: options.harmful,
        theirs: Url::parse(&theirs.expect("given or started"))?,
        ours: Url::parse(&ours.expect("given or started"))?,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(run::run(setup))?;
    if let Some(path) = &options.out {
        std::fs::write(path, report.scripts())?;
    }
    Ok(report)
}
