//! A connection, encrypted or not.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::certs::{Certs, POSTGRES_ALPN};
use super::failures;
use super::x509::{Certificate, Identity};
use crate::caller::CONNECT_TIMEOUT;
use crate::names::{self, Addresses};

/// The first byte of an encrypted connection.
const HANDSHAKE: u8 = 0x16;
/// A connection is probed after a minute of silence, and lost after a minute without an answer.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

/// A connection. An encrypted one buffers what is written: the writer must flush it.
pub enum Link {
    /// An unencrypted connection.
    Plain(TcpStream),
    /// A TLS connection.
    Encrypted(Box<Encrypted>),
}

/// A TLS connection. Dropping it sends `close_notify`, unless the socket is full: without that
/// alert the peer reports a truncated stream.
pub struct Encrypted {
    stream: TlsStream<TcpStream>,
    /// The channel binding data of the certificate that this side presented as the server.
    binding: Option<Vec<u8>>,
}

impl Drop for Encrypted {
    fn drop(&mut self) {
        // One attempt, outside the task's budget. A peer that is gone needs no alert.
        let _ = tokio::task::coop::unconstrained(self.stream.shutdown()).now_or_never();
    }
}

impl Link {
    fn tls(&self) -> Option<&rustls::CommonState> {
        match self {
            Self::Plain(_) => None,
            Self::Encrypted(encrypted) => Some(encrypted.stream.get_ref().1),
        }
    }

    /// The socket below.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Encrypted(encrypted) => encrypted.stream.get_ref().0,
        }
    }

    /// Lets the current runtime wait for the socket, instead of the one that has opened it.
    ///
    /// # Errors
    /// The process has no free file descriptor.
    pub fn register_here(&mut self) -> io::Result<()> {
        let socket: &mut TcpStream = match self {
            Self::Plain(socket) => socket,
            Self::Encrypted(encrypted) => encrypted.stream.get_mut().0,
        };
        let copy = socket.as_fd().try_clone_to_owned()?;
        *socket = TcpStream::from_std(copy.into())?;
        Ok(())
    }

    /// Whether the connection is encrypted.
    pub fn is_encrypted(&self) -> bool {
        matches!(self, Self::Encrypted(_))
    }

    /// The peer's identity, if it presented a trusted certificate.
    pub fn peer(&self) -> Option<Identity> {
        Certificate::parse(self.tls()?.peer_certificates()?.first()?)?.identity()
    }

    /// The data that binds a login to this connection, on the server's side.
    pub fn channel_binding(&self) -> Option<&[u8]> {
        match self {
            Self::Plain(_) => None,
            Self::Encrypted(encrypted) => encrypted.binding.as_deref(),
        }
    }

    /// Whether the client negotiated PostgreSQL's protocol through ALPN.
    pub fn is_postgres(&self) -> bool {
        self.tls().is_some_and(|tls| tls.alpn_protocol() == Some(POSTGRES_ALPN))
    }
}

/// Turns TCP keepalive on, so that a connection ends when the peer's machine vanishes. Connections
/// accepted from a listener inherit the setting.
///
/// # Errors
/// The system refuses the option.
pub fn keep_alive(socket: &impl AsFd) -> io::Result<()> {
    SockRef::from(socket).set_tcp_keepalive(&KEEPALIVE)
}

/// Whether the other side begins with a handshake of TLS; waits for its first byte.
///
/// # Errors
/// The connection is lost.
pub async fn begins_encrypted(socket: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(socket.peek(&mut first).await? == 1 && first[0] == HANDSHAKE)
}

/// Encrypts a connection that a client of PostgreSQL's protocol has made.
///
/// # Errors
/// The handshake failed.
pub async fn encrypt_for_client(socket: TcpStream, certs: &Certs) -> io::Result<Link> {
    let (from, configs) = (socket.peer_addr()?.ip(), certs.configs());
    accept(socket, configs.clients, configs.binding).await.inspect_err(|error| {
        if failures::tls_error(error).is_some() {
            failures::log(&format!("a client at {from}"), error);
        }
    })
}

/// Encrypts a connection from a node or an administrator.
pub(super) async fn encrypt_for_node(socket: TcpStream, certs: &Certs) -> io::Result<Link> {
    accept(socket, certs.configs().nodes, None).await
}

async fn accept(
    socket: TcpStream,
    config: Arc<ServerConfig>,
    binding: Option<Vec<u8>>,
) -> io::Result<Link> {
    let stream = TlsStream::Server(TlsAcceptor::from(config).accept(socket).await?);
    Ok(Link::Encrypted(Box::new(Encrypted { stream, binding })))
}

/// Connects to a node at `host:port`, encrypted if this process has certificates.
///
/// # Errors
/// The node does not respond, or fails verification.
pub async fn to_node(addr: &str, certs: Option<&Arc<Certs>>) -> io::Result<Link> {
    let Addresses { all, are_old } = names::resolve(addr).await?;
    match tokio::time::timeout(CONNECT_TIMEOUT, to_addresses(addr, &all, certs)).await {
        // A refusal at an old address does not show that the node's process has ended.
        Ok(Err(error)) if are_old => {
            Err(io::Error::other(format!("its name is not resolved; at its last address: {error}")))
        }
        Ok(outcome) => outcome,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the attempt to connect timed out")),
    }
}

async fn to_addresses(
    addr: &str,
    addresses: &[SocketAddr],
    certs: Option<&Arc<Certs>>,
) -> io::Result<Link> {
    let socket = connect(addresses).await?;
    let Some(certs) = certs else { return Ok(Link::Plain(socket)) };
    let error = match encrypt(socket, addr, certs).await {
        Ok(link) => return Ok(link),
        Err(error) => error,
    };
    // While a cluster is being secured, nodes that do not encrypt yet are expected.
    let is_rejected =
        matches!(failures::tls_error(&error), Some(rustls::Error::InvalidCertificate(_)));
    if is_rejected || !certs.is_open() {
        failures::log(&format!("the node at {addr}"), &error);
    }
    if certs.is_open() { Ok(Link::Plain(connect(addresses).await?)) } else { Err(error) }
}

async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(addresses).await?;
    socket.set_nodelay(true)?;
    keep_alive(&socket)?;
    Ok(socket)
}

async fn encrypt(socket: TcpStream, addr: &str, certs: &Certs) -> io::Result<Link> {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let name = ServerName::try_from(host)
        .map_err(|_| io::Error::other(format!("{addr}: no certificate can be made for it")))?;
    let connector = TlsConnector::from(certs.configs().outgoing);
    let stream = TlsStream::Client(connector.connect(name, socket).await?);
    Ok(Link::Encrypted(Box::new(Encrypted { stream, binding: None })))
}

impl AsyncRead for Link {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Encrypted(encrypted) => {
                Pin::new(&mut encrypted.stream).poll_read(context, buffer)
            }
        }
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Encrypted(encrypted) => {
                Pin::new(&mut encrypted.stream).poll_write(context, bytes)
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(context),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_shutdown(context),
        }
    }
}
