//! The Postgres wire protocol: listening, starting and running connections.
//!
//! [`wire`] frames messages, [`shape`] validates incoming ones and [`reply`] builds outgoing ones.
//! [`startup`] handles the first messages, [`login`] authentication, and [`connection`] the message
//! loop.

pub mod connection;
mod encoding;
mod frequent;
mod function_call;
mod lobby;
pub mod login;
mod replication;
pub mod reply;
mod routines;
pub mod shape;
pub mod startup;
pub mod wire;

use std::sync::Arc;

use connection::Connection;
use futures::future::BoxFuture;
use lobby::{Lobby, Seat};
use login::Refusal;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::open_files::{self, Purpose};
use quorate_proto::tls::link::{begins_encrypted, encrypt_for_client};
use quorate_proto::tls::{self, Link};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;
use wire::{Wire, WireError};

use crate::Gateway;
use crate::config::{ACCEPT_RETRY_PAUSE, CLOSE_TIMEOUT, STARTUP_TIMEOUT};
use crate::executor::{Hello, Notice, Status, system_count};
use crate::monitor::audit::Event;
use crate::monitor::cancel::Registration;
use crate::monitor::sessions::ClusterSessions;
use crate::session::output::Answer;
use crate::session::portals::violation;
use crate::shutdown::{Stage, Stopping};

/// Serves until the node stops ([`Gateway::end_sessions`]) and the last session has ended.
/// With a `sole_verifier`, its password admits a client, and nothing in the catalog does.
pub fn serve(
    gateway: Arc<Gateway>,
    listener: TcpListener,
    sole_verifier: Option<Arc<str>>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let sessions = TaskTracker::new();
        tokio::select! {
            () = accept(&gateway, &listener, &sessions, sole_verifier) => {}
            () = ended(&gateway, &sessions) => {}
        }
    })
}

/// Accepts connections forever. During shutdown a client may still cancel a statement, and new
/// clients get an error that gives the reason.
async fn accept(
    gateway: &Arc<Gateway>,
    listener: &TcpListener,
    sessions: &TaskTracker,
    sole_verifier: Option<Arc<str>>,
) {
    let lobby = Lobby::default();
    loop {
        match listener.accept().await {
            Ok((socket, _)) if !Purpose::Login.may_keep(&socket) => {
                // Not in a task, so that such sockets do not add up. A new one has room to write.
                let mut wire = Wire::new(Link::Plain(socket));
                let _ = startup::reject(&mut wire, &out_of_files()).await;
            }
            Ok((socket, from)) => {
                let seat = lobby.enter(from.ip());
                let session = serve_one(gateway.clone(), socket, seat, sole_verifier.clone());
                let session = async move {
                    if let Err(e) = session.await {
                        tracing::debug!(error = %e, "connection ended");
                    }
                };
                if gateway.stop.has_begun() {
                    runtime::spawn(session);
                } else {
                    runtime::spawn(sessions.track_future(session));
                }
            }
            Err(e) => {
                // Most likely out of file descriptors; other connections may close in the meantime.
                tracing::warn!(error = %e, "cannot accept a connection");
                runtime::pause(ACCEPT_RETRY_PAUSE).await;
            }
        }
    }
}

