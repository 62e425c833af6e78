//! A client of the Postgres protocol that keeps what a driver hides, and can read a stream of
//! changes.
//!
//! * [`address`]: the text of an address, as a URL or as `name=value` pairs.
//! * [`encryption`]: TLS, as libpq's parameters ask for it.
//! * [`Target`]: the servers of an address, and the credentials.
//! * [`Wire`]: a session, message by message. [`queries`] adds whole statements and `COPY`.

pub mod address;
pub mod encryption;
mod error;
mod password_file;
mod plain_certificates;
mod pooling;
pub mod queries;
mod session_kind;
mod target;
mod wire;

pub use error::{ClientError, ServerMessage};
pub use session_kind::SessionKind;
pub use target::Target;
pub use wire::{Answer, Canceller, TxState, Wire, WireColumn};
