//! The simulator: whole nodes (gateway, shard, Raft, an in-memory engine and log) on one thread, in
//! simulated time, on a network, disks and clocks that misbehave according to a seed. The same seed
//! gives the same trace. `docs/internals/simulator.md` explains how to use it.
//!
//! # The life of a run
//! 1. [`main`] starts a process per seed, without address randomisation and with an empty
//!    environment ([`process`]).
//! 2. The process moves into simulated time ([`system`]), and [`run::run`] brings up the cluster
//!    of a [`scenario`].
//! 3. [`bank`] and [`lists`] run workloads on it, and [`past`] reads historical data. [`faults`]
//!    injects faults into [`net`], [`disk`] and [`clock`].
//! 4. [`watch`] inspects the cluster whenever time is about to pass; [`checks`] define what must
//!    hold.
//! 5. [`trace`] keeps what happened.
//!
//! [`plants`] are injected bugs that the simulator must find.

#![deny(clippy::disallowed_methods)]

pub mod bank;
pub mod bookings;
mod budgets;
pub mod checks;
pub mod client;
pub mod clock;
mod comparisons;
mod connections;
pub mod constraints;
mod counters;
mod disaster;
pub mod disk;
mod drops;
mod exit_codes;
mod families;
pub mod faults;
mod feeds;
mod fills;
mod filter;
mod formats;
mod hoards;
mod jobs;
mod leases;
pub mod lists;
mod loads;
pub mod machine;
pub mod managers;
pub mod migrations;
pub mod moves;
pub mod net;
pub mod options;
mod outages;
mod owners;
pub mod past;
pub mod plants;
mod probes;
pub mod process;
mod readers;
mod references;
mod regions;
mod reports;
pub mod run;
pub mod runtime;
mod scale;
pub mod scenario;
mod scripts;
mod shelf;
mod small_disk;
pub mod streams;
mod subscribers;
pub mod system;
mod tenants;
pub mod trace;
pub mod watch;
mod workloads;

use std::process::ExitCode;
use std::sync::Arc;

pub use exit_codes::{EXIT_BROKEN, EXIT_SIGNAL, EXIT_VIOLATED};
use options::{Options, Task};
use trace::Trace;

/// The binary's main function.
pub fn main(arguments: Vec<String>) -> ExitCode {
    let options = match Options::parse(&arguments) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}\n{}", options::USAGE);
            return exit(EXIT_BROKEN);
        }
    };
    match &options.task {
        Task::Help => {
            println!("{}", options::USAGE);
            exit(0)
        }
        Task::Inside(seed) => exit(inside(*seed, &options)),
        Task::Seeds(seeds) => exit(process::run_all(seeds, &options)),
    }
}

fn exit(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))
}

/// In the process of one seed.
fn inside(seed: u64, options: &Options) -> i32 {
    // First of all: whatever is drawn from the system before is another value in each process.
    system::switch_on(seed);
    let dir = process::dir_of(std::process::id());
    let trace = Arc::new(Trace::new(options.show_trace));
    process::end_at_panic(&trace, seed, options.tail);
    match options.plant {
        Some(plant) => plant.make(),
        None => quorate_txn::injected_bugs::audit(),
    }
    if let Err(why) = process::log(options.log) {
        eprintln!("{why}");
        return EXIT_BROKEN;
    }
    let setup = options.setup(seed);
    let report = match runtime::run(run::run(setup, &dir, &trace)) {
        Ok(report) => report,
        Err(error) => {
            eprintln!("no runtime: {error}");
            return EXIT_BROKEN;
        }
    };
    process::print_report(seed, &report, &trace, options);
    match trace.violated() {
        Some(why) => {
            process::print_violation(&trace, seed, &why, options.tail);
            EXIT_VIOLATED
        }
        None if !process::alone() => {
            eprintln!("a thread was started: the seed does not fix the order of events");
            EXIT_BROKEN
        }
        None => 0,
    }
}
