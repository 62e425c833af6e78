//! `quorate migrate`: moves a PostgreSQL database here, and back.
//!
//! * `check` replays the source's `dump` and its `globals` in a temporary cluster.
//! * `copy` and `follow` create the `schema`, and bring the rows; `verify` compares `digests`.
//! * `definitions` compares the schemas of both sides.
//! * `switch` closes one side with a `fence`, and turns the `link` round.
//!
//! The `state` is in the new database, and every step can be repeated. So after the loss of a node,
//! a command simply begins again.

mod args;
mod check;
mod copy;
mod definitions;
mod digests;
mod dump;
mod error;
mod fence;
mod follow;
mod globals;
mod inventory;
mod left_out;
mod link;
mod progress;
mod schema;
mod servers;
mod spelling;
mod state;
mod switch;
mod verify;
mod waits;

use std::time::Duration;

use args::Command;
pub use args::MigrateArgs;
use error::{MigrateError, Outcome};
use quorate_client::ClientError;
pub use servers::hide_passwords;
use servers::{Session, Side};
use tokio::time::Instant;

use crate::process::stop_signal;

/// The schema of the move's own objects, and the start of their names.
const SCHEMA: &str = "quorate_migrate";
/// A command gives up if it has failed again and again for so long.
const PATIENCE: Duration = Duration::from_secs(120);
/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A command goes on with another node if its own is silent for so long.
const SILENCE: Duration = Duration::from_secs(30);
/// The same while writes may be paused.
const SILENCE_IN_SWITCH: Duration = Duration::from_secs(5);
/// The longest time that an interrupted command takes to resume the subscription.
const CLEANUP_LIMIT: Duration = Duration::from_secs(5);

/// Resumes a subscription that a comparison may have paused.
async fn resume(servers: &args::ServerArgs) -> Outcome {
    match state::Move::find(servers, true).await? {
        Some(mut found) if found.state.phase == state::Phase::Following => {
            found.link().resume().await
        }
        _ => Ok(()),
    }
}

async fn attempt(command: &Command, stopped_at: &mut Option<Instant>) -> Outcome<u8> {
    match command {
        Command::Check { source, offline, json } => check::run(source, !offline, *json).await,
        Command::Copy { servers, tables_only } => copy::run(servers, *tables_only).await,
        Command::Follow { servers, tables_only, accept_schema } => {
            follow::run(servers, *tables_only, *accept_schema).await
        }
        Command::Verify(servers) => verify::run(servers).await,
        Command::Cutover(args) => switch::run(args, Side::Quorate, stopped_at).await,
        Command::Back(args) => switch::run(args, Side::Postgres, stopped_at).await,
        Command::Status(servers) => follow::status(servers).await,
        Command::Finish { servers, without_source: false } => follow::finish(servers).await,
        Command::Finish { servers, without_source: true } => follow::finish_alone(servers).await,
    }
}

/// Returns when a node has failed, or has been silent for some time.
async fn watch(mut node: Session, silence: Duration) -> MigrateError {
    loop {
        match tokio::time::timeout(silence, node.run("SELECT 1")).await {
            Ok(Ok(())) => tokio::time::sleep(RETRY_PAUSE).await,
            Ok(Err(error)) => return error,
            Err(_) => {
                let reason = format!("no answer for {} s", silence.as_secs());
                return node
                    .side()
                    .failed(ClientError::Lost { server: node.wire.server(), reason });
            }
        }
    }
}

/// Makes an attempt through the first node that answers. If that fails or falls silent, the next
/// attempt begins with the node after it.
async fn watched(command: &mut Command, stopped_at: &mut Option<Instant>) -> Outcome<u8> {
    let is_switch = matches!(command, Command::Cutover(_) | Command::Back(_));
    let Some(servers) = command.servers() else { return attempt(command, stopped_at).await };
    let [_, target] = state::servers(servers)?;
    let names = target.target.servers();
    if names.len() == 1 {
        return attempt(command, stopped_at).await;
    }
    let node = target.with_database(quorate_gateway::DATABASE).connect_plainly().await?;
    servers.first_node += names.iter().position(|name| *name == node.wire.server()).unwrap_or(0);
    let error = tokio::select! {
        done = attempt(command, stopped_at) => return done,
        error = watch(node, if is_switch { SILENCE_IN_SWITCH } else { SILENCE }) => error,
    };
    command.servers().into_iter().for_each(|servers| servers.first_node += 1);
    Err(error)
}

async fn attempts(mut command: Command) -> Outcome<u8> {
    let needs_source = !matches!(command, Command::Finish { without_source: true, .. });
    let Some(servers) = command.servers() else { return attempt(&command, &mut None).await };
    // A wrong address or password fails at once.
    let [source, target] = state::servers(servers)?;
    if needs_source {
        source.connect_plainly().await?;
    }
    let node = target.with_database(quorate_gateway::DATABASE).connect_plainly().await?.wire;
    let names = target.target.servers();
    servers.first_node = names.iter().position(|name| *name == node.server()).unwrap_or(0);
    node.close().await;
    let mut failing_since = None;
    let mut stopped_at = None;
    loop {
        let began = Instant::now();
        let error = match Box::pin(watched(&mut command, &mut stopped_at)).await {
            Err(error) if error.may_pass() => error,
            done => return done,
        };
        failing_since.take_if(|_| began.elapsed() > PATIENCE);
        if failing_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            return Err(error);
        }
        eprintln!("{error}; trying again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Runs a phase. Returns 1 if it has found a difference, or something that blocks the move.
///
/// # Errors
/// [`MigrateError`] if the phase could not be completed.
pub async fn run(MigrateArgs { mut phase }: MigrateArgs) -> Outcome<u8> {
    let running = Box::pin(attempts(phase.clone()));
    let source = phase.source().url.clone();
    let result = tokio::select! {
        result = running => result,
        never = waits::explain(&source) => match never {},
        _ = stop_signal() => Err(MigrateError::Interrupted),
    };
    if let Err(MigrateError::Interrupted) = result
        && !matches!(phase, Command::Status(_))
        && let Some(servers) = phase.servers()
        && !matches!(tokio::time::timeout(CLEANUP_LIMIT, resume(servers)).await, Ok(Ok(())))
    {
        eprintln!("The subscription may be paused; `quorate migrate follow` resumes it.");
    }
    if result.is_err() && matches!(phase, Command::Cutover(_) | Command::Back(_)) {
        eprintln!("`quorate migrate status` shows which side takes writes.");
    }
    result
}
