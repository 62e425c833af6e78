//! Encrypted connections, and who is at their other end.
//!
//! * [`certs`]: the folder of certificates that a process shows and trusts.
//! * [`link`]: a connection that may be encrypted; how nodes are reached.
//! * [`incoming`]: connections that a server takes, after they were encrypted.
//! * [`x509`]: the fields of a certificate. [`expiry`] and `failures`: what is logged.
//!
//! A process has one identity towards other nodes: [`identify`] sets it, before anything is sent or
//! served. Without it nodes speak openly.

pub mod certs;
pub mod expiry;
mod failures;
pub mod incoming;
pub mod link;
pub mod x509;

use std::sync::{Arc, OnceLock};

pub use certs::{CertError, Certs};
pub use incoming::Incoming;
pub use link::Link;
pub use x509::{Identity, NODE};

static OWN: OnceLock<Arc<Certs>> = OnceLock::new();

/// From now on this process shows these certificates to other nodes. Only the first call counts.
pub fn identify(certs: Arc<Certs>) {
    OWN.get_or_init(|| certs);
}

/// What this process shows.
pub fn own() -> Option<&'static Arc<Certs>> {
    OWN.get()
}
