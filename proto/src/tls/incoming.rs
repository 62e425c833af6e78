//! Accepts connections for a server. Handshakes run concurrently, so a slow peer delays no other.

#![expect(
    clippy::disallowed_methods,
    reason = "runtime module: it owns the tasks in which connections begin"
)]

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tonic::transport::server::Connected;
use tonic::{Request, Status};

use super::link::{Link, begins_encrypted, encrypt_for_client, encrypt_for_node};
use super::{Certs, Identity, failures};
use crate::open_files::Purpose;

/// How long a connection may take to begin.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Handshakes at a time; more wait.
const HANDSHAKES_MAX: usize = 256;
/// The most connections that wait for their first byte at a time. A silent peer takes no handshake
/// slot.
const SILENT_MAX: usize = 4096;
/// The pause after the system has refused a connection: out of file descriptors, most likely.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The peers that a server accepts.
#[derive(Debug, Clone)]
pub enum Guests {
    /// Nodes, and this user, who administers them.
    NodesAnd(String),
    /// Every TLS client; the server checks their certificates itself.
    All,
}

/// The connections of a listener.
pub struct Incoming {
    links: mpsc::Receiver<(Link, SocketAddr)>,
    addr: SocketAddr,
}

impl Incoming {
    /// Takes connections from now on, until it is dropped.
    ///
    /// # Errors
    /// The listener has no address.
    pub fn new(listener: TcpListener, certs: Arc<Certs>, guests: Guests) -> io::Result<Self> {
        Self::start(listener, Some(certs), guests)
    }

    /// The same for the HTTP server of a node without certificates.
    ///
    /// # Errors
    /// The listener has no address.
    pub fn plain(listener: TcpListener) -> io::Result<Self> {
        Self::start(listener, None, Guests::All)
    }

    fn start(listener: TcpListener, certs: Option<Arc<Certs>>, guests: Guests) -> io::Result<Self> {
        let addr = listener.local_addr()?;
        let (taken, links) = mpsc::channel(1);
        tokio::spawn(accept(listener, certs, guests, taken));
        Ok(Self { links, addr })
    }

    /// The listening address.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The next connection; never, once the listener is gone.
    pub async fn next(&mut self) -> (Link, SocketAddr) {
        match self.links.recv().await {
            Some(link) => link,
            None => std::future::pending().await,
        }
    }
}

async fn accept(
    listener: TcpListener,
    certs: Option<Arc<Certs>>,
    guests: Guests,
    taken: mpsc::Sender<(Link, SocketAddr)>,
) {
    let places = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let silent = Arc::new(Semaphore::new(SILENT_MAX));
    let purpose = if matches!(guests, Guests::All) { Purpose::Http } else { Purpose::Rpc };
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = taken.closed() => return,
        };
        let Ok((socket, from)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if !purpose.may_keep(&socket) {
            continue;
        }
        let Ok(waiting) = silent.clone().acquire_owned().await else { return };
        let (places, certs) = (places.clone(), certs.clone());
        let (guests, taken) = (guests.clone(), taken.clone());
        tokio::spawn(async move {
            let mut has_spoken = false;
            let begun = async {
                // A probe of the port connects and leaves.
                if socket.peek(&mut [0]).await? == 0 {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
                }
                has_spoken = true;
                drop(waiting);
                let _place = places.acquire().await.map_err(io::Error::other)?;
                begin(socket, certs.as_deref(), &guests).await
            };
            let begun = tokio::time::timeout(HANDSHAKE_TIMEOUT, begun).await;
            match begun.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                // The server may have ended.
                Ok(link) => drop(taken.send((link, from)).await),
                Err(error) if has_spoken && matches!(guests, Guests::NodesAnd(_)) => {
                    failures::log(&format!("a node or administrator at {}", from.ip()), &error);
                }
                Err(_) => {}
            }
        });
    }
}

async fn begin(socket: TcpStream, certs: Option<&Certs>, guests: &Guests) -> io::Result<Link> {
    let denied = |why: String| Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    socket.set_nodelay(true)?;
    let Some(certs) = certs else { return Ok(Link::Plain(socket)) };
    if !begins_encrypted(&socket).await? {
        return match certs.is_open() {
            true => Ok(Link::Plain(socket)),
            false => denied(String::from("it does not encrypt (see --certs-dir)")),
        };
    }
    let Guests::NodesAnd(user) = guests else { return encrypt_for_client(socket, certs).await };
    let link = encrypt_for_node(socket, certs).await?;
    match link.peer() {
        Some(Identity::Node) => Ok(link),
        Some(Identity::User(name)) if name == *user => Ok(link),
        Some(Identity::User(name)) => denied(format!("its certificate is that of user {name:?}")),
        None => denied(String::from("its certificate does not have exactly one common name")),
    }
}

impl Stream for Incoming {
    type Item = io::Result<Link>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.links.poll_recv(context).map(|next| next.map(|(link, _)| Ok(link)))
    }
}

impl Connected for Link {
    type ConnectInfo = Option<Identity>;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.peer()
    }
}

/// Whether a request came with a user's certificate, as those of `quorate admin` can.
pub fn is_from_user<T>(request: &Request<T>) -> bool {
    matches!(request.extensions().get::<Option<Identity>>(), Some(Some(Identity::User(_))))
}

/// Refuses a request that only nodes may send.
///
/// # Errors
/// `PermissionDenied` if it came with a user's certificate.
pub fn require_node<T>(request: &Request<T>) -> Result<(), Status> {
    match is_from_user(request) {
        true => Err(Status::permission_denied("this request needs a node's certificate")),
        false => Ok(()),
    }
}
