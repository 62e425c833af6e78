//! Encrypted connections and peer identities.
//!
//! * [`certs`]: the folder of certificates that a process presents and trusts.
//! * [`link`]: a connection that may be encrypted; how nodes are reached.
//! * [`incoming`]: connections that a server accepts, after their handshake.
//! * [`x509`]: the fields of a certificate. [`expiry`] and `failures`: what is logged.
//!
//! A process has one identity towards other nodes: [`identify`] sets it, before anything is sent or
//! served. Without it nodes communicate without TLS.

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

/// From now on this process presents these certificates to other nodes. Only the first call counts.
pub fn identify(certs: Arc<Certs>) {
    OWN.get_or_init(|| certs);
}

/// The certificates that this process presents.
pub fn node_certs() -> Option<&'static Arc<Certs>> {
    OWN.get()
}
