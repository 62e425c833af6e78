//! A generator of tables and statements that sends PostgreSQL and Quorate the same SQL, and reports
//! the smallest statement in which their answers differ (`docs/internals/compare.md`).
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
//! [`scenarios`] adds foreign keys, modifiers, volatile calls, time zones and the batch engine.
//! [`rights`] adds roles, owners and stored expressions, and [`objects`] every kind of definition.
//! [`catalog`] compares the system tables, and [`sessions`] what a transaction leaves behind.

pub mod answer;
pub mod catalog;
pub mod collations;
pub mod definitions;
pub mod example;
mod grammar;
pub mod maker;
pub mod more_types;
pub mod objects;
pub mod options;
pub mod pair;
pub mod paths;
pub mod query;
pub mod report;
pub mod rights;
pub mod run;
pub mod scenarios;
pub mod schema;
pub mod session;
pub mod sessions;
pub mod shrink;
pub mod templates;
pub mod tree;
pub mod types;
pub mod values;
pub mod verdict;
pub mod write;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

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
    let found = match (options.paths, options.rights, options.catalog, options.scenarios) {
        (Some(rounds), ..) => Some(compare_paths(&options, seed, rounds)),
        (_, Some(rounds), ..) => Some(compare_rights(&options, seed, rounds)),
        (.., Some(rounds), _) => Some(compare_catalog(&options, seed, rounds)),
        (.., Some(rounds)) => Some(compare_scenarios(&options, seed, rounds)),
        _ => options.sessions.map(|rounds| compare_sessions(&options, seed, rounds)),
    };
    if let Some(found) = found {
        return match found {
            Ok(found) => {
                found.differences.iter().for_each(|difference| println!("{difference}\n"));
                let count = found.differences.len();
                print!("seed {seed}, {} statements, {count} differ", found.statements);
                if options.paths.is_some() {
                    print!(", {} of {} paths", found.covered.len(), paths::PATHS.len());
                }
                println!();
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
            let count = match options.harmful {
                true => report.count_of(&verdict::Kind::HARMFUL),
                false => report.differences().0,
            };
            ExitCode::from(u8::from(count > 0))
        }
        Err(error) => {
            eprintln!("it could not be carried out: {error}");
            ExitCode::from(2)
        }
    }
}

/// A random seed.
fn fresh_seed() -> u64 {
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

/// The URLs of Quorate and PostgreSQL, with the servers that were started for them.
type Servers = ([Url; 2], Option<Demo>, Option<Postgres>);

fn servers(options: &Options) -> io::Result<Servers> {
    let postgres = match options.postgres {
        Some(_) => None,
        None => Some(Postgres::start()?.ok_or_else(|| io::Error::other("no PostgreSQL"))?),
    };
    let demo = options.url.is_none().then(|| Demo::start(&[])).transpose()?;
    let theirs = options.postgres.clone().or(postgres.as_ref().map(Postgres::url));
    let ours = options.url.clone().or(demo.as_ref().map(|demo| demo.url().to_owned()));
    let [ours, theirs] = [ours, theirs].map(|url| Url::parse(&url.expect("given or started")));
    Ok(([ours?, theirs?], demo, postgres))
}

fn compare_rights(options: &Options, seed: u64, rounds: u64) -> io::Result<paths::Findings> {
    let (urls, _demo, _postgres) = servers(options)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(rights::compare(urls.each_ref(), seed, options.round..options.round + rounds))
}

fn compare_sessions(options: &Options, seed: u64, rounds: u64) -> io::Result<paths::Findings> {
    let (urls, _demo, _postgres) = servers(options)?;
    let rounds = options.round..options.round + rounds;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(sessions::compare(urls.each_ref(), seed, rounds))
}

fn compare_catalog(options: &Options, seed: u64, rounds: u64) -> io::Result<paths::Findings> {
    let (urls, _demo, _postgres) = servers(options)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(catalog::compare(urls.each_ref(), seed, options.round..options.round + rounds))
}

fn compare_scenarios(options: &Options, seed: u64, rounds: u64) -> io::Result<paths::Findings> {
    let (urls, _demo, _postgres) = servers(options)?;
    let setup = scenarios::Setup {
        seed,
        rounds: options.round..options.round + rounds,
        statements: 2_000,
        slow_from: Some(Duration::from_secs(2)),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(scenarios::compare(urls.each_ref(), &setup))
}

fn compare(options: &Options, seed: u64) -> io::Result<Report> {
    let ([ours, theirs], _demo, _postgres) = servers(options)?;
    let setup = Setup {
        seed,
        first_round: options.round,
        time: options.time,
        statements_max: options.count,
        jobs: options.jobs,
        harmful_only: options.harmful,
        theirs,
        ours,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(run::run(setup))?;
    if let Some(path) = &options.out {
        std::fs::write(path, report.scripts())?;
    }
    Ok(report)
}
