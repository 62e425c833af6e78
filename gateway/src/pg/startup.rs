//! The first messages of a connection: encryption request, cancel request, startup packet.

use std::sync::Arc;

use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey, Startup,
};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage, SslNegotiationMetaMessage};
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::tls;

use super::reply;
use super::wire::{Phase, Wire, WireError};
use crate::executor::Hello;
use crate::monitor::cancel::{CancelRegistry, Registration};
use crate::monitor::sessions::ClusterSessions;

/// Encryption requests a client may try before it must start.
const ENCRYPTION_REQUESTS_MAX: usize = 2;
/// Newest minor version of protocol 3 that we speak.
const MINOR_VERSION: u16 = 0;

/// Reads up to the startup packet, switching to TLS if the client asks. Returns `None` if there is
/// no session to start: a cancel request, invalid options, or the client left.
///
/// # Errors
/// The error comes with the connection on which it can be reported, if there is one.
pub async fn receive(
    mut wire: Wire,
    sessions: Option<&ClusterSessions>,
) -> Result<Option<(Wire, Hello)>, (Option<Wire>, WireError)> {
    let mut requests = 0;
    loop {
        let message = match wire.next(Phase::First).await {
            Ok(message) => message,
            Err(WireError::Closed) => return Ok(None),
            Err(error) => return Err((Some(wire), error)),
        };
        let lost = |error| (None, error);
        match message {
            PgWireFrontendMessage::SslNegotiation(SslNegotiationMetaMessage::PostgresSsl(_))
                if !wire.is_encrypted() && tls::node_certs().is_some() =>
            {
                let Some(certs) = tls::node_certs() else { return Ok(None) };
                wire = wire.encrypt(certs).await.map_err(lost)?;
            }
            PgWireFrontendMessage::SslNegotiation(_) if requests < ENCRYPTION_REQUESTS_MAX => {
                requests += 1;
                wire.refuse_encryption().await.map_err(lost)?;
            }
            PgWireFrontendMessage::CancelRequest(request) => {
                // Clients wait for the end of this connection before their next statement.
                if let Some((sessions, secret)) = sessions.zip(request.secret_key.as_i32()) {
                    sessions.cancel(request.pid, secret).await;
                }
                return Ok(None);
            }
            PgWireFrontendMessage::Startup(startup) => {
                negotiate(&mut wire, &startup).map_err(lost)?;
                return match hello(startup) {
                    Ok(hello) => Ok(Some((wire, hello))),
                    Err(error) => reject(&mut wire, &error).await.map(|()| None).map_err(lost),
                };
            }
            _ => {
                let error = WireError::Protocol(String::from("expected a startup packet"));
                return Err((Some(wire), error));
            }
        }
    }
}

/// Reports the supported protocol to a client that asks for a newer minor version or for
/// extensions.
fn negotiate(wire: &mut Wire, startup: &Startup) -> Result<(), WireError> {
    let extensions: Vec<String> =
        startup.parameters.keys().filter(|k| k.starts_with("_pq_.")).cloned().collect();
    if startup.protocol_number_minor > MINOR_VERSION || !extensions.is_empty() {
        let newest = i32::from(MINOR_VERSION) | (3 << 16);
        wire.put(&PgWireBackendMessage::NegotiateProtocolVersion(NegotiateProtocolVersion::new(
            newest, extensions,
        )))?;
    }
    Ok(())
}

fn hello(startup: Startup) -> Result<Hello, SqlError> {
    let mut parameters = startup.parameters;
    let user = parameters.remove("user").unwrap_or_default();
    let database = parameters.remove("database").unwrap_or_else(|| user.clone());
    let options = parameters.remove("options").unwrap_or_default();
    let mut settings: Vec<(String, String)> =
        parameters.into_iter().filter(|(name, _)| !name.starts_with("_pq_.")).collect();
    settings.extend(parse_options(&options)?);
    Ok(Hello { user, database, settings })
}

