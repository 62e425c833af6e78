//! The life of a connection: messages in order, one at a time, each a request to the session.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use pgwire::messages::PgWireFrontendMessage as Message;
use quorate_kvclient::runtime;
use quorate_planner::error::SqlError;
use quorate_planner::types::binary::not_utf8;
use quorate_replication::command::Command;
use quorate_txn::clock::NodeClock;

use super::wire::{Phase, Wire, WireError, decode};
use super::{frequent, shape};
use crate::config::SHUTDOWN_TESTED_GRACE;
use crate::notifications::Listener;
use crate::session::portals::{Failure, violation};
use crate::session::queue::{Entry, Turn};
use crate::session::{Request, Session, ended_by_another, ends_session, node_stops, passed};
use crate::shutdown::{Stage, Stopping};

/// The size of buffered answers from which none is held back any more.
const HELD_BYTES_MAX: usize = 4 << 20;

/// A running connection.
pub struct Connection {
    wire: Wire,
    session: Session,
    stopping: Stopping,
    skipping_to_sync: bool,
    /// So many of the next messages have failed together, and run one by one.
    singly: usize,
    /// The client may send the commands of the replication protocol.
    replicates: bool,
    /// The place among the node's running requests, until the connection waits for its client.
    turn: Option<Turn>,
    /// The last wait for the client was within a transaction, or the session was already dismissed
    /// then. If it is dismissed, it ends at its next wait outside a transaction, without a grace.
    is_due: bool,
}

/// What ends a connection's wait.
enum Event {
    Frame(Result<BytesMut, WireError>),
    /// Messages have arrived.
    Input,
    Notification,
    End(SqlError),
}

/// Waits until the listener, if there is one, has a notification.
async fn notified(listener: Option<Arc<Listener>>) {
    match listener {
        Some(listener) => listener.notified().await,
        None => std::future::pending().await,
    }
}

/// Waits until the node ends a session that waits for its client. One without a transaction is kept
/// until a time.
async fn sent_away(stopping: &mut Stopping, clock: &NodeClock, kept_until: Option<Duration>) {
    let Some(kept_until) = kept_until else { return stopping.reached(Stage::Ending).await };
    stopping.dismissed().await;
    let left = kept_until.saturating_sub(clock.monotonic());
    if !left.is_zero() {
        Box::pin(runtime::pause(left)).await;
    }
}

impl Connection {
    /// Creates the connection of an authenticated client.
    pub(super) fn new(wire: Wire, session: Session, stopping: Stopping, replicates: bool) -> Self {
        Self {
            wire,
            session,
            stopping,
            skipping_to_sync: false,
            singly: 0,
            replicates,
            turn: None,
            is_due: false,
        }
    }

    /// Ends the session and returns its socket.
    pub(super) fn into_wire(self) -> Wire {
        self.wire
    }

    /// Serves until the client disconnects, violates the protocol, or the node stops.
    pub async fn serve(&mut self) -> Result<(), WireError> {
        loop {
            if self.stopping.has_reached(Stage::Ending) {
                return self.terminate(&node_stops()).await;
            }
            let together = match self.may_write_together() {
                true => Box::pin(self.write_together()).await,
                false => None,
            };
            let handled = match together {
                Some(handled) => Ok(handled),
                None => match self.next_event().await {
                    Event::Frame(Ok(frame)) => self.handle(frame).await,
                    Event::Frame(Err(error)) => Err(error),
                    Event::Input => continue,
                    Event::Notification => {
                        self.session.put_notifications(&mut self.wire)?;
                        self.wire.flush().await?;
                        continue;
                    }
                    Event::End(why) => return self.terminate(&why).await,
                },
            };
            let handled = match handled {
                Ok(handled) => handled,
                Err(WireError::Closed) => return Ok(()),
                Err(WireError::Protocol(text)) => return self.terminate(&violation(text)).await,
                Err(other) => return Err(other),
            };
            match handled {
                // Apply backpressure to a client that keeps sending without reading.
                Ok(()) => {
                    let late = self.wire.gathered() > HELD_BYTES_MAX;
                    if (!self.session.holds_back(&self.wire) || late) && self.wire.is_full() {
                        self.wire.flush().await?;
                    }
                }
                Err(Failure::Output(e)) => return Err(e.into()),
                Err(Failure::Sql(e)) if ends_session(&e) => return self.terminate(&e).await,
                Err(Failure::Sql(e)) => {
                    self.session.report(&e, &mut self.wire)?;
                    // A later `Flush` is skipped, while the client waits for this answer.
                    self.wire.flush().await?;
                }
            }
        }
    }

    fn may_write_together(&self) -> bool {
        self.singly == 0
            && !self.skipping_to_sync
            && self.session.has_transaction()
            && frequent::is_pipeline(self.wire.unread())
            && !self.session.activity().is_ended()
    }

    /// Handles the short writes that have arrived. `None` if the next message is still to be taken.
    async fn write_together(&mut self) -> Option<Result<(), Failure>> {
        let writes = self.session.find_short_writes(frequent::requests(self.wire.unread()))?;
        let count = writes.requests;
        let length = frequent::frames(self.wire.unread()).take(count).map(<[u8]>::len).sum();
        let input = self.wire.unread()[..length].to_vec();
        let requests = frequent::requests(&input).collect();
        let handled = self.session.write_together(writes, requests, &mut self.wire).await;
        if matches!(handled, Ok(false)) {
            self.singly = count;
            return None;
        }
        self.wire.skip(length);
        self.skipping_to_sync = handled.is_err();
        Some(handled.map(drop))
    }

