//! Resolves the names of nodes. A slow or failing name server does not part nodes that have
//! reached each other before, because the last addresses of each name are kept.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::time::{Instant, timeout_at};

use crate::caller::TRAVEL_ALLOWANCE;

/// The names of all connections of this process.
static NAMES: Names = Names(Mutex::new(BTreeMap::new()));

/// The outcome of a look-up.
type Found = Result<Vec<SocketAddr>, String>;

/// The addresses of a node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub all: Vec<SocketAddr>,
    /// They stem from an earlier look-up, so the node may be elsewhere by now.
    pub are_old: bool,
}

/// # Invariants
/// * A name has at most one look-up under way, however many attempts to connect need it.
struct Names(Mutex<BTreeMap<String, Name>>);

#[derive(Default)]
struct Name {
    /// The result of the last look-up that has succeeded.
    known: Option<Vec<SocketAddr>>,
    lookup: Option<Lookup>,
}

#[derive(Clone)]
struct Lookup {
    began: Instant,
    found: Shared<BoxFuture<'static, Found>>,
}

/// Resolves `host:port`. Only the first look-up of a name may take as long as the system allows.
pub(crate) async fn resolve(addr: &str) -> io::Result<Addresses> {
    if let Ok(literal) = addr.parse::<SocketAddr>() {
        return Ok(Addresses { all: vec![literal], are_old: false });
    }
    NAMES.resolve(addr, ask_system).await.map_err(io::Error::other)
}

/// Begins a look-up, which goes on without a waiter.
fn ask_system(addr: String) -> BoxFuture<'static, Found> {
    let task = tokio::task::spawn_blocking(move || match addr.to_socket_addrs() {
        Ok(all) => Ok(Vec::from_iter(all)),
        Err(error) => Err(error.to_string()),
    });
    task.map(|found| found.unwrap_or_else(|error| Err(error.to_string()))).boxed()
}

impl Names {
    async fn resolve(
        &self,
        addr: &str,
        ask: fn(String) -> BoxFuture<'static, Found>,
    ) -> Result<Addresses, String> {
        let (known, Lookup { began, found }) = self.look_up(addr, ask);
        let Some(known) = known else {
            return found.await.map(|all| Addresses { all, are_old: false });
        };
        Ok(match timeout_at(began + TRAVEL_ALLOWANCE, found).await {
            Ok(Ok(all)) => Addresses { all, are_old: false },
            Ok(Err(_)) | Err(_) => Addresses { all: known, are_old: true },
        })
    }

    /// The last addresses of a name, and the look-up that is under way or else a new one.
    fn look_up(
        &self,
        addr: &str,
        ask: fn(String) -> BoxFuture<'static, Found>,
    ) -> (Option<Vec<SocketAddr>>, Lookup) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let name = names.entry(addr.to_owned()).or_default();
        let ended = name.lookup.as_ref().and_then(|lookup| lookup.found.clone().now_or_never());
        if let Some(found) = ended {
            name.known = found.ok().or(name.known.take());
            name.lookup = None;
        }
        let begin = || Lookup { began: Instant::now(), found: ask(addr.to_owned()).shared() };
        (name.known.clone(), name.lookup.get_or_insert_with(begin).clone())
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{pending, ready};

    use super::*;

    fn at(port: u16) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, 1], port))]
    }

    #[tokio::test]
    async fn the_last_addresses_serve_while_the_name_server_fails_or_is_silent() {
        let names = Names(Mutex::default());
        let failure = names.resolve("db:1", |_| ready(Err(String::from("no name"))).boxed()).await;
        assert_eq!(failure, Err(String::from("no name")));
        let first = names.resolve("db:1", |_| ready(Ok(at(1))).boxed()).await;
        assert_eq!(first, Ok(Addresses { all: at(1), are_old: false }));
        let moved = names.resolve("db:1", |_| ready(Ok(at(2))).boxed()).await;
        assert_eq!(moved, Ok(Addresses { all: at(2), are_old: false }));
        let old = Ok(Addresses { all: at(2), are_old: true });
        assert_eq!(names.resolve("db:1", |_| ready(Err(String::new())).boxed()).await, old);
        assert_eq!(names.resolve("db:1", |_| pending().boxed()).await, old);
        assert_eq!(names.resolve("db:1", |_| panic!("a look-up is under way")).await, old);
    }
}
