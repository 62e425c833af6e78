//! A connection with `replication=database`: its commands, and the `CopyBoth` of a stream.

use std::io;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::CopyBothResponse;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_replication::command::Command;
use quorate_replication::feed::Feed;
use quorate_replication::stream::{Batch, Stream};
use tokio::sync::mpsc;

use super::wire::{Phase, Wire, WireError};
use crate::executor::Hello;
use crate::session::Session;
use crate::session::output::{Answer, Output, Tag};
use crate::session::portals::{Failure, violation};

/// The longest time for which a stream's connection looks neither at its clock nor at its input.
const TICK: Duration = Duration::from_millis(100);

/// Takes the startup parameter `replication`, and returns whether it asks for the protocol.
pub(super) fn take_parameter(hello: &mut Hello) -> Result<bool, SqlError> {
    let given = hello.settings.extract_if(.., |(name, _)| name == "replication").last();
    match given.map(|(_, value)| value.to_ascii_lowercase()).as_deref() {
        Some("database") => Ok(true),
        None | Some("false" | "off" | "no" | "0") => Ok(false),
        Some("true" | "on" | "yes" | "1") => Err(SqlError::unsupported("physical replication")),
        Some(other) => {
            let message = format!("invalid value for parameter \"replication\": \"{other}\"");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

fn lost(error: WireError) -> Failure {
    Failure::Output(error.into())
}

/// Takes the messages that have arrived. Returns whether the consumer has ended the stream.
fn take_input(wire: &mut Wire, feed: &mut Feed) -> Result<bool, Failure> {
    while let Some(frame) = wire.next_frame(Phase::Running).now_or_never() {
        let frame = frame.map_err(lost)?;
        match frame[0] {
            b'd' => feed.receive(&frame[5..])?,
            b'c' => return Ok(true),
            b'X' => return Err(lost(WireError::Closed)),
            other => {
                let kind = char::from(other);
                return Err(violation(format!("unexpected message {kind:?} in a stream")).into());
            }
        }
    }
    Ok(false)
}

/// What the socket or the stream has done.
enum Step {
    Flushed,
    Input,
    Batch(Batch),
}

/// Waits for the socket to take the output, and only then for more: a slow consumer makes the
/// stream wait.
async fn next_step(
    wire: &mut Wire,
    batches: &mut mpsc::Receiver<Batch>,
    is_flushed: bool,
) -> Result<Step, WireError> {
    if !is_flushed {
        return wire.flush().await.map(|()| Step::Flushed);
    }
    tokio::select! {
        biased;
        Some(batch) = batches.recv() => Ok(Step::Batch(batch)),
        received = wire.receive(Phase::Running) => received.map(|()| Step::Input),
    }
}

/// Streams until the consumer sends `CopyDone`.
async fn send_stream(
    (feed, stream): (&mut Feed, Stream),
    wire: &mut Wire,
    interruption: impl Future<Output = SqlError>,
) -> Result<(), Failure> {
    let response = CopyBothResponse::new(0, 0, Vec::new());
    wire.put(&PgWireBackendMessage::CopyBothResponse(response)).map_err(lost)?;
    let (sender, mut batches) = mpsc::channel(1);
    let mut running = pin!(stream.run(sender, None));
    let mut interruption = pin!(interruption);
    let mut is_flushed = false;
    while !take_input(wire, feed)? {
        if feed.has_timed_out() {
            tracing::warn!("the consumer of a replication slot has exceeded wal_sender_timeout");
            return Err(Failure::Output(io::ErrorKind::TimedOut.into()));
        }
        // Keepalives do not pile up behind output that the consumer does not take.
        feed.tick(|message| {
            if !wire.is_full() {
                wire.copy(message)
            }
        })?;
        is_flushed &= wire.gathered() == 0;
        let step = tokio::select! {
            biased;
            why = &mut interruption => return Err(why.into()),
            step = runtime::within(TICK, next_step(wire, &mut batches, is_flushed)) => step,
            ended = &mut running => return Ok(ended?),
        };
        match step.transpose().map_err(lost)? {
            Some(Step::Batch(batch)) => feed.send(batch, |message| wire.copy(message)),
            Some(Step::Flushed) => is_flushed = true,
            Some(Step::Input) | None => {}
        }
    }
    Ok(())
}

/// Answers a command up to `ReadyForQuery`.
pub(super) async fn answer(
    command: (&str, Result<Command, SqlError>),
    session: &mut Session,
    wire: &mut Wire,
) -> Result<(), Failure> {
    let done = async {
        let opened = session.replication_command(command, wire.encoding(), wire).await?;
        let Some((mut feed, stream)) = opened.map(|opened| *opened) else { return Ok(()) };
        let sent = send_stream((&mut feed, stream), wire, session.interruption()).await;
        feed.close().await;
        sent?;
        Output::put(wire, Answer::CopyDone)?;
        for tag in ["COPY 0", "START_REPLICATION"] {
            Output::put(wire, Answer::Complete(Tag { command: Some(tag), rows: 0 }))?;
        }
        Ok(())
    };
    let done = done.await;
    session.end_request(done, wire).await
}