/// Tells all clients that the node has no cluster yet, until it is dropped.
pub async fn refuse_all(listener: &TcpListener) {
    let lobby = Lobby::default();
    loop {
        let Ok((socket, from)) = listener.accept().await else {
            runtime::pause(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        let seat = lobby.enter(from.ip()).filter(|_| Purpose::Login.may_keep(&socket));
        let Some(seat) = seat else { continue };
        runtime::spawn(runtime::within(STARTUP_TIMEOUT, async move {
            let _seat = seat;
            let error = SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the node has no cluster yet")
                .with_hint("`quorate init` creates a new one.");
            if let Ok(Some((mut wire, _))) = begin(socket, None).await {
                // The client may have left.
                let _ = startup::reject(&mut wire, &error).await;
            }
        }));
    }
}

/// Returns when the node stops and the last session has ended.
async fn ended(gateway: &Gateway, sessions: &TaskTracker) {
    let mut stopping = gateway.stop.stopping();
    stopping.reached(Stage::Draining).await;
    sessions.close();
    tokio::select! {
        biased;
        () = sessions.wait() => return,
        () = stopping.reached(Stage::Ending) => gateway.cancels.cancel_all(),
    }
    sessions.wait().await;
}

/// Reads up to the startup packet; a client may also begin with encryption at once.
async fn begin(
    socket: TcpStream,
    sessions: Option<&ClusterSessions>,
) -> Result<Option<(Wire, Hello)>, (Option<Wire>, WireError)> {
    let lost = |error: std::io::Error| (None, error.into());
    let link = match tls::node_certs() {
        Some(certs) if begins_encrypted(&socket).await.map_err(lost)? => {
            let link = encrypt_for_client(socket, certs).await.map_err(lost)?;
            if !link.is_postgres() {
                return Ok(None);
            }
            link
        }
        _ => Link::Plain(socket),
    };
    startup::receive(Wire::new(link), sessions).await
}

fn open_to_all() -> Notice {
    Notice::warning(
        SqlState::WARNING,
        "this cluster is open: whoever can connect may do everything",
    )
}

fn refusal_before_login(gateway: &Gateway, stopping: &Stopping, user: &str) -> Option<SqlError> {
    if stopping.has_reached(Stage::Draining) {
        return Some(startup::shutting_down());
    }
    if user.is_empty() {
        return Some(startup::no_user());
    }
    refusal_of_session(gateway, gateway.cancels.len() + 1, true)
}

/// Why the node does not serve so many sessions, if it does not.
fn refusal_of_session(gateway: &Gateway, sessions: usize, is_superuser: bool) -> Option<SqlError> {
    let limit = |name| system_count(&gateway.catalog().current(), name);
    let message = match limit("max_connections").checked_sub(sessions) {
        None => "sorry, too many clients already",
        Some(left) if !is_superuser && left < limit("superuser_reserved_connections") => {
            "remaining connection slots are reserved for roles with the SUPERUSER attribute"
        }
        Some(_) => return None,
    };
    Some(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message))
}

/// The refusal of a client that would take the open files of storage.
fn out_of_files() -> SqlError {
    let limit = open_files::limit();
    SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already")
        .with_detail(format!("The node may open {limit} files, and sessions get half of them."))
        .with_hint("Raise its limit of open files.")
}

async fn serve_one(
    gateway: Arc<Gateway>,
    socket: TcpStream,
    seat: Option<Seat>,
    sole_verifier: Option<Arc<str>>,
) -> Result<(), WireError> {
    if seat.is_none() && !gateway.is_open() {
        let error =
            SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "too many clients are logging in");
        return startup::reject(&mut Wire::new(Link::Plain(socket)), &error).await;
    }
    let mut stopping = gateway.stop.stopping();
    let late = stopping.has_reached(Stage::Draining);
    socket.set_nodelay(true)?;
    let has_room = Purpose::Session.may_keep(&socket);
    let (address, server) = (socket.peer_addr().ok(), socket.local_addr().ok());
    let received = begin(socket, Some(&gateway.sessions));
    let received = tokio::select! {
        received = runtime::within(STARTUP_TIMEOUT, received) => received,
        () = stopping.reached(Stage::Draining), if !late => return Ok(()),
    };
    let (mut wire, mut hello) = match received {
        None | Some(Ok(None)) => return Ok(()),
        Some(Ok(Some(begun))) => begun,
        Some(Err((Some(mut wire), WireError::Protocol(text)))) => {
            return startup::reject(&mut wire, &violation(text)).await;
        }
        Some(Err((_, e))) => return Err(e),
    };
    if let Some(error) = refusal_before_login(&gateway, &stopping, &hello.user) {
        return startup::reject(&mut wire, &error).await;
    }
    let replicates = match replication::take_parameter(&mut hello) {
        Ok(replicates) => replicates,
        Err(error) => return startup::reject(&mut wire, &error).await,
    };
    let from = address.map(|from| from.ip());
    let login = login::check(&gateway, &mut wire, &hello, from, sole_verifier.as_deref());
    let (user, database) = (&hello.user.clone(), &hello.database.clone());
    let opened = match runtime::within(STARTUP_TIMEOUT, login).await {
        None => return Ok(()),
        Some(Ok(role)) => login::open_session(&gateway, hello, role).and_then(|session| {
            replicates.then(|| session.check_replicates()).transpose().map(|_| session)
        }),
        Some(Err(Refusal::Rejected(why))) => Err(why),
        Some(Err(Refusal::Lost(why))) => return Err(why),
    };
    drop(seat);
    let error = opened.as_ref().err();
    Event { user, role: user, database, from: address, statement: None, error }
        .record(gateway.kv().clock().physical());
    let mut session = match opened {
        Ok(session) => session,
        Err(e) => return startup::reject(&mut wire, &e).await,
    };
    let statuses = session.reported_settings();
    let registration = startup::welcome(&mut wire, &gateway.cancels, &statuses)?;
    // Counting after the registration keeps clients that log in together within the limit.
    let refusal = refusal_of_session(&gateway, gateway.cancels.len(), session.is_superuser());
    let lacks_files = !has_room && !session.is_superuser();
    if let Some(error) = refusal.or_else(|| lacks_files.then(out_of_files)) {
        drop(registration);
        return startup::reject(&mut wire, &error).await;
    }
    session.registered(
        &registration,
        quorate_planner::session::node::Addresses { client: address, server },
    );
    if gateway.is_open() && address.is_some_and(|from| !from.ip().is_loopback()) {
        wire.put(&reply::message(Answer::Notice(&open_to_all())))?;
    }
    wire.put(&reply::ready(Status::Idle))?;
    wire.flush().await?;
    serve_session(
        &gateway,
        Connection::new(wire, session, stopping.clone(), replicates),
        registration,
        stopping,
    )
    .await
}

/// Serves a session, ends it, and then closes its connection.
async fn serve_session(
    gateway: &Gateway,
    mut connection: Connection,
    registration: Registration,
    mut stopping: Stopping,
) -> Result<(), WireError> {
    let ended = {
        let serving = std::pin::pin!(connection.serve());
        tokio::select! {
            biased;
            ended = gateway.metrics.counted(serving) => ended,
            () = stopping.reached(Stage::Abandoned) => Ok(()),
        }
    };
    let wire = connection.into_wire();
    drop(registration);
    tokio::select! {
        biased;
        _ = runtime::within(CLOSE_TIMEOUT, wire.close()) => {}
        () = stopping.reached(Stage::Draining) => {}
    }
    ended
}
