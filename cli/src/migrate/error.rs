//! Why a phase has stopped.

use quorate_client::ClientError;
use quorate_gateway::replication::incoming::may_pass;

/// The result of a part of a phase.
pub type Outcome<T = ()> = Result<T, MigrateError>;

/// Why a phase has stopped. Running it again goes on from where it was.
#[derive(Debug, thiserror::Error)]
pub enum MigrateError {
    /// A server has refused something, or cannot be reached.
    #[error("{place}: {}", explained(error))]
    Server {
        /// The server, and the object if there is one.
        place: String,
        /// The cause.
        error: ClientError,
    },
    /// The operator has to do something first.
    #[error("{0}")]
    Refused(String),
    /// A signal has come.
    #[error("interrupted; the same command goes on from here")]
    Interrupted,
}

/// An error with the detail and the context that the server has sent.
pub fn explained(error: &ClientError) -> String {
    let ClientError::Server(message) = error else { return error.to_string() };
    let more = [&message.detail, &message.context].into_iter().flatten();
    more.fold(message.message.clone(), |all, part| format!("{all}; {}", part.replace('\n', "; ")))
}

/// Fails with a message for the operator.
pub fn refuse<T>(message: impl Into<String>) -> Outcome<T> {
    Err(MigrateError::Refused(message.into()))
}

impl MigrateError {
    /// The SQLSTATE, if a server has sent the error.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Server { error, .. } => error.code(),
            Self::Refused(_) | Self::Interrupted => None,
        }
    }

    /// Whether another attempt may succeed, as after the loss of a node.
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Server {
                error: ClientError::Connect { .. } | ClientError::Lost { .. }, ..
            } => true,
            // An operator who cancels a statement means it.
            _ => self.code().is_some_and(|code| may_pass(code) && code != "57014"),
        }
    }

    /// Whether a row is at fault: it has a wrong value, violates a constraint, or exceeds a limit.
    pub fn is_about_rows(&self) -> bool {
        self.code()
            .is_some_and(|code| ["22", "23", "54", "P0"].iter().any(|of| code.starts_with(of)))
    }

    /// Names the object that the error is about.
    #[must_use]
    pub fn about(self, object: &str) -> Self {
        match self {
            Self::Server { place, error } => {
                Self::Server { place: format!("{place}, {object}"), error }
            }
            other => other,
        }
    }
}