/// Parses `-c name=value`, `--name=value` and PostgreSQL's short switches. Blanks separate words,
/// and a backslash escapes a blank.
fn parse_options(options: &str) -> Result<Vec<(String, String)>, SqlError> {
    let mut words = vec![String::new()];
    let mut chars = options.chars();
    while let Some(c) = chars.next() {
        let word = words.last_mut().expect("there is always a last word");
        match c {
            '\\' => word.extend(chars.next()),
            c if c.is_whitespace() => words.push(String::new()),
            c => word.push(c),
        }
    }
    let mut settings = Vec::new();
    let mut words = words.into_iter().filter(|w| !w.is_empty());
    while let Some(word) = words.next() {
        let invalid = || {
            SqlError::syntax(format!("invalid command-line argument for server process: {word}"))
        };
        let (switch, attached) = word.split_at_checked(2).ok_or_else(invalid)?;
        let mut argument = || match attached {
            "" => words.next().ok_or_else(invalid),
            _ => Ok(attached.to_owned()),
        };
        match (switch, attached) {
            ("-e", "") => settings.push(("DateStyle".to_owned(), "DMY".to_owned())),
            ("-S", _) => settings.push(("work_mem".to_owned(), argument()?)),
            // These switches are for debugging, and change no result.
            ("-E" | "-s" | "--", "") => {}
            ("-d" | "-f" | "-t" | "-W", _) => drop(argument()?),
            ("-c" | "--", _) => {
                let assignment = argument()?;
                let Some((name, value)) = assignment.split_once('=') else {
                    return Err(SqlError::syntax(format!("-c {assignment} requires a value")));
                };
                settings.push((name.replace('-', "_"), value.to_owned()));
            }
            _ => return Err(invalid()),
        }
    }
    Ok(settings)
}

/// Completes the login: sends the cancel key and the settings that drivers read at startup.
pub fn welcome(
    wire: &mut Wire,
    cancels: &Arc<CancelRegistry>,
    statuses: &[(&str, String)],
) -> Result<Registration, WireError> {
    let registration = cancels.register(runtime::random_i32());
    wire.put(&PgWireBackendMessage::Authentication(Authentication::Ok))?;
    for (name, value) in statuses {
        let status = ParameterStatus::new((*name).to_string(), value.clone());
        wire.put(&PgWireBackendMessage::ParameterStatus(status))?;
    }
    wire.put(&PgWireBackendMessage::BackendKeyData(BackendKeyData::new(
        registration.pid,
        SecretKey::I32(registration.secret),
    )))?;
    Ok(registration)
}

/// Rejects the client with an error.
pub async fn reject(wire: &mut Wire, error: &SqlError) -> Result<(), WireError> {
    wire.put(&reply::error(error, true))?;
    wire.flush().await
}

/// The error for clients that connect during shutdown.
pub fn shutting_down() -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the node is shutting down")
}

/// The error for a startup packet without a user.
pub fn no_user() -> SqlError {
    SqlError::new(
        SqlState::INVALID_AUTHORIZATION,
        "no PostgreSQL user name specified in startup packet",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_in_all_their_spellings() {
        let pairs = parse_options(r"-c a=1 -cb=2 --search-path=x\ y -d 1 -e").unwrap();
        let expected = [("a", "1"), ("b", "2"), ("search_path", "x y"), ("DateStyle", "DMY")];
        let expected: Vec<(String, String)> =
            expected.iter().map(|(a, b)| (a.to_string(), b.to_string())).collect();
        assert_eq!(pairs, expected);
    }

    #[test]
    fn options_that_are_not_understood_are_refused() {
        for wrong in ["-x", "junk", "a=1", "-c", "-c a", "--a", "-c search_path=a, b", "€"] {
            let error = parse_options(wrong).unwrap_err();
            assert_eq!(error.sqlstate, SqlState::SYNTAX_ERROR, "{wrong}");
        }
    }
}
