//! The life of a connection: messages in order, one at a time, each a request to the session.

use std::io;
use std::sync::Arc;

use pgwire::messages::PgWireFrontendMessage;
use quorate_planner::error::SqlError;

use super::wire::{Phase, Wire, WireError};
use crate::notifications::Listener;
use crate::session::portals::{Binding, Failure, violation};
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
}

/// Waits until the listener, if there is one, has a notification.
async fn notified(listener: Option<Arc<Listener>>) {
    match listener {
        Some(listener) => listener.notified().await,
        None => std::future::pending().await,
    }
}

impl Connection {
    /// Creates the connection of an authenticated client.
    pub(super) fn new(wire: Wire, session: Session, stopping: Stopping) -> Self {
        Self { wire, session, stopping, skipping_to_sync: false }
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
            let (idle, too_long) = self.session.idle_timeout().unzip();
            let ends_at = match self.session.has_transaction() {
                true => Stage::Ending,
                false => Stage::Draining,
            };
            let activity = self.session.activity().clone();
            let listener = self.session.listener().filter(|_| !self.session.has_transaction());
            let message = tokio::select! {
                biased;
                () = activity.ended() => {
                    return self.terminate(&ended_by_another()).await;
                }
                message = self.wire.next(Phase::Running) => message,
                () = notified(listener) => {
                    self.session.put_notifications(&mut self.wire)?;
                    self.wire.flush().await?;
                    continue;
                }
                () = passed(idle) => {
                    return self.terminate(&too_long.unwrap_or_else(node_stops)).await;
                }
                () = self.stopping.reached(ends_at) => {
                    return self.terminate(&node_stops()).await;
                }
            };
            let message = match message {
                Ok(message) => message,
                Err(WireError::Closed) => return Ok(()),
                Err(WireError::Protocol(text)) => {
                    return self.terminate(&violation(text)).await;
                }
                Err(other) => return Err(other),
            };
            if matches!(message, PgWireFrontendMessage::Terminate(_)) {
                return Ok(());
            }
            match self.handle(message).await {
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

    async fn terminate(&mut self, why: &SqlError) -> Result<(), WireError> {
        Ok(self.session.end(why, &mut self.wire).await?)
    }

    /// Handles one message. After an error in an extended-protocol message, everything up to `Sync`
    /// is skipped.
    async fn handle(&mut self, message: PgWireFrontendMessage) -> Result<(), Failure> {
        use PgWireFrontendMessage as Message;
        if self.skipping_to_sync && !matches!(message, Message::Sync(_)) {
            return Ok(());
        }
        if let Message::Bind(bind) = message {
            let binding = Binding {
                portal: bind.portal_name.unwrap_or_default(),
                statement: bind.statement_name.unwrap_or_default(),
                parameter_formats: bind.parameter_format_codes,
                parameters: bind.parameters,
                result_formats: bind.result_column_format_codes,
                encoding: self.wire.encoding(),
            };
            return self.ask(Request::Bind(binding)).await;
        }
        let request = match &message {
            Message::Sync(_) => Request::Sync,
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
            Message::Execute(execute) => {
                let limit = usize::try_from(execute.max_rows).ok().filter(|n| *n > 0);
                Request::Execute {
                    portal: execute.name.clone().unwrap_or_default(),
                    rows_max: limit.unwrap_or(usize::MAX),
                }
            }
            Message::Close(close) => {
                let name = close.name.as_deref().unwrap_or_default();
                match close.target_type {
                    b'S' => Request::CloseStatement(name),
                    _ => Request::ClosePortal(name),
                }
            }
            Message::Flush(_) => return Ok(self.wire.flush().await.map_err(io::Error::from)?),
            // Leftovers of a failed COPY: the protocol lets a client keep sending.
            Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_) => return Ok(()),
            other => {
                self.skipping_to_sync = true;
                return Err(violation(format!("unexpected message {other:?}")).into());
            }
        };
        self.ask(request).await
    }

    async fn ask(&mut self, request: Request<'_>) -> Result<(), Failure> {
        let is_extended = !matches!(request, Request::Sync | Request::Text(_));
        let result = self.session.execute(request, &mut self.wire).await;
        self.skipping_to_sync = is_extended && matches!(result, Err(Failure::Sql(_)));
        result
    }
}