    /// Takes the client's next message, or waits for it or for something that comes before it.
    async fn next_event(&mut self) -> Event {
        self.singly = self.singly.saturating_sub(1);
        match self.wire.take_frame(Phase::Running) {
            Ok(Some(frame)) if !self.session.activity().is_ended() => {
                return Event::Frame(Ok(frame));
            }
            Ok(_) => {}
            Err(error) => return Event::Frame(Err(error)),
        }
        self.turn = None;
        let (idle, too_long) = self.session.idle_timeout().unzip();
        let has_transaction = self.session.has_transaction();
        let clock = self.session.clock();
        let grace = if self.is_due { Duration::ZERO } else { SHUTDOWN_TESTED_GRACE };
        let kept_until = (!has_transaction).then(|| clock.monotonic() + grace);
        self.is_due = has_transaction || self.stopping.is_dismissed();
        let listener = self.session.listener().filter(|_| !has_transaction);
        tokio::select! {
            biased;
            () = self.session.activity().ended() => Event::End(ended_by_another()),
            () = sent_away(&mut self.stopping, clock, kept_until) => Event::End(node_stops()),
            received = self.wire.receive(Phase::Running) => match received {
                Ok(()) => Event::Input,
                Err(error) => Event::Frame(Err(error)),
            },
            () = notified(listener) => Event::Notification,
            () = passed(idle) => Event::End(too_long.unwrap_or_else(node_stops)),
        }
    }

    async fn terminate(&mut self, why: &SqlError) -> Result<(), WireError> {
        Ok(self.session.end(why, &mut self.wire).await?)
    }

    /// Fails a request that has not begun.
    async fn refuse(&mut self, error: SqlError, is_extended: bool) -> Result<(), Failure> {
        self.skipping_to_sync = is_extended;
        match is_extended {
            true => Err(error.into()),
            false => self.session.end_request(Err(error.into()), &mut self.wire).await,
        }
    }

    /// Handles one message. After an error in an extended-protocol message, everything up to `Sync`
    /// is skipped. The outer error ends the connection.
    async fn handle(&mut self, frame: BytesMut) -> Result<Result<(), Failure>, WireError> {
        let message;
        let request = match frequent::request(&frame, self.wire.encoding()) {
            Some(request) if self.skipping_to_sync && !matches!(request, Request::Sync) => None,
            Some(request) => Some(request),
            None if frame[0] == b'F' && self.skipping_to_sync => None,
            None if frame[0] == b'F' => {
                let call =
                    super::function_call::answer(&frame[5..], &mut self.session, &mut self.wire);
                return Ok(Box::pin(call).await);
            }
            None if !self.skipping_to_sync && !shape::has_valid_text(frame[0], &frame[5..]) => {
                return Ok(Box::pin(self.refuse(not_utf8(), frame[0] == b'P')).await);
            }
            None => {
                message = decode(frame, Phase::Running)?;
                match &message {
                    Message::Terminate(_) => return Err(WireError::Closed),
                    _ if self.skipping_to_sync => None,
                    Message::Flush(_) => return self.wire.flush().await.map(Ok),
                    other => match request_of(other) {
                        Ok(request) => request,
                        Err(error) => {
                            self.skipping_to_sync = true;
                            return Ok(Err(error.into()));
                        }
                    },
                }
            }
        };
        let Some(request) = request else { return Ok(Ok(())) };
        if self.replicates
            && let Request::Text(text) = request
            && let Some(command) = Command::parse(text)
        {
            let answer =
                super::replication::answer((text, command), &mut self.session, &mut self.wire);
            return Ok(Box::pin(answer).await);
        }
        let is_extended = !matches!(request, Request::Sync | Request::Text(_));
        if self.turn.is_none() && matches!(request, Request::Text(_) | Request::Execute { .. }) {
            let turn = match self.session.enter_queue() {
                Ok(Entry::Runs(turn)) => Ok(turn),
                Ok(Entry::Waits(turn)) => {
                    Box::pin(self.session.wait_for_turn(turn, &self.wire)).await
                }
                Err(error) => Err(error),
            };
            match turn {
                Ok(turn) => self.turn = Some(turn),
                // Statements that were sent behind a failed `BEGIN` would commit one by one.
                Err(error) if self.session.may_begin_block(&request) => {
                    Box::pin(self.terminate(&error)).await?;
                    return Err(WireError::Closed);
                }
                Err(error) => return Ok(Box::pin(self.refuse(error, is_extended)).await),
            }
        }
        self.session.is_before_sync = is_extended && self.wire.unread().first() == Some(&b'S');
        self.session.may_be_followed = is_extended && !self.wire.is_sync_next();
        let result = self.session.execute(request, &mut self.wire).await;
        (self.session.is_before_sync, self.session.may_be_followed) = (false, false);
        self.skipping_to_sync = is_extended && matches!(result, Err(Failure::Sql(_)));
        Ok(result)
    }
}

/// The request of a message that `pgwire` has decoded, if it has one.
fn request_of(message: &Message) -> Result<Option<Request<'_>>, SqlError> {
    Ok(Some(match message {
        Message::Query(query) => Request::Text(&query.query),
        Message::Parse(parse) => Request::Prepare {
            name: parse.name.clone().unwrap_or_default(),
            text: &parse.query,
            types: &parse.type_oids,
        },
        Message::Describe(describe) => {
            let name = describe.name.as_deref().unwrap_or_default();
            match describe.target_type {
                b'S' => Request::DescribeStatement(name),
                _ => Request::DescribePortal(name),
            }
        }
        Message::Close(close) => {
            let name = close.name.as_deref().unwrap_or_default();
            match close.target_type {
                b'S' => Request::CloseStatement(name),
                _ => Request::ClosePortal(name),
            }
        }
        // Leftovers of a failed COPY: the protocol lets a client keep sending.
        Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_) => return Ok(None),
        other => return Err(violation(format!("unexpected message {other:?}"))),
    }))
}
