//! The `quorate` command: reads the command line and wires the parts together.

mod admin;
mod args;
mod bundle;
mod cert;
mod clock;
mod config;
mod demo;
mod drill;
mod export;
mod init;
mod logging;
mod manual;
mod memory;
mod migrate;
mod output;
mod private_folder;
mod process;
mod recover;
mod release;
mod serving;
mod sizes;
mod start;
mod traces;

use std::process::ExitCode;

use clap::Parser;
use quorate_allocator as _;
use quorate_benches::verify::VerifyArgs;
use quorate_benches::{BenchError, Report};
use quorate_shard::node::OpenError;
use quorate_txn::long_leases;

use args::{BenchArgs, CertAction, CertCommand, Cli, Command, Workload};
use serving::ServeError;

/// Exit code of a command that could not do what it was asked to.
const FAILED: u8 = 1;
/// Exit code of wrong settings, and of a verification that could not be carried out.
const USAGE: u8 = 2;

/// Stack of a thread that plans statements: an expression as deep as the parser lets through needs
/// more than the usual 2 MiB. What is not used costs address space only.
const STACK_BYTES: usize = 16 << 20;
/// The stack that a recursive function leaves for what it calls before it continues on a new one.
/// The deepest plan must fit, since operators call each other without a check.
const STACK_RESERVE_BYTES: usize = 6 << 20;

fn main() -> ExitCode {
    let cli = Cli::parse();
    if matches!(cli.command, Command::Migrate(_))
        && let Err(error) = migrate::hide_passwords()
    {
        eprintln!("quorate: cannot take the passwords off the command line: {error}");
        return ExitCode::from(USAGE);
    }
    // Wrong settings are reported when the node is started.
    let node = match &cli.command {
        Command::Start(args) => config::StartConfig::settle((**args).clone()).ok(),
        _ => None,
    };
    let (filter, format) = node.as_ref().map(|node| node.log.clone()).unwrap_or_default();
    let format = cli.log_format.or(format).unwrap_or_default();
    if std::env::var_os(long_leases::VARIABLE).is_some() {
        long_leases::switch_on();
    }
    process::raise_file_limit();
    recursive::set_minimum_stack_size(STACK_RESERVE_BYTES);
    recursive::set_stack_allocation_size(STACK_BYTES);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = match builder.thread_stack_size(STACK_BYTES).enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("quorate: {e}");
            return ExitCode::from(FAILED);
        }
    };
    let (filter, traces) = (cli.log.or(filter), node.and_then(|node| node.traces));
    if let Err(why) =
        runtime.block_on(async { logging::start(filter.as_deref(), format, traces.as_ref()) })
    {
        eprintln!("quorate: {why}");
        return ExitCode::from(USAGE);
    }
    let code = runtime.block_on(run(cli.command));
    traces::flush();
    runtime.shutdown_background();
    if let Some(error) = output::failure() {
        eprintln!("quorate: cannot write to standard output: {error}");
        return ExitCode::from(code.max(FAILED));
    }
    ExitCode::from(code)
}

async fn run(command: Command) -> u8 {
    let result: Result<u8, (u8, String)> = match command {
        Command::Demo(args) => demo::run(args).await.map_err(|e| (exit_code(&e), e.to_string())),
        Command::Drill(args) => drill::run(args).await.map_err(|e| (FAILED, e.to_string())),
        Command::Migrate(args) => migrate::run(*args).await.map_err(|e| (USAGE, e.to_string())),
        Command::Start(args) => match config::StartConfig::settle(*args) {
            Ok(config) => {
                start::run(config).await.map(|()| 0).map_err(|e| (exit_code(&e), e.to_string()))
            }
            Err(e) => Err((USAGE, e.to_string())),
        },
        Command::Init(args) => {
            init::run(&args).await.map(|()| 0).map_err(|e| (FAILED, e.to_string()))
        }
        Command::Sql(options) => {
            quorate_cli::shell::run(options).await.map_err(|e| (e.exit_code(), e.to_string()))
        }
        Command::Cert(CertCommand { command: CertAction::Create(args) }) => {
            cert::create(&args).map(|()| 0).map_err(|e| (FAILED, e.to_string()))
        }
        Command::Admin(args) => admin::run(args).await.map_err(|e| (FAILED, e.to_string())),
        Command::Bench(args) => bench(args).await.map_err(|e| (FAILED, e.to_string())),
        Command::Verify(args) => verify(*args).await.map_err(|e| (USAGE, e.to_string())),
        Command::Version => {
            let (oldest, newest) = (quorate_proto::OLDEST_FORMAT, quorate_proto::NEWEST_FORMAT);
            output::say!("quorate {}", release::VERSION);
            output::say!("storage formats: {oldest} to {newest}");
            Ok(0)
        }
        Command::Completions { shell } => {
            manual::print_completions(shell);
            Ok(0)
        }
        Command::Manual { folder } => {
            manual::write_pages(&folder).map(|()| 0).map_err(|e| (FAILED, e.to_string()))
        }
    };
    result.unwrap_or_else(|(code, message)| {
        eprintln!("quorate: {message}");
        code
    })
}

/// A setting may also turn out to be wrong when it is compared with the cluster's.
fn exit_code(error: &ServeError) -> u8 {
    match error {
        ServeError::Open(
            OpenError::OtherClockOffset { .. }
            | OpenError::ClockOffset(_)
            | OpenError::FormatPassed { .. }
            | OpenError::JumpHeld { .. }
            | OpenError::NeedsCertificates(_),
        )
        | ServeError::Exposed { .. } => USAGE,
        _ => FAILED,
    }
}

/// Runs a verification and prints its verdict; succeeds only if it is clean.
async fn verify(args: VerifyArgs) -> Result<u8, BenchError> {
    let verdict = quorate_benches::verify::run(args).await?;
    output::print(format_args!("{verdict}"));
    Ok(verdict.conclusion().exit_status())
}

/// Runs a workload and prints its report; fails if the data is not consistent afterwards.
async fn bench(args: BenchArgs) -> Result<u8, BenchError> {
    let report: Report = match args.workload {
        Workload::Tpcc(args) => quorate_benches::tpcc::run(*args).await?,
        Workload::Kv(args) => quorate_benches::kv::run(args).await?,
        Workload::Tpcb(args) => quorate_benches::tpcb::run(args).await?,
        Workload::Vector(args) => {
            output::print(format_args!("{}", quorate_benches::vector::run(args).await?));
            return Ok(0);
        }
        Workload::Tpch(args) => {
            let report = quorate_benches::tpch::run(args).await?;
            output::print(format_args!("{report}"));
            return Ok(if report.is_consistent() { 0 } else { FAILED });
        }
    };
    output::print(format_args!("{report}"));
    Ok(if report.is_consistent() { 0 } else { FAILED })
}
