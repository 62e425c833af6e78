//! The errors of a connection, and those that a server sends.

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address makes no sense.
    #[error("bad address: {0}")]
    Address(String),
    /// The server could not be reached, refused the session, or is permanently gone.
    #[error("cannot connect to {server}: {reason}")]
    Connect {
        /// Host and port.
        server: String,
        /// The message of the system or the server.
        reason: String,
    },
    /// The session was lost.
    #[error("connection to {server} lost: {reason}")]
    Lost {
        /// Host and port.
        server: String,
        /// The operating system's error.
        reason: String,
    },
    /// The server has refused a statement.
    #[error("{}", .0.message)]
    Server(Box<ServerMessage>),
}

impl ClientError {
    /// The SQLSTATE, if the server has sent the error.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Server(message) => Some(&message.code),
            Self::Address(_) | Self::Connect { .. } | Self::Lost { .. } => None,
        }
    }
}

/// An error or notice from the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerMessage {
    /// ERROR, FATAL, WARNING, NOTICE, …
    pub severity: String,
    /// SQLSTATE
    pub code: String,
    /// The message proper.
    pub message: String,
    /// More about it.
    pub detail: Option<String>,
    /// What to do.
    pub hint: Option<String>,
    /// The context in which the error occurred.
    pub context: Option<String>,
    /// The position in the statement, in characters from 1.
    pub position: Option<usize>,
}
